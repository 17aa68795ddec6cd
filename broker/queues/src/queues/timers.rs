//! The times at which locks expire and retries are due.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

/// Timers are never cancelled. So the owner checks the records of one that is due, and builds all
/// timers again when most of them are out of date.
#[derive(Debug, Default)]
pub(super) struct Timers(BinaryHeap<Reverse<Timer>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Timer {
    due_ms: u64,
    start: u64,
    end: u64,
}

impl Timers {
    pub(super) fn new(all: impl Iterator<Item = (Range<u64>, u64)>) -> Timers {
        let timer = |(Range { start, end }, due_ms)| Reverse(Timer { due_ms, start, end });
        Timers(all.map(timer).collect())
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn add(&mut self, Range { start, end }: Range<u64>, due_ms: u64) {
        self.0.push(Reverse(Timer { due_ms, start, end }));
    }

    /// `u64::MAX` if there is no timer.
    pub(super) fn next_ms(&self) -> u64 {
        self.0.peek().map_or(u64::MAX, |Reverse(timer)| timer.due_ms)
    }

    pub(super) fn pop_due(&mut self, now_ms: u64) -> Option<Range<u64>> {
        if self.next_ms() > now_ms {
            return None;
        }
        self.0.pop().map(|Reverse(timer)| timer.start..timer.end)
    }
}
