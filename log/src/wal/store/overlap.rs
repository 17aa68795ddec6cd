//! Overlapping rounds, by the rules of [a log's syncs](crate::Log::poll_overlapping_sync): each has
//! a descriptor of its own, and counts only after all earlier ones.

use std::collections::BTreeMap;

use super::{InFlight, Item, Wal};
use crate::key::PartitionKey;
use crate::storage::Access;
use crate::wal::frame::{FRAMES_START, most_size};
use crate::wal::round::WalRound;
use crate::write_policy::{BLOCK_SIZE, MOST_SYNCS, Redundancy};

impl Wal {
    /// Changes to the file format for overlapping rounds.
    pub fn allow_overlap(&mut self) {
        // Otherwise a frame could find the disk full, and leave a gap before a later one.
        self.may_overlap = self.may_overlap
            || self.slots[0].file.as_ref().is_some_and(|it| it.overwrites_in_place());
    }

    /// Whether rounds are in flight, and another one may join them.
    #[must_use]
    pub fn can_overlap(&self) -> bool {
        // Recovery finds no frame without its file's header.
        let has_header = |first: &InFlight| first.place.position > FRAMES_START;
        self.slots[self.current].may_overlap
            && self.in_flight.front().is_some_and(has_header)
            && self.in_flight.len() < MOST_SYNCS
    }

    /// The number of each log's jobs in the rounds in flight, for
    /// [`Log::poll_overlapping_append`](crate::Log::poll_overlapping_append).
    #[must_use]
    pub fn jobs_in_flight(&self) -> BTreeMap<PartitionKey, usize> {
        let mut counts = BTreeMap::new();
        for item in self.in_flight.iter().flat_map(|it| &it.items) {
            if let Item::Append(key, _) = item {
                *counts.entry(*key).or_default() += 1;
            }
        }
        counts
    }

    /// Returns an additional round for the waiting jobs. Rounds may run and complete in any order.
    pub fn poll_overlapping_round(&mut self) -> Option<WalRound> {
        let Some(Item::Append(_, first)) = self.waiting.front() else { return None };
        // Corruption of a frame in flight would also end the WAL for those that overlap it.
        let is_exposed = self.in_flight.iter().any(|it| it.redundancy == Redundancy::None);
        let must_wait = |it: &Item| it.needs_two_copies() || is_exposed && it.is_sole_copy();
        // Concurrent writes must not share a block.
        let position = self.place.position.next_multiple_of(BLOCK_SIZE as u64);
        let end = self.slots[self.current].prepared_end;
        let space = end.saturating_sub(position + self.invalidation_reserve());
        let fits = most_size(1, first.wal_size(), 2) <= space;
        if !self.can_overlap() || !fits || self.waiting.iter().any(must_wait) {
            return None;
        }
        let descriptor =
            self.storage.open_file(&self.paths[self.current], Access::ReadWrite).ok()?;
        self.place.position = position;
        let (items, lines, size) = self.take_items(space);
        Some(WalRound { descriptor: Some(descriptor), ..self.encode(items, &lines, size) })
    }
}
