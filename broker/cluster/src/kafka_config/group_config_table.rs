//! The table of group configs, and the broker settings that give them their defaults and bounds.

use ConfigType::{Boolean, Int, String};

use super::config_key::{ConfigKey, ConfigType, Effect, MAX, Rule, Synonym};
pub use crate::metadata::queue_configs::*;

/// The broker setting with the prefix that the name of a dead-letter topic must have.
pub const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";

const POSITIVE: Rule = Rule::Range(1, MAX);
const NOT_NEGATIVE: Rule = Rule::Range(0, MAX);

/// A numeric group config with its three broker settings.
#[derive(Debug)]
pub struct BoundedKey {
    /// The group config.
    pub own: ConfigKey,
    /// Its value for groups that do not set it.
    pub default: ConfigKey,
    /// The least value that a group may set.
    pub min: ConfigKey,
    /// The greatest value that a group may set.
    pub max: ConfigKey,
}

/// The group config of that name.
#[must_use]
pub fn group_key(name: &str) -> Option<&'static ConfigKey> {
    group_keys().find(|key| key.name == name)
}

/// All group configs.
pub fn group_keys() -> impl Iterator<Item = &'static ConfigKey> {
    BOUNDED.iter().map(|it| &it.own).chain(UNBOUNDED)
}

/// All broker settings about groups. They can be dynamic, or stand under `[group_defaults]`.
pub fn group_broker_keys() -> impl Iterator<Item = &'static ConfigKey> {
    BOUNDED.iter().flat_map(|it| [&it.default, &it.min, &it.max]).chain(BROKER_ONLY)
}

const fn key(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    rule: Rule,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey { name, kind, default, rule, effect: Effect::Acts, doc, follows: &[] }
}

macro_rules! bounded {
    ($of:literal $name:literal = $default:literal in $min:literal..=$max:literal, $rule:expr,
     $doc:literal) => {
        BoundedKey {
            own: ConfigKey {
                follows: &[Synonym { name: concat!("group.", $of, $name), factor: 1 }],
                ..key(concat!($of, $name), Int, $default, $rule, $doc)
            },
            default: key(
                concat!("group.", $of, $name),
                Int,
                $default,
                $rule,
                concat!("The default of the group config ", $of, $name, "."),
            ),
            min: key(
                concat!("group.", $of, "min.", $name),
                Int,
                $min,
                $rule,
                concat!("The minimum of the group config ", $of, $name, "."),
            ),
            max: key(
                concat!("group.", $of, "max.", $name),
                Int,
                $max,
                $rule,
                concat!("The maximum of the group config ", $of, $name, "."),
            ),
        }
    };
}

/// The group configs that broker settings bound.
pub static BOUNDED: &[BoundedKey] = &[
    bounded!("consumer." "assignment.interval.ms" = "1000" in "0"..="15000", NOT_NEGATIVE,
        "The minimum time between two computations of a consumer group's assignment."),
    bounded!("consumer." "heartbeat.interval.ms" = "5000" in "5000"..="15000", POSITIVE,
        "The interval between the heartbeats of a member with group.protocol=consumer."),
    bounded!("consumer." "session.timeout.ms" = "45000" in "45000"..="60000", POSITIVE,
        "A member with group.protocol=consumer is removed after this long without a heartbeat."),
    bounded!("share." "assignment.interval.ms" = "1000" in "0"..="15000", NOT_NEGATIVE,
        "The minimum time between two computations of a share group's assignment."),
    bounded!("share." "delivery.count.limit" = "5" in "1"..="32767", Rule::Range(1, 32_767),
        "The maximum number of deliveries of a record. After the last one it is a dead letter. \
         32767 means no limit."),
    bounded!("share." "heartbeat.interval.ms" = "5000" in "5000"..="15000", POSITIVE,
        "The interval between the heartbeats of a share group's member."),
    bounded!("share." "partition.max.record.locks" = "2000" in "100"..="4000",
        Rule::Range(1, 10_000),
        "The maximum number of records of one partition that are in flight at once."),
    bounded!("share." "record.lock.duration.ms" = "30000" in "1"..="43200000", POSITIVE,
        "How long a member may hold a record before the record is delivered again."),
    bounded!("share." "session.timeout.ms" = "45000" in "45000"..="60000", POSITIVE,
        "A share group's member is removed after this long without a heartbeat."),
];

