//! A topic's settings in the types that the broker works with.

use std::sync::Arc;
use std::time::Duration;

use synod_wire::batch::Compression;
use synod_wire::mirror::MirrorState;

use super::config_key::list_items;
use super::config_view::ConfigView;
use super::schema_validation::SchemaValidation;
use super::topic_config_table::topic_key;
use crate::limits::{COMPACTION_STEP_SIZE, INTERNAL_SEGMENT_SIZE};
use crate::metadata::TopicImage;
use crate::metadata::internal_topics::is_internal;

/// The values in force for one topic on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// The broker keeps its own state in it.
    pub is_internal: bool,
    /// It is soft-deleted: it takes only transaction markers, and runs no attached service.
    pub is_deleted: bool,
    /// It is also `is_deleted`, and takes the batches of a backup.
    pub is_restoring: bool,
    /// Set if old records move to the object store.
    pub tiering: Option<Tiering>,
    /// Old segments are dropped by age and size.
    pub delete: bool,
    /// The last record of each key is kept; records without a key are refused.
    pub compact: bool,
    /// How the leader stores batches; `None`: as their producer compressed them.
    pub compression: Option<Compression>,
    /// Age beyond which segments are dropped; `None`: never.
    pub retention: Option<Duration>,
    /// The topic has no `retention` of its own. It then spares unfinished jobs and dead letters.
    pub has_default_retention: bool,
    /// No setting has chosen `retention`, so it does not trust the records' timestamps.
    pub retains_from_append: bool,
    /// Size in bytes beyond which segments are dropped; `None`: never.
    pub retention_size: Option<u64>,
    /// Size in bytes at which a segment is sealed.
    pub segment_size: u32,
    /// Age at which a segment is sealed.
    pub segment_age: Duration,
    /// Bytes of batches between two entries of the offset index.
    pub index_interval_size: u32,
    /// Largest batch in bytes, as it is stored.
    pub max_batch_size: u32,
    /// Replicas that must be following for produce with `acks=all` to be taken at all; more than
    /// the partition has mean all it has. It never lowers the majority that an answer stands for.
    pub min_in_sync_replicas: u32,
    /// One of two replicas may acknowledge alone: the topic itself sets `min.insync.replicas=1`.
    pub allows_lone_replica: bool,
    /// The leader acknowledges `acks=1` after its own sync, before a majority has the batch.
    pub leader_acks: bool,
    /// Whose time a record's timestamp is.
    pub timestamp_type: TimestampType,
    /// How far behind the broker's clock a producer's timestamp may be.
    pub timestamp_before_max: Duration,
    /// How far ahead of the broker's clock a producer's timestamp may be.
    pub timestamp_after_max: Duration,
    /// How long an idempotent producer that writes nothing is remembered: the broker's setting.
    pub producer_expiration: Duration,
    /// When and how a compacted topic is compacted.
    pub compaction: CompactionConfig,
    /// The lock whose holder alone may produce.
    pub fence_lock: Option<Arc<str>>,
    /// The topic to which records are appended when they are due.
    pub schedule_target: Option<Arc<str>>,
    /// Set if producers' records are checked against the schema registry.
    pub schema_validation: Option<SchemaValidation>,
    /// Set while only a mirror may append.
    pub mirror: Option<MirrorState>,
    /// How fast this broker feeds new replicas.
    pub giving: CopyRate,
    /// How fast it copies for its own.
    pub taking: CopyRate,
}

/// The settings of a tiered topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// Whether new records are uploaded.
    pub is_copying: bool,
    /// The age and the size beyond which uploaded segments are dropped; `None`: never.
    pub local_retention: Option<Duration>,
    pub local_retention_size: Option<u64>,
}

impl Tiering {
    /// Only the topic's own setting enables it, so that all brokers agree.
    fn of(topic: &TopicImage, view: &ConfigView<'_>) -> Option<Tiering> {
        topic.configs.get("remote.storage.enable").filter(|it| *it == "true")?;
        let is_copying = value_of("remote.log.copy.disable", topic, view) != "true";
        let limit = |local, total| {
            let local = Some(number_of(local, topic, view)).filter(|it| *it != -2 && is_copying);
            u64::try_from(local.unwrap_or_else(|| number_of(total, topic, view))).ok()
        };
        Some(Tiering {
            is_copying,
            local_retention: limit("local.retention.ms", "retention.ms").map(Duration::from_millis),
            local_retention_size: limit("local.retention.bytes", "retention.bytes"),
        })
    }
}

/// Most bytes a second that are copied for new replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyRate {
    /// At any time.
    pub throttled: u64,
    /// While clients write.
    pub beside_clients: u64,
}

/// When and how a topic is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionConfig {
    /// The uncompacted share of a log at which compaction begins, in millionths.
    pub dirty_share: u32,
    /// The least age of a record that takes part.
    pub lag_min: Duration,
    /// The greatest age of one that did not yet.
    pub lag_max: Duration,
    /// For how long tombstones are kept.
    pub delete_retention: Duration,
    /// Most bytes of memory for keys: the broker's setting.
    pub memory_size: usize,
    /// Most bytes that are read and written in a second: the broker's setting.
    pub size_per_second: u64,
    /// About how many bytes are gone over in one step.
    pub step_size: usize,
}

