//! Makes a replica's writes durable: write ordering, durability marks, and cuts (truncations and
//! restarts of the log).

use synod_log::LogError;
use synod_log::batch::Batch;
use synod_log::jobs::{BackgroundDone, SyncDone, SyncJob};
use synod_log::journal::{JournalRecord, PersistedPromise};
use synod_log::key::PartitionKey;

use super::change::{Change, JobResult};
use super::writes::{Cut, Write};
use super::{Effects, EndReason, Marks, Partition, PartitionError};
use crate::metadata::named;
use crate::planted::{PlantedBug, is_planted};

/// The durability mark: the offset up to which the log is known to be synced, kept in the journal.
/// Recovery treats data missing below it as corruption, so only a truncation lowers it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    /// The latest value submitted to the journal.
    wanted: u64,
    /// The latest value known to be durable in the journal.
    durable: u64,
}

impl Mark {
    /// A mark that the journal holds.
    pub(super) fn new(durable: u64) -> Mark {
        Mark { wanted: durable, durable }
    }

    pub(super) fn wanted(&self) -> u64 {
        self.wanted
    }
}

/// A truncation or restart that waits for the journal or the WAL.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitingCut {
    cut: Cut,
    waits_for: Wait,
}

/// What a cut waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// The lowered durability mark must become durable.
    Mark,
    /// The mark must become durable, and then the log's WAL entries must be invalidated.
    MarkThenInvalidation,
    Invalidation,
}

impl Partition {
    /// The log's durable end under this replica's [`Marks`] policy. Batches in the WAL, and all
    /// before them, count as durable without a mark.
    pub(super) fn synced_end(&self) -> u64 {
        match self.durability.marks {
            Marks::BeforeAnswers => {
                self.log.durable_end().min(self.durability.mark.durable).max(self.log.wal_end())
            }
            Marks::Lazy => self.log.durable_end(),
        }
    }

    /// Handles the result of a sync.
    ///
    /// # Errors
    /// The sync failed, so it is no longer known which data is durable.
    pub fn handle_synced(
        &mut self,
        done: SyncDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.take_result(JobResult::Sync(done))?;
        self.step(effects)
    }

    /// Raises the durability mark if the segments' synced end has advanced. That happens after a
    /// sync, and after other operations that sync the segments, such as trimming.
    pub(super) fn raise_mark(&mut self, effects: &mut Effects) {
        let durable_end = self.log.segment_synced_end();
        if durable_end <= self.durability.mark.wanted
            || self.durability.cut.is_some()
            || self.ended.is_some()
            || self.log.is_lent()
        {
            return;
        }
        self.durability.mark.wanted = durable_end;
        // No response waits for the mark of batches that the WAL holds.
        if self.durability.marks == Marks::BeforeAnswers && durable_end > self.log.wal_end() {
            effects.journal.push(JournalRecord::Mark { key: self.key, durable_end });
        } else {
            effects.lazy_marks.push((self.key, durable_end));
        }
    }

