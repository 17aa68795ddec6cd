//! Creating sync jobs and applying their results.

use std::sync::Arc;

use crate::jobs::{FileSync, InWal, SyncDone, SyncJob};
use crate::log::Log;
use crate::log::unsynced::Unsynced;
use crate::log_error::{LogError, LogResult};
use crate::segment::Segment;
use crate::storage::Access;
use crate::write_policy::MOST_SYNCS;

/// A sync job whose result has not been applied yet.
#[derive(Debug)]
pub(crate) struct SyncInFlight {
    id: u64,
    end: u64,
    covered: Covered,
    /// The log was truncated since, so the job's end offset is invalid.
    is_cancelled: bool,
    /// Once it has succeeded, whether a WAL did it.
    via_wal: Option<bool>,
}

/// What a sync of the log's own files covers besides batches.
#[derive(Debug)]
pub(crate) struct Covered {
    /// The segments that were sealed when the job was polled: it covers all of them. The one that
    /// was active may have grown, and even have been sealed, since.
    sealed: Vec<Arc<Segment>>,
    epoch_count: usize,
    dir_changes: u64,
}

impl Log {
    /// Returns the next sync job, unless one is in flight or the whole log is durable.
    pub fn poll_sync(&mut self) -> Option<SyncJob> {
        let is_idle = self.syncs.is_empty() && !self.maintenance.sync_waits;
        if self.poisoned || !is_idle || self.durable_end == self.end() {
            return None;
        }
        Some(self.begin_sync(self.durable_end))
    }

    /// Returns an additional sync job for the batches appended since those in flight. On a slow
    /// device, they then need not wait for two syncs. The jobs may run and complete in any order.
    ///
    /// The kernel reports a lost write once for each descriptor, and not to one that is opened
    /// after that. So the job has its own descriptor, and counts only after all earlier jobs.
    pub fn poll_overlapping_sync(&mut self) -> Option<SyncJob> {
        let is_simple = self.stored_epoch_count == self.epochs.entries().len()
            && self.durable_dir_changes == self.dir_changes;
        if !is_simple || !self.can_follow_sync() || self.syncs.len() >= MOST_SYNCS {
            return None;
        }
        let descriptor = self.storage.open_file(self.active.path(), Access::ReadWrite).ok()?;
        let mut job = self.begin_sync(self.durable_end).without_wal();
        job.files.descriptor = Some(descriptor);
        Some(job)
    }

    /// Returns an additional job for the WAL, if the `count` jobs that the WAL has of this log are
    /// all that are in flight. Recovery takes an entry as proof that all before it is durable.
    pub fn poll_overlapping_append(&mut self, count: usize) -> Option<SyncJob> {
        let from = self.syncs.last().filter(|_| self.syncs.len() == count)?.end;
        (self.can_follow_sync() && self.unsynced.is_kept()).then(|| self.begin_sync(from))
    }

    /// Makes a job that has not begun cover the batches appended since it was polled, which would
    /// otherwise wait for another sync. A job for the WAL stays within the WAL's size limit.
    pub fn extend_sync(&mut self, job: &mut SyncJob) {
        let (end, size) = (self.end(), job.size + self.unsynced.size());
        let is_small = self.unsynced.is_kept() && size <= self.config.carry_max_size as usize;
        if !self.can_follow_sync() || job.small.is_some() && !is_small {
            return;
        }
        let (files, covered) = self.file_sync();
        let Some(sync) = self.syncs.last_mut().filter(|it| it.id == job.id) else { return };
        let added = std::mem::replace(&mut self.unsynced, Unsynced::from(end));
        if let Some(small) = &mut job.small {
            let added = added.into_small(job.end, self.active.size());
            let Some(added) = added else { unreachable!("the batches follow the job") };
            small.batches.extend(added.batches);
            (small.size, small.end_position) = (size, added.end_position);
        }
        job.files = FileSync { descriptor: job.files.descriptor.take(), ..files };
        (job.end, job.size, sync.end, sync.covered) = (end, size, end, covered);
        self.maintenance.note_extension();
    }

    /// Whether new batches directly follow the last job in flight, in the same open segment.
    fn can_follow_sync(&self) -> bool {
        let is_followed = |it: &SyncInFlight| !it.is_cancelled && self.unsynced.begins_at(it.end);
        !self.poisoned
            && self.syncs.last().is_some_and(is_followed)
            && self.rolled.is_empty()
            && !self.sync_before_append
            && !self.active.is_open_until_synced()
    }

    /// The average size of the recent syncs, in bytes.
    pub fn average_sync_size(&self) -> u64 {
        self.maintenance.sync_size
    }

    /// Whether a sync job is in flight.
    pub fn is_syncing(&self) -> bool {
        !self.syncs.is_empty()
    }

    /// Prevents the jobs in flight from advancing the durable end.
    pub(crate) fn cancel_syncs(&mut self) {
        self.syncs.iter_mut().for_each(|sync| sync.is_cancelled = true);
    }

    /// The job may use the WAL only if its batches start at `from`.
    fn begin_sync(&mut self, from: u64) -> SyncJob {
        assert!(!self.poisoned, "sync of a poisoned log");
        assert!(self.segment_synced_end < self.end(), "nothing to sync");
        let id = self.next_sync_id;
        self.next_sync_id += 1;
        self.maintenance.note_sync();
        let end = self.end();
        let unsynced = std::mem::replace(&mut self.unsynced, Unsynced::from(end));
        let (files, covered) = self.file_sync();
        let is_simple = files.segments.len() == 1
            && !self.sync_before_append
            && !self.active.is_open_until_synced();
        let size = unsynced.size();
        let small = unsynced.into_small(from, self.active.size()).filter(|_| is_simple);
        self.syncs.push(SyncInFlight { id, end, covered, is_cancelled: false, via_wal: None });
        SyncJob { id, end, size, files, small }
    }

