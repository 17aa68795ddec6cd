//! Handing out syncs, and taking in their results.

use std::sync::Arc;

use crate::jobs::{FileSync, SyncDone, SyncJob};
use crate::log::Log;
use crate::log::unsynced::Unsynced;
use crate::log_error::{LogError, LogResult};
use crate::segment::Segment;

/// A sync job that has not come back.
#[derive(Debug)]
pub(crate) struct SyncInFlight {
    id: u64,
    covered: Covered,
    /// The log was truncated since: the job's end means nothing any more.
    pub(crate) void: bool,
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
    /// The next sync, unless one is out or everything is durable.
    pub fn poll_sync(&mut self) -> Option<SyncJob> {
        let is_idle = self.sync.is_none() && !self.maintenance.sync_waits;
        if self.poisoned || !is_idle || self.durable_end == self.end() {
            return None;
        }
        Some(self.begin_sync())
    }

    fn begin_sync(&mut self) -> SyncJob {
        assert!(!self.poisoned, "after a failure no sync proves anything");
        assert!(self.sync.is_none(), "one sync is out at a time");
        assert!(self.segment_synced_end < self.end(), "a sync has something to do");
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
        let small = unsynced.into_small(self.durable_end).filter(|_| is_simple);
        self.sync = Some(SyncInFlight { id, covered, void: false });
        SyncJob { id, end, size, files, small }
    }

    /// What has to be synced for everything appended to be durable in the log's own files.
    pub(crate) fn file_sync(&self) -> (FileSync, Covered) {
        let mut segments = self.rolled.clone();
        segments.push(self.active.clone());
        let epoch_count = self.epochs.entries().len();
        let epochs = (epoch_count > self.stored_epoch_count).then(|| {
            let extension = self.epochs_file.extension(&self.epochs, self.stored_epoch_count);
            (self.epochs_file.clone(), extension)
        });
        let dir_changes = self.dir_changes;
        let dir = (dir_changes > self.durable_dir_changes)
            .then(|| (self.storage.clone(), self.dir.clone()));
        let covered = Covered { sealed: self.rolled.clone(), epoch_count, dir_changes };
        (FileSync { segments, dir, epochs }, covered)
    }

    /// The log's own files are synced up to `end`.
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
        if self.segment_synced_end == self.end() && self.active.is_open_until_synced() {
            self.active.close();
        }
    }

    /// Takes in what a sync did. Returns the durable end.
    ///
    /// # Errors
    /// What the sync failed with. The log is poisoned then: nothing that is not durable yet can be
    /// trusted to become so, and the process has to end. Not so after [`LogError::Shortage`], when
    /// another sync follows the next [`Log::tick`].
    ///
    /// # Panics
    /// If the job was not polled from this log, or was handed back twice.
    pub fn handle_synced(&mut self, done: SyncDone) -> LogResult<u64> {
        let in_flight = self.sync.take().filter(|s| s.id == done.id);
        assert!(in_flight.is_some(), "only the job that is out comes back");
        let Some(in_flight) = in_flight else { return Err(LogError::Poisoned) };
        if let Err(error) = done.result {
            // Resource exhaustion is found before anything is synced: the next job covers the same.
            let is_short = matches!(error, LogError::Shortage { .. });
            self.maintenance.sync_waits = is_short;
            self.poisoned |= !is_short;
            return Err(error);
        }
        self.refuse_if_poisoned()?;
        if in_flight.void {
            self.check();
            return Ok(self.durable_end);
        }
        assert!(done.end >= self.durable_end && done.end <= self.end(), "a sync goes forward");
        self.durable_end = done.end;
        self.maintenance.note_wal_sync(done.via_wal);
        if done.via_wal {
            self.wal_end = done.end;
        } else {
            self.note_segments_synced(done.end, &in_flight.covered);
        }
        self.check();
        Ok(self.durable_end)
    }

    /// Makes everything durable in the log's own files, on this thread. A sync that is out comes
    /// to nothing.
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
        let in_flight = self.sync.take();
        let job = self.begin_sync();
        self.handle_synced(job.run())?;
        assert_eq!(self.segment_synced_end, self.end(), "all is synced to the segments");
        self.sync = in_flight.map(|s| SyncInFlight { void: true, ..s });
        Ok(())
    }
}
