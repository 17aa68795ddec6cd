//! Topics that the broker keeps its own state in: only a coordinator writes them, and they are
//! compacted, whatever their settings say.
//!
//! Who could change them from outside, and what becomes of it:
//!
//! | entrance | answer |
//! |---|---|
//! | Produce, DeleteRecords | refused |
//! | CreatePartitions | refused: a group's partition follows from their number |
//! | `cleanup.policy` | taken as Kafka takes it, but retention does not act on them, and compaction does |
//! | `segment.bytes` | taken, and held to [`INTERNAL_SEGMENT_SIZE`](crate::limits::INTERNAL_SEGMENT_SIZE) |
//! | Metadata of a missing one | does not create it |
//! | DeleteTopics | as Kafka: it goes, with all that it held |
//!
//! Kafka's clients may only describe and move [`KV_TOPIC`].

use crate::config::Config;

/// The log of the store of keys. It has one partition.
pub const KV_TOPIC: &str = "__synod_kv";

/// Their names.
const NAMES: [&str; 3] = ["__consumer_offsets", "__transaction_state", KV_TOPIC];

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
