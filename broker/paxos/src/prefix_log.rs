//! The log pointers of one replica, and the operations that move them.
//!
//! ```text
//!   start ≤ decided_end ≤ end < faulty_end (if any)
//! ```
//!
//! The pointers include every write issued so far. The write stream tracks which writes are synced.

use crate::history::RoundHistory;
use crate::{Batch, Durable};

/// A contiguous range of batches `[start, end)`, described by its offsets and its round history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PrefixLog {
    start: u64,
    end: u64,
    decided_end: u64,
    /// See [`Durable::protected_end`]. At most `end`.
    protected_end: u64,
    faulty_end: Option<u64>,
    history: RoundHistory,
}

impl PrefixLog {
    pub(crate) fn from_durable(durable: &Durable) -> PrefixLog {
        let start = durable.log_start;
        let end = durable.log_end.max(start);
        PrefixLog {
            start,
            end,
            decided_end: durable.decided_end.clamp(start, end),
            protected_end: durable.protected_end.min(end),
            faulty_end: durable.faulty_end.filter(|faulty_end| *faulty_end > end),
            history: RoundHistory::from_starts(&durable.rounds, end),
        }
    }

    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn decided_end(&self) -> u64 {
        self.decided_end
    }

    /// End of the batches that this or an earlier incarnation has known to be decided.
    pub(crate) fn protected_end(&self) -> u64 {
        self.protected_end.max(self.decided_end)
    }

    /// Whether this log has a protected batch at `offset` that is of another round than `round`.
    pub(crate) fn contradicts(&self, offset: u64, round: u32) -> bool {
        (self.start..self.protected_end()).contains(&offset)
            && self.history.round_at(offset).is_some_and(|own| own != round)
    }

    pub(crate) fn faulty_end(&self) -> Option<u64> {
        self.faulty_end
    }

    pub(crate) fn history(&self) -> &RoundHistory {
        &self.history
    }

    /// Whether this log provably equals, below `from`, a log that holds everything decided and
    /// whose batch that ends at `from` is of `prev_round`.
    pub(crate) fn is_proved_below(&self, from: u64, prev_round: Option<u32>) -> bool {
        let decided = from <= self.decided_end;
        let same_batch = from <= self.end
            && prev_round.is_some()
            && self.history.round_before(from) == prev_round;
        decided || same_batch
    }

    /// Whether this log holds `batch`.
    pub(crate) fn holds(&self, batch: &Batch) -> bool {
        let decided = batch.end <= self.decided_end;
        let same = batch.end <= self.end && self.history.round_at(batch.base) == Some(batch.round);
        decided || same
    }

    pub(crate) fn append(&mut self, batches: &[Batch]) {
        for batch in batches {
            assert_eq!(batch.base, self.end, "append leaves a gap");
            assert!(batch.end > batch.base, "empty batch");
            self.history.push(batch.round, batch.base);
            self.end = batch.end;
        }
        if self.faulty_end.is_some_and(|faulty_end| faulty_end <= self.end) {
            self.faulty_end = None;
        }
    }

    /// Truncates a diverging suffix, and discards the faulty range after it.
    pub(crate) fn truncate(&mut self, end: u64) {
        assert!(self.decided_end <= end && end <= self.end, "truncation of decided offsets");
        self.end = end;
        self.protected_end = self.protected_end.min(end);
        self.faulty_end = None;
        self.history.truncate(end);
    }

    /// Begins an empty log at `at`, everything before which is decided.
    pub(crate) fn restart(&mut self, at: u64) {
        assert!(at >= self.decided_end, "restart below decided offsets");
        if self.end > at {
            // The faulty range followed a diverging suffix, so it is discarded too.
            self.faulty_end = None;
        }
        self.faulty_end = self.faulty_end.filter(|faulty_end| *faulty_end > at);
        self.start = at;
        self.end = at;
        self.decided_end = at;
        self.protected_end = 0;
        self.history.clear();
    }

    /// Clears the faulty range: offsets beyond the end no longer count as possibly accepted.
    pub(crate) fn forget_faulty(&mut self) {
        self.faulty_end = None;
    }

    /// Advances the decided end to `end`, at most to the log end. Returns whether it moved.
    pub(crate) fn decide(&mut self, end: u64) -> bool {
        let end = end.min(self.end);
        let news = end > self.decided_end;
        if news {
            self.decided_end = end;
        }
        news
    }

    pub(crate) fn trim(&mut self, start: u64) {
        assert!(start <= self.decided_end, "trim beyond what is decided");
        if start > self.start {
            self.start = start;
            self.history.trim(start);
        }
    }

    pub(crate) fn check(&self) {
        assert!(self.start <= self.decided_end, "log start beyond decided end");
        assert!(self.decided_end <= self.end, "decided end beyond log end");
        let is_behind = |faulty_end| faulty_end > self.end;
        assert!(self.faulty_end.is_none_or(is_behind), "faulty end not beyond log end");
        self.history.check(self.end);
    }
}
