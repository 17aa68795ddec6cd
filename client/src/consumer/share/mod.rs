//! The consumer of a share group (KIP-932): records are locked and acknowledged one by one.

mod acks;
mod acquired;
mod config;
mod fetcher;
mod membership;
mod outcomes;
mod request;
mod routes;
mod session;
mod state;

use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use acks::{Acknowledgement, Confirmation};
pub use config::{AcknowledgementMode, ShareConfig};
use membership::Membership;
use session::Member;
use state::{Shared, State};
use synod_wire::Str;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::ConsumerRecord;
use super::group::pace::new_member_id;
use crate::cluster::{PerPartition, TopicPartition};
use crate::coordinator::Coordinator;
use crate::{Cluster, Error};

/// One delivery of a record to a [`ShareConsumer`]. It dereferences to the record.
///
/// ```no_run
/// # fn example(record: synod_client::consumer::ShareRecord) {
/// println!("offset {}, attempt {}", record.offset, record.delivery_count);
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct ShareRecord {
    /// The record.
    pub record: ConsumerRecord,
    /// How often the group has received the record, starting at 1.
    pub delivery_count: i16,
    id: u64,
}

impl Deref for ShareRecord {
    type Target = ConsumerRecord;

    fn deref(&self) -> &ConsumerRecord {
        &self.record
    }
}

/// A member of a share group. Any number of members read the same partitions; each record is locked
/// for one of them until it is acknowledged or the lock expires.
///
/// A task sends the heartbeats, fetches and acknowledgements, so every future may be dropped at any
/// time without losing a record. With explicit acknowledgement, tasks can share one consumer.
///
/// ```no_run
/// use std::time::Duration;
/// use synod_client::consumer::{Acknowledgement, ShareConfig, ShareConsumer};
/// # async fn send_mail(value: Option<&[u8]>) -> std::io::Result<()> { Ok(()) }
/// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
/// let consumer = ShareConsumer::new(cluster, ShareConfig::new("mailers"))?;
/// consumer.subscribe(["mail"]);
/// loop {
///     // Each poll accepts the remaining records of the one before.
///     for record in consumer.poll(Duration::from_secs(1)).await? {
///         if send_mail(record.value.as_deref()).await.is_err() {
///             consumer.acknowledge(&record, Acknowledgement::Release);
///         }
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct ShareConsumer {
    cluster: Cluster,
    shared: Arc<Shared>,
    topics: watch::Sender<Option<Vec<Str>>>,
    task: JoinHandle<()>,
}

impl ShareConsumer {
    /// A consumer that has not subscribed yet. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// [`Error::Config`] for invalid settings.
    pub fn new(cluster: Cluster, config: ShareConfig) -> Result<Self, Error> {
        config.validate()?;
        let coordinator = Coordinator::new(cluster.clone(), config.group.clone());
        let member = Member { id: new_member_id()?, group: Str::from(&*config.group), config };
        let state = Mutex::new(State::new(member));
        let shared = Arc::new(Shared { state, changed: Notify::new(), arrived: Notify::new() });
        let (topics, subscription) = watch::channel(None);
        let task = tokio::spawn({
            let (cluster, shared) = (cluster.clone(), shared.clone());
            async move {
                let mut membership = Membership::new(coordinator, &shared, subscription);
                tokio::select! {
                    () = membership.stay() => {}
                    () = fetcher::run(&cluster, &shared) => {}
                }
                membership.leave().await;
            }
        });
        Ok(Self { cluster, shared, topics, task })
    }

    /// Joins the group for these topics, or replaces the subscription. Polls can return records of
    /// the earlier topics until the group has changed the assignment.
    pub fn subscribe<T: Into<Arc<str>>>(&self, topics: impl IntoIterator<Item = T>) {
        let topics: Vec<Arc<str>> = topics.into_iter().map(Into::into).collect();
        self.cluster.want_topics(&topics);
        self.topics.send_replace(Some(topics.iter().map(|name| Str::from(&**name)).collect()));
    }

