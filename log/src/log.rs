//! One partition's log: batches in segments, appended at one end and dropped at the other.
//!
//! # Pointers
//!
//! `start ≤ segment_synced_end ≤ durable_end ≤ end`, all offsets, checked after every step:
//!
//! | pointer | meaning | moves |
//! |---|---|---|
//! | start | first offset that is still held | up: trim, retention, restart |
//! | segment-synced end | first offset not known to be synced in the segments | up: a sync of them; down: truncate |
//! | durable end | first offset not known to be synced | up: a sync that returned Ok; down: truncate |
//! | end | first offset not appended | up: append; down: truncate |
//!
//! Batches between the segment-synced end and the durable end are in a [WAL](crate::wal), which the
//! next startup replays into the segments. Without a WAL the two ends are equal.
//!
//! # The owner's duties
//!
//! One owner drives a log; views read it concurrently. After any change the owner
//! 1. polls [`Log::poll_sync`] and runs the job on a thread that may block, hands the result to
//!    [`Log::handle_synced`], and ends the process if that reports a failure;
//! 2. does the same with [`Log::poll_background`] and [`Log::handle_background`];
//! 3. records the segment-synced end in the journal as the partition's durability mark, and passes
//!    the last mark to [`Log::open`];
//! 4. makes a *lower* mark durable before it truncates below the last one, since recovery treats
//!    batches that are missing below the mark as corruption;
//! 5. calls [`Log::tick`] about once a second and [`Log::retain`] every few minutes.
//!
//! An owner that must not wait for the disk [lends](Log::lend) the log to another thread for the
//! methods that sync, such as [`Log::truncate`] and [`Log::roll`].

mod append;
mod compact;
mod cut;
mod lazy;
mod loan;
mod maintenance;
pub mod recovery;
mod repair;
mod retention;
mod salvage;
mod staging;
mod syncing;
#[cfg(test)]
mod tests;
mod unsynced;

pub use compact::Dirt;
pub use lazy::LazyLog;
pub use loan::Loan;
pub use salvage::Salvaged;

use std::io;
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::compaction::Rewritten;
use crate::compaction::progress::ProgressFile;
use crate::config::LogConfig;
use crate::epochs::EpochHistory;
use crate::epochs_file::EpochsFile;
use crate::error::is_resource_exhausted;
use crate::log::maintenance::Maintenance;
use crate::log::recovery::RecoveryReport;
use crate::log::staging::Staged;
use crate::log::syncing::SyncInFlight;
use crate::log::unsynced::Unsynced;
use crate::log_error::{LogError, LogResult};
use crate::producers::ProducerStates;
use crate::segment::{Fence, Segment};
use crate::snapshots::Snapshots;
use crate::start::StartFile;
use crate::storage::Storage;
use crate::transactions::Transactions;
use crate::view::{LogView, Shared};

/// One partition's log. See the module documentation for the owner's duties.
#[derive(Debug)]
pub struct Log {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) dir: PathBuf,
    pub(crate) config: LogConfig,
    pub(crate) shared: Arc<Shared>,
    /// The last segment of the shared list.
    pub(crate) active: Arc<Segment>,
    pub(crate) segment_synced_end: u64,
    pub(crate) durable_end: u64,
    /// The durable end when a WAL last moved it.
    pub(crate) wal_end: u64,
    /// What was appended since the last sync was polled.
    pub(crate) unsynced: Unsynced,
    /// A large batch that is partly written after the log end.
    pub(crate) staged: Option<Staged>,
    /// Sealed segments that no sync has covered yet, oldest first.
    pub(crate) rolled: Vec<Arc<Segment>>,
    /// Number of changes to the directory's entries. `durable_dir_changes` of them are synced.
    pub(crate) dir_changes: u64,
    pub(crate) durable_dir_changes: u64,
    /// The syncs in flight, oldest first.
    pub(crate) syncs: Vec<SyncInFlight>,
    pub(crate) next_sync_id: u64,
    /// Nothing was synced since the log was opened: zeros in the file may be in memory only.
    pub(crate) sync_before_append: bool,
    pub(crate) epochs: EpochHistory,
    /// How many entries of the history are in its file.
    pub(crate) stored_epoch_count: usize,
    pub(crate) epochs_file: Arc<EpochsFile>,
    pub(crate) start_file: Arc<StartFile>,
    pub(crate) producers: ProducerStates,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) maintenance: Maintenance,
    /// Acknowledged offsets at the log's end that cannot be read.
    pub(crate) faulty: Option<Range<u64>>,
    /// All offsets that are known to be unreadable, the faulty ones included.
    pub(crate) corrupt: Vec<Range<u64>>,
    pub(crate) progress: Arc<ProgressFile>,
    /// A [`Compaction`](crate::Compaction) is in progress.
    pub(crate) is_compacting: bool,
    /// Segments that the compaction has replaced on disk, but not yet in the segment list.
    pub(crate) rewritten: Arc<Mutex<Vec<Rewritten>>>,
    /// The files were [repaired](Log::repair), so the in-memory state is stale.
    pub(crate) is_repaired: bool,
    /// It was one empty segment when it was opened, and no write was attempted since.
    pub(crate) is_blank: bool,
    pub(crate) poisoned: bool,
}

