//! Internal topics, which hold the broker's own state. Only coordinators write to them, and they
//! are compacted regardless of their settings.
//!
//! Requests and settings that could change them are handled as follows:
//!
//! | request or setting | result |
//! |---|---|
//! | Produce, DeleteRecords | rejected |
//! | CreatePartitions | rejected: a group's partition depends on the partition count |
//! | `cleanup.policy` | accepted as in Kafka, but compaction always applies and retention never |
//! | `segment.bytes` | accepted, capped at [`INTERNAL_SEGMENT_SIZE`] |
//! | Metadata for a missing topic | does not create it |
//! | DeleteTopics | rejected while it holds offsets or unfinished commits; otherwise final |

use std::collections::BTreeMap;

use synod_log::key::PartitionKey;

use super::MetadataImage;
use crate::config::Config;
use crate::limits::{DEFAULT_REPLICAS, INTERNAL_SEGMENT_SIZE};

/// The logs of the group coordinators.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The logs of the transaction coordinators.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The log of the store of keys. It has one partition.
pub const KV_TOPIC: &str = "__synod_kv";

/// The log of the schema registry. It has one partition.
pub const SCHEMAS_TOPIC: &str = "__synod_schemas";

/// What the rest of the broker knows of an internal topic. A new replicated service adds one.
#[derive(Debug)]
pub struct InternalTopic {
    pub name: &'static str,
    pub partition_count: fn(&Config) -> u32,
    /// Its replication factor, and the name of the setting that gives it.
    replication: fn(&Config) -> (u16, &'static str),
    /// The settings that it is created with, besides those of all internal topics.
    configs: &'static [(&'static str, &'static str)],
    /// If not, Kafka's clients may only describe and reassign it.
    pub is_open_to_clients: bool,
    /// Whether a restore has to end the transactions that are open in it.
    pub has_transactions: bool,
    /// Whether a restore appends records of its own even if the backup has none.
    pub is_always_restored: bool,
}

static ALL: [InternalTopic; 4] = [
    InternalTopic {
        name: OFFSETS_TOPIC,
        partition_count: |config| config.groups.offsets_partitions,
        replication: offsets_replication,
        configs: &[("compression.type", "producer")],
        is_open_to_clients: true,
        has_transactions: true,
        is_always_restored: false,
    },
    InternalTopic {
        name: TRANSACTIONS_TOPIC,
        partition_count: |config| config.transactions.state_partitions,
        replication: |config| {
            (config.transactions.state_replication_factor, "transactions.state_replication_factor")
        },
        configs: &[("compression.type", "uncompressed")],
        is_open_to_clients: true,
        has_transactions: false,
        is_always_restored: false,
    },
    InternalTopic {
        name: KV_TOPIC,
        partition_count: |_| 1,
        replication: offsets_replication,
        // Each version leaves a tombstone, and only a replay that is in progress still needs it.
        configs: &[
            ("compression.type", "uncompressed"),
            ("delete.retention.ms", "3600000"),
            ("min.compaction.lag.ms", "0"),
        ],
        // Clients would bypass the ACLs of its own port, and could reset the fencing tokens.
        is_open_to_clients: false,
        has_transactions: false,
        // Its revision must jump beyond those that the old cluster has issued since the backup.
        is_always_restored: true,
    },
    InternalTopic {
        name: SCHEMAS_TOPIC,
        partition_count: |_| 1,
        replication: offsets_replication,
        configs: &[("compression.type", "uncompressed")],
        // Clients would bypass the ACLs of subjects, and could delete all schemas.
        is_open_to_clients: false,
        has_transactions: false,
        is_always_restored: false,
    },
];

fn offsets_replication(config: &Config) -> (u16, &'static str) {
    (config.groups.offsets_replication_factor, "groups.offsets_replication_factor")
}

impl InternalTopic {
    #[must_use]
    pub fn named(name: &str) -> Option<&'static InternalTopic> {
        ALL.iter().find(|topic| topic.name == name)
    }

    /// Unless the operator has chosen it, it follows the number of brokers.
    #[must_use]
    pub fn replication_factor(&self, config: &Config, broker_count: usize) -> u16 {
        let (factor, setting) = (self.replication)(config);
        let followed = broker_count.min(DEFAULT_REPLICAS) as u16;
        if config.is_chosen(setting) { factor } else { factor.max(followed) }
    }

    /// The settings that it is created with.
    #[must_use]
    pub fn configs(&self) -> Vec<(String, String)> {
        let segment_size = INTERNAL_SEGMENT_SIZE.to_string();
        let common = [("cleanup.policy", "compact"), ("segment.bytes", segment_size.as_str())];
        common
            .iter()
            .chain(self.configs)
            .map(|&(name, value)| (name.into(), value.into()))
            .collect()
    }
}

/// The replication factor of each, by name, in a cluster of three brokers or more.
#[must_use]
pub fn replication_factors(config: &Config) -> BTreeMap<&'static str, u16> {
    ALL.iter()
        .map(|topic| (topic.name, topic.replication_factor(config, DEFAULT_REPLICAS)))
        .collect()
}

/// Whether a topic is one of them.
#[must_use]
pub fn is_internal(topic: &str) -> bool {
    InternalTopic::named(topic).is_some()
}

/// Whether Kafka's clients may do more with a topic than describe and reassign it.
#[must_use]
pub fn is_open_to_clients(topic: &str) -> bool {
    InternalTopic::named(topic).is_none_or(|topic| topic.is_open_to_clients)
}

/// The partition of the offsets topic that a group belongs to, as Kafka's clients and tools reckon:
/// Java's hash of the name, without its sign.
#[must_use]
pub fn partition_of(group: &str, partition_count: u32) -> u32 {
    let hash = group
        .encode_utf16()
        .fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // Kafka's `abs` of the smallest number is 0.
    hash.checked_abs().unwrap_or(0).unsigned_abs() % partition_count.max(1)
}

/// The partition of a coordinators' topic that a group or a transactional id belongs to.
#[must_use]
pub fn coordinator_key(image: &MetadataImage, topic: &str, name: &str) -> Option<PartitionKey> {
    let topic = image.topic(topic)?;
    let count = u32::try_from(topic.partitions.len()).ok().filter(|count| *count > 0)?;
    Some(topic.id.partition(partition_of(name, count)))
}
