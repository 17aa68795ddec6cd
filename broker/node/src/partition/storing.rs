//! Making a replica's writes durable: starting them in order, marks, cuts.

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

/// The durability mark: an end up to which the log is known to be synced, kept in the journal. What
/// a later start misses below it is corruption, so only a truncation lowers it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    /// Given to the journal last.
    wanted: u64,
    /// Known to be in the journal.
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

/// A cut that cannot be done yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitingCut {
    cut: Cut,
    waits_for: Wait,
}

/// What a cut waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// The mark that allows it.
    Mark,
    /// The same; then no WAL entry may be replayed.
    MarkThenInvalidation,
    Invalidation,
}

impl Partition {
    /// How far the log as it is now is durable, by the rule that holds for this replica. Without a
    /// mark a WAL vouches for what it holds, and for all before.
    pub(super) fn synced_end(&self) -> u64 {
        match self.durability.marks {
            Marks::BeforeAnswers => {
                self.log.durable_end().min(self.durability.mark.durable).max(self.log.wal_end())
            }
            Marks::Lazy => self.log.durable_end(),
        }
    }

    /// Takes a sync's result.
    ///
    /// # Errors
    /// The sync failed: nothing is known of what is durable any more.
    pub fn handle_synced(
        &mut self,
        done: SyncDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.take_result(JobResult::Sync(done))?;
        self.step(effects)
    }

    /// Has the journal note how far the log's own files are synced, if that is news: after a sync,
    /// and after whatever else has the log sync them, such as trimming it.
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

    /// Takes the news that a record of this partition is durable in the journal.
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
            // Of the replica that was here before.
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

    /// Takes the result of maintenance.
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

    /// Starts all writes whose turn has come.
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
    /// Unreadable records are given up before the first write of this incarnation to the log. The
    /// mark stays, so a crash does not make this replica forget that it lost something.
    fn change_before_next_write(&self) -> Option<Change> {
        let drop_unreadable = || self.unreadable_from.map(Change::DropUnreadable);
        match self.durability.writes.next()? {
            // What lies behind the corruption was not accepted under a new ballot. It goes first,
            // or a repair could bring it back after a crash.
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

    /// As [`Partition::stage`] for what a peer sent.
    fn stage_next(&mut self) -> Result<bool, PartitionError> {
        let Some(Write::Append { batches, .. }) = self.durability.writes.next() else {
            return Ok(true);
        };
        match batches.first() {
            Some(batch) if self.is_large(batch) => self.stage(&batch.clone()),
            _ => Ok(true),
        }
    }

    /// Whether a batch is written in several turns: beyond 1 MiB.
    pub(super) fn is_large(&self, batch: &Batch) -> bool {
        batch.body().len() as u64 > self.replica.config().message_size / 4
    }

    /// Writes the next piece of a batch that is to be appended next. False while more than one is
    /// left.
    pub(super) fn stage(&mut self, batch: &Batch) -> Result<bool, PartitionError> {
        // 256 KiB: no millisecond, even where the system has to find new memory for them.
        let piece_size = self.replica.config().message_size / 16;
        match self.log.stage(batch, usize::try_from(piece_size).unwrap_or(usize::MAX)) {
            // The append meets it, too, and tells whoever waits.
            Err(LogError::Shortage { .. } | LogError::Faulty(_)) => Ok(true),
            staged => Ok(staged?),
        }
    }

    fn write_promise(&mut self, promise: PersistedPromise, effects: &mut Effects) {
        effects.journal.push(JournalRecord::Vow { key: self.key, vow: promise });
    }

    /// Cuts at once where the journal's mark allows it, else has the mark lowered first: what is
    /// missing below a mark after a crash would be taken for corruption.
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
            // A restart does not lower the mark: until the truncation that follows it where it is
            // needed, what the mark tells of counts as faulty.
            _ => self.cut_log(cut, effects),
        }
    }

    /// What a WAL holds of the log would come back with the next start. So the log's own files take
    /// all of it over first, and vouch for what stays of it; then the WAL's entries are
    /// invalidated.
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

    /// Ends this incarnation because a resource is exhausted, which is temporary: the next one
    /// finds out how far the log came. Any other error is one.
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

    /// Says whether a WAL may hold something of the log.
    pub fn set_may_be_in_wal(&mut self, may_be_in_wal: bool) {
        self.durability.may_be_in_wal = may_be_in_wal;
    }

    /// The next sync, which a WAL may do if the log's mark is where its segment-synced end is: what
    /// a start brings back lies beyond the mark.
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

    /// Another sync of the log's own files, beside those in flight.
    pub fn poll_overlapping_sync(&mut self) -> Option<SyncJob> {
        let job = self.ended.is_none().then(|| self.log.poll_overlapping_sync())??;
        self.jobs_out += 1;
        Some(job)
    }

    /// Has the log's own files synced up to `end` in the background, as far as it is durable. True
    /// if nothing is left to be done.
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

    /// The log of an incarnation that ended is opened again while a WAL holds some of it. So its
    /// own files take that over, and the mark tells of it.
    pub(super) fn sync_ended_log(&mut self, effects: &mut Effects) {
        if self.durability.cut.is_none() && !self.are_segments_synced() && !self.log.is_lent() {
            self.begin_change(Change::SyncSegments, effects);
        }
    }

    pub(super) fn are_segments_synced(&self) -> bool {
        self.log.segment_synced_end() >= self.log.durable_end()
    }

    /// Ends this incarnation with everything synced. The mark that is to be journaled then, if the
    /// journal does not hold it.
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