impl Log {
    /// Creates an empty log that starts at offset 0, durably, in an existing empty directory.
    ///
    /// # Errors
    /// [`LogError::ResourceExhausted`] and [`LogError::Io`].
    pub fn create(storage: Arc<dyn Storage>, dir: &Path, config: LogConfig) -> LogResult<Self> {
        let interval = config.index_interval_size.get();
        let path = dir.to_owned();
        Segment::create(&storage, dir, 0, interval).map_err(LogError::io(&path))?;
        let (mut log, _) = Self::open(storage.clone(), dir, config, 0)?;
        storage.sync_dir(dir).map_err(LogError::io(&path))?;
        log.durable_dir_changes = log.dir_changes;
        Ok(log)
    }

    /// Opens a log and runs recovery.
    ///
    /// `durable_mark` is the partition's last durability mark in the journal. Invalid bytes at or
    /// beyond it count as unacknowledged, and the log is truncated there. Invalid bytes below it
    /// are corruption, which is reported and never truncated. Intact batches beyond the mark are
    /// kept, and become durable with the next sync.
    ///
    /// # Errors
    /// [`LogError::Io`], [`LogError::StartUnknown`]. Corruption of batches is not an error here,
    /// but part of the report.
    pub fn open(
        storage: Arc<dyn Storage>,
        dir: &Path,
        config: LogConfig,
        durable_mark: u64,
    ) -> LogResult<(Self, RecoveryReport)> {
        recovery::open(storage, dir, config, durable_mark)
    }

    /// First offset that the log still holds; may lie inside a batch.
    pub fn start(&self) -> u64 {
        self.shared.start()
    }

    /// First offset that was not appended.
    pub fn end(&self) -> u64 {
        self.active.end()
    }

    /// First offset that is not known to be on the device.
    pub fn durable_end(&self) -> u64 {
        self.durable_end
    }

    /// First offset that is not known to be synced in the segments. The durability mark in the
    /// journal must not exceed it.
    pub fn segment_synced_end(&self) -> u64 {
        self.segment_synced_end
    }

    /// The durable end after the latest WAL append; 0 if there was none. The WAL guarantees the
    /// log's durability up to this offset until the segments are synced.
    pub fn wal_end(&self) -> u64 {
        self.wal_end
    }

    /// Acknowledged offsets at the log's end that could not be read when it was opened. While there
    /// are any, [`Log::append`] fails; [`Log::truncate`] to their start discards them, after which
    /// they can be appended again from a peer.
    pub fn faulty(&self) -> Option<Range<u64>> {
        self.faulty.clone()
    }

    /// Acknowledged offsets that are known to be unreadable: those found at startup, anywhere in
    /// the log, and those found by maintenance and by readers since. A replica must not vote on
    /// them before they are repaired. Batches between and after them can be read, and appends are
    /// allowed.
    pub fn corrupt(&self) -> &[Range<u64>] {
        &self.corrupt
    }

    /// The leader epochs of the log's batches.
    pub fn epochs(&self) -> &EpochHistory {
        &self.epochs
    }

    /// The states of idempotent producers after the last appended batch.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// The transactions of the log up to the last appended batch.
    pub fn transactions(&self) -> impl Deref<Target = Transactions> {
        self.shared.transactions()
    }

    /// The last stable offset: the first offset of the oldest transaction without a decided marker,
    /// or `decided_end` if that is lower.
    pub fn stable_end(&self, decided_end: u64) -> u64 {
        // Release the read lock before taking the write lock.
        let are_decided = self.shared.transactions().are_decided();
        if are_decided {
            return decided_end;
        }
        self.shared.transactions_mut().stable_end(decided_end)
    }

