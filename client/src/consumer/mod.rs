//! Reading records.
//!
//! ```no_run
//! use synod_client::{ClientConfig, Cluster};
//! use synod_client::consumer::{Consumer, ConsumerConfig, Start};
//!
//! # async fn example() -> Result<(), synod_client::Error> {
//! let cluster = Cluster::connect(ClientConfig::new(["127.0.0.1:9092"])).await?;
//! let mut consumer = Consumer::new(cluster, ConsumerConfig::default())?;
//! consumer.assign_topic("orders", Start::Beginning).await?;
//! loop {
//!     let record = consumer.next().await?;
//!     println!("{}: {:?}", record.offset, record.value);
//! }
//! # }
//! ```

mod commits;
mod committer;
mod config;
mod divergence;
mod failures;
mod fetch;
mod fetched;
mod fetching;
pub(crate) mod group;
mod grouped;
mod inquiry;
pub mod pattern;
pub(crate) mod peek;
mod position;
mod progress;
mod session;
mod share;
mod stream;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_wire::Str;
use synod_wire::batch::Record;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::backoff::Backoff;
use crate::cluster::{Channel, TopicPartition};
use crate::coordinator::Coordinator;
use crate::{Cluster, Error};
use commits::Commits;
use fetched::Fetched;
use fetching::Outcome;
use grouped::Membership;
use inquiry::Inquiry;
use pattern::Pattern;
use position::Position;
use session::Session;

pub use committer::Committer;
pub use config::{ConsumerConfig, OffsetReset};
pub use group::config::{GroupConfig, GroupProtocol};
pub use group::offsets::CommittedOffset;
pub use grouped::ConsumerEvent;
pub use position::Start;
pub use position::resolve;
pub use share::{
    Acknowledgement, AcknowledgementMode, Confirmation, ShareConfig, ShareConsumer, ShareRecord,
};
pub use stream::RecordStream;
pub use synod_wire::assignor::Assignor;

/// A record that was read.
///
/// ```no_run
/// # async fn example(mut consumer: synod_client::consumer::Consumer)
/// # -> Result<(), synod_client::Error> {
/// let record = consumer.next().await?;
/// println!("{}/{} offset {}", record.topic, record.partition, record.offset);
/// for (name, value) in &record.headers {
///     println!("{}: {value:?}", &**name);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsumerRecord {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The leader epoch in which it was written; -1 if unknown.
    pub leader_epoch: i32,
    /// Its timestamp in ms since 1970.
    pub timestamp: i64,
    /// Its key. The key and the value are slices of the fetched batch and keep it in memory.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
    /// Its headers, in order.
    pub headers: Vec<(Str, Option<Bytes>)>,
}

impl ConsumerRecord {
    /// A decoded record with its place in the cluster.
    pub fn new(topic: Arc<str>, partition: i32, leader_epoch: i32, record: Record) -> Self {
        let Record { offset, timestamp, key, value, headers } = record;
        Self { topic, partition, offset, leader_epoch, timestamp, key, value, headers }
    }

    /// Bytes of memory that the key, the value and the headers take.
    pub fn size(&self) -> usize {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|it| size_of_val(it) + it.0.len() + size(&it.1));
        size(&self.key) + size(&self.value) + headers.sum::<usize>()
    }
}

/// Reads records from partitions that are assigned manually or by a consumer group. Records are
/// prefetched, up to the configured buffer size.
///
/// All methods are cancellation-safe: dropping a future neither loses nor repeats a record.
///
/// ```no_run
/// use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig};
/// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
/// let config = ConsumerConfig::default().group(GroupConfig::new("billing"));
/// let mut consumer = Consumer::new(cluster, config)?;
/// consumer.subscribe(["orders"])?;
/// let record = consumer.next().await?;
/// consumer.close().await;
/// # Ok(())
/// # }
/// ```
pub struct Consumer {
    cluster: Cluster,
    config: ConsumerConfig,
    partitions: BTreeMap<TopicPartition, Position>,
    /// The prefetch buffer, in order of arrival.
    ready: VecDeque<Fetched>,
    buffered_size: usize,
    /// Requests run as tasks, because they take locks that other users of the cluster need, and the
    /// application may stop polling at any time.
    in_flight: JoinSet<Outcome>,
    channel: Channel,
    /// Brokers with a fetch in flight.
    inquiries: BTreeMap<i32, Inquiry>,
    /// The fetch session with each broker.
    sessions: BTreeMap<i32, Session>,
    is_refreshing: bool,
    wants_refresh: bool,
    refresh_not_before: Option<Instant>,
    refresh_backoff: Backoff,
    /// Incremented by seeks and assignments, to invalidate the responses to earlier requests.
    generation: u64,
    /// Records that [`Consumer::next`] has not returned yet.
    pending: VecDeque<ConsumerRecord>,
    /// Rotates the order of partitions in fetch requests, so that none starves.
    turn: usize,
    /// The group coordinator, if a group is configured.
    coordinator: Option<Coordinator>,
    membership: Option<Membership>,
    /// The pattern subscription, if the client matches it.
    pattern: Option<Pattern>,
    commits: Commits,
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer")
            .field("partitions", &self.partitions)
            .field("buffered_size", &self.buffered_size)
            .finish_non_exhaustive()
    }
}

