//! The partitions whose segments are being synced, a few at a time, so that a WAL file becomes
//! free.

use std::collections::{BTreeSet, VecDeque};

use crate::key::PartitionKey;
use crate::write_policy::{MARK_GROUP, SEGMENT_SYNC_COUNT};

/// Runs of segment syncs: each syncs its logs first, then has all their marks journaled together.
#[derive(Debug, Default)]
pub(super) struct SegmentSyncs {
    waiting: VecDeque<PartitionKey>,
    is_waiting: BTreeSet<PartitionKey>,
    in_progress: BTreeSet<PartitionKey>,
    synced: Vec<PartitionKey>,
}

impl SegmentSyncs {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_progress.is_empty() && self.synced.is_empty()
    }

    /// Adds partitions whose segments are to be synced.
    pub(super) fn begin(&mut self, keys: impl Iterator<Item = PartitionKey>) {
        // Both files of a WAL may hold something of the same partition.
        self.waiting.extend(keys.filter(|key| self.is_waiting.insert(*key)));
    }

    /// The next partition, unless enough are in flight.
    pub(super) fn poll(&mut self) -> Option<PartitionKey> {
        if self.in_progress.len() >= SEGMENT_SYNC_COUNT {
            return None;
        }
        let key = self.waiting.pop_front()?;
        self.is_waiting.remove(&key);
        self.in_progress.insert(key);
        Some(key)
    }

    pub(super) fn handle_segments_synced(&mut self, key: PartitionKey) {
        if self.in_progress.remove(&key) {
            self.synced.push(key);
        }
    }

    /// Takes the synced partitions once the run ends or a group is full: under load it may not end.
    pub(super) fn poll_marks(&mut self) -> Vec<PartitionKey> {
        let is_over = self.waiting.is_empty() && self.in_progress.is_empty();
        if is_over || self.synced.len() >= MARK_GROUP {
            std::mem::take(&mut self.synced)
        } else {
            Vec::new()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_with_entries_in_both_files_is_synced_once() {
        let key = |partition| PartitionKey { topic: [7; 16], partition };
        let mut segment_syncs = SegmentSyncs::default();
        segment_syncs.begin([1, 2, 1].into_iter().map(key));
        for partition in [1, 2] {
            assert_eq!(segment_syncs.poll(), Some(key(partition)));
            segment_syncs.handle_segments_synced(key(partition));
        }
        assert_eq!(segment_syncs.poll(), None);
        assert_eq!(segment_syncs.poll_marks(), [key(1), key(2)]);
    }
}