    /// The settings in force.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings from the next append or retention run on. A new index interval applies
    /// to new segments.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// A handle for readers on other threads.
    pub fn view(&self) -> LogView {
        LogView::new(self.shared.clone())
    }

    /// The directory of the log.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The device that its directory is on.
    pub fn storage(&self) -> &Arc<dyn Storage> {
        &self.storage
    }

    /// Syncs the log, stores the index and snapshot that speed up the next startup, and closes it.
    /// Outstanding jobs may still run, or be dropped.
    ///
    /// # Errors
    /// As [`Log::handle_synced`].
    pub fn close(mut self) -> LogResult<u64> {
        self.take_back();
        self.refuse_if_poisoned()?;
        self.sync_all()?;
        if !self.is_repaired {
            self.store_hints();
        }
        Ok(self.durable_end)
    }

    pub(crate) fn refuse_if_poisoned(&self) -> LogResult<()> {
        if self.poisoned { Err(LogError::Poisoned) } else { Ok(()) }
    }

    pub(crate) fn refuse_if_unwritable(&self) -> LogResult<()> {
        self.refuse_if_poisoned()?;
        self.faulty.as_ref().map_or(Ok(()), |faulty| Err(LogError::Faulty(faulty.clone())))
    }

    /// Poisons the log after a failed write or sync, and returns the error with its path.
    pub(crate) fn poison(&mut self, error: io::Error, path: &Path) -> LogError {
        self.poisoned = true;
        LogError::Io { path: path.to_owned(), source: error }
    }

    /// Asserts the log's invariants.
    pub(crate) fn check(&self) {
        let (end, epochs) = (self.end(), self.epochs.entries());
        assert!(self.start() <= self.segment_synced_end, "log start beyond segment-synced end");
        assert!(
            self.segment_synced_end <= self.durable_end,
            "segment-synced end beyond durable end"
        );
        assert!(self.durable_end <= end, "durable end beyond log end");
        assert!(self.wal_end <= self.durable_end, "WAL end beyond durable end");
        assert!(self.stored_epoch_count <= epochs.len(), "stored epoch count exceeds the history");
        assert!(epochs.last().is_none_or(|epoch| epoch.start < end), "epoch starts after the log");
        assert!(self.durable_dir_changes <= self.dir_changes, "too many synced directory changes");
        let is_behind = |faulty: &Range<u64>| faulty.start == end && faulty.end > end;
        assert!(self.faulty.as_ref().is_none_or(is_behind), "faulty range is not at the log end");
        let is_known = |faulty: &Range<u64>| self.corrupt.contains(faulty);
        assert!(self.faulty.as_ref().is_none_or(is_known), "faulty range is not listed as corrupt");
        self.unsynced.check(self.durable_end, end);
        self.maintenance.check(self.durable_end);
        let is_behind_end = |staged: &Staged| staged.is_in(&self.active);
        assert!(self.staged.as_ref().is_none_or(is_behind_end), "staged in an inactive segment");
        assert!(self.staged.is_none() || self.faulty.is_none(), "staged after a faulty range");
        let latest = || self.shared.epochs().latest();
        debug_assert_eq!(latest(), self.epochs.latest(), "readers have a stale epoch history");
    }

    /// Asserts the invariants of the segment list, after it has changed.
    pub(crate) fn check_segments(&self) {
        let (segments, active) = (self.shared.segments(), &self.active);
        let is_last = segments.last().is_some_and(|last| Arc::ptr_eq(last, active));
        assert!(is_last, "the active segment is not the last one");
        assert!(!active.is_sealed(), "the active segment is sealed");
        assert!(active.found_size() <= active.size(), "recovered size exceeds the segment size");
        let lies_before = |rolled: &Arc<Segment>| rolled.end() <= active.base();
        assert!(
            self.rolled.last().is_none_or(lies_before),
            "rolled segment overlaps the active one"
        );
        debug_assert!(self.rolled.iter().all(|rolled| rolled.is_sealed()), "unsealed after a roll");
    }

    /// Handles an error that preceded any write. Poisons the log unless it is resource exhaustion.
    pub(crate) fn refused(&mut self, error: io::Error, path: &Path) -> LogError {
        self.poisoned |= !is_resource_exhausted(&error);
        LogError::io(path)(error)
    }
}
