//! A replica's durable state, its pending writes, and the rules for its durability mark.

pub(super) mod change;
pub mod open;
mod space;
pub(super) mod storing;
pub(super) mod writes;

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::LazyLog;
use synod_log::jobs::SyncJob;
use synod_log::journal::{JournalRecord, PartitionDurable, PersistedPromise};
use synod_log::key::PartitionKey;
use writes::{Cut, WriteStream};

use super::Effects;
use super::on_demand::OnDemand;

/// A replica's ordered writes and its state in the journal.
#[derive(Debug)]
pub(super) struct Durability {
    pub(super) writes: OnDemand<WriteStream>,
    pub(super) marks: Marks,
    pub(super) mark: Mark,
    /// The truncation or restart that waits for the journal or the WAL.
    pub(super) cut: Option<Box<WaitingCut>>,
    /// The shared WAL may hold batches of this log.
    pub(super) may_be_in_wal: bool,
    /// The promise that is durable in the journal.
    pub(super) promise: Option<PersistedPromise>,
    /// The log start offset that is durable in the journal.
    pub(super) journaled_start: u64,
    /// The decided end that was last submitted to the journal.
    pub(super) decided_end: u64,
}

impl Durability {
    /// The journal state for the next incarnation.
    pub(super) fn journaled(&self) -> PartitionDurable {
        let (promise, mark, start) = (self.promise, self.mark.wanted(), self.journaled_start);
        PartitionDurable { promise, mark, start, decided_end: self.decided_end }
    }

    /// Whether all journal writes that the next incarnation depends on have completed.
    pub(super) fn is_quiet(&self) -> bool {
        self.cut.is_none() && !self.writes.has_promise_in_flight()
    }

    /// The log's durable end under this replica's [`Marks`] policy. Batches in the WAL, and all
    /// before them, count as durable without a mark.
    pub(super) fn synced_end(&self, log: &LazyLog) -> u64 {
        match self.marks {
            Marks::BeforeAnswers => log.durable_end().min(self.mark.durable).max(log.wal_end()),
            Marks::Lazy => log.durable_end(),
        }
    }

    /// Raises the durability mark if the segments' synced end has advanced. That happens after a
    /// sync, and after other operations that sync the segments, such as trimming.
    pub(super) fn raise_mark(&mut self, key: PartitionKey, log: &LazyLog, effects: &mut Effects) {
        let durable_end = log.segment_synced_end();
        if durable_end <= self.mark.wanted || self.cut.is_some() || log.is_lent() {
            return;
        }
        self.mark.wanted = durable_end;
        // No response waits for the mark of batches that the WAL holds.
        if self.marks == Marks::BeforeAnswers && durable_end > log.wal_end() {
            effects.journal.push(JournalRecord::Mark { key, durable_end });
        } else {
            effects.lazy_marks.push((key, durable_end));
        }
    }

    pub(super) fn set_mark(&mut self, key: PartitionKey, durable_end: u64, effects: &mut Effects) {
        effects.lazy_marks.retain(|(other, _)| *other != key);
        effects.journal.push(JournalRecord::Mark { key, durable_end });
        self.mark.wanted = durable_end;
    }

    /// Starts a cut, after lowering the durability mark if necessary: recovery after a crash would
    /// treat data missing below the mark as corruption.
    ///
    /// Returns the cut if it has nothing to wait for.
    pub(super) fn begin_cut(
        &mut self,
        key: PartitionKey,
        log: &LazyLog,
        cut: Cut,
        effects: &mut Effects,
    ) -> Option<Cut> {
        if self.may_be_in_wal {
            self.begin_cut_with_wal(key, log, cut, effects);
            return None;
        }
        match cut {
            Cut::Truncate { end }
                if end < self.mark.wanted && !is_planted(PlantedBug::MarkNotLowered) =>
            {
                self.set_mark(key, end, effects);
                self.cut = Some(Box::new(WaitingCut { cut, waits_for: Wait::Mark }));
                None
            }
            // A restart does not lower the mark. Missing offsets below the mark count as faulty
            // until a truncation, which follows if needed, lowers it.
            _ => Some(cut),
        }
    }

    /// Starts a cut of a log that may have WAL entries, which the next startup would replay. The
    /// segments are synced by now. This sets the mark to cover the batches that remain; the WAL
    /// entries are invalidated after that.
    fn begin_cut_with_wal(
        &mut self,
        key: PartitionKey,
        log: &LazyLog,
        cut: Cut,
        effects: &mut Effects,
    ) {
        let segment_synced_end = log.segment_synced_end();
        let waits_for = match cut {
            Cut::Truncate { .. } if is_planted(PlantedBug::MarkNotLowered) => {
                effects.invalidations.push(key);
                Wait::Invalidation
            }
            Cut::Truncate { end } => {
                self.set_mark(key, end.min(segment_synced_end), effects);
                Wait::MarkThenInvalidation
            }
            Cut::Restart { .. } => {
                self.set_mark(key, self.mark.wanted.max(segment_synced_end), effects);
                Wait::MarkThenInvalidation
            }
        };
        self.cut = Some(Box::new(WaitingCut { cut, waits_for }));
    }

    /// Handles a mark that has become durable. Returns the cut that waited only for it.
    pub(super) fn handle_mark(
        &mut self,
        key: PartitionKey,
        durable_end: u64,
        effects: &mut Effects,
    ) -> Option<Cut> {
        self.mark.durable = durable_end;
        let waiting = self.cut.as_mut().filter(|_| durable_end == self.mark.wanted)?;
        if waiting.waits_for == Wait::MarkThenInvalidation {
            waiting.waits_for = Wait::Invalidation;
            effects.invalidations.push(key);
        }
        self.end_wait(Wait::Mark)
    }

    /// Handles the invalidation of the log's WAL entries. Returns the cut that waited for it.
    pub(super) fn handle_invalidated(&mut self) -> Option<Cut> {
        self.may_be_in_wal = false;
        self.end_wait(Wait::Invalidation)
    }

    fn end_wait(&mut self, ended: Wait) -> Option<Cut> {
        self.cut.take_if(|it| it.waits_for == ended).map(|it| it.cut)
    }

    pub(super) fn poll_sync(&mut self, log: &mut LazyLog) -> Option<SyncJob> {
        let job = log.poll_sync()?;
        Some(if self.may_use_wal(log) { self.offer_to_wal(job) } else { job.without_wal() })
    }

    /// The batches that a startup replays must lie beyond the mark.
    pub(super) fn may_use_wal(&self, log: &LazyLog) -> bool {
        self.mark.wanted <= log.segment_synced_end() && self.cut.is_none()
    }

    pub(super) fn offer_to_wal(&mut self, job: SyncJob) -> SyncJob {
        self.may_be_in_wal |= job.is_wal_eligible();
        if self.marks == Marks::BeforeAnswers { job.as_sole_copy() } else { job }
    }
}

/// When a write to the log counts as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marks {
    /// Only once its durability mark is also durable, because corruption before that could not be
    /// repaired. Used for single-replica partitions and for the metadata group.
    BeforeAnswers,
    /// As soon as it is synced. The mark is written later, because peers can repair corruption.
    Lazy,
}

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
