//! Gaps: empty batches that stand for records which compaction has removed.
//!
//! They keep a log contiguous: every offset lies in a batch, and every batch begins where the one
//! before ended.

use std::ops::Range;

use bytes::Bytes;

use crate::{Batch, BatchHeader, HEADER_SIZE, LENGTH_PREFIX_SIZE, MAGIC, field};

impl BatchHeader {
    /// Whether this is a gap: a non-control batch without records or a producer id.
    #[must_use]
    pub fn is_gap(&self) -> bool {
        self.record_count() == 0 && self.producer_id().is_none() && !self.is_control()
    }
}

impl Batch {
    /// Maximum number of offsets that one gap covers.
    pub const GAP_LENGTH: u64 = 1 << 31;

    /// Creates a gap that covers `offsets`.
    #[must_use]
    pub fn gap(offsets: &Range<u64>, leader_epoch: i32) -> Batch {
        let length = offsets.end.saturating_sub(offsets.start);
        assert!(length > 0 && length <= Self::GAP_LENGTH, "gap length out of range");
        let mut header = [0; HEADER_SIZE];
        field::BASE_OFFSET.put(&mut header, offsets.start.cast_signed());
        field::BATCH_LENGTH.put(&mut header, (HEADER_SIZE - LENGTH_PREFIX_SIZE) as i32);
        field::LEADER_EPOCH.put(&mut header, leader_epoch);
        field::MAGIC.put(&mut header, MAGIC);
        field::LAST_OFFSET_DELTA.put(&mut header, (length - 1) as i32);
        field::BASE_TIMESTAMP.put(&mut header, -1);
        field::MAX_TIMESTAMP.put(&mut header, -1);
        field::PRODUCER_ID.put(&mut header, -1);
        field::PRODUCER_EPOCH.put(&mut header, -1);
        field::BASE_SEQUENCE.put(&mut header, -1);
        let mut batch = Batch { header: BatchHeader(header), body: Bytes::new() };
        let crc = batch.computed_crc();
        field::CRC.put(&mut batch.header.0, crc);
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_a_batch_without_records() {
        for offsets in [0..1, 7..1000, 5..5 + Batch::GAP_LENGTH] {
            let gap = Batch::gap(&offsets, 3);
            let (parsed, rest) = Batch::parse(gap.to_bytes()).unwrap();
            assert!(rest.is_empty() && parsed.verify_crc().is_ok() && parsed.header().is_gap());
            assert_eq!((parsed.base_offset(), parsed.end_offset()), (offsets.start, offsets.end));
            assert_eq!((parsed.size(), parsed.leader_epoch()), (HEADER_SIZE, 3));
        }
    }
}
