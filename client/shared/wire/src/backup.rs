//! Synod's commands about backups and the object store. They travel as JSON in OperateCluster.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A backup is named `NAME`, or `NAME@CLUSTER` if several clusters have one of that name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupCommand {
    /// Returns [`ArchiveStatus`], without a request to the store.
    ArchiveStatus,
    /// Returns a [`BackupInfo`] for each backup in the store, the oldest first.
    ListBackups,
    /// Returns a [`SavedTopicInfo`] for each topic of a backup.
    ListBackupTopics {
        backup: String,
    },
    /// Returns the [`SavedPositions`] in a topic, from one partition of `__consumer_offsets`.
    ReadBackupPositions {
        backup: String,
        topic: String,
        part: u32,
    },
    /// Has every broker write, list, read and delete an object. Returns the problems.
    CheckObjectStore,
    /// Returns the [`JobStatus`].
    CreateBackup {
        name: String,
        full: bool,
    },
    /// Returns the [`JobStatus`].
    RestoreTopic {
        backup: String,
        topic: String,
        name: String,
        #[serde(default)]
        skip_corrupt: bool,
    },
    /// Returns the [`JobStatus`].
    CancelArchiveJob,
    /// Reads the next objects of a backup. Returns [`Verified`].
    VerifyBackup {
        backup: String,
        from: VerifyPosition,
        /// No earlier part had a problem.
        #[serde(default)]
        intact_so_far: bool,
    },
    DeleteBackup {
        backup: String,
        force: bool,
    },
    /// Takes over the backups and objects of a cluster that no longer exists.
    AdoptCluster(String),
    /// Makes this copy of the cluster the only one that writes to the store and deletes there.
    TakeOverObjectStore,
    /// Returns the [`CleanupReport`], or `null` if the command must be repeated to get it.
    CleanObjectStore(CleanupRequest),
    /// Ends the pause of retention that follows the restore of a cluster.
    ResumeRetention,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTopicInfo {
    pub name: String,
    pub partitions: usize,
    /// Offsets, which include markers and compacted records.
    pub records: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPositions {
    /// The partitions of `__consumer_offsets` in the backup.
    pub part_count: u32,
    /// A consumer group, a partition, the committed offset and its metadata.
    pub offsets: Vec<(String, i32, u64, String)>,
    /// A queue, a partition, and offsets that it had finished.
    pub finished: Vec<(String, u32, Range<u64>)>,
}

/// One pass of the cleanup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanupRequest {
    /// Distinguishes a new request from a repeated one.
    pub id: u64,
    pub dry_run: bool,
    /// Also lists the partitions that have not changed.
    pub full: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanupReport {
    /// Those that had unused objects.
    pub directories: Vec<CleanedDirectory>,
    /// Why other objects were kept, although they may be unused.
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanedDirectory {
    pub name: String,
    /// Objects that were deleted, or would be without the dry run.
    pub deleted: u64,
    /// Unused objects whose grace period has not passed.
    pub waiting: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupInfo {
    pub name: String,
    pub cluster_id: String,
    /// The id of the job that made it.
    pub id: u64,
    /// The time of the cut.
    pub time_ms: i64,
    pub topics: u64,
    pub partitions: u64,
    /// Of all its records, including those that it shares with other backups.
    pub bytes: u64,
    pub scheduled: bool,
    /// Why it cannot be read from the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Set for a partial backup: a short list of the partitions whose records it lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacks: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    #[default]
    Running,
    Succeeded,
    Failed,
}

/// A backup that is being made or restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus {
    pub id: u64,
    /// Such as `backup nightly`.
    pub title: String,
    pub state: JobState,
    pub started_ms: i64,
    /// Estimates.
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// Why it has failed, or is retrying.
    pub problem: Option<String>,
    /// What the operator should know about the result.
    pub notes: Vec<String>,
    /// It has failed to make a complete backup, and has made a partial one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

/// The problem of a job that an operator has ended. Release 0.4 knows no state for that.
pub const CANCELLED: &str = "it was cancelled";

impl JobStatus {
    /// Its state is then [`JobState::Failed`], but nothing is wrong.
    pub fn is_cancelled(&self) -> bool {
        self.state == JobState::Failed && self.problem.as_deref() == Some(CANCELLED)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveStatus {
    pub cluster_id: String,
    /// `object_store.url` and `backup.interval` of the responding broker.
    pub url: Option<String>,
    pub interval_ms: Option<u64>,
    /// Its `object_store.access`.
    #[serde(default)]
    pub access: String,
    /// The newest one that is neither partial nor known to be corrupt.
    pub last_backup: Option<BackupInfo>,
    /// The running job and the latest others, the newest first.
    pub jobs: Vec<JobStatus>,
    /// The tiered topics, with their bytes in the store.
    pub tiered: Vec<(String, u64)>,
    /// Another copy of the cluster, corrupt backups, unreadable tiered records and a blocked
    /// cleanup, each with its remedy.
    #[serde(default)]
    pub problems: Vec<String>,
    /// Set while retention is paused after a restore: what to check before resuming it.
    #[serde(default)]
    pub paused_retention: Option<Vec<String>>,
}

/// The index of a partition among all of a backup, and an offset in it.
pub type VerifyPosition = (usize, u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verified {
    pub objects: u64,
    pub bytes: u64,
    pub total_bytes: u64,
    /// Each names a partition, offsets and an object.
    pub problems: Vec<String>,
    /// The records that a partial backup never had.
    #[serde(default)]
    pub lacks: Vec<String>,
    /// `None` at the end of the backup.
    pub next: Option<VerifyPosition>,
}
