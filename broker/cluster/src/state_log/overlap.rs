//! Decides when a proposal, or a request for confirmation, may follow those in flight.
//!
//! Waiting for the one in flight makes batches grow with the load. Across regions it would also add
//! up to a round trip to each request, so the wait is limited.

use crate::limits::{MAX_OVERLAP_COUNT, OVERLAP_MS};

#[derive(Debug, Default)]
pub(super) struct Overlap {
    now_ms: u64,
    sent_ms: u64,
    /// The latest one left out requests only to stay small.
    is_split: bool,
}

impl Overlap {
    pub(super) fn handle_time(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    pub(super) fn handle_sent(&mut self, is_split: bool) {
        self.sent_ms = self.now_ms;
        self.is_split = is_split;
    }

    pub(super) fn allows(&self, in_flight_count: usize) -> bool {
        in_flight_count == 0 || in_flight_count < MAX_OVERLAP_COUNT && self.due_ms().is_none()
    }

    /// When the wait for the latest one ends, unless it has.
    pub(super) fn due_ms(&self) -> Option<u64> {
        Some(self.sent_ms + OVERLAP_MS).filter(|due_ms| *due_ms > self.now_ms && !self.is_split)
    }
}
