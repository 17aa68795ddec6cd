//! Dropping records from a stored batch, as compaction does.

use bytes::{Bytes, BytesMut};
use synod_batch::TRANSACTIONAL_BIT;

use super::builder::{compressed, seal};
use super::{
    Batch, BatchError, BatchHeader, Compression, HEADER_SIZE, LENGTH_PREFIX_SIZE, RecordIter,
    RecordRef, TimestampType,
};

/// What is left of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Retained {
    /// The batch as it is.
    All,
    /// Another batch with the same offsets, sequence numbers, producer and codec.
    Some(Bytes),
    /// No record.
    Nothing,
}

impl Batch {
    /// What is left of a batch without the records that `keep` refuses, decompressed if need be
    /// into at most `max_size` bytes. A batch of a transaction becomes a plain one: whoever drops
    /// records knows that it was committed.
    ///
    /// # Errors
    /// As [`Batch::records`] and its iterator.
    pub fn retain(
        &self,
        max_size: usize,
        mut keep: impl FnMut(&RecordRef<'_>) -> bool,
    ) -> Result<Retained, BatchError> {
        let mut header = *self.header();
        let data = header.compression()?.decompress(self.body(), max_size)?;
        let mut records = RecordIter::new(&header, data.clone(), max_size)?;
        let (mut count, mut max_timestamp) = (0, -1);
        // Nothing is copied before the first record that goes.
        let mut left: Option<BytesMut> = None;
        loop {
            let from = records.position();
            let Some(record) = records.next_ref() else { break };
            let record = record?;
            let (is_kept, timestamp) = (keep(&record), record.timestamp);
            if is_kept {
                count += 1;
                max_timestamp = timestamp.max(max_timestamp);
                if let Some(left) = &mut left {
                    left.extend_from_slice(&data[from..records.position()]);
                }
            } else if left.is_none() {
                left = Some(with_header_space(&data[..from]));
            }
        }
        let is_whole = left.is_none();
        if is_whole && !header.is_transactional() {
            return Ok(Retained::All);
        }
        if count == 0 {
            return Ok(Retained::Nothing);
        }
        header.attributes &= !TRANSACTIONAL_BIT;
        header.record_count = count;
        if header.timestamp_type() == TimestampType::CreateTime {
            header.max_timestamp = max_timestamp;
        }
        let batch = match (left, header.compression()?) {
            (None, _) => BytesMut::from(&self.bytes()[..]),
            (Some(left), Compression::None) => left,
            (Some(left), codec) => compressed(codec, &left)?,
        };
        Ok(Retained::Some(finish(batch, header)?))
    }

    /// The batch without its records: it tells the producer's last sequence number, and no more.
    pub fn emptied(&self) -> Bytes {
        let mut header = *self.header();
        header.attributes = 0;
        header.record_count = 0;
        (header.base_timestamp, header.max_timestamp) = (-1, -1);
        header.batch_length = (HEADER_SIZE - LENGTH_PREFIX_SIZE) as i32;
        let mut batch = with_header_space(&[]);
        seal(&mut batch, &mut header);
        batch.freeze()
    }
}

fn with_header_space(records: &[u8]) -> BytesMut {
    let mut batch = BytesMut::with_capacity(HEADER_SIZE + records.len());
    batch.resize(HEADER_SIZE, 0);
    batch.extend_from_slice(records);
    batch
}

fn finish(mut batch: BytesMut, mut header: BatchHeader) -> Result<Bytes, BatchError> {
    header.batch_length = i32::try_from(batch.len() - LENGTH_PREFIX_SIZE)
        .map_err(|_| BatchError::TooLarge { limit: i32::MAX as usize })?;
    seal(&mut batch, &mut header);
    Ok(batch.freeze())
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, Batches, NewRecord, ProducerStamp, Record};
    use super::*;

    const STAMP: ProducerStamp =
        ProducerStamp { producer_id: 7, producer_epoch: 1, base_sequence: 40 };

    fn batch(codec: Compression, builder: BatchBuilder) -> Batch {
        let mut builder = builder;
        for number in 0..10u8 {
            let (key, value) = ([number], [number; 50]);
            let timestamp = 1000 + i64::from(number);
            let (key, value) = (Some(&key[..]), Some(&value[..]));
            builder.append(&NewRecord { timestamp, key, value, headers: &[] }).unwrap();
        }
        one(builder.build(codec, STAMP).unwrap())
    }

    fn one(bytes: Bytes) -> Batch {
        let batch = Batches::new(bytes).next().unwrap().unwrap();
        batch.verify_crc().unwrap();
        batch
    }

    fn records(batch: &Batch) -> Vec<Record> {
        batch.records(1 << 20).unwrap().map(Result::unwrap).collect()
    }

    #[test]
    fn retained_records_keep_their_offsets() {
        for codec in [Compression::None, Compression::Lz4, Compression::Zstd, Compression::Gzip] {
            let whole = batch(codec, BatchBuilder::new());
            let is_even = |record: &RecordRef<'_>| record.key.unwrap()[0].is_multiple_of(2);
            let Retained::Some(left) = whole.retain(1 << 20, is_even).unwrap() else {
                panic!("some go")
            };
            let left = one(left);
            let expected: Vec<_> = records(&whole).into_iter().step_by(2).collect();
            assert_eq!(records(&left), expected);
            let header = left.header();
            assert_eq!((header.last_offset_delta, header.record_count), (9, 5));
            assert_eq!((header.max_timestamp, header.base_sequence), (1008, 40));
            assert_eq!(header.compression().unwrap(), codec);
            assert_eq!(whole.retain(1 << 20, |_| true).unwrap(), Retained::All);
            assert_eq!(whole.retain(1 << 20, |_| false).unwrap(), Retained::Nothing);
        }
    }

    #[test]
    fn committed_batch_becomes_non_transactional() {
        let whole = batch(Compression::Snappy, BatchBuilder::new().transactional());
        let Retained::Some(plain) = whole.retain(1 << 20, |_| true).unwrap() else {
            panic!("it changes")
        };
        let plain = one(plain);
        assert!(!plain.header().is_transactional());
        assert_eq!(records(&plain), records(&whole));
    }

    #[test]
    fn emptied_batch_keeps_its_producers_last_sequence() {
        let empty = one(batch(Compression::Lz4, BatchBuilder::new()).emptied());
        let header = empty.header();
        assert_eq!((header.record_count, header.last_offset_delta, empty.size()), (0, 9, 61));
        assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (7, 1, 40));
        assert!(records(&empty).is_empty());
    }

    #[test]
    fn corrupt_records_are_an_error() {
        let mut bytes = BytesMut::from(&batch(Compression::None, BatchBuilder::new()).bytes()[..]);
        bytes[HEADER_SIZE] = 0xff;
        let corrupted = Batches::new(bytes.freeze()).next().unwrap().unwrap();
        assert!(corrupted.retain(1 << 20, |_| true).is_err());
    }
}
