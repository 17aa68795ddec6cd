//! Writing records.
//!
//! [`Producer::send`] appends a record to its partition's batch and returns a [`Delivery`], a
//! future for the result. A background task sends a batch immediately if the broker is idle;
//! batches grow while earlier requests are in flight.
//!
//! ```no_run
//! use synod_client::{ClientConfig, Cluster};
//! use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
//!
//! # async fn example() -> Result<(), synod_client::Error> {
//! let cluster = Cluster::connect(ClientConfig::new(["127.0.0.1:9092"])).await?;
//! let producer = Producer::new(cluster, ProducerConfig::default())?;
//! let delivery = producer.send(ProducerRecord::new("orders").key("4711").value("paid")).await?;
//! println!("written at offset {:?}", delivery.await?.offset);
//! producer.close().await;
//! # Ok(())
//! # }
//! ```

mod accumulator;
mod batch;
mod completion;
mod config;
mod failure;
mod link;
mod partitioner;
mod queue;
mod request;
mod scheduled;
mod sender;
mod transactions;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use accumulator::Accumulator;
use batch::SealedBatch;
use bytes::Bytes;
use completion::Written;
pub use completion::{Delivery, Receipt};
pub use config::{Acks, ProducerConfig};
use partitioner::Sticky;
pub use partitioner::partition_for_key;
use sender::Sender;
use synod_wire::batch::{HEADER_SIZE, NewRecord};
use synod_wire::{ErrorCode, Str};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};
use transactions::TransactionContext;
pub use transactions::{Transaction, TransactionError, TransactionalProducer};

use crate::cluster::Topic;
use crate::{Cluster, Error};

/// A record to write.
///
/// ```
/// use synod_client::producer::ProducerRecord;
/// let record = ProducerRecord::new("orders")
///     .key("4711")
///     .value("paid")
///     .header("trace", Some("af01".into()))
///     .timestamp(1_704_067_200_000);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerRecord {
    topic: Arc<str>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(Str, Option<Bytes>)>,
}

