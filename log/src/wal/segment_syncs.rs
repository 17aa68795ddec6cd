//! The partitions whose segments are being synced, a few at a time, so that a WAL file becomes
//! free.

use std::collections::{BTreeSet, VecDeque};

use crate::key::PartitionKey;
use crate::write_policy::SEGMENT_SYNC_COUNT;

/// Runs of segment syncs: each syncs its logs first, then has all their marks journaled together.
#[derive(Debug, Default)]
pub(super) struct SegmentSyncs {
    waiting: VecDeque<PartitionKey>,
    is_waiting: BTreeSet<PartitionKey>,
    in_progress: BTreeSet<PartitionKey>,
    /// The partitions that the run still waits for.
    run: BTreeSet<PartitionKey>,
    synced: BTreeSet<PartitionKey>,
}

impl SegmentSyncs {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_progress.is_empty() && self.synced.is_empty()
    }

    /// Adds partitions to the run.
    pub(super) fn begin(&mut self, keys: impl Iterator<Item = PartitionKey>) {
        for key in keys {
            self.run.insert(key);
            self.add(key);
        }
    }

    /// Adds a partition that no mark waits for.
    pub(super) fn add(&mut self, key: PartitionKey) {
        // Both files of a WAL may hold something of the same partition.
        if self.is_waiting.insert(key) {
            self.waiting.push_back(key);
        }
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
            self.run.remove(&key);
            self.synced.insert(key);
        }
    }

    /// Takes the synced partitions once the run has ended. Only all of its marks free a file.
    pub(super) fn poll_marks(&mut self) -> Vec<PartitionKey> {
        if self.run.is_empty() {
            Vec::from_iter(std::mem::take(&mut self.synced))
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

    #[test]
    fn marks_wait_for_their_run_but_not_for_later_syncs() {
        let key = |partition| PartitionKey { topic: [7; 16], partition };
        let mut segment_syncs = SegmentSyncs::default();
        segment_syncs.begin((0..40).map(key));
        for _ in 0..40 {
            assert_eq!(segment_syncs.poll_marks(), []);
            let synced = segment_syncs.poll().unwrap();
            segment_syncs.handle_segments_synced(synced);
            segment_syncs.add(synced);
        }
        assert_eq!(segment_syncs.poll_marks(), Vec::from_iter((0..40).map(key)));
    }
}
