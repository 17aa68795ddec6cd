//! Tracks the committable offsets of a stream whose records are processed out of order.

use std::collections::BTreeMap;

use super::ConsumerRecord;
use super::group::offsets::CommittedOffset;
use crate::cluster::TopicPartition;

/// The unique identity of a record.
#[derive(Debug, Clone)]
pub(super) struct RecordId {
    pub(super) partition: TopicPartition,
    offset: i64,
    /// After an unclean election, a different record may have the same offset.
    leader_epoch: i32,
}

impl From<&ConsumerRecord> for RecordId {
    fn from(record: &ConsumerRecord) -> Self {
        Self {
            partition: TopicPartition::new(record.topic.clone(), record.partition),
            offset: record.offset,
            leader_epoch: record.leader_epoch,
        }
    }
}

/// The delivered and the processed records of each assigned partition.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Whether the application reports processed records. If not, delivery counts as processing.
    is_told: bool,
    partitions: BTreeMap<TopicPartition, Processed>,
}

#[derive(Debug)]
struct Processed {
    /// The offset after all delivered records.
    end: CommittedOffset,
    /// Delivered but unprocessed records, by offset.
    open: BTreeMap<i64, Open>,
    /// The offset that this consumer last committed.
    committed: Option<i64>,
}

#[derive(Debug)]
struct Open {
    leader_epoch: i32,
    /// The offset to commit while this is the first unprocessed record.
    before: CommittedOffset,
}

impl Processed {
    fn new(end: CommittedOffset) -> Self {
        Self { end, open: BTreeMap::new(), committed: None }
    }

    /// The offset below which all records are processed, unless it is already committed.
    fn uncommitted(&self) -> Option<&CommittedOffset> {
        let place = self.open.first_key_value().map_or(&self.end, |(_, open)| &open.before);
        Some(place).filter(|place| self.committed != Some(place.offset))
    }

    /// Sets the offset of the next record to deliver.
    fn move_to(&mut self, end: CommittedOffset) {
        if end.offset < self.end.offset {
            // The log was truncated at this offset.
            self.open.split_off(&end.offset);
        }
        if end.offset != self.end.offset {
            self.end = end;
        }
    }
}

impl Progress {
    /// From now on, a record counts as processed only when the application reports it.
    pub(super) fn begin_telling(&mut self) {
        self.is_told = true;
    }

    /// Registers a record that is delivered to the application.
    pub(super) fn hand_out(&mut self, record: &ConsumerRecord) {
        let RecordId { partition, offset, leader_epoch } = record.into();
        let start = CommittedOffset::new(offset);
        let processed =
            self.partitions.entry(partition).or_insert_with(|| Processed::new(start.clone()));
        if offset < processed.end.offset {
            processed.move_to(start);
        }
        let mut end = CommittedOffset::new(offset + 1);
        end.leader_epoch = Some(leader_epoch).filter(|&epoch| epoch >= 0);
        let before = std::mem::replace(&mut processed.end, end);
        if self.is_told {
            processed.open.insert(offset, Open { leader_epoch, before });
        }
    }

    /// Marks a record as processed. Returns false if it has not been delivered since its partition
    /// was assigned.
    pub(super) fn finish(&mut self, record: &RecordId) -> bool {
        let processed = self.partitions.get_mut(&record.partition);
        let Some(processed) = processed.filter(|it| record.offset < it.end.offset) else {
            return false;
        };
        let open = processed.open.get(&record.offset);
        if open.is_some_and(|open| open.leader_epoch == record.leader_epoch) {
            processed.open.remove(&record.offset);
        }
        true
    }

    /// Records that every offset below `end` was delivered or skipped. Returns the partition's
    /// committable offset, unless it is already committed.
    pub(super) fn reach(
        &mut self,
        partition: &TopicPartition,
        end: CommittedOffset,
    ) -> Option<CommittedOffset> {
        let processed = self.partitions.entry(partition.clone());
        let processed = processed.or_insert_with(|| Processed::new(end.clone()));
        processed.move_to(end);
        processed.uncommitted().cloned()
    }

    /// The committable offsets that are not yet committed.
    pub(super) fn uncommitted(&self) -> BTreeMap<TopicPartition, CommittedOffset> {
        let all = self.partitions.iter();
        let all =
            all.filter_map(|(partition, it)| Some((partition.clone(), it.uncommitted()?.clone())));
        all.collect()
    }

    /// Records a successful commit.
    pub(super) fn note_committed(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(processed) = self.partitions.get_mut(partition) {
            processed.committed = Some(offset);
        }
    }

    /// Clears the state of a partition that is revoked or newly assigned.
    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
    }
}

#[cfg(test)]
mod tests {
    use synod_wire::batch::Record;

