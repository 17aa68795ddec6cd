//! The acquired records of a ShareFetch response.

use std::ops::RangeInclusive;

use synod_wire::Records;
use synod_wire::batch::{Batch, BatchError, Batches, Record};
use synod_wire::messages::share_fetch::AcquiredRecords;

use super::ShareRecord;
use super::acks::{Acknowledgement, GAP};
use crate::Error;
use crate::cluster::TopicPartition;
use crate::consumer::ConsumerRecord;

/// Largest batch after decompression, in bytes.
const MAX_BATCH_SIZE: usize = 256 << 20;

/// What one fetch acquired in one partition.
#[derive(Debug, Default)]
pub(super) struct Acquired {
    pub(super) records: Vec<ShareRecord>,
    /// Offsets that the application does not see, with their acknowledge type: gaps, and corrupt
    /// batches, which are released.
    pub(super) hidden: Vec<(RangeInclusive<i64>, i8)>,
    pub(super) error: Option<Error>,
}

/// Matches records to the acquired ranges; both ascend.
struct Matcher<'a> {
    ranges: &'a [AcquiredRecords],
    /// The first offset that is not accounted for.
    next: i64,
    acquired: Acquired,
}

impl Acquired {
    pub(super) fn decode(
        partition: &TopicPartition,
        records: Records,
        ranges: &[AcquiredRecords],
    ) -> Self {
        let mut matcher = Matcher { ranges, next: 0, acquired: Self::default() };
        for batch in records.into_parts().into_iter().flat_map(Batches::new) {
            let (end, result) = match batch {
                Ok(batch) => (batch.header().end_offset(), matcher.read(partition, &batch)),
                Err(error) => (i64::MAX, Err(error)),
            };
            if let Err(source) = result {
                let hidden_count = matcher.acquired.hidden.len();
                matcher.hide_until(end, Acknowledgement::Release as i8);
                if let Some((offsets, _)) = matcher.acquired.hidden.get(hidden_count) {
                    let context = format!("{partition}, offset {}", offsets.start()).into();
                    matcher.acquired.error = Some(Error::Corrupt { context, source });
                }
            }
        }
        matcher.hide_until(i64::MAX, GAP);
        matcher.acquired
    }
}

impl Matcher<'_> {
    fn read(&mut self, partition: &TopicPartition, batch: &Batch) -> Result<(), BatchError> {
        let header = batch.header();
        batch.verify_crc()?;
        if header.is_control() {
            return Ok(());
        }
        for record in batch.records(MAX_BATCH_SIZE)? {
            if self.ranges.is_empty() {
                break;
            }
            self.add(partition, header.partition_leader_epoch, record?);
        }
        Ok(())
    }

    fn add(&mut self, partition: &TopicPartition, leader_epoch: i32, record: Record) {
        let offset = record.offset;
        self.hide_until(offset, GAP);
        let Some(range) = self.ranges.first() else { return };
        if offset >= self.next.max(range.first_offset) {
            let (topic, index) = (partition.topic.clone(), partition.partition);
            let record = ConsumerRecord::new(topic, index, leader_epoch, record);
            let delivery_count = range.delivery_count;
            self.acquired.records.push(ShareRecord { record, delivery_count, id: 0 });
            self.next = offset.saturating_add(1);
        }
    }

    /// Gives this acknowledge type to the acquired offsets before `end` that had no record.
    fn hide_until(&mut self, end: i64, kind: i8) {
        while let Some((range, rest)) = self.ranges.split_first() {
            let first = self.next.max(range.first_offset);
            let last = range.last_offset.min(end.saturating_sub(1));
            if first <= last {
                self.acquired.hidden.push((first..=last, kind));
                self.next = last + 1;
            }
            if range.last_offset >= end {
                break;
            }
            self.ranges = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

    use super::*;

    fn batch(base_offset: i64, count: usize, mut builder: BatchBuilder) -> Vec<u8> {
        for _ in 0..count {
            builder.append(&NewRecord { value: Some(b"job"), ..NewRecord::default() }).unwrap();
        }
        let stamp = ProducerStamp { producer_id: 9, producer_epoch: 0, base_sequence: 0 };
        let mut bytes = builder.build(Compression::None, stamp).unwrap().to_vec();
        bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
        bytes
    }

    fn decode(batches: &[Vec<u8>], ranges: &[(i64, i64, i16)]) -> (Vec<(i64, i16)>, Acquired) {
        let range = |&(first_offset, last_offset, delivery_count)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        };
        let ranges: Vec<_> = ranges.iter().map(range).collect();
        let records = Records::from(Bytes::from(batches.concat()));
        let acquired = Acquired::decode(&TopicPartition::new("t", 0), records, &ranges);
        (acquired.records.iter().map(|it| (it.offset, it.delivery_count)).collect(), acquired)
    }

    #[test]
    fn only_acquired_records_are_returned_and_offsets_without_one_are_gaps() {
        let marker = batch(5, 1, BatchBuilder::new().transactional().control());
        let batches = [batch(0, 5, BatchBuilder::new()), marker, batch(8, 2, BatchBuilder::new())];
        let (records, acquired) = decode(&batches, &[(1, 1, 3), (4, 8, 1), (20, i64::MAX, 1)]);
        assert_eq!(records, [(1, 3), (4, 1), (8, 1)]);
        assert_eq!(acquired.hidden, [(5..=7, GAP), (20..=i64::MAX - 1, GAP)]);
        assert!(acquired.error.is_none());
    }

    #[test]
    fn a_corrupt_batch_is_released_and_reported_and_the_others_are_returned() {
        let mut batches = [0, 2, 4, 6].map(|offset| batch(offset, 2, BatchBuilder::new()));
        *batches[1].last_mut().unwrap() ^= 1;
        batches[3].pop();
        let (records, acquired) = decode(&batches, &[(1, 7, 1)]);
        assert_eq!(records, [(1, 1), (4, 1), (5, 1)]);
        assert_eq!(acquired.hidden, [(2..=3, 2), (6..=7, 2)]);
        assert!(acquired.error.unwrap().to_string().starts_with("t-0, offset 6"));
    }
}
