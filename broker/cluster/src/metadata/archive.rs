//! Cluster metadata about the object store: each partition's objects, the backups, and the job
//! that makes or restores one. Manifests and backups store these types too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_wire::backup::{BackupInfo, JobStatus};

use super::TopicId;
use super::image::ConfigMap;

/// A field that an earlier release lacks is written only once it is used.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An immutable object, with what is needed to verify it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectRef {
    pub name: String,
    pub size: u64,
    pub crc32: u32,
}

/// A range of a partition's offsets. Its object may have more offsets, which do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Extent {
    pub object: ObjectRef,
    /// 0 if the object has batches. Otherwise it is a manifest: a list of lower extents.
    pub level: u8,
    pub start: u64,
    pub end: u64,
    /// Bytes of the batches.
    pub size: u64,
    pub max_timestamp: i64,
    /// When its last batch was uploaded; 0 if that was before cluster version 10.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uploaded_ms: i64,
}

impl Extent {
    /// The part that lies within these offsets. It keeps its size.
    #[must_use]
    pub fn within(self, offsets: &Range<u64>) -> Option<Extent> {
        let (start, end) = (self.start.max(offsets.start), self.end.min(offsets.end));
        (start < end).then_some(Extent { start, end, ..self })
    }
}

/// What a partition has in the store. Its leader replaces this value, one version at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archived {
    pub version: u64,
    /// The leader's round, and [`ArchiveState::generation`], when this version was made.
    pub round: u32,
    pub generation: u64,
    /// Whether the objects are a part of the log. Otherwise they only shorten the next backup.
    pub is_tiered: bool,
    /// The log start offset of a tiered partition.
    pub start: u64,
    pub root: Option<Extent>,
    /// The objects before this offset list all their aborted transactions.
    pub stable_end: u64,
    /// Up to where compaction had removed tombstones when the last object was read.
    pub removed_end: u64,
    /// Before this offset the replicas have only placeholders for the records in the store.
    pub local_start: u64,
    /// The topic in whose directory the objects are, if this one was restored from it.
    pub origin: Option<TopicId>,
    /// For a restored partition: its first round, and the offset at which all earlier ones end.
    pub restored: Option<(u32, u64)>,
    /// Producer ids before this offset may be those of another cluster.
    pub own_start: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub repair: Repair,
    #[serde(default, skip_serializing_if = "is_default")]
    pub uploaders: Uploaders,
}

/// The processes that have made a partition's latest versions, each with its first version.
///
/// A copy of the cluster counts the same versions and rounds, so only the process tells its
/// uploads apart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uploaders(Vec<(u64, u32)>);

impl Uploaders {
    /// Limits the metadata of a partition. The cleanup deletes the foreign uploads of older ones.
    const MAX_COUNT: usize = 8;

    /// Records the process that makes the newest version.
    pub fn add(&mut self, version: u64, uploader: u32) {
        if self.of(version) != Some(uploader) {
            self.0.push((version, uploader));
            self.0.drain(..self.0.len().saturating_sub(Self::MAX_COUNT));
        }
    }

    /// `None` for a version before the recorded ones.
    #[must_use]
    pub fn of(&self, version: u64) -> Option<u32> {
        self.0.iter().rfind(|(first, _)| *first <= version).map(|(_, uploader)| *uploader)
    }
}

/// The pass that reads a tiered partition's objects, and replaces those that are corrupt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    /// The [`ArchiveState::repair_id`] for which it began.
    pub id: u64,
    /// The offsets that it has yet to read.
    pub unchecked: Range<u64>,
    /// From the first to the last offset that it could neither read nor replace.
    pub unreadable: Option<Range<u64>>,
}

impl Archived {
    /// The offset at which the next upload begins.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.root.as_ref().map_or(0, |it| it.end).max(self.start)
    }

    /// The end of the records that the replicas need not keep.
    #[must_use]
    pub fn tiered_end(&self) -> u64 {
        if self.is_tiered { self.stable_end.max(self.start) } else { 0 }
    }

    /// The tiered offsets among which some are known to be unreadable.
    #[must_use]
    pub fn unreadable(&self) -> Option<Range<u64>> {
        let offsets = self.repair.unreadable.as_ref().filter(|_| self.is_tiered)?;
        Some(offsets.start.max(self.start)..offsets.end).filter(|it| !it.is_empty())
    }

    /// Bytes of batches in the store.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.root.as_ref().map_or(0, |it| it.size)
    }
}

/// A backup whose upload has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub info: BackupInfo,
    pub contents: ObjectRef,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Task {
    Backup {
        name: String,
        is_full: bool,
        is_scheduled: bool,
    },
    RestoreCluster(Backup),
    RestoreTopic {
        backup: Backup,
        topic: String,
        name: String,
        id: TopicId,
        #[serde(default, skip_serializing_if = "is_default")]
        skips_corrupt: bool,
    },
}

impl Task {
    /// Follows "the" in messages.
    #[must_use]
    pub fn title(&self) -> String {
        match self {
            Task::Backup { name, .. } => format!("backup {name}"),
            Task::RestoreCluster(backup) => format!("restore of backup {}", backup.info.name),
            Task::RestoreTopic { backup, topic, name, .. } => {
                let renamed = if topic == name { String::new() } else { format!(" as {name}") };
                format!("restore of topic {topic}{renamed} from backup {}", backup.info.name)
            }
        }
    }
}

