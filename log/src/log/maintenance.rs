//! Background maintenance of a log: preparing space, storing hints, sealing, removing.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use crate::config::LogConfig;
use crate::jobs::{BackgroundDone, BackgroundJob, Work, WorkKind};
use crate::log::syncing::Covered;
use crate::log::{Loan, Log};
use crate::log_error::{LogError, LogResult};
use crate::mutex::lock_for_sync;
use crate::segment::seal::Scrub;
use crate::segment::{PREPARE_UNIT, Segment, seal};
use crate::snapshots::NewSnapshot;
use crate::write_policy::{self, Preallocation};

/// The state of a log's background jobs: pending, in flight or deferred.
#[derive(Debug)]
pub(crate) struct Maintenance {
    pub(crate) loan: Option<Loan>,
    /// The owner's copy of the fence's count. Jobs hold the fence while they sync.
    pub(crate) generation: u64,
    in_flight: Vec<WorkKind>,
    seals: VecDeque<Arc<Segment>>,
    /// Files of dropped segments, oldest first, and how many of them the job in progress removes.
    removals: Vec<PathBuf>,
    removing_count: usize,
    /// The log start offset that a removal has to store.
    pub(crate) start: u64,
    scrub: Option<Box<Scrub>>,
    /// Base offset of the segment that was scrubbed last.
    scrubbed: Option<u64>,
    /// How far ahead of the writer space is prepared, bytes.
    step: u32,
    prepared_since_tick: bool,
    /// Bytes appended since a sync was polled. `sync_size` is the moving average per sync.
    unsynced_size: u64,
    pub(crate) sync_size: u64,
    /// The time at the last tick.
    now_ms: u64,
    /// Base offset of the active segment, and the time at the tick that first saw batches in it.
    begun: Option<(u64, u64)>,
    /// The next append begins a new segment.
    pub(crate) roll_wanted: bool,
    /// A resource was exhausted, so deferrable jobs wait for the next tick.
    pub(crate) short: bool,
    /// The last sync could not start for lack of a resource, and is retried after the next tick.
    pub(crate) sync_waits: bool,
    appended_since_snapshot: u64,
    snapshot_wanted: bool,
    /// See [`Log::set_has_readers`].
    has_readers: bool,
    /// The last sync was shared with other logs, in the WAL or in a group.
    pub(crate) shares_syncs: bool,
    segment_sync_wanted: bool,
    /// End offset and coverage of the segment sync in flight. Cleared by a truncation.
    segment_sync: Option<(u64, Covered)>,
}

impl Default for Maintenance {
    fn default() -> Self {
        Self {
            loan: None,
            generation: 0,
            in_flight: Vec::new(),
            seals: VecDeque::new(),
            removals: Vec::new(),
            removing_count: 0,
            start: 0,
            scrub: None,
            scrubbed: None,
            step: PREPARE_UNIT as u32,
            prepared_since_tick: false,
            unsynced_size: 0,
            sync_size: 0,
            now_ms: 0,
            begun: None,
            roll_wanted: false,
            short: false,
            sync_waits: false,
            appended_since_snapshot: 0,
            snapshot_wanted: false,
            has_readers: true,
            shares_syncs: false,
            segment_sync_wanted: false,
            segment_sync: None,
        }
    }
}

impl Maintenance {
    pub(crate) fn queue_seal(&mut self, segment: &Arc<Segment>) {
        self.seals.push_back(segment.clone());
    }

    /// Whether a segment that begins before `upto` waits for its footer.
    pub(crate) fn seals_before(&self, upto: u64) -> bool {
        !self.is_idle(WorkKind::Seal) || self.seals.iter().any(|segment| segment.base() < upto)
    }

    pub(crate) fn queue_removal(&mut self, paths: Vec<PathBuf>) {
        self.removals.extend(paths);
    }

    pub(crate) fn want_snapshot(&mut self) {
        self.snapshot_wanted = true;
    }

    pub(crate) fn note_appended(&mut self, size: u64) {
        self.appended_since_snapshot += size;
        self.unsynced_size += size;
    }

    /// Updates the average sync size when a sync starts.
    pub(crate) fn note_sync(&mut self) {
        self.sync_size = 3 * self.sync_size / 4;
        self.note_extension();
    }