    use super::*;

    fn record(offset: i64, leader_epoch: i32) -> ConsumerRecord {
        let record = Record { offset, timestamp: 0, key: None, value: None, headers: Vec::new() };
        ConsumerRecord::new("t".into(), 0, leader_epoch, record)
    }

    /// Builds a `Progress` with delivered but unprocessed records at these offsets.
    fn handed_out(offsets: &[i64]) -> Progress {
        let mut progress = Progress::default();
        progress.begin_telling();
        for &offset in offsets {
            progress.hand_out(&record(offset, 3));
        }
        progress
    }

    /// Offset and epoch that can be committed.
    fn place(progress: &Progress) -> Option<(i64, Option<i32>)> {
        let offsets = progress.uncommitted();
        offsets.into_values().next().map(|place| (place.offset, place.leader_epoch))
    }

    fn finish(progress: &mut Progress, offset: i64) -> bool {
        progress.finish(&(&record(offset, 3)).into())
    }

    #[test]
    fn commit_offset_stops_at_the_first_unprocessed_record() {
        // Compaction and markers leave gaps.
        let mut progress = handed_out(&[4, 5, 8, 9]);
        let ended = [(8, (4, None)), (4, (5, Some(3))), (9, (5, Some(3))), (5, (10, Some(3)))];
        for (offset, expected) in ended {
            assert!(finish(&mut progress, offset));
            assert_eq!(place(&progress), Some(expected), "after {offset}");
        }
    }

    #[test]
    fn every_completion_order_commits_only_processed_records() {
        const COUNT: i64 = 6;
        for seed in 0..720 {
            let mut progress = handed_out(&(0..COUNT).collect::<Vec<_>>());
            let mut open: Vec<i64> = (0..COUNT).collect();
            let mut rest = seed;
            while !open.is_empty() {
                let ended = open.remove(rest % open.len());
                rest /= open.len() + 1;
                assert!(finish(&mut progress, ended));
                let first = open.iter().min().copied().unwrap_or(COUNT);
                assert_eq!(place(&progress).map(|(offset, _)| offset), Some(first), "seed {seed}");
            }
        }
    }

    #[test]
    fn committed_offset_is_not_committed_again() {
        let mut progress = handed_out(&[0, 1]);
        finish(&mut progress, 0);
        progress.note_committed(&TopicPartition::new("t", 0), 1);
        assert_eq!(place(&progress), None);
        assert!(finish(&mut progress, 0), "it was handed out, and is processed already");
        assert_eq!(place(&progress), None);
        finish(&mut progress, 1);
        assert_eq!(place(&progress), Some((2, Some(3))));
    }

    #[test]
    fn delivered_records_count_as_processed_without_a_committer() {
        let mut progress = Progress::default();
        progress.hand_out(&record(0, 3));
        progress.hand_out(&record(1, 3));
        assert_eq!(place(&progress), Some((2, Some(3))));
        progress.begin_telling();
        progress.hand_out(&record(2, 3));
        assert_eq!(place(&progress), Some((2, Some(3))));
    }

    #[test]
    fn skipped_offsets_are_committed_once_earlier_records_are_processed() {
        let mut progress = handed_out(&[0, 1]);
        let partition = TopicPartition::new("t", 0);
        let reach = |progress: &mut Progress| {
            progress.reach(&partition, CommittedOffset::new(3)).map(|place| place.offset)
        };
        finish(&mut progress, 0);
        assert_eq!(reach(&mut progress), Some(1));
        finish(&mut progress, 1);
        assert_eq!(reach(&mut progress), Some(3));
    }

    #[test]
    fn records_of_an_earlier_assignment_are_unknown_until_redelivered() {
        let mut progress = handed_out(&[0, 1, 2]);
        progress.forget(&TopicPartition::new("t", 0));
        assert!(!finish(&mut progress, 1));
        progress.hand_out(&record(0, 3));
        assert!(!finish(&mut progress, 1));
        progress.hand_out(&record(1, 3));
        assert!(finish(&mut progress, 1), "the same record, processed the first time");
        assert_eq!(place(&progress), Some((0, None)));
    }

    #[test]
    fn record_that_replaces_a_truncated_one_is_unprocessed() {
        let mut progress = handed_out(&[0, 1, 2, 3]);
        finish(&mut progress, 0);
        progress.hand_out(&record(2, 4));
        finish(&mut progress, 1);
        finish(&mut progress, 2);
        assert_eq!(place(&progress).map(|(offset, _)| offset), Some(2), "that was the lost one");
        assert!(progress.finish(&(&record(2, 4)).into()));
        assert_eq!(place(&progress), Some((3, Some(4))));
    }
}
