//! Blocking jobs that run outside a shard's thread, and their results.

use std::io;

use synod_log::data_dir::DataDir;
use synod_log::jobs::{BackgroundDone, BackgroundJob, SyncDone, SyncJob};
use synod_log::journal::{JournalError, JournalRecord};
use synod_log::key::PartitionKey;
use synod_log::wal::{WalDone, WalPreparation, WalPrepared, WalRound};
use synod_log::{Log, LogError};

use crate::calls::Task;
use crate::compaction::{Pass, PassStep};
use crate::device::SyncKind;
use crate::host::{Load, Loaded};
use crate::metadata_quorum::{MetadataConfig, OpenedMetadata, open_metadata};
use crate::partition::open::{OpenError, Opened, Past, ToOpen, open_partitions};
use crate::partition::{ChangeDone, ChangeJob, ReadJob};
use crate::write_policy::Bottleneck;

/// A job that syncs data to disk.
#[derive(Debug)]
pub enum Sync {
    /// A sync of one partition's log.
    Log(PartitionKey, SyncJob),
    /// A sync of several logs, with [`SyncJob::run_group`].
    Group(Vec<(PartitionKey, SyncJob)>),
    /// A WAL sync shared by several appends.
    Round(WalRound),
    /// A change of one log that syncs, such as a truncation.
    Change(PartitionKey, ChangeJob),
}

/// A background job, which may take a long time.
#[derive(Debug)]
pub enum Work {
    /// Maintenance of a partition's log.
    Maintenance(PartitionKey, BackgroundJob),
    /// Loading records into the page cache for a replica.
    Read(PartitionKey, ReadJob),
    /// Preparing space in the WAL.
    Prepare(WalPreparation),
    /// Replaying the log of a replicated state.
    Load(PartitionKey, Load),
    /// Finding which of these partitions' logs have never held a batch.
    FindBlank(Vec<PartitionKey>),
    /// Opening partitions' files, or creating them.
    Open(Vec<ToOpen>),
    /// Opening the metadata log again.
    OpenMetadata(Box<(MetadataConfig, Past)>),
    /// A step of compacting a log.
    Compact(PartitionKey, Box<Pass>),
    /// Removing a deleted partition's files.
    Delete(PartitionKey),
    /// Freeing the disk space of removed partitions.
    Purge(Vec<PartitionKey>),
    /// Slow work of a service or a call.
    Run(Task),
}

/// The result of a sync or of a background job.
#[derive(Debug)]
pub enum Done {
    Synced(PartitionKey, SyncDone),
    GroupSynced(Vec<(PartitionKey, SyncDone)>),
    Wal(WalDone),
    Changed(PartitionKey, Box<ChangeDone>),
    Read(PartitionKey),
    Maintenance(PartitionKey, BackgroundDone),
    Prepared(WalPrepared),
    Loaded(PartitionKey, Loaded),
    FoundBlank(Vec<PartitionKey>),
    Opened(Vec<Opened>),
    MetadataOpened(Box<Result<OpenedMetadata, OpenError>>),
    Compacted(PartitionKey, Box<Pass>, Result<PassStep, LogError>),
    /// The files are gone, or could not be removed.
    Deleted(PartitionKey, io::Result<()>),
    Purged,
    Ran,
}

impl Sync {
    /// Bytes that it makes durable: negligible for a WAL round.
    pub fn size(&self) -> usize {
        match self {
            Sync::Log(_, job) => job.size(),
            Sync::Group(jobs) => jobs.iter().map(|it| it.1.size()).sum(),
            Sync::Round(_) => 0,
            // Not known, so it counts as large.
            Sync::Change(..) => 1 << 30,
        }
    }

    /// Whether its bytes go to the WAL, or are few enough to overwrite preallocated zeros.
    pub fn is_written_twice(&self) -> bool {
        matches!(self.kind(), SyncKind::Wal | SyncKind::Small)
    }

    pub fn kind(&self) -> SyncKind {
        let size = self.size() as u64;
        match self {
            Sync::Round(_) => SyncKind::Wal,
            Sync::Log(..) if Bottleneck::None.is_small(size) => SyncKind::Small,
            Sync::Group(_) => SyncKind::Group { size },
            Sync::Log(..) | Sync::Change(..) => SyncKind::Large,
        }
    }

    /// Runs the sync. Blocks.
    pub fn run(self) -> Done {
        match self {
            Sync::Log(key, job) => Done::Synced(key, job.run()),
            Sync::Group(jobs) => Done::GroupSynced(SyncJob::run_group(jobs)),
            Sync::Round(round) => Done::Wal(round.run()),
            Sync::Change(key, job) => Done::Changed(key, Box::new(job.run())),
        }
    }
}

impl Work {
    /// Runs the job. Blocks. `journal` makes a record durable before it returns.
    pub fn run(
        self,
        data_dir: &DataDir,
        journal: &mut dyn FnMut(JournalRecord) -> Result<(), JournalError>,
    ) -> Done {
        match self {
            Work::Maintenance(key, job) => Done::Maintenance(key, job.run()),
            Work::Read(key, job) => {
                job.run();
                Done::Read(key)
            }
            Work::Prepare(job) => Done::Prepared(job.run()),
            Work::Load(key, load) => Done::Loaded(key, load.run()),
            Work::FindBlank(mut keys) => {
                keys.retain(|key| {
                    Log::is_blank(&**data_dir.storage(), &data_dir.partition_path(*key))
                });
                Done::FoundBlank(keys)
            }
            Work::Open(partitions) => Done::Opened(open_partitions(data_dir, partitions, journal)),
            Work::OpenMetadata(it) => {
                let (config, past) = *it;
                Done::MetadataOpened(Box::new(open_metadata(data_dir, &config, &past, journal)))
            }
            Work::Compact(key, mut pass) => {
                let step = pass.step();
                Done::Compacted(key, pass, step)
            }
            // After a crash, the next startup reads the same decided record and finishes the
            // deletion.
            Work::Delete(key) => Done::Deleted(key, data_dir.delete_partition(key)),
            Work::Purge(keys) => {
                report_purge(data_dir.purge_partitions(&keys));
                Done::Purged
            }
            Work::Run(task) => {
                task.run();
                Done::Ran
            }
        }
    }
}

/// Removes the remaining files of deleted partitions. Blocks.
pub fn purge_deleted(data_dir: &DataDir) {
    report_purge(data_dir.purge_deleted());
}

fn report_purge(purged: io::Result<usize>) {
    match purged {
        Ok(0) => {}
        Ok(count) => tracing::info!(count, "removed the files of deleted partitions"),
        Err(error) => tracing::warn!(
            %error,
            "cannot remove the files of deleted partitions; they use disk space until the next \
             startup"
        ),
    }
}