    /// The partitions that the group has assigned to this member. Other members may read them too.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        let routes = self.shared.lock().routes.resolve(&self.cluster.metadata());
        routes.into_iter().map(|(_, partition, _)| partition).collect()
    }

    /// How long a record stays locked without a renewal; known after the first fetch.
    pub fn lock_duration(&self) -> Option<Duration> {
        self.shared.lock().lock_duration
    }

    /// Changes the [record limit](ShareConfig::record_limit) for later fetches; 0 stops fetching.
    pub fn set_record_limit(&self, limit: Option<usize>) {
        self.shared.change(|state| state.member.config.record_limit = limit);
    }

    /// Returns records as soon as there are any, or none after `max_wait`. In implicit mode it
    /// first accepts the records of earlier polls. Leader and coordinator changes are retried.
    ///
    /// # Errors
    /// [`Error::Broker`] for a denied access or a group of another type; [`Error::Unsupported`] for
    /// a cluster without share groups; [`Error::Corrupt`] for records that were released unread; a
    /// retriable error if heartbeats have failed for the operation timeout. The consumer keeps
    /// trying after each of them.
    pub async fn poll(&self, max_wait: Duration) -> Result<Vec<ShareRecord>, Error> {
        let _polling = Polling::begin(&self.shared);
        let next = async {
            loop {
                let arrived = self.shared.arrived.notified();
                if let Some(result) = self.shared.change(|it| it.take_ready(Instant::now())) {
                    return result;
                }
                arrived.await;
            }
        };
        timeout(max_wait, next).await.unwrap_or(Ok(Vec::new()))
    }

    /// Acknowledges a record. The acknowledgement goes out with the next fetch or commit, or alone
    /// after 5 ms. The returned [`Confirmation`] can be awaited for its result:
    ///
    /// * `Ok`: the broker has applied it.
    /// * `INVALID_RECORD_STATE`: a lock in this partition was lost, so it may not have been
    ///   applied.
    /// * [`Error::Config`]: the record was already accepted, released or rejected.
    /// * Any other error: it may or may not have been applied.
    pub fn acknowledge(&self, record: &ShareRecord, kind: Acknowledgement) -> Confirmation {
        let (confirmation, is_news) =
            self.shared.lock().acknowledge(record, kind as i8, Instant::now());
        if is_news {
            self.shared.changed.notify_one();
        }
        confirmation
    }

    /// Releases a record whose processing has not begun, for example at a shutdown. From cluster
    /// version 8, Synod does not count this delivery, and applies no backoff.
    pub fn release_unused(&self, record: &ShareRecord) -> Confirmation {
        self.shared.change(|it| it.acknowledge(record, it.unused_kind(), Instant::now()).0)
    }

    /// Sends all acknowledgements now and waits for the brokers. In implicit mode it first accepts
    /// the records of earlier polls.
    ///
    /// The result covers the acknowledgements since the last commit, with the first error of each
    /// partition. A record whose acknowledgement failed may be delivered again.
    ///
    /// ```no_run
    /// # async fn example(consumer: synod_client::consumer::ShareConsumer) {
    /// for (partition, result) in consumer.commit().await {
    ///     if let Err(error) = result {
    ///         eprintln!("records of {partition} may be delivered again: {error}");
    ///     }
    /// }
    /// # }
    /// ```
    pub async fn commit(&self) -> PerPartition<()> {
        let outstanding: Vec<_> = self.shared.change(|state| {
            let now = Instant::now();
            state.accept_implicitly(now);
            let flushed = state.sessions.values_mut().flat_map(|session| session.flush(now));
            flushed.chain(state.outcomes.outstanding()).collect()
        });
        for confirmation in outstanding {
            // Its error is among the results.
            let _ = confirmation.await;
        }
        std::mem::take(&mut self.shared.lock().outcomes.results)
    }

    /// Sends the remaining acknowledgements, releases all other records, also in implicit mode, and
    /// leaves the group. Returns the same as [`ShareConsumer::commit`]. Dropping the consumer does
    /// all this in the background.
    pub async fn close(mut self) -> PerPartition<()> {
        self.shared.change(|state| state.is_closing = true);
        if let Err(error) = (&mut self.task).await {
            tracing::error!(%error, "the share consumer's task failed; its locks will expire");
        }
        std::mem::take(&mut self.shared.lock().outcomes.results)
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.shared.change(|state| state.is_closing = true);
    }
}

/// Counts a poll for as long as it waits.
struct Polling<'a>(&'a Shared);

impl<'a> Polling<'a> {
    fn begin(shared: &'a Shared) -> Self {
        let mut state = shared.lock();
        state.accept_implicitly(Instant::now());
        state.poll_count += 1;
        state.wants_fetch = true;
        Self(shared)
    }
}

impl Drop for Polling<'_> {
    fn drop(&mut self) {
        self.0.lock().poll_count -= 1;
    }
}
