//! A cluster: its metadata, and a connection to each of its brokers.

mod any;
mod channel;
mod metadata;
mod offsets;
mod partitioned;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::future::BoxFuture;
use synod_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use synod_wire::{ErrorCode, Str};
use tokio::time::{Instant, sleep};

use crate::backoff::Backoff;
use crate::{ClientConfig, Connection, Error, Remedy};

use channel::Slot;

pub(crate) use channel::Channel;
pub use metadata::{Broker, Metadata, Partition, Topic};
pub use offsets::{FoundOffset, Isolation, OffsetSpec};
pub use partitioned::{PerPartition, TopicPartition};

/// A handle to a cluster. Cheap to clone; clones share connections and metadata.
///
/// ```no_run
/// use synod_client::admin::Admin;
/// use synod_client::producer::{Producer, ProducerConfig};
/// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
/// // Both use the same connections and know the same leaders.
/// let admin = Admin::new(cluster.clone());
/// let producer = Producer::new(cluster, ProducerConfig::default())?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Cluster {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: ClientConfig,
    state: Mutex<State>,
    /// Serializes refreshes. A waiting caller may reuse the result of the previous refresh.
    refreshing: tokio::sync::Mutex<()>,
    /// The id of the next channel.
    next_channel: AtomicU64,
}

#[derive(Debug)]
struct State {
    metadata: Arc<Metadata>,
    refreshed_at: Instant,
    /// Topics to include in metadata refreshes.
    wanted: BTreeSet<Arc<str>>,
    /// A slot per broker and channel. Its lock is held while connecting, to prevent duplicate
    /// connections.
    slots: BTreeMap<(i32, u64), Slot>,
    /// The bootstrap connection. Its address need not be an advertised one.
    seed: Option<Connection>,
    /// Recently unresponsive brokers, each with the time until which it is tried last.
    shunned: BTreeMap<i32, Instant>,
    /// The last call of [`Cluster::prefer_controller`].
    controller_preferred_at: Option<Instant>,
}

impl Cluster {
    /// Connects to any of the bootstrap addresses and fetches the cluster's metadata.
    ///
    /// ```no_run
    /// use synod_client::{ClientConfig, Cluster};
    /// # async fn example()
    /// # -> Result<(), synod_client::Error> {
    /// let brokers = ["mq1.lan:9092", "mq2.lan:9092"];
    /// let cluster = Cluster::connect(ClientConfig::new(brokers)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] for a malformed address; [`Error::NoBroker`], with the error of each
    /// address, if no broker responds.
    pub async fn connect(config: ClientConfig) -> Result<Self, Error> {
        config.validate()?;
        let state = State {
            metadata: Arc::new(Metadata::default()),
            refreshed_at: Instant::now(),
            wanted: BTreeSet::new(),
            slots: BTreeMap::new(),
            seed: None,
            shunned: BTreeMap::new(),
            controller_preferred_at: None,
        };
        let inner = Inner {
            config,
            state: Mutex::new(state),
            refreshing: Default::default(),
            next_channel: AtomicU64::new(channel::SHARED + 1),
        };
        let cluster = Self { inner: Arc::new(inner) };
        cluster.refresh(Ask::Wanted).await?;
        Ok(cluster)
    }

    /// The client's configuration.
    pub fn config(&self) -> &ClientConfig {
        &self.inner.config
    }

