//! Consumer group settings.

use std::sync::Arc;
use std::time::Duration;

use synod_wire::assignor::Assignor;

use crate::Error;

/// How the members of a consumer group get their partitions.
///
/// ```
/// use synod_client::consumer::{GroupConfig, GroupProtocol};
/// let group = GroupConfig::new("billing").protocol(GroupProtocol::Consumer);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupProtocol {
    /// All members rejoin for every rebalance, and one of them assigns.
    #[default]
    Classic,
    /// The coordinator assigns, and only partitions that move are paused (KIP-848).
    Consumer,
}

/// Settings of a consumer's membership in a group.
///
/// ```
/// use synod_client::consumer::{Assignor, ConsumerConfig, GroupConfig};
/// let group = GroupConfig::new("billing").assignors([Assignor::CooperativeSticky]);
/// let config = ConsumerConfig::default().group(group);
/// ```
#[derive(Debug, Clone)]
pub struct GroupConfig {
    pub(crate) id: Arc<str>,
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) protocol: GroupProtocol,
    pub(crate) server_assignor: Option<Arc<str>>,
    pub(crate) assignors: Vec<Assignor>,
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) max_poll_interval: Duration,
    pub(crate) auto_commit: Option<Duration>,
}

impl GroupConfig {
    /// Creates default settings for a member of the group with this id.
    pub fn new(id: impl Into<Arc<str>>) -> Self {
        Self {
            id: id.into(),
            instance_id: None,
            protocol: GroupProtocol::default(),
            server_assignor: None,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            max_poll_interval: Duration::from_secs(300),
            auto_commit: Some(Duration::from_secs(5)),
        }
    }

    /// Enables static membership (`group.instance.id`). A member that rejoins with this id within
    /// the session timeout keeps its partitions, without a rebalance. Default none.
    pub fn instance_id(mut self, id: impl Into<Arc<str>>) -> Self {
        self.instance_id = Some(id.into());
        self
    }

    /// The group protocol. With [`GroupProtocol::Consumer`] the broker chooses the assignor and the
    /// heartbeat interval and matches patterns, and [`GroupConfig::session_timeout`] only limits
    /// how long partitions are read without reaching the coordinator. Default classic.
    pub fn protocol(mut self, protocol: GroupProtocol) -> Self {
        self.protocol = protocol;
        self
    }

    /// The broker's assignor for the consumer protocol: `uniform` or `range`. The group uses the
    /// one that most members name. Default: the broker's choice.
    pub fn server_assignor(mut self, name: impl Into<Arc<str>>) -> Self {
        self.server_assignor = Some(name.into());
        self
    }

    /// The partition assignors, in order of preference. The group uses one that all its members
    /// support. Partitions are kept during a rebalance only if all of these are cooperative.
    /// Default range, then cooperative-sticky, as in the Java client.
    pub fn assignors(mut self, assignors: impl IntoIterator<Item = Assignor>) -> Self {
        self.assignors = assignors.into_iter().collect();
        self
    }

    /// Time without a heartbeat after which the coordinator removes the member. Default 45 s.
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout;
        self
    }

    /// Time between group heartbeats. Default 3 s.
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.heartbeat_interval = interval;
        self
    }

    /// Maximum time between polls. A consumer that exceeds it leaves the group, so that other
    /// members take over its partitions. It is also the rebalance timeout. Default 5 min.
    pub fn max_poll_interval(mut self, interval: Duration) -> Self {
        self.max_poll_interval = interval;
        self
    }

    /// The interval at which polls commit the offsets of returned records. `None` disables
    /// automatic commits. Default 5 s.
    pub fn auto_commit(mut self, interval: Option<Duration>) -> Self {
        self.auto_commit = interval;
        self
    }

    /// Whether the member keeps its partitions during a rebalance.
    pub(crate) fn is_cooperative(&self) -> bool {
        self.protocol == GroupProtocol::Consumer
            || self.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        if self.id.is_empty() || self.assignors.is_empty() {
            return Err(Error::config("a group needs an id and at least one assignor"));
        }
        if self.heartbeat_interval.is_zero() || self.heartbeat_interval >= self.session_timeout {
            return Err(Error::config("heartbeat_interval must be shorter than session_timeout"));
        }
        if self.server_assignor.is_some() && self.protocol == GroupProtocol::Classic {
            return Err(Error::config("server_assignor needs GroupProtocol::Consumer"));
        }
        if self.max_poll_interval.is_zero() {
            return Err(Error::config("max_poll_interval must not be 0"));
        }
        Ok(())
    }
}