    /// Counts the new bytes as a part of the last sync.
    pub(crate) fn note_extension(&mut self) {
        self.sync_size += std::mem::take(&mut self.unsynced_size) / 4;
    }

    /// Discards the pending segment sync, whose end offset a truncation has invalidated.
    pub(crate) fn forget_segment_sync(&mut self) {
        self.segment_sync_wanted = false;
        self.segment_sync = None;
    }

    /// An append reserved space; `late` if the background had not prepared it in time.
    pub(crate) fn note_reserve(&mut self, late: bool, config: &LogConfig) {
        self.prepared_since_tick |= late;
        if late && self.shares_syncs {
            self.double_step(config);
        }
    }

    /// Behind the WAL, space is reserved up to multiples of this.
    pub(crate) fn allocation_step(&self) -> u64 {
        u64::from(self.step).next_multiple_of(PREPARE_UNIT)
    }

    fn double_step(&mut self, config: &LogConfig) {
        let most = write_policy::max_preallocation(config.prepare_max_size, self.shares_syncs);
        let most = most.min(config.segment_size.get());
        self.step = self.step.saturating_mul(2).min(most).max(PREPARE_UNIT as u32);
    }

    /// Drops the queued seals of segments that were removed or reopened.
    pub(crate) fn retain_seals(&mut self, keep: impl Fn(&Arc<Segment>) -> bool) {
        self.seals.retain(keep);
    }

    /// For how long the active segment has held batches, as far as known; 0 for any other.
    pub(crate) fn age_ms(&self, base: u64) -> u64 {
        let begun = self.begun.filter(|(of, _)| *of == base);
        begun.map_or(0, |(_, begun_ms)| self.now_ms.saturating_sub(begun_ms))
    }

    pub(crate) fn check(&self, durable_end: u64) {
        let Some((end, _)) = &self.segment_sync else { return };
        assert!(*end <= durable_end, "segment sync beyond the durable end");
        assert!(!self.is_idle(WorkKind::SegmentSync), "segment sync without a job");
    }

    fn is_idle(&self, kind: WorkKind) -> bool {
        !self.in_flight.contains(&kind)
    }
}

impl Log {
    /// The next maintenance job, if there is any. Poll until `None`.
    pub fn poll_background(&mut self) -> Option<BackgroundJob> {
        if self.poisoned {
            return None;
        }
        let work = self
            .next_segment_sync()
            .or_else(|| self.next_removal())
            .or_else(|| self.next_preparation())
            .or_else(|| self.next_index_store())
            .or_else(|| self.next_seal())
            .or_else(|| self.next_eviction())
            .or_else(|| self.next_snapshot())
            .or_else(|| self.next_scrub())?;
        assert!(self.maintenance.is_idle(work.kind()), "a job of this kind is already in flight");
        self.maintenance.in_flight.push(work.kind());
        Some(BackgroundJob(work))
    }

