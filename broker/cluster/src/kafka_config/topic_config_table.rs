//! The table of topic settings: one row per name that Kafka's tools know.

use ConfigType::{Boolean, Double, Int, List, Long, String};
use Effect::{Acts, Kept};

use super::config_key::{ConfigKey, ConfigType, Effect, MAX, Rule, Synonym};
use super::schema_validation::STRATEGIES;
use crate::metadata::error::{AdminError, AdminErrorKind};

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

/// The row of that name.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static ConfigKey> {
    let index = TOPIC_KEYS.binary_search_by_key(&name, |key| key.name).ok();
    let extra = || EXTRA_TOPIC_KEYS.iter().copied().find(|key| key.name == name);
    index.map(|index| &TOPIC_KEYS[index]).or_else(extra)
}

/// Refuses settings that contradict each other. `value` tells what a setting would be.
///
/// # Errors
/// `InvalidConfig` that names both.
pub fn check_together(
    value: impl Fn(&'static ConfigKey) -> Option<std::string::String>,
) -> Result<(), AdminError> {
    let number = |name| topic_key(name).and_then(&value)?.parse::<i64>().ok();
    let (least, most) = ("min.compaction.lag.ms", "max.compaction.lag.ms");
    match (number(least), number(most)) {
        (Some(min), Some(max)) if min > max => {
            let message = format!("Conflicting settings: {least} ({min}) > {most} ({max})");
            Err(AdminError::new(AdminErrorKind::InvalidConfig, message))
        }
        _ => Ok(()),
    }
}

const fn same(name: &'static str) -> Synonym {
    Synonym { name, factor: 1 }
}

const fn scaled(name: &'static str, factor: i64) -> Synonym {
    Synonym { name, factor }
}

macro_rules! key {
    ($name:literal, $kind:ident = $default:literal, $rule:expr, $effect:ident,
     [$($synonym:expr),*], $doc:literal) => {
        ConfigKey {
            name: $name,
            kind: $kind,
            default: $default,
            rule: $rule,
            effect: $effect,
            doc: $doc,
            follows: &[$($synonym),*],
        }
    };
}

const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/// The settings that Kafka 4.3 does not have. Tools are told of one only where it is set.
pub static EXTRA_TOPIC_KEYS: &[&ConfigKey] = &[
    &KEY_VALIDATION,
    &KEY_STRATEGY,
    &VALUE_VALIDATION,
    &VALUE_STRATEGY,
    &DEAD_LETTERS_ENABLE,
    &DELETION_PROTECTION,
    &FENCE_LOCK,
    &FINISHED_RETENTION,
    &LEADER_ACKS,
    &LEADER_RACKS,
    &RECORD_PROTECTION,
    &SCHEDULE_PAUSED,
    &SCHEDULE_TARGET,
    &VALIDATION_LEVEL,
    &VALIDATION_MODE,
];

static KEY_VALIDATION: ConfigKey = key!(
    "confluent.key.schema.validation",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether each key must be null, or name a schema that its subject has in the schema registry."
);

static KEY_STRATEGY: ConfigKey = key!(
    "confluent.key.subject.name.strategy",
    String = "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    Rule::OneOf(STRATEGIES),
    Acts,
    [],
    "The subject of keys: TOPIC-key, the full name of the key's type, or TOPIC- and that name."
);

static VALUE_VALIDATION: ConfigKey = key!(
    "confluent.value.schema.validation",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether each value must be null, or name a schema that its subject has in the schema registry."
);

static VALUE_STRATEGY: ConfigKey = key!(
    "confluent.value.subject.name.strategy",
    String = "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    Rule::OneOf(STRATEGIES),
    Acts,
    [],
    "The subject of values: TOPIC-value, the full name of the value's type, or TOPIC- and that \
     name."
);

static VALIDATION_LEVEL: ConfigKey = key!(
    "schema.validation.level",
    String = "id",
    Rule::OneOf(&["id", "payload"]),
    Acts,
    [],
    "What schema validation checks: \"id\" only that the schema is registered; \"payload\" also \
     that the data fits it."
);

static VALIDATION_MODE: ConfigKey = key!(
    "schema.validation.mode",
    String = "reject",
    Rule::OneOf(&["reject", "count"]),
    Acts,
    [],
    "What happens to a record that fails schema validation: \"reject\" fails its batch; \
     \"count\" stores it, and counts it in synod_topic_schema_violations_total."
);

/// Kafka 4.4's permission to write dead letters to a topic.
pub static DEAD_LETTERS_ENABLE: ConfigKey = key!(
    "errors.deadletterqueue.group.enable",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether share groups may use this topic as their dead-letter topic."
);

/// Forbids deleting a topic.
pub static DELETION_PROTECTION: ConfigKey = key!(
    "deletion.protection",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether requests to delete this topic are rejected. Retention and DeleteRecords still apply."
);

static LEADER_ACKS: ConfigKey = key!(
    "leader.acks.enable",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether acks=1 is acknowledged after the leader's own sync instead of a majority's. A \
     failover then drops the acknowledged records that no other replica has."
);

static LEADER_RACKS: ConfigKey = key!(
    "leader.racks",
    List = "",
    Rule::Any,
    Acts,
    [],
    "The racks whose replicas should lead, the best first. Unset: the cluster's synod.leader.racks."
);

/// Forbids deleting a topic's records before their retention ends.
static RECORD_PROTECTION: ConfigKey = key!(
    "record.protection",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether requests to delete, trim or purge this topic, and settings that would keep fewer of \
     its records, are rejected. Its current retention still applies, and stops following defaults."
);

/// Deletes the records that all groups have finished.
pub static FINISHED_RETENTION: ConfigKey = key!(
    "retention.finished.ms",
    Long = "-1",
    Rule::Range(-1, MAX),
    Acts,
    [],
    "The age in milliseconds from which records are deleted once all queues and groups that read \
     this topic have finished them; -1 to keep them. At least one must be a share group."
);

/// The lock that fences a topic's producers.
pub static FENCE_LOCK: ConfigKey = key!(
    "fence.lock",
    String = "",
    Rule::Any,
    Acts,
    [],
    "The name of a lock. Only a producer whose client id contains fence-TOKEN, with the token of \
     the lock's holder, may write."
);

/// The topic that gets a scheduled topic's records.
static SCHEDULE_TARGET: ConfigKey = key!(
    "schedule.target",
    String = "",
    Rule::Any,
    Acts,
    [],
    "The topic to which each record is appended when it is due, by its header synod-deliver-at \
     or synod-delay. It implies message.timestamp.type=LogAppendTime."
);

/// Stops scheduled delivery.
pub static SCHEDULE_PAUSED: ConfigKey = key!(
    "schedule.paused",
    Boolean = "false",
    Rule::Any,
    Acts,
    [],
    "Whether due records wait instead of being delivered. Retention keeps them."
);

/// All rows that Kafka has, ordered by name.
pub static TOPIC_KEYS: &[ConfigKey] = &[
    key!(
        "cleanup.policy",
        List = "delete",
        Rule::OneOf(&["compact", "delete"]),
        Acts,
        [same("log.cleanup.policy")],
        "The retention policy: \"delete\" deletes whole segments by retention.ms and \
         retention.bytes; \"compact\" keeps the last record of each key and rejects records \
         without a key. Both can be combined; an empty list keeps everything."
    ),
    key!(
        "compression.gzip.level",
        Int = "-1",
        Rule::Range(-1, 9),
        Kept,
        [same("compression.gzip.level")],
        "Ignored. The leader compresses with the codec's default level."
    ),
    key!(
        "compression.lz4.level",
        Int = "9",
        Rule::Range(1, 17),
        Kept,
        [same("compression.lz4.level")],
        "Ignored. The leader compresses with the codec's default level."
    ),
    key!(
        "compression.type",
        String = "producer",
        Rule::OneOf(CODECS),
        Acts,
        [same("compression.type")],
        "The compression of stored batches: \"producer\" keeps the producer's codec; any other \
         value makes the leader recompress batches."
    ),
    key!(
        "compression.zstd.level",
        Int = "3",
        Rule::Range(-131_072, 22),
        Kept,
        [same("compression.zstd.level")],
        "Ignored. The leader compresses with the codec's default level."
    ),
    key!(
        "delete.retention.ms",
        Long = "86400000",
        Rule::Range(0, MAX),
        Acts,
        [same("log.cleaner.delete.retention.ms")],
        "How long a compacted topic retains a tombstone after all replicas have removed the \
         records that it deletes, in milliseconds."
    ),
    key!(
        "file.delete.delay.ms",
        Long = "60000",
        Rule::Range(0, MAX),
        Kept,
        [same("log.segment.delete.delay.ms")],
        "Ignored. A deleted segment's file is removed as soon as no reader uses it."
    ),
    key!(
        "flush.messages",
        Long = "9223372036854775807",
        Rule::Range(1, MAX),
        Kept,
        [same("log.flush.interval.messages")],
        "Ignored. Records are always synced to disk on a majority of replicas before an acks=all \
         response."
    ),
    key!(
        "flush.ms",
        Long = "9223372036854775807",
        Rule::Range(0, MAX),
        Kept,
        [same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")],
        "Ignored. Records are always synced to disk on a majority of replicas before an acks=all \
         response."
    ),
    key!(
        "follower.replication.throttled.replicas",
        List = "",
        Rule::ReplicaList,
        Acts,
        [],
        "If not empty, the brokers' throttled rate applies to all adding replicas of the topic."
    ),
    key!(
        "index.interval.bytes",
        Int = "4096",
        Rule::Range(0, i32::MAX as i64),
        Acts,
        [same("log.index.interval.bytes")],
        "Bytes of batches between two entries of a segment's sparse offset index."
    ),
    key!(
        "leader.replication.throttled.replicas",
        List = "",
        Rule::ReplicaList,
        Acts,
        [],
        "If not empty, the brokers' throttled rate applies to all adding replicas of the topic."
    ),
    key!(
        "local.retention.bytes",
        Long = "-2",
        Rule::Range(-2, MAX),
        Acts,
        [same("log.local.retention.bytes")],
        "The size beyond which a tiered partition drops uploaded segments; -2: retention.bytes."
    ),
    key!(
        "local.retention.ms",
        Long = "-2",
        Rule::Range(-2, MAX),
        Acts,
        [same("log.local.retention.ms")],
        "The age at which a tiered partition drops uploaded segments; -2: retention.ms."
    ),
    key!(
        "max.compaction.lag.ms",
        Long = "9223372036854775807",
        Rule::Range(1, MAX),
        Acts,
        [same("log.cleaner.max.compaction.lag.ms")],
        "The maximum time that a record of a compacted topic stays uncompacted, in milliseconds."
    ),
    key!(
        "max.message.bytes",
        Int = "1048588",
        Rule::Range(0, i32::MAX as i64),
        Acts,
        [same("message.max.bytes")],
        "The maximum size of a record batch as stored, in bytes."
    ),
    key!(
        "message.timestamp.after.max.ms",
        Long = "3600000",
        Rule::Range(0, MAX),
        Acts,
        [same("log.message.timestamp.after.max.ms")],
        "How far ahead of the broker's clock a record's timestamp may be, in milliseconds, with \
         message.timestamp.type=CreateTime."
    ),
    key!(
        "message.timestamp.before.max.ms",
        Long = "9223372036854775807",
        Rule::Range(0, MAX),
        Acts,
        [same("log.message.timestamp.before.max.ms")],
        "How far behind the broker's clock a record's timestamp may be, in milliseconds, with \
         message.timestamp.type=CreateTime."
    ),
    key!(
        "message.timestamp.type",
        String = "CreateTime",
        Rule::OneOf(&["CreateTime", "LogAppendTime"]),
        Acts,
        [same("log.message.timestamp.type")],
        "Whether a record's timestamp is the producer's (CreateTime) or the time at which the \
         leader appended its batch (LogAppendTime)."
    ),
    key!(
        "min.cleanable.dirty.ratio",
        Double = "0.5",
        Rule::Fraction,
        Acts,
        [same("log.cleaner.min.cleanable.ratio")],
        "The ratio of uncompacted bytes in a log at which compaction starts."
    ),
    key!(
        "min.compaction.lag.ms",
        Long = "0",
        Rule::Range(0, MAX),
        Acts,
        [same("log.cleaner.min.compaction.lag.ms")],
        "The minimum time that a record of a compacted topic stays uncompacted, in milliseconds."
    ),
    key!(
        "min.insync.replicas",
        Int = "1",
        Rule::Range(1, i32::MAX as i64),
        Acts,
        [same("min.insync.replicas")],
        "The minimum number of in-sync replicas for an acks=all produce to be accepted; a value \
         above the replication factor means all replicas. With any value, a response means that \
         the records are durable on a majority. Only a topic that sets 1 itself lets one of two \
         replicas continue alone."
    ),
    key!(
        "preallocate",
        Boolean = "false",
        Rule::Any,
        Kept,
        [same("log.preallocate")],
        "Ignored. Segments are always preallocated, in growing steps."
    ),
    key!(
        "remote.log.copy.disable",
        Boolean = "false",
        Rule::Any,
        Acts,
        [],
        "Whether a tiered topic stops uploading. Its uploaded records stay readable."
    ),
    key!(
        "remote.log.delete.on.disable",
        Boolean = "false",
        Rule::Any,
        Acts,
        [],
        "Whether remote.storage.enable may become false, which deletes the remote records."
    ),
    key!(
        "remote.storage.enable",
        Boolean = "false",
        Rule::Any,
        Acts,
        [],
        "Whether old records move to the object store. It must be set on the topic itself."
    ),
    key!(
        "retention.bytes",
        Long = "-1",
        Rule::Any,
        Acts,
        [same("log.retention.bytes")],
        "The partition size in bytes above which the oldest segments are deleted; -1 for no limit."
    ),
    key!(
        "retention.ms",
        Long = "604800000",
        Rule::Range(-1, MAX),
        Acts,
        [
            same("log.retention.ms"),
            scaled("log.retention.minutes", MINUTE_MS),
            scaled("log.retention.hours", HOUR_MS)
        ],
        "The age in milliseconds after which segments are deleted; -1 for no limit."
    ),
    key!(
        "segment.bytes",
        Int = "1073741824",
        Rule::Range(1 << 20, i32::MAX as i64),
        Acts,
        [same("log.segment.bytes")],
        "The size in bytes at which a new segment is rolled."
    ),
    key!(
        "segment.index.bytes",
        Int = "10485760",
        Rule::Range(4, i32::MAX as i64),
        Kept,
        [same("log.index.size.max.bytes")],
        "Ignored. A segment's indexes grow with the segment."
    ),
    key!(
        "segment.jitter.ms",
        Long = "0",
        Rule::Range(0, MAX),
        Kept,
        [same("log.roll.jitter.ms"), scaled("log.roll.jitter.hours", HOUR_MS)],
        "Ignored. Rolling a segment is cheap enough to need no jitter."
    ),
    key!(
        "segment.ms",
        Long = "604800000",
        Rule::Range(1, MAX),
        Acts,
        [same("log.roll.ms"), scaled("log.roll.hours", HOUR_MS)],
        "The age in milliseconds at which a new segment is rolled, so that retention can delete \
         the old one."
    ),
    key!(
        "unclean.leader.election.enable",
        Boolean = "false",
        Rule::Only(
            "false",
            "Only false is supported: an unclean election would lose acknowledged records"
        ),
        Kept,
        [same("unclean.leader.election.enable")],
        "Whether a replica that lacks acknowledged records may become leader. Must be false: no \
         setting weakens acks=all."
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_ordered_and_their_defaults_are_valid() {
        assert!(TOPIC_KEYS.is_sorted_by(|a, b| a.name < b.name));
        for key in TOPIC_KEYS {
            assert_eq!(key.canonical(key.default).unwrap(), key.default, "{}", key.name);
            assert!(key.doc.ends_with('.'), "{}", key.name);
            assert!(std::ptr::eq(topic_key(key.name).unwrap(), key));
        }
        assert!(topic_key("nope").is_none());
    }

    /// The settings that a topic of Apache Kafka 4.3 has, with their defaults: tools expect all.
    #[test]
    fn table_has_every_kafka_topic_setting_with_its_default() {
        let kafka = "cleanup.policy=delete compression.gzip.level=-1 compression.lz4.level=9 \
            compression.type=producer compression.zstd.level=3 delete.retention.ms=86400000 \
            file.delete.delay.ms=60000 flush.messages=9223372036854775807 \
            flush.ms=9223372036854775807 follower.replication.throttled.replicas= \
            index.interval.bytes=4096 leader.replication.throttled.replicas= \
            local.retention.bytes=-2 local.retention.ms=-2 \
            max.compaction.lag.ms=9223372036854775807 max.message.bytes=1048588 \
            message.timestamp.after.max.ms=3600000 \
            message.timestamp.before.max.ms=9223372036854775807 \
            message.timestamp.type=CreateTime min.cleanable.dirty.ratio=0.5 \
            min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false \
            remote.log.copy.disable=false remote.log.delete.on.disable=false \
            remote.storage.enable=false retention.bytes=-1 retention.ms=604800000 \
            segment.bytes=1073741824 segment.index.bytes=10485760 segment.jitter.ms=0 \
            segment.ms=604800000 unclean.leader.election.enable=false";
        let ours: Vec<_> = TOPIC_KEYS.iter().map(|k| format!("{}={}", k.name, k.default)).collect();
        assert_eq!(ours, kafka.split_whitespace().collect::<Vec<_>>());
    }

    #[test]
    fn broker_level_names_are_distinct() {
        let mut names: Vec<_> =
            TOPIC_KEYS.iter().flat_map(|key| key.follows).map(|synonym| synonym.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