impl CompactionConfig {
    fn of(topic: &TopicImage, view: &ConfigView<'_>) -> CompactionConfig {
        let millis =
            |name| Duration::from_millis(u64::try_from(number_of(name, topic, view)).unwrap_or(0));
        let memory_size = view.changeable_number("log.cleaner.dedupe.buffer.size");
        CompactionConfig {
            dirty_share: (share_of("min.cleanable.dirty.ratio", topic, view) * 1e6) as u32,
            lag_min: millis("min.compaction.lag.ms"),
            lag_max: millis("max.compaction.lag.ms"),
            delete_retention: millis("delete.retention.ms"),
            memory_size: usize::try_from(memory_size).unwrap_or(usize::MAX),
            size_per_second: view.changeable_share("log.cleaner.io.max.bytes.per.second") as u64,
            step_size: COMPACTION_STEP_SIZE,
        }
    }
}

/// Whose time a record's timestamp is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The leader's, at the append.
    LogAppendTime,
}

impl TopicConfig {
    /// The values in force for `topic`.
    #[must_use]
    pub fn new(topic: &TopicImage, view: &ConfigView<'_>) -> Self {
        let text = |name: &'static str| value_of(name, topic, view);
        let number = |name| number_of(name, topic, view);
        let size = |name| u32::try_from(number(name).max(0)).unwrap_or(u32::MAX);
        let millis = |name| Duration::from_millis(u64::try_from(number(name)).unwrap_or(0));
        let limit = |name| u64::try_from(number(name)).ok();
        let policy = text("cleanup.policy");
        let has_policy = |word| list_items(&policy).any(|item| item == word);
        let is_internal = is_internal(&topic.name);
        let rate = |replicas, rate| CopyRate {
            throttled: if text(replicas).is_empty() {
                u64::MAX
            } else {
                view.changeable_number(rate)
            },
            beside_clients: view.changeable_number("synod.copy.rate"),
        };
        let longest = if is_internal { INTERNAL_SEGMENT_SIZE } else { u32::MAX };
        let schedule_target = Some(text("schedule.target")).filter(|it| !it.is_empty());
        let tiering = Tiering::of(topic, view);
        let may_compact = schedule_target.is_none() && tiering.is_none();
        let config = Self {
            is_internal,
            is_deleted: false,
            is_restoring: topic.is_restoring(),
            tiering,
            delete: has_policy("delete") && !is_internal,
            compact: (has_policy("compact") && may_compact) || is_internal,
            compression: compression_of(&text("compression.type")),
            retention: limit("retention.ms").map(Duration::from_millis),
            has_default_retention: !topic.configs.contains_key("retention.ms"),
            retains_from_append: !topic.configs.contains_key("retention.ms")
                && view.has_built_in_retention(),
            retention_size: limit("retention.bytes"),
            segment_size: size("segment.bytes").min(longest),
            segment_age: millis("segment.ms"),
            index_interval_size: size("index.interval.bytes"),
            max_batch_size: size("max.message.bytes"),
            min_in_sync_replicas: size("min.insync.replicas"),
            allows_lone_replica: topic
                .configs
                .get("min.insync.replicas")
                .is_some_and(|it| it == "1"),
            leader_acks: text("leader.acks.enable") == "true",
            timestamp_type: match text("message.timestamp.type").as_str() {
                "LogAppendTime" => TimestampType::LogAppendTime,
                // Delays count from the timestamp, so it must not be the producer's.
                _ if schedule_target.is_some() => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max: millis("message.timestamp.before.max.ms"),
            timestamp_after_max: millis("message.timestamp.after.max.ms"),
            producer_expiration: Duration::from_millis(
                view.changeable_number("producer.id.expiration.ms"),
            ),
            fence_lock: Some(text("fence.lock")).filter(|it| !it.is_empty()).map(Arc::from),
            schedule_target: schedule_target.map(Arc::from),
            schema_validation: SchemaValidation::of(&topic.configs),
            mirror: topic.mirror_state(),
            giving: rate(
                "leader.replication.throttled.replicas",
                "leader.replication.throttled.rate",
            ),
            taking: rate(
                "follower.replication.throttled.replicas",
                "follower.replication.throttled.rate",
            ),
            compaction: CompactionConfig::of(topic, view),
        };
        if topic.is_deleted() { config.soft_deleted() } else { config }
    }

    /// The settings of the same topic while it is soft-deleted. Retention pauses, because no
    /// attached service holds it back. Any leader is enough to end an open transaction.
    #[must_use]
    pub fn soft_deleted(self) -> Self {
        Self {
            is_deleted: true,
            delete: false,
            min_in_sync_replicas: 1,
            allows_lone_replica: true,
            ..self
        }
    }
}

fn compression_of(name: &str) -> Option<Compression> {
    match name {
        "uncompressed" => Some(Compression::None),
        "gzip" => Some(Compression::Gzip),
        "snappy" => Some(Compression::Snappy),
        "lz4" => Some(Compression::Lz4),
        "zstd" => Some(Compression::Zstd),
        _ => None,
    }
}

fn value_of(name: &'static str, topic: &TopicImage, view: &ConfigView<'_>) -> String {
    let key = topic_key(name);
    assert!(key.is_some(), "{name} is not in the table of topic settings");
    let value = key.and_then(|key| view.topic_setting(key, topic).value);
    value.unwrap_or_default()
}

fn share_of(name: &'static str, topic: &TopicImage, view: &ConfigView<'_>) -> f64 {
    value_of(name, topic, view).parse().unwrap_or(0.5)
}

/// A number in force. A value that an older or newer version stored and this one cannot read
/// falls back to the built-in one rather than stop the partition.
fn number_of(name: &'static str, topic: &TopicImage, view: &ConfigView<'_>) -> i64 {
    let built_in = || topic_key(name).and_then(|key| key.default.parse().ok()).unwrap_or(-1);
    value_of(name, topic, view).parse().unwrap_or_else(|_| built_in())
}