    /// Collects the files to sync to make all appended batches durable without the WAL.
    pub(crate) fn file_sync(&self) -> (FileSync, Covered) {
        let segments = self.rolled.iter().chain([&self.active]).cloned().collect();
        let epoch_count = self.epochs.entries().len();
        let epochs = (epoch_count > self.stored_epoch_count).then(|| {
            let extension = self.epochs_file.extension(&self.epochs, self.stored_epoch_count);
            (self.epochs_file.clone(), extension)
        });
        let dir_changes = self.dir_changes;
        let dir = (dir_changes > self.durable_dir_changes)
            .then(|| (self.storage.clone(), self.dir.clone()));
        let covered = Covered { sealed: self.rolled.clone(), epoch_count, dir_changes };
        (FileSync { segments, dir, epochs, descriptor: None }, covered)
    }

    /// Records that the log's own files are synced up to `end`.
    pub(crate) fn note_segments_synced(&mut self, end: u64, covered: &Covered) {
        self.segment_synced_end = self.segment_synced_end.max(end);
        self.sync_before_append = false;
        self.stored_epoch_count = self.stored_epoch_count.max(covered.epoch_count);
        self.durable_dir_changes = self.durable_dir_changes.max(covered.dir_changes);
        self.rolled.retain(|rolled| {
            let synced = covered.sealed.iter().any(|s| Arc::ptr_eq(s, rolled));
            if synced {
                self.maintenance.queue_seal(rolled);
            }
            !synced
        });
        if self.segment_synced_end == self.end() {
            if self.active.is_open_until_synced() {
                self.active.close();
            }
            // An overlapping sync leaves this to the log, and a roll would not sync again.
            self.active.note_fully_synced();
        }
    }

    /// Lets the active segment's file close, unless it has unsynced writes.
    pub(crate) fn close_file_when_idle(&self) {
        if self.segment_synced_end == self.end() && self.staged.is_none() {
            self.active.close_when_idle();
        }
    }

    /// Applies the result of a sync. Returns the durable end.
    ///
    /// # Errors
    /// The sync's error. It poisons the log, because unsynced data may have been lost, and the
    /// process has to exit. The exception is [`LogError::ResourceExhausted`]: that sync is retried
    /// after the next [`Log::tick`].
    ///
    /// # Panics
    /// If the job was not polled from this log, or was handed back twice.
    pub fn handle_synced(&mut self, done: SyncDone) -> LogResult<u64> {
        let at = self.syncs.iter().position(|it| it.id == done.id && it.via_wal.is_none());
        assert!(at.is_some(), "this sync is not in flight");
        let Some(at) = at else { return Err(LogError::Poisoned) };
        let via_wal = done.in_wal.is_some();
        let result = match done.in_wal {
            // After a truncation, other batches may have these positions.
            Some(in_wal) if !self.syncs[at].is_cancelled => release_requests(in_wal),
            _ => done.result,
        };
        match &result {
            Ok(()) => {
                self.syncs[at].via_wal = Some(via_wal);
                self.maintenance.shares_syncs = done.is_shared;
            }
            Err(error) => {
                // Resource exhaustion is found before anything is synced: the next job covers the
                // same.
                let is_short = matches!(error, LogError::ResourceExhausted { .. });
                self.maintenance.sync_waits = is_short;
                self.poisoned |= !is_short;
                self.syncs.remove(at);
            }
        }
        while !self.poisoned
            && let Some(via_wal) = self.syncs.first().and_then(|it| it.via_wal)
        {
            let sync = self.syncs.remove(0);
            self.note_synced(&sync, via_wal);
            self.check();
        }
        result?;
        self.refuse_if_poisoned()?;
        Ok(self.durable_end)
    }

    fn note_synced(&mut self, sync: &SyncInFlight, via_wal: bool) {
        if sync.is_cancelled {
            return;
        }
        assert!(sync.end >= self.durable_end && sync.end <= self.end(), "sync end out of range");
        self.durable_end = sync.end;
        if via_wal {
            self.wal_end = sync.end;
        } else {
            self.note_segments_synced(sync.end, &sync.covered);
        }
    }

    /// Syncs the log's own files on this thread. The results of syncs in flight are ignored.
    ///
    /// # Errors
    /// As [`Log::handle_synced`].
    pub fn sync_segments(&mut self) -> LogResult<u64> {
        self.refuse_if_poisoned()?;
        self.sync_all()?;
        Ok(self.segment_synced_end)
    }

    /// Syncs everything on this thread.
    pub(crate) fn sync_all(&mut self) -> LogResult<()> {
        if self.segment_synced_end == self.end() {
            return Ok(());
        }
        self.cancel_syncs();
        let in_flight = std::mem::take(&mut self.syncs);
        let job = self.begin_sync(self.durable_end);
        let synced = self.handle_synced(job.run());
        self.syncs = in_flight;
        synced?;
        assert_eq!(self.segment_synced_end, self.end(), "all is synced to the segments");
        Ok(())
    }
}

/// Buffered batches keep their whole requests in memory, which no limit counts after the response.
/// So replace them with the WAL's copy, or write the buffer if there is no copy.
fn release_requests(InWal { segment, end_position, copy }: InWal) -> LogResult<()> {
    let Some(file) = segment.kept_file() else { return Ok(()) };
    match file.replace(copy, end_position).map_err(LogError::io(segment.path())) {
        // The batches are durable all the same, and the next sync tries again.
        Err(LogError::ResourceExhausted { .. }) => Ok(()),
        result => segment.ignore_if_dropped(result),
    }
}