impl ProducerRecord {
    /// A record without key, value or headers, for this topic.
    pub fn new(topic: impl Into<Arc<str>>) -> Self {
        Self {
            topic: topic.into(),
            partition: None,
            timestamp: None,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    /// The [timestamp](Self::timestamp) that it was given, if any.
    #[must_use]
    pub fn given_timestamp(&self) -> Option<i64> {
        self.timestamp
    }

    /// The key; records with the same key go to the same partition.
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// The value. Without one the record is a tombstone on compacted topics.
    pub fn value(mut self, value: impl Into<Bytes>) -> Self {
        self.value = Some(value.into());
        self
    }

    /// The partition. By default it is chosen by the key's hash, or per batch if there is no key.
    pub fn partition(mut self, partition: i32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// The timestamp in ms since 1970; now if not given.
    pub fn timestamp(mut self, timestamp: i64) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// Adds a header; names may repeat.
    pub fn header(mut self, name: &str, value: Option<Bytes>) -> Self {
        self.headers.push((Str::from(name), value));
        self
    }
}

/// Writes records to a cluster. Clones share the buffer and the connections. Dropping the last
/// clone without [`close`](Producer::close) fails all unsent records.
///
/// ```no_run
/// use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
/// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
/// let producer = Producer::new(cluster, ProducerConfig::default())?;
/// // `close` waits until every delivery has completed.
/// let delivery = producer.send(ProducerRecord::new("orders").value("paid")).await?;
/// producer.close().await;
/// println!("offset {:?}", delivery.await?.offset);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Producer {
    handle: Arc<Handle>,
}

/// State shared by a producer's clones. Dropping it stops the producer.
#[derive(Debug)]
struct Handle {
    shared: Arc<Shared>,
    sticky: Mutex<Sticky>,
}

/// State shared by the producer and its sender task.
#[derive(Debug)]
pub(crate) struct Shared {
    cluster: Cluster,
    config: ProducerConfig,
    accumulator: Mutex<Accumulator>,
    /// Bytes of the buffer that are free.
    buffer: Semaphore,
    /// Number of `send` calls that are waiting for buffer space.
    waiting: AtomicUsize,
    /// Wakes the sender task.
    wake: Notify,
    /// Set for a transactional producer.
    transaction_context: Option<TransactionContext>,
}

impl Shared {
    fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        // Poisoning is harmless: the code under this lock does not panic.
        self.accumulator.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a `send` is waiting for buffer space, in which case batches must not linger.
    fn is_full(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Whether the producer is closed and all records have completed.
    fn is_finished(&self) -> bool {
        let accumulator = self.accumulator();
        accumulator.is_closed && accumulator.unsettled().is_empty()
    }

    /// Completes the records of a batch and releases their buffer space.
    fn settle(
        &self,
        accumulator: &mut Accumulator,
        batch: &SealedBatch,
        outcome: Result<Written, Error>,
    ) {
        if let (Some(_), Err(error)) = (&self.transaction_context, &outcome) {
            accumulator.fail(error);
        }
        if batch.resolve(outcome) {
            accumulator.settled(batch.completion());
        }
        self.buffer.add_permits(batch.held);
    }
}

impl Producer {
    /// Starts a producer. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Config`] for invalid or contradictory settings.
    pub fn new(cluster: Cluster, config: ProducerConfig) -> Result<Self, Error> {
        Self::start(cluster, config, None)
    }

    fn start(
        cluster: Cluster,
        config: ProducerConfig,
        transaction_context: Option<TransactionContext>,
    ) -> Result<Self, Error> {
        config.validate()?;
        let shared = Arc::new(Shared {
            accumulator: Mutex::new(Accumulator::new(
                config.batch_size,
                transaction_context.is_some(),
                cluster.backoff(),
            )),
            buffer: Semaphore::new(config.buffer_size),
            waiting: AtomicUsize::new(0),
            wake: Notify::new(),
            transaction_context,
            cluster,
            config,
        });
        let sticky = Mutex::new(Sticky::new(shared.config.batch_size));
        tokio::spawn(Sender::new(shared.clone()).run());
        Ok(Self { handle: Arc::new(Handle { shared, sticky }) })
    }

    /// Appends a record to a batch and returns a future for its result. Waits while the buffer is
    /// full or the topic's metadata is unknown. Sequential sends keep their order within a
    /// partition. If this call is cancelled before it returns, the record is not sent.
    ///
    /// ```no_run
    /// use synod_client::producer::ProducerRecord;
    /// # async fn example(producer: synod_client::producer::Producer)
    /// # -> Result<(), synod_client::Error> {
    /// let delivery = producer.send(ProducerRecord::new("orders").value("paid")).await?;
    /// println!("partition {}, offset {:?}", delivery.partition(), delivery.await?.offset);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::RecordTooLarge`]; [`Error::Broker`] for a topic or partition that does not exist;
    /// [`Error::Expired`] when the buffer stays full for the delivery timeout; [`Error::Closed`].
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery, Error> {
        let ProducerRecord { topic, partition, timestamp, key, value, headers } = record;
        let new = NewRecord {
            timestamp: timestamp.unwrap_or_else(now_ms),
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &headers,
        };
        let size = new.max_size();
        let limit = self.handle.shared.config.max_request_size;
        if HEADER_SIZE + size > limit {
            return Err(Error::RecordTooLarge { size: HEADER_SIZE + size, limit });
        }
        let known = self.handle.shared.cluster.topic(&topic, true).await?;
        let partition = match partition {
            Some(partition) => self.check_partition(known, partition).await?,
            None => self.choose_partition(&known, key.as_deref(), size)?,
        };
        if let Some(transaction_context) = &self.handle.shared.transaction_context {
            transaction_context.add(&topic, partition).await?;
        }
        self.reserve(size, &topic, partition).await?;
        let mut accumulator = self.handle.shared.accumulator();
        let appended = if accumulator.is_closed {
            Err(accumulator.failure.clone().unwrap_or(Error::Closed))
        } else {
            accumulator.append(&topic, partition, &new, size).map_err(|source| {
                let context = format!("{topic}-{partition}").into();
                Error::Corrupt { context, source }
            })
        };
        drop(accumulator);
        match appended {
            Ok((delivery, news)) => {
                if news {
                    self.handle.shared.wake.notify_one();
                }
                Ok(delivery)
            }
            Err(error) => {
                self.handle.shared.buffer.add_permits(size);
                Err(error)
            }
        }
    }

    /// Sends a record and waits until it is written. For many records, prefer
    /// [`send`](Producer::send), which allows batching.
    ///
    /// ```no_run
    /// use synod_client::producer::ProducerRecord;
    /// # async fn example(producer: synod_client::producer::Producer)
    /// # -> Result<(), synod_client::Error> {
    /// let receipt = producer.write(ProducerRecord::new("orders").value("paid")).await?;
    /// println!("written at offset {:?}", receipt.offset);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`send`](Producer::send), or the error of the delivery.
    pub async fn write(&self, record: ProducerRecord) -> Result<Receipt, Error> {
        self.send(record).await?.await
    }

    /// Sends all buffered records without lingering, and waits until each has succeeded or failed.
    /// Failures are reported by each record's [`Delivery`].
    ///
    /// ```no_run
    /// use synod_client::producer::ProducerRecord;
    /// # async fn example(producer: synod_client::producer::Producer)
    /// # -> Result<(), synod_client::Error> {
    /// producer.send(ProducerRecord::new("orders").value("paid")).await?;
    /// producer.flush().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn flush(&self) {
        let _flushing = Flushing::begin(&self.handle.shared);
        let unsettled = self.handle.shared.accumulator().unsettled();
        for completion in unsettled {
            completion.done().await;
        }
    }

    /// Stops accepting records, and waits until every buffered record has succeeded or failed.
    ///
    /// ```no_run
    /// # async fn example(producer: synod_client::producer::Producer)
    /// # -> Result<(), synod_client::Error> {
    /// producer.close().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn close(self) {
        self.handle.shared.accumulator().is_closed = true;
        self.flush().await;
    }

    /// Reserves `size` bytes of the buffer, waiting if necessary.
    async fn reserve(&self, size: usize, topic: &Arc<str>, partition: i32) -> Result<(), Error> {
        let shared = &*self.handle.shared;
        let permits = u32::try_from(size).unwrap_or(u32::MAX);
        if let Ok(permit) = shared.buffer.try_acquire_many(permits) {
            permit.forget();
            return Ok(());
        }
        let _waiting = Waiting::begin(shared);
        let after = shared.config.delivery_timeout;
        let mut acquire = std::pin::pin!(shared.buffer.acquire_many(permits));
        let mut waited = timeout(after, &mut acquire).await;
        while waited.is_err() && shared.accumulator().spared_until > Some(Instant::now()) {
            waited = timeout(after, &mut acquire).await;
        }
        match waited {
            Ok(Ok(permit)) => {
                permit.forget();
                Ok(())
            }
            Ok(Err(_)) => Err(Error::Closed),
            Err(_) => {
                let topic = topic.clone();
                Err(Error::Expired { topic, partition, after, sent: false, last: None })
            }
        }
    }

    /// Checks that an explicitly chosen partition exists. Refreshes the metadata before failing,
    /// because the partition may be new.
    async fn check_partition(&self, topic: Arc<Topic>, partition: i32) -> Result<i32, Error> {
        if topic.partition(partition).is_some() {
            return Ok(partition);
        }
        let metadata = self.handle.shared.cluster.refresh_metadata().await?;
        match metadata.topic(&topic.name).and_then(|topic| topic.partition(partition)) {
            Some(_) => Ok(partition),
            None => {
                let code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
                let context = format!("{}-{partition}", topic.name);
                Err(Error::broker(code, context, Some("there is no such partition")))
            }
        }
    }

    fn choose_partition(
        &self,
        topic: &Arc<Topic>,
        key: Option<&[u8]>,
        size: usize,
    ) -> Result<i32, Error> {
        let unavailable = || {
            let context = format!("topic {}", topic.name);
            Error::broker(ErrorCode::LEADER_NOT_AVAILABLE, context, Some("it has no partitions"))
        };
        let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        match key {
            _ if count == 0 => Err(unavailable()),
            // The partition count fits in an i32, so the result does too.
            Some(key) => Ok(partition_for_key(key, count) as i32),
            None => {
                let mut sticky = self.handle.sticky.lock().unwrap_or_else(PoisonError::into_inner);
                sticky.choose(topic, size).ok_or_else(unavailable)
            }
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut accumulator = self.shared.accumulator();
        if accumulator.is_closed {
            return;
        }
        accumulator.is_closed = true;
        for key in accumulator.active() {
            let over = accumulator.queue(&key).map(|queue| queue.abandon()).unwrap_or_default();
            for batch in over {
                self.shared.settle(&mut accumulator, &batch, Err(Error::Closed));
            }
        }
        drop(accumulator);
        self.shared.wake.notify_one();
    }
}

/// A guard that disables lingering during a flush.
struct Flushing<'a>(&'a Shared);

impl<'a> Flushing<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.accumulator().flushes += 1;
        shared.wake.notify_one();
        Self(shared)
    }
}

impl Drop for Flushing<'_> {
    fn drop(&mut self) {
        self.0.accumulator().flushes -= 1;
    }
}

/// A guard that counts a `send` as waiting for buffer space.
struct Waiting<'a>(&'a Shared);

impl<'a> Waiting<'a> {
    fn begin(shared: &'a Shared) -> Self {
        shared.waiting.fetch_add(1, Ordering::Relaxed);
        shared.wake.notify_one();
        Self(shared)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Milliseconds since 1970; 0 for a clock before that.
fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
