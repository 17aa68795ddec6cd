//! Shares the deliveries of an unordered queue between retries and new records, so that neither
//! starves the other. The retries also take turns among themselves.

use std::ops::Range;

use super::queue::Piece;
use super::records::Records;

/// A delivery of only retries is followed by one of new records for each time that they have
/// failed, up to this many.
const MAX_NEW_TURNS: u16 = 4;

/// It is not stored. A new leader takes all records that have a state for retries.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// No record from this offset on has been delivered.
    new_start: u64,
    /// Where the search for retries continues.
    next_retry: u64,
    new_turn_count: u16,
}

impl Turns {
    pub(super) fn new(new_start: u64) -> Turns {
        Turns { new_start, ..Turns::default() }
    }

    /// The offsets to search for the next delivery, before all others. While the records that have
    /// failed are at their limit, the retries go first.
    pub(super) fn preferred(&self, records: &Records, max_failed: u64) -> [Option<Range<u64>>; 2] {
        let may_grow =
            records.available.offset_count() + records.retrying.offset_count() < max_failed;
        let end = if may_grow { u64::MAX } else { self.new_start };
        let has_later_retry = records.available.within(self.next_retry..self.new_start).next();
        let retries = if has_later_retry.is_some() { self.next_retry..end } else { 0..end };
        [(may_grow && self.new_turn_count > 0).then_some(self.new_start..end), Some(retries)]
    }

    /// `log_end` is the end of the records that can be delivered.
    pub(super) fn handle_delivered(&mut self, pieces: &[Piece], log_end: u64) {
        let Some((first, last)) = pieces.first().zip(pieces.last()) else { return };
        if last.offsets.end <= self.new_start {
            let has_new = log_end > self.new_start;
            self.next_retry = last.offsets.end;
            self.new_turn_count = if has_new { last.attempts.count.min(MAX_NEW_TURNS) } else { 0 };
            return;
        }
        if first.offsets.start < self.new_start {
            self.next_retry = 0;
        }
        self.new_start = last.offsets.end;
        self.new_turn_count = self.new_turn_count.saturating_sub(1);
    }
}
