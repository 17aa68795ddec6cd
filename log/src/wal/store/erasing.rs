//! Zeroing old frames, so that a quiet WAL does not keep copies of deleted records.
//!
//! Only the file that is free for reuse is zeroed, except for its header. Recovery ignores its
//! frames, since they lie below the floor. The WAL switches files early to make the current file
//! free.

use super::{PREPARE_STEP, Wal};
use crate::wal::frame::{FRAMES_START, most_size};
use crate::wal::round::WalPreparation;

impl Wal {
    /// Schedules zeroing of all batches written so far, once they are synced to their segments.
    pub fn erase(&mut self) {
        for slot in &mut self.slots {
            slot.erase_end = slot.erase_end.max(std::mem::take(&mut slot.batches_end));
        }
    }

    pub(super) fn needs_erasing(&self, slot: usize) -> bool {
        self.slots[slot].erase_end > FRAMES_START
    }

    pub(super) fn wants_early_turn(&self) -> bool {
        let is_serial = self.place.position > FRAMES_START && !self.slots[self.current].may_overlap;
        self.needs_erasing(self.current) || self.may_overlap && is_serial
    }

    /// Switches to the other file if the current one is the next to be erased, or has the old
    /// format.
    pub(super) fn turn_early(&mut self) {
        if self.wants_early_turn()
            && !self.needs_erasing(1 - self.current)
            && self.in_flight.is_empty()
            && self.place.position > FRAMES_START
            && self.may_turn(self.invalidation_reserve() + most_size(1, 0, 2))
        {
            self.turn();
        }
    }

    /// The next range to zero. It begins at the end, which a reuse of the file overwrites last.
    pub(super) fn poll_erasure(&mut self) -> Option<WalPreparation> {
        let at = 1 - self.current;
        // The frame in flight may be the one that frees the file.
        if !self.needs_erasing(at) || !self.in_flight.is_empty() || !self.may_turn(0) {
            return None;
        }
        let slot = &mut self.slots[at];
        let range = slot.erase_end.saturating_sub(PREPARE_STEP).max(FRAMES_START)..slot.erase_end;
        (slot.erase_end, self.preparing) = (range.start, Some(at));
        let (storage, path) = (self.storage.clone(), self.paths[at].clone());
        Some(WalPreparation { storage, path, file: slot.file.clone(), range })
    }
}