static UNBOUNDED: &[ConfigKey] = &[
    key(
        DEAD_LETTER_COPY,
        Boolean,
        "false",
        Rule::Any,
        "Whether a dead letter has the key and value of its record. If not, it has only headers \
         that say where the record is.",
    ),
    key(
        DEAD_LETTER_TOPIC,
        String,
        "",
        Rule::Any,
        "The topic for records that are rejected or reach the delivery limit. It needs \
         errors.deadletterqueue.group.enable=true. If empty, such records are skipped.",
    ),
    key(
        ACQUIRE_MODE,
        String,
        "batch_optimized",
        Rule::OneOf(&["batch_optimized", "record_limit"]),
        "With record_limit, no fetch gets more records than it requests, a request for 500 or \
         more is reduced to what workers finish in time, and a late acknowledgement counts if no \
         other worker has the record. Kafka does not have this group config.",
    ),
    key(
        OFFSET_RESET,
        String,
        "latest",
        Rule::OffsetReset,
        "Where a share group starts in a partition that is new to it: latest, earliest, or \
         by_duration: with an ISO 8601 duration such as PT1H.",
    ),
    key(
        ISOLATION,
        String,
        "read_uncommitted",
        Rule::OneOf(&["read_committed", "read_uncommitted"]),
        "With read_committed, records of open and aborted transactions are not delivered. That \
         is the default of a queue.",
    ),
    key(
        MAX_IN_FLIGHT,
        Int,
        "0",
        NOT_NEGATIVE,
        "The maximum number of records that all workers together hold at once. 0 means no limit. \
         Kafka does not have this config.",
    ),
    key(
        MAX_RATE,
        Int,
        "0",
        NOT_NEGATIVE,
        "The maximum number of deliveries a second to all workers together, including retries. 0 \
         means no limit. Kafka does not have this config.",
    ),
    key(
        ORDERING,
        String,
        "none",
        Rule::OneOf(&["none", "key"]),
        "With key, records with the same key are delivered one at a time and in order. Kafka does \
         not have this config.",
    ),
    key(
        PAUSED,
        Boolean,
        "false",
        Rule::Any,
        "Whether deliveries are stopped. Workers still finish the records that they hold. Kafka \
         does not have this config.",
    ),
    key(
        MAX_AGE,
        Int,
        "0",
        NOT_NEGATIVE,
        "Records with an older timestamp are not delivered, and count as expired. 0 means no \
         limit. Kafka does not have this config.",
    ),
    key(
        MIN_AGE,
        Int,
        "0",
        NOT_NEGATIVE,
        "A record is first delivered when its timestamp is this old, and later records wait for \
         it. Kafka does not have this config.",
    ),
    key(
        "share.renew.acknowledge.enable",
        Boolean,
        "true",
        Rule::Any,
        "Whether members may renew the lock of a record.",
    ),
    key(
        "share.retry.backoff.max.ms",
        Int,
        "60000",
        NOT_NEGATIVE,
        "The delay of share.retry.backoff.ms stops growing at this value. Kafka does not have this \
         config.",
    ),
    key(
        BACKOFF,
        Int,
        "0",
        NOT_NEGATIVE,
        "The delay before a released record is delivered again. It doubles with each delivery. \
         The default of a queue is 5000. Kafka does not have this config.",
    ),
    key(
        SQS_ATTRIBUTES,
        String,
        "",
        Rule::Any,
        "The queue attributes that only the SQS API uses, as a JSON object. Kafka does not have \
         this config.",
    ),
    key(
        SQS_TAGS,
        String,
        "",
        Rule::Any,
        "The queue's tags in the SQS API, as a JSON object. Kafka does not have this config.",
    ),
];

/// The broker settings about groups that no group can override.
pub static BROKER_ONLY: &[ConfigKey] = &[
    key(
        DEAD_LETTER_PREFIX,
        String,
        "",
        Rule::Any,
        "The prefix that the name of a dead-letter topic must have when a group config sets it.",
    ),
    key(
        "group.consumer.max.size",
        Int,
        "2147483647",
        POSITIVE,
        "The maximum number of members in a group with group.protocol=consumer.",
    ),
    key(
        "group.consumer.migration.policy",
        String,
        "bidirectional",
        Rule::OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]),
        "The directions in which a group with members may convert between the classic and the \
         consumer protocol.",
    ),
    key(
        "group.share.max.share.sessions",
        Int,
        "2000",
        POSITIVE,
        "The maximum number of share sessions on this broker.",
    ),
    key(
        "group.share.max.size",
        Int,
        "200",
        POSITIVE,
        "The maximum number of members in a share group.",
    ),
];