    /// Handles a journal record of this partition that has become durable.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn handle_journaled(
        &mut self,
        record: &JournalRecord,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        match record {
            JournalRecord::Vow { vow: promise, .. } => {
                self.durability.promise = Some(*promise);
                self.durability.writes.promise_durable();
            }
            JournalRecord::Mark { durable_end, .. } => self.mark_durable(*durable_end, effects),
            JournalRecord::Start { offset, .. } => {
                self.durability.journaled_start = self.durability.journaled_start.max(*offset);
                self.replica.handle_deleted(*offset);
            }
            // It refers to a previous replica of this partition on this broker.
            JournalRecord::Forget { .. } => return Ok(()),
            other => unreachable!("no partition journals {other:?}"),
        }
        self.step(effects)
    }

    fn mark_durable(&mut self, durable_end: u64, effects: &mut Effects) {
        self.durability.mark.durable = durable_end;
        if let Some(WaitingCut { waits_for, .. }) = self.durability.cut.as_deref_mut()
            && durable_end == self.durability.mark.wanted
        {
            match waits_for {
                Wait::Mark => self.end_wait(effects),
                Wait::MarkThenInvalidation => {
                    *waits_for = Wait::Invalidation;
                    effects.invalidations.push(self.key);
                }
                Wait::Invalidation => {}
            }
        }
    }

    /// Notes that the log's earlier WAL entries will no longer be replayed.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn handle_invalidated(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        self.durability.may_be_in_wal = false;
        if self.durability.cut.as_ref().is_some_and(|it| it.waits_for == Wait::Invalidation) {
            self.end_wait(effects);
        }
        self.step(effects)
    }

    fn end_wait(&mut self, effects: &mut Effects) {
        if let Some(waiting) = self.durability.cut.take()
            && self.ended.is_none()
        {
            self.cut_log(waiting.cut, effects);
        }
    }

    /// Handles the result of a background maintenance job.
    ///
    /// # Errors
    /// As [`Partition::handle_synced`].
    pub fn handle_background(
        &mut self,
        done: BackgroundDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.take_result(JobResult::Background(done))?;
        self.step(effects)
    }

    /// Starts all queued writes that the write order allows.
    pub(super) fn start_writes(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        while self.ended.is_none() && !self.log.is_lent() {
            if let Some(change) = self.change_before_next_write() {
                self.begin_change(change, effects);
                break;
            }
            if !self.stage_next()? {
                effects.unfinished.insert(self.key);
                return Ok(());
            }
            let Some(write) = self.durability.writes.start_next() else { return Ok(()) };
            match write {
                Write::Promise(promise) => self.write_promise(promise, effects),
                Write::Append { end, batches } => match self.log.append(&batches) {
                    Ok(()) => assert_eq!(self.log.end(), end, "core and log agree"),
                    Err(error) => self.end_if_short(error)?,
                },
                Write::Cut(cut) => self.begin_cut(cut, effects),
            }
        }
        Ok(())
    }

    /// The change that the log needs before the next write can start.
    ///
    /// Unreadable records are truncated before this incarnation's first write to the log. The mark
    /// is not lowered, so the replica still detects the loss after a crash.
    fn change_before_next_write(&self) -> Option<Change> {
        let drop_unreadable = || self.unreadable_from.map(Change::DropUnreadable);
        match self.durability.writes.next()? {
            // The batches after the corruption were not accepted under the new ballot. Truncate
            // them first, or a repair could restore them after a crash.
            Write::Promise(promise) => {
                let accepted = self.durability.promise.unwrap_or_default().accepted;
                drop_unreadable().filter(|_| promise.accepted != accepted)
            }
            Write::Append { batches, .. } => drop_unreadable().or_else(|| {
                self.log.needs_preparation(batches.first()).then_some(Change::PrepareAppends)
            }),
            Write::Cut(_) => {
                let is_unsynced = self.log.segment_synced_end() < self.log.end();
                (self.durability.may_be_in_wal && is_unsynced).then_some(Change::SyncSegments)
            }
        }
    }

    /// Calls [`Partition::stage`] if the next queued write starts with a large batch from a peer.
    fn stage_next(&mut self) -> Result<bool, PartitionError> {
        let Some(Write::Append { batches, .. }) = self.durability.writes.next() else {
            return Ok(true);
        };
        match batches.first() {
            Some(batch) if self.is_large(batch) => self.stage(&batch.clone()),
            _ => Ok(true),
        }
    }

    /// Whether a batch is large enough (over 1 MiB) to be written over several turns.
    pub(super) fn is_large(&self, batch: &Batch) -> bool {
        batch.body().len() as u64 > self.replica.config().message_size / 4
    }

    /// Writes one piece of the next batch to be appended. Returns false while more than one piece
    /// remains.
    pub(super) fn stage(&mut self, batch: &Batch) -> Result<bool, PartitionError> {
        // 256 KiB takes under a millisecond, even if the kernel has to allocate pages for it.
        let piece_size = self.replica.config().message_size / 16;
        match self.log.stage(batch, usize::try_from(piece_size).unwrap_or(usize::MAX)) {
            // The append will hit the same error and report it.
            Err(LogError::Shortage { .. } | LogError::Faulty(_)) => Ok(true),
            staged => Ok(staged?),
        }
    }

    fn write_promise(&mut self, promise: PersistedPromise, effects: &mut Effects) {
        effects.journal.push(JournalRecord::Vow { key: self.key, vow: promise });
    }

    /// Starts a cut, after lowering the durability mark if necessary: recovery after a crash would
    /// treat data missing below the mark as corruption.
    fn begin_cut(&mut self, cut: Cut, effects: &mut Effects) {
        if self.durability.may_be_in_wal {
            return self.begin_cut_with_wal(cut, effects);
        }
        match cut {
            Cut::Truncate { end }
                if end < self.durability.mark.wanted && !is_planted(PlantedBug::MarkNotLowered) =>
            {
                self.set_mark(end, effects);
                self.durability.cut = Some(Box::new(WaitingCut { cut, waits_for: Wait::Mark }));
            }
            // A restart does not lower the mark. Missing offsets below the mark count as faulty
            // until a truncation, which follows if needed, lowers it.
            _ => self.cut_log(cut, effects),
        }
    }

    /// Starts a cut of a log that may have WAL entries, which the next startup would replay. The
    /// segments are synced by now. This sets the mark to cover the batches that remain; the WAL
    /// entries are invalidated after that.
    fn begin_cut_with_wal(&mut self, cut: Cut, effects: &mut Effects) {
        let segment_synced_end = self.log.segment_synced_end();
        let waits_for = match cut {
            Cut::Truncate { .. } if is_planted(PlantedBug::MarkNotLowered) => {
                effects.invalidations.push(self.key);
                Wait::Invalidation
            }
            Cut::Truncate { end } => {
                self.set_mark(end.min(segment_synced_end), effects);
                Wait::MarkThenInvalidation
            }
            Cut::Restart { .. } => {
                self.set_mark(self.durability.mark.wanted.max(segment_synced_end), effects);
                Wait::MarkThenInvalidation
            }
        };
        self.durability.cut = Some(Box::new(WaitingCut { cut, waits_for }));
    }

    pub(super) fn set_mark(&mut self, durable_end: u64, effects: &mut Effects) {
        effects.lazy_marks.retain(|(key, _)| *key != self.key);
        effects.journal.push(JournalRecord::Mark { key: self.key, durable_end });
        self.durability.mark.wanted = durable_end;
    }

    fn cut_log(&mut self, cut: Cut, effects: &mut Effects) {
        let producers = match cut {
            Cut::Truncate { .. } => Default::default(),
            Cut::Restart { at } => self.transit.producer_snapshots.take(at),
        };
        let unreadable_from = self.unreadable_from;
        self.begin_change(Change::Cut { unreadable_from, cut, producers }, effects);
    }

    /// Ends this incarnation if the error is resource exhaustion, which is temporary: the next
    /// incarnation recovers the log's end. Returns any other error.
    pub(super) fn end_if_short(&mut self, error: LogError) -> Result<(), PartitionError> {
        if !matches!(error, LogError::Shortage { .. }) {
            return Err(error.into());
        }
        tracing::warn!(
            partition = %named(self.key), %error,
            "cannot write the log: out of disk space or file descriptors; the replica is offline \
             until some are freed"
        );
        self.end(EndReason::ResourceExhausted);
        Ok(())
    }

    // ---- the shared WAL -------------------------------------------------------------------------

    /// Sets whether the shared WAL may hold batches of this log.
    pub fn set_may_be_in_wal(&mut self, may_be_in_wal: bool) {
        self.durability.may_be_in_wal = may_be_in_wal;
    }

    /// The next sync job. It may use the WAL only if the mark is not beyond the segments' synced
    /// end, because the batches that a startup replays must lie beyond the mark.
    pub(super) fn poll_sync(&mut self) -> Option<SyncJob> {
        let job = self.log.poll_sync()?;
        if self.durability.mark.wanted > self.log.segment_synced_end()
            || self.durability.cut.is_some()
        {
            return Some(job.without_wal());
        }
        self.durability.may_be_in_wal |= job.is_wal_eligible();
        Some(if self.durability.marks == Marks::BeforeAnswers { job.as_sole_copy() } else { job })
    }

    /// An additional segment sync that runs concurrently with those in flight.
    pub fn poll_overlapping_sync(&mut self) -> Option<SyncJob> {
        let job = self.ended.is_none().then(|| self.log.poll_overlapping_sync())??;
        self.jobs_out += 1;
        Some(job)
    }

    /// Requests a background sync of the segments up to `end`, or up to the durable end if that is
    /// lower. Returns true if there is nothing to do now.
    pub fn sync_segments_to(&mut self, end: u64, effects: &mut Effects) -> bool {
        let segment_synced_end = self.log.segment_synced_end();
        // The WAL asks again after its next tick.
        if self.ended.is_some()
            || self.log.is_lent()
            || segment_synced_end >= end
            || segment_synced_end == self.log.durable_end()
        {
            return true;
        }
        self.log.want_segment_sync();
        self.poll_jobs(effects);
        false
    }

    /// Syncs the segments of an ended incarnation, and then raises the mark. Otherwise the log
    /// would be reopened while some of its batches are durable only in the WAL.
    pub(super) fn sync_ended_log(&mut self, effects: &mut Effects) {
        if self.durability.cut.is_none() && !self.are_segments_synced() && !self.log.is_lent() {
            self.begin_change(Change::SyncSegments, effects);
        }
    }

    pub(super) fn are_segments_synced(&self) -> bool {
        self.log.segment_synced_end() >= self.log.durable_end()
    }

    /// Syncs and closes the log. Returns the durability mark to write, if the journal's is lower.
    ///
    /// # Errors
    /// A sync failed.
    pub fn stop(self) -> Result<Option<(PartitionKey, u64)>, LogError> {
        let (key, mark, is_cut) =
            (self.key, self.durability.mark.wanted, self.durability.cut.is_some());
        let log = self.close();
        // A log that is not loaded has never held a batch.
        let end = if log.is_loaded() { log.into_inner().close()? } else { 0 };
        Ok((end > mark && !is_cut).then_some((key, end)))
    }
}