    /// Applies the result of a background job.
    ///
    /// # Errors
    /// [`LogError::Io`] if the device failed: the log is poisoned. A full disk is not an error
    /// here, and corrupt batches that the job found are reported by [`Log::corrupt`].
    pub fn handle_background(&mut self, done: BackgroundDone) -> LogResult<()> {
        let at = self.maintenance.in_flight.iter().position(|k| *k == done.kind);
        assert!(at.is_some(), "no job of this kind is in flight");
        if let Some(at) = at {
            self.maintenance.in_flight.swap_remove(at);
        }
        self.maintenance.scrub = self.maintenance.scrub.take().or(done.rest);
        match done.result {
            // Ignore a segment sync if a failed truncation has left the log inconsistent.
            Ok(()) if done.kind == WorkKind::SegmentSync && !self.poisoned => {
                if let Some((end, covered)) = self.maintenance.segment_sync.take() {
                    self.note_segments_synced(end, &covered);
                }
                self.check();
                Ok(())
            }
            Ok(()) if done.kind == WorkKind::Remove => {
                self.maintenance.removals.drain(..self.maintenance.removing_count);
                self.trim_transactions();
                Ok(())
            }
            Ok(()) => Ok(()),
            Err(LogError::ResourceExhausted { .. }) => {
                self.maintenance.short = true;
                if done.kind == WorkKind::SegmentSync {
                    self.maintenance.segment_sync = None;
                }
                Ok(())
            }
            Err(LogError::Corrupt { path, position, offsets, reason }) => {
                tracing::error!(
                    path = %path.display(), position, ?offsets, %reason,
                    "found corruption in a segment; these offsets must be repaired before they can \
                     be read"
                );
                self.note_corrupt(offsets);
                Ok(())
            }
            Err(LogError::Io { path, source }) => {
                self.poisoned = true;
                Err(LogError::Io { path, source })
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) fn note_corrupt(&mut self, offsets: Range<u64>) {
        assert!(offsets.start <= offsets.end, "corrupt range is reversed");
        if !self.corrupt.contains(&offsets) {
            self.corrupt.push(offsets);
        }
    }

    /// Collects the corrupt ranges that readers have reported.
    pub(crate) fn collect_corruption_reports(&mut self) {
        for offsets in self.shared.take_corruption() {
            self.note_corrupt(offsets);
        }
    }

    /// Drops the producer state from before `offset`, where producer ids belong to another cluster.
    /// Aborted transactions are kept.
    pub fn forget_producers_before(&mut self, offset: u64) {
        let mut transactions = self.shared.transactions_mut();
        transactions.forget_markers_before(offset);
        self.producers.forget_before(offset, |id| transactions.last_marker(id).is_some());
    }

    /// Periodic maintenance: collects corruption reports, expires producers, reduces preallocation
    /// for a quiet partition, and lets an idle file close. `now_ms` is monotonic time with an
    /// arbitrary origin.
    pub fn tick(&mut self, now_ms: u64) {
        self.collect_corruption_reports();
        let transactions = self.shared.transactions();
        self.producers.expire(now_ms, self.config.producer_expiration_ms, |id| {
            transactions.first_offset(id).is_some()
        });
        let has_markers = !transactions.is_empty();
        drop(transactions);
        if has_markers {
            let producers = &self.producers;
            let is_known = |id| producers.state(id).is_some();
            self.shared.transactions_mut().retain_markers(is_known);
        }
        if !std::mem::take(&mut self.maintenance.prepared_since_tick) {
            self.maintenance.step = (self.maintenance.step / 2).max(PREPARE_UNIT as u32);
        }
        self.maintenance.short = false;
        self.maintenance.sync_waits = false;
        self.close_file_when_idle();
        self.maintenance.now_ms = now_ms;
        let base = self.active.base();
        if self.active.size() == 0 {
            self.maintenance.begun = None;
        } else if self.maintenance.begun.is_none_or(|(of, _)| of != base) {
            self.maintenance.begun = Some((base, now_ms));
        }
    }

    /// Whether the log's batches in `range` are readable and intact. Blocks. It does not use the
    /// memory map, so that a bad sector causes an error instead of a signal.
    pub fn is_intact(&self, range: &Range<u64>) -> bool {
        self.first_corrupt(range).is_none()
    }

    /// Checks a range as [`Log::is_intact`] does. From its first corrupt batch on, the range is
    /// marked [corrupt](Log::corrupt).
    pub fn verify(&mut self, range: &Range<u64>) {
        if let Some(first) = self.first_corrupt(range) {
            self.note_corrupt(first..range.end);
        }
    }

    fn first_corrupt(&self, range: &Range<u64>) -> Option<u64> {
        let segments = self.shared.segments();
        segments.iter().find_map(|segment| seal::first_corrupt(segment, range, &self.epochs))
    }

    /// Schedules a background scrub of the next segment, cycling from the oldest to the newest.
    /// [`Log::corrupt`] reports the findings. Returns `false` if the log is empty.
    pub fn scrub_next(&mut self) -> bool {
        let segments = self.shared.segments();
        let filled = || segments.iter().filter(|segment| segment.size() > 0);
        let next =
            filled().find(|segment| self.maintenance.scrubbed.is_none_or(|b| segment.base() > b));
        let next = next.or_else(|| filled().next()).cloned();
        self.maintenance.scrubbed = next.as_ref().map(|segment| segment.base());
        let (fence, generation) = (&self.fence, self.maintenance.generation);
        self.maintenance.scrub = next
            .map(|it| Box::new(Scrub::new(it, self.shared.epochs(), fence.clone(), generation)));
        self.maintenance.scrub.is_some()
    }

    /// Schedules a background sync of the segments whose batches are durable only in the WAL.
    pub fn want_segment_sync(&mut self) {
        self.maintenance.segment_sync_wanted = true;
    }

    fn next_segment_sync(&mut self) -> Option<Work> {
        if !self.maintenance.segment_sync_wanted || !self.maintenance.is_idle(WorkKind::SegmentSync)
        {
            return None;
        }
        self.maintenance.segment_sync_wanted = false;
        if self.segment_synced_end == self.durable_end {
            return None;
        }
        let (files, covered) = self.file_sync();
        self.maintenance.segment_sync = Some((self.durable_end, covered));
        Some(Work::SegmentSync(files))
    }

    /// Sets whether new batches are likely to be read. If not, they are evicted from the page
    /// cache, so that the kernel reuses their pages instead of reclaiming those of logs with
    /// readers.
    pub fn set_has_readers(&mut self, has_readers: bool) {
        self.maintenance.has_readers = has_readers;
    }

    fn next_eviction(&mut self) -> Option<Work> {
        let size = self.active.synced_size();
        let end = write_policy::eviction_end(size, self.config.segment_size.get().into());
        // Skip a corrupt log: until it is repaired, each job would find the same corruption.
        if self.maintenance.has_readers
            || !self.corrupt.is_empty()
            || end <= self.active.evicted_end()
            || !self.maintenance.is_idle(WorkKind::Evict)
        {
            return None;
        }
        // Otherwise the seal would have to read the evicted pages.
        if !seal::is_checked(&self.active, end, self.maintenance.generation) {
            return self.next_check(&self.active, size);
        }
        Some(Work::Evict { segment: self.active.clone(), end })
    }

    fn next_check(&self, segment: &Arc<Segment>, size: u64) -> Option<Work> {
        let maintenance = &self.maintenance;
        (maintenance.is_idle(WorkKind::Scrub) && !maintenance.short).then(|| Work::CheckAhead {
            segment: segment.clone(),
            size,
            fence: self.fence.clone(),
            generation: maintenance.generation,
        })
    }

    fn next_scrub(&mut self) -> Option<Work> {
        if !self.maintenance.is_idle(WorkKind::Scrub) {
            return None;
        }
        self.maintenance.scrub.take().map(Work::Scrub)
    }

    /// Whether the removal of dropped segments is unfinished. On a full disk it is tried again
    /// after each [tick](Log::tick), until the log's start and its earlier producers are stored.
    pub fn is_removing(&self) -> bool {
        // A compaction keeps its segments, and a stored start must not lie beyond the first one.
        let is_start_new = !self.is_compacting && self.start_file.get() < self.maintenance.start;
        is_start_new || !self.maintenance.removals.is_empty()
    }

    fn next_removal(&mut self) -> Option<Work> {
        let maintenance = &self.maintenance;
        if !self.is_removing() || !maintenance.is_idle(WorkKind::Remove) || maintenance.short {
            return None;
        }
        let paths = maintenance.removals.clone();
        self.maintenance.removing_count = paths.len();
        let segments = self.shared.segments();
        let lies_before = |path: &PathBuf| path.as_path() < segments[0].path();
        assert!(
            paths.last().is_none_or(lies_before),
            "removing a segment that is still in the log"
        );
        let first = segments[0].base();
        let work = Work::Remove {
            storage: self.storage.clone(),
            snapshots: self.snapshots.clone(),
            first,
            producers: match paths.is_empty() {
                true => Vec::new(),
                false => self.inherited_image(first),
            },
            start_file: self.start_file.clone(),
            start: self.start(),
            paths,
        };
        Some(work)
    }

    fn next_preparation(&mut self) -> Option<Work> {
        if self.faulty.is_some() {
            // The space after the log end is not free: it contains acknowledged batches.
            return None;
        }
        let size = self.active.size();
        let maintenance = &mut self.maintenance;
        let operation_size = self.config.carry_max_size.into();
        let preallocation = write_policy::preallocation(
            maintenance.shares_syncs,
            maintenance.sync_size,
            operation_size,
        );
        if size == 0
            || preallocation != Preallocation::ZeroFill
            || maintenance.short
            || !maintenance.is_idle(WorkKind::Prepare)
        {
            return None;
        }
        let step = u64::from(maintenance.step.min(self.config.prepare_max_size));
        let prepared_end = self.active.prepared_end();
        let limit = u64::from(self.config.segment_size.get()).next_multiple_of(PREPARE_UNIT);
        if prepared_end.saturating_sub(size) >= step / 2 || prepared_end >= limit {
            return None;
        }
        maintenance.prepared_since_tick = true;
        maintenance.double_step(&self.config);
        let end = (size + u64::from(maintenance.step)).next_multiple_of(PREPARE_UNIT);
        let target = end.min(limit);
        let work = Work::Prepare { segment: self.active.clone(), target };
        Some(work)
    }

    fn next_index_store(&mut self) -> Option<Work> {
        let idle = self.maintenance.is_idle(WorkKind::StoreIndex) && !self.maintenance.short;
        if !idle || !self.active.index.has_full_block() {
            return None;
        }
        let work = Work::StoreIndex {
            segment: self.active.clone(),
            fence: self.fence.clone(),
            generation: self.maintenance.generation,
        };
        Some(work)
    }

    fn next_seal(&mut self) -> Option<Work> {
        if !self.maintenance.is_idle(WorkKind::Seal) || self.maintenance.short {
            return None;
        }
        let corrupted = self.active.index.is_corrupt().then(|| self.active.clone());
        let Maintenance { seals, generation, .. } = &mut self.maintenance;
        // A check cannot get past corruption. The seal then fails, and leaves the queue.
        let ready = seals.iter().position(|it| {
            seal::is_checked(it, it.size(), *generation) || !self.corrupt.is_empty()
        });
        let Some(segment) = ready.and_then(|at| seals.remove(at)).or(corrupted) else {
            return self.maintenance.seals.front().and_then(|it| self.next_check(it, it.size()));
        };
        let is_sealed = segment.is_sealed();
        let is_active = Arc::ptr_eq(&segment, &self.active);
        assert_ne!(is_sealed, is_active, "all segments but the last are sealed");
        let work = Work::Seal {
            size: match is_sealed {
                true => segment.size(),
                false => segment.index.tail_position().unwrap_or(segment.size()),
            },
            segment,
            is_sealed,
            fence: self.fence.clone(),
            generation: self.maintenance.generation,
        };
        Some(work)
    }

    fn next_snapshot(&mut self) -> Option<Work> {
        let maintenance = &self.maintenance;
        let cost = || {
            write_policy::snapshot_cost(
                self.producers.len(),
                self.shared.transactions().encoded_size(),
            )
        };
        let appended = maintenance.appended_since_snapshot;
        let due = appended >= write_policy::SNAPSHOT_INTERVAL_SIZE && appended >= cost();
        if !(due || maintenance.snapshot_wanted)
            || maintenance.short
            || !maintenance.is_idle(WorkKind::Snapshot)
        {
            return None;
        }
        self.maintenance.appended_since_snapshot = 0;
        self.maintenance.snapshot_wanted = false;
        let new = self.encode_snapshot();
        Some(Work::Snapshot { snapshots: self.snapshots.clone(), new })
    }

    fn encode_snapshot(&self) -> NewSnapshot {
        let (epoch, transactions) = (self.epochs.latest(), self.shared.transactions());
        self.snapshots.encode(&self.producers, self.end(), epoch, &transactions)
    }

    /// Stores the index and the producer states of a log that is being closed.
    pub(crate) fn store_hints(&mut self) {
        assert_eq!(self.segment_synced_end, self.end(), "storing hints for an unsynced log");
        // Below this size, scanning at the next startup is cheaper than writing a file.
        const WORTH_SIZE: u64 = 64 << 10;
        let worth =
            self.maintenance.appended_since_snapshot > WORTH_SIZE || !self.producers.is_empty();
        if worth && self.end() > self.start() {
            let new = self.encode_snapshot();
            if let Err(error) = self.snapshots.install(&new) {
                tracing::warn!(
                    dir = %self.dir.display(), %error,
                    "cannot write a producer snapshot; the next startup will scan more of the log"
                );
            }
        }
        if self.active.size() > WORTH_SIZE {
            // A background job may be storing the same index.
            let _fence = lock_for_sync(&self.fence);
            if let Err(error) = self.active.index.store(true) {
                tracing::warn!(
                    dir = %self.dir.display(), %error,
                    "cannot write the active segment's index; the next startup will rebuild it"
                );
            }
        }
    }
}
