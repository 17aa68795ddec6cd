//! The table of broker settings: what tools see when they describe a broker.
//!
//! There are three sorts. Defaults for topics, and the settings in `dynamic_config_table`, can be
//! changed at runtime. The broker's startup settings, shown under Kafka's names, cannot. Some of
//! the latter are fixed values that describe Synod's behaviour to tools that inspect them.

use super::config_key::{ConfigKey, ConfigType, Synonym};
use super::config_view::{ConfigSource, ConfigSynonym, ConfigView, Effective, followed_by};
use super::dynamic_config_table::{THROTTLES, changeable_keys};
use super::topic_config_table::TOPIC_KEYS;
use crate::config::{Config, HostPort, ListenerConfig};
use crate::limits::{DATA_TICKS, FETCH_SESSIONS, IN_SYNC_LAG_TICKS, REPLICA_TICK};
use crate::metadata::MetadataImage;

/// A setting of the broker's configuration under Kafka's name.
#[derive(Debug)]
pub struct FixedKey {
    /// Kafka's name.
    pub name: &'static str,
    /// The type that tools are told.
    pub kind: ConfigType,
    /// What it means, and which setting of the broker's configuration it is.
    pub doc: &'static str,
    value: fn(&Config) -> Option<String>,
}

/// A broker setting.
#[derive(Clone, Copy, Debug)]
pub enum BrokerKey {
    /// Topics follow it.
    Followed(&'static ConfigKey, &'static Synonym),
    /// No topic follows it, and it can be changed.
    Changeable(&'static ConfigKey),
    /// Part of the broker's configuration.
    Fixed(&'static FixedKey),
}

impl BrokerKey {
    /// The setting of that name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        let followed = followed_by(name).map(|(key, synonym)| Self::Followed(key, synonym));
        let changeable = || changeable_keys().find(|key| key.name == name).map(Self::Changeable);
        let fixed = || FIXED.iter().find(|key| key.name == name).map(Self::Fixed);
        followed.or_else(changeable).or_else(fixed)
    }

    /// All settings, ordered by name.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let followed = TOPIC_KEYS
            .iter()
            .flat_map(|key| key.follows.iter().map(move |synonym| Self::Followed(key, synonym)));
        let changeable = changeable_keys().map(Self::Changeable);
        let fixed = FIXED.iter().map(Self::Fixed);
        let mut all: Vec<_> = followed.chain(changeable).chain(fixed).collect();
        all.sort_by_key(Self::name);
        all
    }

    /// Kafka's name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Followed(_, synonym) => synonym.name,
            Self::Changeable(key) => key.name,
            Self::Fixed(key) => key.name,
        }
    }

    /// The type that tools are told.
    #[must_use]
    pub fn kind(&self) -> ConfigType {
        match self {
            // Hours and minutes are 32-bit numbers, milliseconds have 64 bits.
            Self::Followed(_, synonym) if synonym.factor != 1 => ConfigType::Int,
            Self::Followed(key, _) | Self::Changeable(key) => key.kind,
            Self::Fixed(key) => key.kind,
        }
    }

    /// What it means.
    #[must_use]
    pub fn doc(&self) -> &'static str {
        match self {
            Self::Followed(key, _) | Self::Changeable(key) => key.doc,
            Self::Fixed(key) => key.doc,
        }
    }

    /// The rules for its values, if it can be changed while the broker runs.
    #[must_use]
    pub fn dynamic(&self) -> Option<&'static ConfigKey> {
        match self {
            Self::Followed(key, synonym) => (key.follows.first() == Some(*synonym)).then_some(*key),
            Self::Changeable(key) => Some(*key),
            Self::Fixed(_) => None,
        }
    }

    /// Whether DescribeConfigs leaves the setting out while it is not set, as Kafka does. Tools
    /// such as Cruise Control wait for a deleted replication throttle to disappear.
    #[must_use]
    pub fn is_hidden_when_unset(&self) -> bool {
        THROTTLES.contains(&self.name())
    }

    /// The value in force on the view's broker, whose configuration is `config`.
    #[must_use]
    pub fn effective(&self, view: &ConfigView<'_>, config: &Config) -> Effective {
        match self {
            Self::Followed(key, synonym) => view.broker_setting(key, synonym),
            Self::Changeable(key) => view.changeable_setting(key),
            Self::Fixed(key) => key.effective(&with_policy(config, view.image)),
        }
    }
}

