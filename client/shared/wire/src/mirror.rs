//! Mirrors: the operations on them and their status, as JSON in OperateCluster.
//!
//! A mirror copies the topics of another cluster, its *source*, with their offsets.

use serde::{Deserialize, Serialize};

use crate::security::ScramCredential;

/// The operation in an OperateCluster request that is about mirrors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MirrorCommand {
    /// Returns a list of [`MirrorStatus`].
    Mirrors,
    /// An operation on the mirror with this name.
    Mirror(String, MirrorOperation),
    /// Sets users' credentials, as another cluster stores them.
    ImportUsers(Vec<(String, ScramCredential)>),
}

/// What a mirror reads from a Synod source besides Kafka's API. It is not a stable interface.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "what names and types say is not repeated")]
pub enum SourceQuery {
    /// A share group's state of each partition.
    QueueStates { group: String, topic: String },
    /// Whether delivery is paused, and the progress of each partition.
    ScheduleStates { topic: String },
    /// For each partition of a promoted topic: the last leader epoch that it has copied.
    CopiedEpochs { topic: String },
    /// For each partition of a topic that has diverged: the offsets that its source lacks.
    DivergentOffsets { topic: String },
    /// The setting `acl.allow_if_no_acl_found`.
    AllowsWithoutAcl,
}

/// What a mirror copies, and from where.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSettings {
    /// Bootstrap addresses of the source, as `host:port`.
    pub source: Vec<String>,
    /// The name of a properties file in each broker's `mirror_credentials_dir`.
    pub credentials: Option<String>,
    /// Comma-separated regular expressions for whole topic names; one that begins with `!`
    /// excludes. `None`: all that do not begin with `__`.
    pub topics: Option<String>,
    /// The same for group ids. `None`: all.
    pub groups: Option<String>,
    /// Whether ACLs are not copied.
    pub skip_acls: bool,
    /// Whether quotas are not copied.
    pub skip_quotas: bool,
    /// Most bytes that all brokers together fetch in a second.
    pub bytes_per_second: Option<u64>,
    /// Replicas of new topics. `None`: this cluster's default.
    pub replication_factor: Option<i16>,
    /// Whether topics that the source once copied from this cluster continue as mirrors here.
    pub reverse: bool,
    /// Whether a partition continues after records that the source deleted before they were copied.
    pub skip_deleted: bool,
}

/// What an operator wants of a mirror. An empty list of topics means all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MirrorOperation {
    /// Returns a [`MirrorCheck`], and changes nothing. The mirror's name is ignored.
    Check(MirrorSettings),
    /// Starts to copy.
    Create(MirrorSettings),
    /// Replaces the settings.
    Alter(MirrorSettings),
    /// Stops fetching from the source.
    Pause,
    /// Fetches again, and cancels promotions that are not complete.
    Resume,
    /// Makes topics writable once they have all that the source has.
    Promote(Vec<String>),
    /// Makes topics writable with what they have now.
    Failover(Vec<String>),
    /// Forgets the mirror. With `true`, its topics that are not promoted are deleted.
    Delete(bool),
    /// Drops the records of a topic that the source of a reversed mirror lacks.
    Rewind(String),
}

/// How far a mirrored topic is on its way to being writable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorState {
    /// It follows the source and is read-only.
    #[default]
    Mirroring,
    /// It is copying the last records before a promotion.
    Draining,
    /// It has stopped copying, and is aborting its open transactions.
    FailingOver,
    /// It is an ordinary topic.
    Promoted,
}

impl MirrorState {
    /// The state in words.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Draining => "draining",
            Self::FailingOver => "failing over",
            Self::Promoted => "promoted",
        }
    }
}

/// What a mirror would copy, and what it would not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorCheck {
    /// The source's cluster id.
    pub source_cluster_id: String,
    /// Topics that would be copied.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Their offsets from the log starts to the high watermarks.
    pub records: u64,
    /// Groups whose offsets would be read.
    pub groups: usize,
    /// ACLs that would be copied.
    pub acls: usize,
    /// Quotas that would be copied.
    pub quotas: usize,
    /// What would keep topics from being copied.
    pub errors: Vec<String>,
    /// What else would not carry over.
    pub warnings: Vec<String>,
}