    /// Returns the cached metadata, without sending a request.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// for broker in cluster.metadata().brokers() {
    ///     println!("{} at {}", broker.id, broker.address());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn metadata(&self) -> Arc<Metadata> {
        self.state().metadata.clone()
    }

    /// Refreshes the metadata of the brokers and of the topics in use.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// let metadata = cluster.refresh_metadata().await?;
    /// println!("{} live brokers", metadata.brokers().len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The request failed on every broker.
    pub async fn refresh_metadata(&self) -> Result<Arc<Metadata>, Error> {
        self.refresh(Ask::Wanted).await
    }

    /// Fetches the metadata of the brokers and of all topics.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// let metadata = cluster.all_topics().await?;
    /// println!("{} topics", metadata.topics().len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The request failed on every broker.
    pub async fn all_topics(&self) -> Result<Arc<Metadata>, Error> {
        self.refresh(Ask::All).await
    }

    /// Returns a topic's metadata, and fetches it if it is not cached. `create` allows automatic
    /// topic creation, if the broker has it enabled. Later refreshes include the topic.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster)
    /// # -> Result<(), synod_client::Error> {
    /// let topic = cluster.topic("orders", false).await?;
    /// println!("{} partitions", topic.partitions.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] with the broker's code if the topic does not exist, or is still
    /// unavailable (for example, without leaders) at the operation timeout.
    pub async fn topic(&self, name: &str, create: bool) -> Result<Arc<Topic>, Error> {
        {
            let mut state = self.state();
            // Register even a cached topic: one cached by a one-off lookup would go stale.
            if !state.wanted.contains(name) {
                state.wanted.insert(name.into());
            }
            if let Some(topic) = state.metadata.topic(name) {
                return Ok(topic.clone());
            }
        }
        let deadline = Instant::now() + self.inner.config.operation_timeout;
        let mut backoff = self.backoff();
        loop {
            let metadata = self.refresh(Ask::One(name, create)).await?;
            if let Some(topic) = metadata.topic(name) {
                return Ok(topic.clone());
            }
            let code = metadata.topic_error(name).unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            let error = Error::broker(code, format!("topic {name}"), None);
            // An unknown topic is a final error, unless its creation may be in progress.
            let hopeless = code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION && !create;
            let pause = backoff.next();
            if hopeless || !error.is_retriable() || Instant::now() + pause >= deadline {
                self.state().wanted.remove(name);
                return Err(error);
            }
            sleep(pause).await;
        }
    }

    /// Fetches a topic's current metadata, bypassing the cache.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// match cluster.refresh_topic("orders").await {
    ///     Ok(topic) => println!("{} partitions now", topic.partitions.len()),
    ///     Err(error) => println!("{error}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] with the topic's error code, or the request failed on every broker.
    pub async fn refresh_topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        let metadata = self.refresh(Ask::One(name, false)).await?;
        match metadata.topic(name) {
            Some(topic) => Ok(topic.clone()),
            None => {
                let code = metadata.topic_error(name);
                let code = code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                Err(Error::broker(code, format!("topic {name}"), None))
            }
        }
    }

    /// Includes these topics in later metadata refreshes.
    pub(crate) fn want_topics<'a>(&self, topics: impl IntoIterator<Item = &'a Arc<str>>) {
        self.state().wanted.extend(topics.into_iter().cloned());
    }

    /// Fetches the partition count of each of these topics that exists. Does not add the topics to
    /// later refreshes.
    pub(crate) async fn partition_counts(
        &self,
        topics: &[Arc<str>],
    ) -> Result<Vec<(Arc<str>, i32)>, Error> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let topic = |name: &Arc<str>| MetadataRequestTopic {
            name: Some(Str::from(&**name)),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(topics.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let response = self.ask_any(&request).await?;
        let known = response.topics.into_iter().filter(|topic| topic.error_code == ErrorCode::NONE);
        let count = known.filter_map(|topic| {
            let name = Arc::from(topic.name.as_deref()?);
            Some((name, i32::try_from(topic.partitions.len()).ok()?))
        });
        Ok(count.collect())
    }

    /// Excludes this topic from later metadata refreshes.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// let partitions = cluster.topic("seldom-used", false).await?.partitions.len();
    /// cluster.forget_topic("seldom-used");
    /// # Ok(())
    /// # }
    /// ```
    pub fn forget_topic(&self, name: &str) {
        self.state().wanted.remove(name);
    }

    /// Returns a connection to the controller, or to any broker if no controller is known.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// let controller = cluster.controller().await?;
    /// println!("the controller is at {}", controller.address());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Cluster::broker`].
    pub async fn controller(&self) -> Result<Connection, Error> {
        match self.metadata().controller() {
            Some(id) => self.broker(id).await,
            None => self.any_broker().await,
        }
    }

    /// Runs `attempt` until it succeeds, fails with a non-retriable error, or the operation timeout
    /// expires. Refreshes the metadata between attempts if the error requires it.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub async fn retry<T, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let deadline = Instant::now() + self.inner.config.operation_timeout;
        let mut backoff = self.backoff();
        loop {
            let error = match attempt().await {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            let pause = backoff.next();
            if !error.is_retriable() || Instant::now() + pause >= deadline {
                return Err(error);
            }
            tracing::debug!(%error, "request failed; retrying");
            sleep(pause).await;
            if error.remedy() != Remedy::Retry {
                // Ignore a failed refresh: the next attempt reports an unreachable cluster.
                let _ = self.refresh(Ask::Wanted).await;
            }
        }
    }

    /// Whether the metadata is older than configured.
    pub(crate) fn is_stale(&self) -> bool {
        self.state().refreshed_at.elapsed() > self.inner.config.metadata_max_age
    }

    /// Creates a backoff with the configured delays.
    pub(crate) fn backoff(&self) -> Backoff {
        Backoff::new(self.inner.config.backoff_first, self.inner.config.backoff_max)
    }

    /// Fetches metadata. Boxed because almost every future of the client may await it.
    fn refresh<'a>(&'a self, ask: Ask<'a>) -> BoxFuture<'a, Result<Arc<Metadata>, Error>> {
        Box::pin(async move {
            let before = self.state().refreshed_at;
            let _one_at_a_time = self.inner.refreshing.lock().await;
            if let Ask::Wanted = ask {
                // Reuse the result of a refresh that completed while this call waited for the lock.
                let state = self.state();
                if state.refreshed_at > before {
                    return Ok(state.metadata.clone());
                }
            }
            let started = Instant::now();
            let names = |names: &BTreeSet<Arc<str>>| {
                names.iter().map(|name| Str::from(&**name)).map(Some).collect()
            };
            let names: Option<Vec<Option<Str>>> = match &ask {
                Ask::All => None,
                Ask::Wanted => Some(names(&self.state().wanted)),
                Ask::One(name, _) => Some(vec![Some(Str::from(*name))]),
            };
            let topic = |name| MetadataRequestTopic { name, ..MetadataRequestTopic::default() };
            let request = MetadataRequest {
                topics: names.map(|names| names.into_iter().map(topic).collect()),
                allow_auto_topic_creation: matches!(ask, Ask::One(_, true)),
                ..MetadataRequest::default()
            };
            let response = match ask {
                // This refresh is how a new controller is found, so it must not prefer the old one.
                Ask::Wanted => self.ask_first(None, &request).await?,
                Ask::All | Ask::One(..) => self.ask_any(&request).await?,
            };
            let mut state = self.state();
            let metadata = Arc::new(state.metadata.updated(response, matches!(ask, Ask::All)));
            state.metadata = metadata.clone();
            state.refreshed_at = started;
            state.shunned.retain(|_, until| *until > started);
            state.slots.retain(|(id, _), _| metadata.broker(*id).is_some());
            Ok(metadata)
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Poisoning is harmless: no update under this lock can be left half done.
        self.inner.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Which topics a refresh asks for.
#[derive(Debug, Clone, Copy)]
enum Ask<'a> {
    /// The topics in use.
    Wanted,
    /// All topics.
    All,
    /// One topic, and whether to allow its automatic creation.
    One(&'a str, bool),
}