/// The controller's broker carries it out. Its id is the end of the metadata log when it began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub task: Task,
    pub status: JobStatus,
    /// No compaction begins, because it would remove records that the cut needs.
    pub holds_compaction: bool,
    /// It holds back neither retention nor compaction, because it is stuck or a disk is low.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_yielding: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveState {
    /// An object that all brokers have read. A broker that misses it uses another store.
    pub marker: Option<ObjectRef>,
    /// Raising it discards the uploads of all partitions that are not tiered.
    pub generation: u64,
    pub job: Option<Job>,
    /// The latest jobs that have ended, the newest first.
    pub history: Vec<JobStatus>,
    /// The name of the backup from which this cluster was restored.
    pub origin: Option<String>,
    /// The clusters that an operator has declared ended, so this one may delete their objects.
    pub adopted: BTreeSet<String>,
    /// The number of each one's last claims at that time. Later claims show that it still runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub adopted_claims: BTreeMap<String, u64>,
    /// The number of the claims that this cluster has last begun to publish.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claims_number: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub cleanup: CleanupState,
    /// The end of the metadata log when all tiered partitions last had to begin a [`Repair`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub repair_id: u64,
    /// The newest scheduled backup that was read whole and found intact.
    #[serde(default, skip_serializing_if = "is_default")]
    pub intact_backup: Option<u64>,
    /// The backups of which an object was found missing or corrupt.
    #[serde(default, skip_serializing_if = "is_default")]
    pub corrupt_backups: BTreeSet<u64>,
    /// Set from a restore until the operator resumes retention: the old cluster's topic defaults.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retention_pause: Option<ConfigMap>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub fence: Fence,
}

/// Of all copies of a cluster, only the one with the greatest token in the store may write there.
/// A token is decided before it is stored, so a greater one than the own is another copy's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FencingToken {
    /// Counts the operator's takeovers.
    pub term: u64,
    /// Counts the renewals.
    pub number: u64,
    /// Differs between two copies that renew the same token.
    pub nonce: u64,
}

/// This copy's right to the cluster's directories in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    pub token: FencingToken,
    /// The controller's round at the last renewal.
    pub round: Option<u32>,
    /// Stays until a takeover.
    pub conflict: Option<Conflict>,
}

/// What the store has shown of another copy of this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Conflict {
    /// It has a smaller token, and may be the original. So this one writes, but deletes nothing.
    Contested,
    /// It has a greater token. This one neither writes nor deletes.
    Fenced,
}

/// What a listing shows of all copies of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceListing {
    pub greatest: FencingToken,
    /// The latest term in which a copy has reported that it is fenced.
    pub contested_term: Option<u64>,
}

impl Fence {
    /// The conflict that a listing adds to the known one. Only the controller can be sure of it,
    /// because any other broker may not know the latest own token yet.
    #[must_use]
    pub fn new_conflict(&self, listing: &FenceListing) -> Option<Conflict> {
        let found = if listing.greatest > self.token {
            Some(Conflict::Fenced)
        } else {
            (listing.contested_term == Some(self.token.term)).then_some(Conflict::Contested)
        };
        found.filter(|_| found > self.conflict)
    }
}

/// The result of the last pass that deletes unused objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanupState {
    /// Lists the candidates for deletion.
    pub ledger: Option<ObjectRef>,
    pub problem: Option<String>,
}

/// All about the store that does not belong to one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    pub state: ArchiveState,
    /// The backups that this cluster has made, the oldest first.
    pub backups: Vec<Arc<Backup>>,
}

impl Catalog {
    /// Whether a backup is being made.
    #[must_use]
    pub fn is_backing_up(&self) -> bool {
        matches!(self.state.job, Some(Job { task: Task::Backup { .. }, .. }))
    }

    /// Whether a backup is being made, and is not stuck.
    #[must_use]
    pub fn is_backup_advancing(&self) -> bool {
        self.is_backing_up()
            && self.state.job.as_ref().is_some_and(|it| it.status.problem.is_none())
    }

    /// Whether retention keeps the records that a backup has yet to upload.
    #[must_use]
    pub fn holds_records(&self) -> bool {
        matches!(self.state.job, Some(Job { task: Task::Backup { .. }, is_yielding: false, .. }))
    }

    /// Whether no compaction may begin.
    #[must_use]
    pub fn holds_compaction(&self) -> bool {
        matches!(self.state.job, Some(Job { holds_compaction: true, is_yielding: false, .. }))
    }

    /// Whether no record, job or group offset expires, because the cluster was just restored.
    #[must_use]
    pub fn is_retention_paused(&self) -> bool {
        self.state.retention_pause.is_some()
    }

    #[must_use]
    pub fn backup(&self, id: u64) -> Option<&Arc<Backup>> {
        self.backups.iter().find(|it| it.info.id == id)
    }

    /// The backups that are neither partial nor known to be corrupt, the oldest first.
    pub fn complete_backups(&self) -> impl DoubleEndedIterator<Item = &BackupInfo> {
        let all = self.backups.iter().map(|it| &it.info);
        all.filter(|it| it.lacks.is_none() && !self.state.corrupt_backups.contains(&it.id))
    }

    pub(super) fn is_unused(&self) -> bool {
        *self == Catalog::default()
    }
}

/// One decided fact about the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ArchiveChange {
    StateSet(Box<ArchiveState>),
    BackupAdded(Arc<Backup>),
    BackupDeleted(u64),
    PartitionSet(TopicId, u32, Arc<Archived>),
}

#[test]
fn only_the_latest_uploaders_are_kept_each_with_its_first_version() {
    let mut uploaders = Uploaders::default();
    for version in 2..20 {
        uploaders.add(version, version as u32 / 2);
    }
    assert_eq!(uploaders.0.len(), Uploaders::MAX_COUNT);
    assert_eq!(
        [3, 4, 5, 6, 99].map(|it| uploaders.of(it)),
        [None, Some(2), Some(2), Some(3), Some(9)]
    );
}