/// A mirror and its topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorStatus {
    /// Its name.
    pub name: String,
    /// The state that new topics get; none are added when it is `Promoted`.
    pub state: MirrorState,
    /// Whether it is paused.
    pub paused: bool,
    /// The source's cluster id.
    pub source_cluster_id: String,
    /// Its settings.
    pub settings: MirrorSettings,
    /// The lag of all topics.
    pub lag: MirrorLag,
    /// The estimated time until there is no lag; `None` if the lag is not shrinking.
    pub seconds_left: Option<u64>,
    /// How often the source's topics and groups have been copied since the mirror or the
    /// controller last changed.
    pub scans: u64,
    /// What keeps topics, groups, ACLs or quotas from being copied. It holds up a promotion.
    pub problems: Vec<String>,
    /// What an operator should know besides.
    pub warnings: Vec<String>,
    /// Its topics, by name.
    pub topics: Vec<MirroredTopicStatus>,
}

/// A topic that is or was copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopicStatus {
    /// Its name on both sides.
    pub name: String,
    /// Its topic id at the source.
    pub source_topic_id: String,
    /// Its state.
    pub state: MirrorState,
    /// Whether the source has got records that this topic lacks since its promotion.
    pub source_written: bool,
    /// The lag of all partitions.
    pub lag: MirrorLag,
    /// Its partitions, by index.
    pub partitions: Vec<MirroredPartitionStatus>,
}

/// A partition that is or was copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredPartitionStatus {
    /// The offset up to which it is copied; `None` while it has no leader.
    pub end: Option<u64>,
    /// The source's high watermark when it was last seen.
    pub source_end: Option<u64>,
    /// When the source last had no more than is copied, in Unix milliseconds.
    pub synced_ms: Option<i64>,
    /// Its lag.
    pub lag: MirrorLag,
    /// Why it is not being copied.
    pub problem: Option<String>,
    /// Whether waiting will not solve the problem.
    pub stopped: bool,
    /// How many transactions a failover has aborted.
    pub aborted_count: u64,
    /// Producer id and first offset of the first hundred of them.
    pub aborted: Vec<(i64, u64)>,
}

/// How far a copy is behind its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorLag {
    /// Offsets that are not copied.
    pub records: u64,
    /// An estimate of their size, from the size of those that are copied.
    pub bytes: u64,
    /// The time since the copy was last known to be complete.
    pub ms: u64,
    /// Bytes that are copied in a second.
    pub bytes_per_second: u64,
    /// By how many bytes the lag shrinks in a second.
    pub shrinking_bytes_per_second: i64,
}

impl MirrorLag {
    /// `None` while no record is copied from which the size could be estimated.
    pub fn known_bytes(&self) -> Option<u64> {
        (self.bytes > 0 || self.records == 0).then_some(self.bytes)
    }
}

impl std::iter::Sum for MirrorLag {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, it| Self {
            records: sum.records.saturating_add(it.records),
            bytes: sum.bytes.saturating_add(it.bytes),
            ms: sum.ms.max(it.ms),
            bytes_per_second: sum.bytes_per_second.saturating_add(it.bytes_per_second),
            shrinking_bytes_per_second: (sum.shrinking_bytes_per_second)
                .saturating_add(it.shrinking_bytes_per_second),
        })
    }
}

/// Splits a list of regular expressions at the commas that are not escaped or within brackets.
///
/// ```
/// assert!(synod_wire::mirror::split_patterns("a{1,2}, !b").eq(["a{1,2}", "!b"]));
/// ```
pub fn split_patterns(list: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut is_in_class, mut is_escaped) = (0, false, false);
    let is_separator = move |character| {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '[' | ']' => is_in_class = character == '[',
            _ if is_in_class => {}
            '(' | '{' => depth += 1,
            ')' | '}' => depth -= 1,
            _ => return character == ',' && depth == 0,
        }
        false
    };
    list.split(is_separator).map(str::trim)
}