/// The configuration with the values that the cluster's policy puts in place of the broker's own.
fn with_policy(own: &Config, image: &MetadataImage) -> Config {
    let mut config = own.clone();
    config.acl = image.acl_config(&own.acl);
    config.delete_topic_enable = image.may_delete_topics(own.delete_topic_enable);
    config.groups.offsets_retention = image.offsets_retention(own.groups.offsets_retention);
    config.default_replication_factor =
        image.chosen_replication_factor(None).unwrap_or(own.default_replication_factor);
    config
}

impl FixedKey {
    fn effective(&self, config: &Config) -> Effective {
        let value = (self.value)(config);
        let default = (self.value)(&Config::default());
        let source = if value == default { ConfigSource::Default } else { ConfigSource::Static };
        let synonym = |(value, source)| ConfigSynonym { name: self.name, value, source };
        let set = value.clone().filter(|_| source == ConfigSource::Static);
        let set = set.map(|value| (value, ConfigSource::Static));
        let built_in = default.map(|value| (value, ConfigSource::Default));
        let synonyms = set.into_iter().chain(built_in).map(synonym).collect();
        Effective { value, source, synonyms }
    }
}

macro_rules! fixed {
    ($name:literal, $kind:ident, $value:expr, $doc:literal) => {
        FixedKey { name: $name, kind: ConfigType::$kind, doc: $doc, value: $value }
    };
}

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The listeners that have such an address, as Kafka lists them.
fn listed(config: &Config, address: fn(&ListenerConfig) -> Option<&HostPort>) -> Option<String> {
    let listeners = config.client_listeners();
    let all = listeners.iter().filter_map(|it| Some(format!("{}://{}", it.name, address(it)?)));
    all.reduce(|all, next| format!("{all},{next}"))
}

