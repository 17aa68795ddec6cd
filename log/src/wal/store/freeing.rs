//! Scheduling of the segment syncs that make WAL files reusable.

use super::{Held, Wal};
use crate::key::PartitionKey;
use crate::write_policy::{QUIET_TICKS, SEGMENT_SYNC_SIZE};

impl Wal {
    /// Periodic maintenance: retries after a full disk, advances the floor, and schedules segment
    /// syncs for idle partitions.
    pub fn tick(&mut self) {
        self.ticks += 1;
        self.disk_full = false;
        self.memory.tick();
        let needed = self.slots.iter().flat_map(|slot| slot.needed.values());
        let floor = needed.map(|held| held.since).min().unwrap_or(self.place.sequence);
        assert!(floor >= self.floor, "the floor decreased");
        self.floor = floor;
        if self.segment_syncs.is_idle() {
            let keys = self.slots.iter().flat_map(|slot| slot.needed.keys().copied());
            let due: Vec<PartitionKey> = keys.filter(|key| self.is_to_be_freed(*key)).collect();
            self.segment_syncs.begin(due.into_iter());
        }
        self.check();
    }

    /// Whether a partition keeps the other file in use, or has been quiet for long.
    fn is_to_be_freed(&self, key: PartitionKey) -> bool {
        let is_quiet = |held: &Held| self.ticks - held.tick >= QUIET_TICKS;
        self.slots[1 - self.current].needed.contains_key(&key)
            || self.slots[self.current].needed.get(&key).is_some_and(is_quiet)
    }

    /// Requests a sync of a partition's segments as soon as it has enough to write.
    pub(super) fn sync_segments_if_due(&mut self, key: PartitionKey) {
        if let Some(held) = self.slots[self.current].needed.get_mut(&key)
            && held.size >= SEGMENT_SYNC_SIZE.min(self.file_size / 4)
        {
            held.size = 0;
            self.segment_syncs.add(key);
        }
    }

    /// The next partition whose segments to sync, with the end that the sync has to reach. Only a
    /// few are in flight at a time.
    pub fn poll_segment_sync(&mut self) -> Option<(PartitionKey, u64)> {
        while let Some(key) = self.segment_syncs.poll() {
            let held = self.slots.iter().filter_map(|slot| slot.needed.get(&key));
            // The older file comes first: it is often synced already.
            match held.map(|held| held.end).min() {
                Some(end) => return Some((key, end)),
                // A durable mark or an invalidation has made the sync unnecessary.
                None => self.segment_syncs.handle_segments_synced(key),
            }
        }
        None
    }

    /// Reports that a partition's segments are synced, or that the partition was removed.
    pub fn handle_segments_synced(&mut self, key: PartitionKey) {
        self.segment_syncs.handle_segments_synced(key);
    }

    /// The partitions whose durability marks should be journaled now, after their segment syncs.
    pub fn poll_marks(&mut self) -> Vec<PartitionKey> {
        let mut synced = self.segment_syncs.poll_marks();
        // The others' marks would cost a sync of the journal each, and free nothing yet.
        synced.retain(|key| self.is_to_be_freed(*key));
        synced
    }

    /// Reports that a partition's mark is durable, which makes its entries up to there obsolete.
    pub fn note_mark(&mut self, key: PartitionKey, durable_mark: u64) {
        for slot in &mut self.slots {
            if slot.needed.get(&key).is_some_and(|held| held.end <= durable_mark) {
                slot.needed.remove(&key);
                slot.covered.insert(key);
            }
        }
        if self.slots[1 - self.current].needed.is_empty() {
            self.floor = self.floor.max(self.slots[self.current].first);
        }
        self.check();
    }
}
