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
//! | `segment.bytes` | accepted, capped at [`INTERNAL_SEGMENT_SIZE`](crate::limits::INTERNAL_SEGMENT_SIZE) |
//! | Metadata for a missing topic | does not create it |
//! | DeleteTopics | as in Kafka: deletes the topic and all its state |
//!
//! Kafka's clients may only describe and reassign [`KV_TOPIC`].

use synod_log::key::PartitionKey;

use super::MetadataImage;
use crate::config::Config;

/// The logs of the group coordinators.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The logs of the transaction coordinators.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The log of the store of keys. It has one partition.
pub const KV_TOPIC: &str = "__synod_kv";

/// Their names.
const NAMES: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, KV_TOPIC];

/// The replication factor of each, by name, in a cluster of three brokers or more.
#[must_use]
pub fn replication_factors(config: &Config) -> [(&'static str, u16); 3] {
    let grown = |factor: u16, key| factor.max(config.grown_replicas(key));
    let offsets =
        grown(config.groups.offsets_replication_factor, "groups.offsets_replication_factor");
    let transactions = grown(
        config.transactions.state_replication_factor,
        "transactions.state_replication_factor",
    );
    [(NAMES[0], offsets), (NAMES[1], transactions), (KV_TOPIC, offsets)]
}

/// Whether a topic is one of them.
#[must_use]
pub fn is_internal(topic: &str) -> bool {
    NAMES.contains(&topic)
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