impl Consumer {
    /// Creates a consumer without a subscription or an assignment.
    ///
    /// # Errors
    /// [`Error::Config`] for invalid settings.
    pub fn new(cluster: Cluster, config: ConsumerConfig) -> Result<Self, Error> {
        config.validate()?;
        let group = config.group.as_ref();
        let coordinator = group.map(|group| Coordinator::new(cluster.clone(), group.id.clone()));
        Ok(Self {
            coordinator,
            membership: None,
            commits: Commits::default(),
            refresh_backoff: cluster.backoff(),
            channel: if config.is_brief { cluster.shared_channel() } else { cluster.channel() },
            cluster,
            config,
            partitions: BTreeMap::new(),
            ready: VecDeque::new(),
            buffered_size: 0,
            in_flight: JoinSet::new(),
            inquiries: BTreeMap::new(),
            sessions: BTreeMap::new(),
            pattern: None,
            is_refreshing: false,
            wants_refresh: false,
            refresh_not_before: None,
            generation: 0,
            pending: VecDeque::new(),
            turn: 0,
        })
    }

    /// The cluster it reads from.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Assigns these partitions manually, each with its start position. Replaces any earlier
    /// assignment or subscription.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// use synod_client::consumer::Start;
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let places = [(TopicPartition::new("orders", 0), Start::Last(10))];
    /// consumer.assign(places).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] or [`Error::Config`] for a topic or partition that does not exist, or the
    /// error of the offset lookup. The assignment is then unchanged.
    pub async fn assign(
        &mut self,
        partitions: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> Result<(), Error> {
        let wanted: BTreeMap<_, _> = partitions.into_iter().collect();
        let offsets = position::resolve(&self.cluster, &wanted, self.config.isolation).await?;
        self.unsubscribe().await;
        self.clear_assignment();
        for (partition, offset) in offsets {
            let position = Position::new(offset, self.generation, self.cluster.backoff());
            self.partitions.insert(partition, position);
        }
        Ok(())
    }

    fn clear_assignment(&mut self) {
        self.generation += 1;
        self.partitions.clear();
        self.ready.clear();
        self.pending.clear();
        self.buffered_size = 0;
        self.commits = Commits::default();
    }

    /// Assigns all partitions of a topic, replacing any earlier assignment or subscription.
    ///
    /// ```no_run
    /// use synod_client::consumer::Start;
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// consumer.assign_topic("orders", Start::Beginning).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Consumer::assign`].
    pub async fn assign_topic(&mut self, topic: &str, start: Start) -> Result<(), Error> {
        let topic = self.cluster.topic(topic, false).await?;
        let all = topic.partitions.iter();
        let all = all.map(|p| (TopicPartition::new(topic.name.clone(), p.index), start));
        self.assign(all.collect::<Vec<_>>()).await
    }

    /// The assigned partitions, sorted.
    ///
    /// ```no_run
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// for partition in consumer.assignment() {
    ///     println!("{partition} at {}", consumer.position(partition)?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.keys()
    }

    /// Whether a partition is assigned to this consumer.
    pub fn is_assigned(&self, partition: &TopicPartition) -> bool {
        self.partitions.contains_key(partition)
    }