/// Settings of the broker's configuration.
static FIXED: &[FixedKey] = &[
    fixed!(
        "advertised.listeners",
        List,
        |c| listed(c, |it| it.advertise.as_ref()),
        "The address advertised to clients (advertise). If unset, the address that a client \
         connected to."
    ),
    fixed!(
        "authorizer.class.name",
        String,
        |c| Some(if c.acl.enabled { AUTHORIZER } else { "" }.into()),
        "Non-empty if ACLs are enabled (acl.enabled)."
    ),
    fixed!(
        "auto.create.topics.enable",
        Boolean,
        |c| Some(c.auto_create_topics.to_string()),
        "Whether a metadata request for a missing topic may create it (auto_create_topics)."
    ),
    fixed!(
        "auto.leader.rebalance.enable",
        Boolean,
        |_| Some("true".into()),
        "Leadership returns to the preferred replicas automatically."
    ),
    fixed!("broker.id", Int, |c| Some(c.node_id.to_string()), "The broker id (node_id)."),
    fixed!(
        "broker.rack",
        String,
        |c| c.rack.clone(),
        "The broker's rack or other failure domain (rack)."
    ),
    fixed!(
        "connections.max.idle.ms",
        Long,
        |c| Some(c.limits.idle_timeout.as_millis().to_string()),
        "Connections that are idle for this long are closed (limits.idle_timeout)."
    ),
    fixed!(
        "controlled.shutdown.enable",
        Boolean,
        |_| Some("true".into()),
        "A broker transfers its leaderships before it shuts down."
    ),
    fixed!(
        "controller.quorum.voters",
        List,
        |c| Some(c.cluster.as_ref().map(ToString::to_string).unwrap_or_default()),
        "The voters of the metadata group (cluster). Empty for a single broker."
    ),
    fixed!(
        "default.replication.factor",
        Int,
        |c| Some(c.default_replication_factor.to_string()),
        "The default replication factor of new topics (default_replication_factor)."
    ),
    fixed!(
        "delete.topic.enable",
        Boolean,
        |c| Some(c.delete_topic_enable.to_string()),
        "Whether topics can be deleted (delete_topic_enable)."
    ),
    fixed!(
        "fetch.max.bytes",
        Int,
        |c| Some(c.limits.fetch_size.0.to_string()),
        "The maximum bytes of records in one Fetch response (limits.fetch_size)."
    ),
    fixed!(
        "group.coordinator.rebalance.protocols",
        List,
        |_| Some("classic,consumer,share".into()),
        "The supported group rebalance protocols."
    ),
    fixed!(
        "group.initial.rebalance.delay.ms",
        Int,
        |c| Some(c.groups.initial_rebalance_delay.as_millis().to_string()),
        "How long a new group waits for more members before its first rebalance \
         (groups.initial_rebalance_delay)."
    ),
    fixed!(
        "group.max.session.timeout.ms",
        Int,
        |c| Some(c.groups.max_session_timeout.as_millis().to_string()),
        "The maximum session timeout of a group member (groups.max_session_timeout)."
    ),
    fixed!(
        "group.max.size",
        Int,
        |c| Some(c.groups.max_size.to_string()),
        "The maximum number of members in a group (groups.max_size)."
    ),
    fixed!(
        "group.min.session.timeout.ms",
        Int,
        |c| Some(c.groups.min_session_timeout.as_millis().to_string()),
        "The minimum session timeout of a group member (groups.min_session_timeout)."
    ),
    fixed!(
        "inter.broker.listener.name",
        String,
        |_| None,
        "Brokers use their own protocol and port to communicate (peer_listen)."
    ),
    fixed!(
        "listeners",
        List,
        |c| listed(c, |it| Some(&it.address)),
        "Where the broker listens for clients (listen)."
    ),
    fixed!(
        "log.dir",
        List,
        |c| Some(c.data_dir.display().to_string()),
        "The data directory (data_dir)."
    ),
    fixed!(
        "log.dirs",
        List,
        |c| Some(c.data_dir.display().to_string()),
        "The data directory (data_dir). A broker has only one."
    ),
    fixed!(
        "log.retention.check.interval.ms",
        Long,
        |c| Some(c.storage.retention_check_interval.as_millis().to_string()),
        "The interval between retention checks (storage.retention_check_interval)."
    ),
    fixed!(
        "max.incremental.fetch.session.cache.slots",
        Int,
        |_| Some(FETCH_SESSIONS.to_string()),
        "The maximum number of cached fetch sessions."
    ),
    fixed!("node.id", Int, |c| Some(c.node_id.to_string()), "The broker id (node_id)."),
    fixed!(
        "num.partitions",
        Int,
        |c| Some(c.num_partitions.to_string()),
        "The default number of partitions of new topics (num_partitions)."
    ),
    fixed!(
        "offset.metadata.max.bytes",
        Int,
        |c| Some(c.groups.offset_metadata_size.to_string()),
        "The maximum size of a committed offset's metadata (groups.offset_metadata_size)."
    ),
    fixed!(
        "offsets.retention.check.interval.ms",
        Long,
        |c| Some(c.groups.offsets_retention_check_interval.as_millis().to_string()),
        "The interval between checks for expired offsets (groups.offsets_retention_check_interval)."
    ),
    fixed!(
        "offsets.retention.minutes",
        Int,
        |c| Some((c.groups.offsets_retention.as_secs() / 60).to_string()),
        "How long the offsets of an empty group are retained (groups.offsets_retention)."
    ),
    fixed!(
        "offsets.topic.num.partitions",
        Int,
        |c| Some(c.groups.offsets_partitions.to_string()),
        "Partitions of __consumer_offsets when it is created (groups.offsets_partitions)."
    ),
    fixed!(
        "offsets.topic.replication.factor",
        Short,
        |c| Some(c.groups.offsets_replication_factor.to_string()),
        "The replication factor of __consumer_offsets (groups.offsets_replication_factor)."
    ),
    fixed!(
        "process.roles",
        List,
        |_| Some("broker,controller".into()),
        "Every broker serves clients; the voters also replicate the metadata."
    ),
    fixed!(
        "queued.max.request.bytes",
        Long,
        |c| Some(c.limits.in_flight_size.0.to_string()),
        "The maximum bytes of requests held in memory (limits.in_flight_size)."
    ),
    fixed!(
        "remote.log.storage.system.enable",
        Boolean,
        |it| Some(it.object_store.url.is_some().to_string()),
        "Whether topics can be tiered (object_store.url)."
    ),
    fixed!(
        "replica.lag.time.max.ms",
        Long,
        |_| Some((REPLICA_TICK * DATA_TICKS * IN_SYNC_LAG_TICKS).as_millis().to_string()),
        "How long a replica may lag before it no longer counts as in sync."
    ),
    fixed!(
        "replica.selector.class",
        String,
        |c| c.replica_selector_class.map(|selector| selector.to_string()),
        "The policy that directs consumers to follower replicas (replica_selector_class)."
    ),
    fixed!(
        "security.inter.broker.protocol",
        String,
        |_| Some("PLAINTEXT".into()),
        "Always PLAINTEXT here; peers.tls controls TLS between brokers."
    ),
    fixed!(
        "socket.request.max.bytes",
        Int,
        |c| Some(c.limits.frame_size.0.to_string()),
        "The maximum size of a request (limits.frame_size)."
    ),
    fixed!(
        "super.users",
        String,
        |c| Some(c.acl.super_users.join(";")),
        "The principals that ACLs do not restrict (acl.super_users)."
    ),
    fixed!(
        "synod.less.protected.ports",
        String,
        |c| Some(c.permitted_gaps().join("; ")),
        "What the ports that are open on purpose lack (open_ports)."
    ),
    fixed!(
        "transaction.max.timeout.ms",
        Int,
        |c| Some(c.transactions.max_timeout.as_millis().to_string()),
        "The maximum transaction timeout (transactions.max_timeout)."
    ),
    fixed!(
        "transaction.state.log.num.partitions",
        Int,
        |c| Some(c.transactions.state_partitions.to_string()),
        "Partitions of __transaction_state when it is created (transactions.state_partitions)."
    ),
    fixed!(
        "transaction.state.log.replication.factor",
        Short,
        |c| Some(c.transactions.state_replication_factor.to_string()),
        "The replication factor of __transaction_state (transactions.state_replication_factor)."
    ),
    fixed!(
        "transactional.id.expiration.ms",
        Int,
        |c| Some(c.transactions.id_expiration.as_millis().to_string()),
        "How long an unused transactional id is retained (transactions.id_expiration)."
    ),
];

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::kafka_config::StaticConfigs;
    use crate::metadata::{BrokerId, MetadataImage};

    fn effective(name: &str, config: &Config) -> Effective {
        let (image, statics) = (MetadataImage::default(), StaticConfigs::new(config).unwrap());
        let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
        BrokerKey::find(name).unwrap().effective(&view, config)
    }

    #[test]
    fn every_name_is_unique_and_can_be_looked_up() {
        let all = BrokerKey::all();
        assert!(all.is_sorted_by(|a, b| a.name() < b.name()));
        for key in &all {
            assert_eq!(BrokerKey::find(key.name()).unwrap().name(), key.name());
            assert!(key.doc().ends_with('.'), "{}", key.name());
        }
        assert!(BrokerKey::find("nope").is_none());
    }

    #[test]
    fn only_primary_topic_defaults_and_dynamic_table_settings_are_dynamic() {
        for (name, dynamic) in [
            ("log.retention.ms", true),
            ("log.retention.hours", false),
            ("log.retention.minutes", false),
            ("message.max.bytes", true),
            ("min.insync.replicas", true),
            ("leader.replication.throttled.rate", true),
            ("max.connections", true),
            ("num.io.threads", true),
            ("sasl.kerberos.min.time.before.relogin", true),
            ("num.partitions", false),
            ("log.dirs", false),
            ("node.id", false),
        ] {
            assert_eq!(BrokerKey::find(name).unwrap().dynamic().is_some(), dynamic, "{name}");
        }
    }

    #[test]
    fn static_values_report_whether_they_were_set() {
        let default = effective("num.partitions", &Config::default());
        assert_eq!((default.value.as_deref(), default.source), (Some("1"), ConfigSource::Default));
        let config = Config { num_partitions: 6, ..Config::default() };
        let set = effective("num.partitions", &config);
        assert_eq!((set.value.as_deref(), set.source), (Some("6"), ConfigSource::Static));
        let sources: Vec<_> = set.synonyms.iter().map(|s| (s.value.as_str(), s.source)).collect();
        assert_eq!(sources, [("6", ConfigSource::Static), ("1", ConfigSource::Default)]);
        assert_eq!(effective("broker.rack", &config).value, None);
        let config = Config { producer_id_expiration: Duration::from_secs(1), ..config };
        let changeable = effective("producer.id.expiration.ms", &config);
        assert_eq!(changeable.value.as_deref(), Some("1000"));
        assert_eq!(changeable.source, ConfigSource::Static);
        assert_eq!(effective("ssl.provider", &config).value, None);
    }

    #[test]
    fn only_the_last_synonym_has_a_built_in_default() {
        let config = Config::default();
        assert_eq!(effective("log.retention.ms", &config).value, None);
        assert_eq!(effective("log.retention.minutes", &config).value, None);
        assert_eq!(effective("log.retention.hours", &config).value.as_deref(), Some("168"));
        assert_eq!(effective("log.roll.hours", &config).value.as_deref(), Some("168"));
        assert_eq!(effective("log.segment.bytes", &config).value.as_deref(), Some("1073741824"));
    }
}
