//! Opens the storage and the metadata log in the data directory.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_log::data_dir::{ClaimedDir, ClusterClaim, DataDir, DataDirError};
use synod_log::identity::ClusterId;
use synod_log::journal::JournalConfig;
use synod_log::key::PartitionKey;
use synod_log::sync::SyncPool;
use synod_log::{LogConfig, wal};
use synod_replica::metadata_quorum::{
    self, METADATA_KEY, MetadataConfig, OpenedMetadata, known_starts,
};
use synod_replica::partition::{Copies, OpenError, Past};
use synod_replica::shard::{CompactionTurn, CopyBudgets, purge_deleted};

use super::ServeError;
use super::shard::group_commit::GroupCommits;
use super::storage::Storage;
use crate::metrics::Metrics;
use crate::peers::Peers;
use crate::random::random_id;

/// Opens the directory and everything in it that is not one partition's. Also returns the
/// partitions that have a directory.
pub(super) fn open_storage(
    config: &Config,
    claimed: ClaimedDir,
    metrics: &Arc<Metrics>,
) -> Result<(Storage, Vec<PartitionKey>), ServeError> {
    warn_if_accessible(claimed.path());
    let mut data_dir = claimed.open(ClusterClaim::AnyOrNew(ClusterId(random_id()?)))?;
    if let Some(reason) = data_dir.suspect() {
        tracing::warn!(
            reason,
            "a write or sync failed before this startup; dropping cached pages to read all data \
             from the disk"
        );
        data_dir.evict()?;
        data_dir.clear_suspect()?;
    }
    let data_dir = Arc::new(data_dir);
    let metrics = metrics.clone();
    let counted = Box::new(move |took| metrics.journal_syncs.record(took));
    let (opened, partitions) = std::thread::scope(|scope| {
        // With many partitions, each of the two takes tenths of a second.
        let listing = std::thread::Builder::new().spawn_scoped(scope, || data_dir.partitions())?;
        let journal = JournalConfig { on_sync: Some(counted), ..JournalConfig::default() };
        let opened = data_dir.open_journal(journal);
        Ok((opened, listing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))))
    })
    .map_err(ServeError::Thread)?;
    let mut opened =
        opened.map_err(|source| ServeError::Journal { path: config.data_dir.clone(), source })?;
    let mut partitions = partitions?;
    partitions.retain(|key| *key != METADATA_KEY);
    metadata_quorum::correct_metadata(&data_dir, &opened.partitions).map_err(|error| {
        ServeError::MetadataLog { path: config.data_dir.clone(), reason: error.to_string() }
    })?;
    let journal = |records| opened.journal.submit_and_wait(records);
    let report = wal::replay(
        &data_dir,
        &mut opened.partitions,
        |_| LogConfig::default(),
        config.storage.sync_threads,
        journal,
    )
    .map_err(|source| ServeError::Wal { path: config.data_dir.clone(), source })?;
    if report.replayed_count > 0 || report.lost_count > 0 {
        tracing::info!(?report, "replayed the shared WAL into the partition logs");
    }
    let uses_wal = note_wal_use(&data_dir, config.storage.wal_size.0 > 0)?;
    let pool = SyncPool::spawn(config.storage.sync_threads).map_err(ServeError::Thread)?;
    let pool = Arc::new(pool);
    let purged = data_dir.clone();
    pool.submit_background(move || purge_deleted(&purged), drop);
    let storage = Storage {
        data_dir,
        journal: opened.journal,
        group_commits: GroupCommits::new(pool.clone()),
        pool,
        recovered: Arc::new(opened.partitions),
        wal_salt: u128::from_be_bytes(random_id()?) as u64,
        uses_wal,
        compaction_turn: CompactionTurn::default(),
        copy_budgets: CopyBudgets::default(),
    };
    Ok((storage, partitions))
}

/// The mode of an existing directory is the operator's choice, so it is not changed.
fn warn_if_accessible(data_dir: &Path) {
    let mode = std::fs::metadata(data_dir).map_or(0, |it| it.mode() & 0o777);
    if mode & 0o077 != 0 {
        let path = data_dir.display();
        tracing::warn!(
            "data directory {path} has mode {mode:o}, so other users of this machine may be able \
             to read its records and credentials; run: chmod 700 {path}"
        );
    }
}

/// Notes in the directory whether there will be WALs. Where a full disk does not take that, this
/// run uses no WAL.
fn note_wal_use(data_dir: &DataDir, uses_wal: bool) -> Result<bool, ServeError> {
    match data_dir.set_uses_wal(uses_wal) {
        Err(DataDirError::Io { source, .. }) if source.kind() == ErrorKind::StorageFull => {
            tracing::warn!("the disk is full; the shared WAL is disabled until the next startup");
            Ok(false)
        }
        noted => Ok(noted.map(|()| uses_wal)?),
    }
}

/// Leaves a directory that any build of its format can read: of the clean end of a run, no WAL is
/// needed any more.
pub(super) fn discard_wals(data_dir: &DataDir) -> Result<(), Box<dyn std::error::Error>> {
    wal::discard(data_dir)?;
    Ok(data_dir.set_uses_wal(false)?)
}

/// Opens the metadata group's replica. The peers' protocol learns from it before it speaks for it.
pub(super) fn open_metadata(
    storage: &Storage,
    config: &Config,
    metadata: &MetadataConfig,
    peers: &Peers,
) -> Result<OpenedMetadata, ServeError> {
    let fail = |reason| ServeError::MetadataLog { path: config.data_dir.clone(), reason };
    let journaled = storage.recovered.get(&METADATA_KEY).copied().unwrap_or_default();
    let is_alone = peers.membership().voters == [peers.id()];
    let copies = if is_alone { Copies::One } else { Copies::Several };
    let past = Past { journaled, corrupt: Vec::new(), copies };
    let mut journal = |record| storage.journal.submit_and_wait(vec![record]);
    let opened = metadata_quorum::open_metadata(&storage.data_dir, metadata, &past, &mut journal);
    let corrupt = |what: String| {
        let path = config.data_dir.display();
        fail(format!(
            "{what}, and there is no other replica; restore a backup, or see what can be saved \
             with: synod log repair {path} --dry-run"
        ))
    };
    let mut opened = opened.map_err(|error| match error {
        OpenError::Lost { .. } => corrupt(error.to_string()),
        error => fail(error.to_string()),
    })?;
    if is_alone {
        opened.log.verify(&(opened.log.start()..opened.log.end()));
        if let Some(first) = opened.log.corrupt().iter().map(|offsets| offsets.start).min() {
            return Err(corrupt(format!("it is corrupt at offset {first}")));
        }
    }
    peers.keep(storage.journal.clone());
    peers.learn(known_starts(&opened.log).map_err(|error| fail(error.to_string()))?);
    Ok(opened)
}