    /// Moves the position of an assigned partition.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// use synod_client::consumer::Start;
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let yesterday = Start::Timestamp(1_700_000_000_000);
    /// consumer.seek(&TopicPartition::new("orders", 0), yesterday).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] when the partition is not assigned; else as [`Consumer::assign`].
    pub async fn seek(&mut self, partition: &TopicPartition, start: Start) -> Result<(), Error> {
        self.check_assigned(partition)?;
        let wanted = BTreeMap::from([(partition.clone(), start)]);
        let offsets = position::resolve(&self.cluster, &wanted, self.config.isolation).await?;
        self.generation += 1;
        for (partition, offset) in offsets {
            self.pending.retain(|record| {
                record.partition != partition.partition || record.topic != partition.topic
            });
            self.drop_fetched(&partition);
            let position = Position::new(offset, self.generation, self.cluster.backoff());
            self.partitions.insert(partition, position);
        }
        Ok(())
    }

    /// Offset of the next record that will be read from a partition.
    ///
    /// # Errors
    /// [`Error::Config`] when the partition is not assigned.
    pub fn position(&self, partition: &TopicPartition) -> Result<i64, Error> {
        self.check_assigned(partition)?;
        let pending = self.pending.iter().find(|record| {
            record.partition == partition.partition && record.topic == partition.topic
        });
        let read = self.partitions.get(partition).map(|position| position.offset);
        Ok(pending.map(|record| record.offset).or(read).unwrap_or(0))
    }

    /// A partition's high watermark, as of the last fetch response.
    ///
    /// ```no_run
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// for partition in consumer.assignment() {
    ///     let (at, end) = (consumer.position(partition)?, consumer.high_watermark(partition));
    ///     println!("{partition}: at {at} of {end:?}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn high_watermark(&self, partition: &TopicPartition) -> Option<i64> {
        self.partitions.get(partition)?.high_watermark
    }

    /// Stops returning records of a partition until [`Consumer::resume`]. Its position is kept.
    ///
    /// ```no_run
    /// use synod_client::cluster::TopicPartition;
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let slow = TopicPartition::new("orders", 0);
    /// consumer.pause(&slow)?;
    /// let of_others = consumer.poll(std::time::Duration::from_secs(1)).await?;
    /// consumer.resume(&slow)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] when the partition is not assigned.
    pub fn pause(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        self.set_paused(partition, true)
    }

    /// Resumes a paused partition.
    ///
    /// # Errors
    /// [`Error::Config`] when the partition is not assigned.
    pub fn resume(&mut self, partition: &TopicPartition) -> Result<(), Error> {
        self.set_paused(partition, false)
    }

    /// Waits for the next record, without a timeout.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let record = consumer.next().await?;
    /// println!("{:?} = {:?}", record.key, record.value);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub async fn next(&mut self) -> Result<ConsumerRecord, Error> {
        loop {
            if let Some(record) = self.pending.pop_front() {
                return Ok(record);
            }
            self.pending = self.poll_records(None, false).await?.into();
        }
    }

    /// Returns up to `max_poll_records` records as soon as there are any, or none after `max_wait`.
    /// Transient errors are retried internally.
    ///
    /// ```no_run
    /// # async fn example(mut consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// for record in consumer.poll(std::time::Duration::from_secs(1)).await? {
    ///     println!("{}: {:?}", record.offset, record.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Corrupt`] for corrupt records; [`Error::Broker`] for an out-of-range offset (if no
    /// reset is configured), a deleted topic, or denied access; a retriable error that outlasts the
    /// [retry timeout](ConsumerConfig::retry_timeout). The next call tries again.
    pub async fn poll(&mut self, max_wait: Duration) -> Result<Vec<ConsumerRecord>, Error> {
        if !self.pending.is_empty() {
            return Ok(std::mem::take(&mut self.pending).into());
        }
        self.poll_records(Some(Instant::now() + max_wait), false).await
    }

    fn set_paused(&mut self, partition: &TopicPartition, paused: bool) -> Result<(), Error> {
        self.check_assigned(partition)?;
        if let Some(position) = self.partitions.get_mut(partition) {
            position.is_paused = paused;
        }
        Ok(())
    }

    fn check_assigned(&self, partition: &TopicPartition) -> Result<(), Error> {
        if self.partitions.contains_key(partition) {
            return Ok(());
        }
        Err(Error::config(format!("{partition} is not assigned to this consumer")))
    }
}
