//! Data objects: consecutive batches, after a list of the aborted transactions that overlap them.

use std::iter;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use synod_log::{AbortedTransaction, Batch, BatchHeader};

use super::{VERSION, check_version};
use crate::fault::{Result, corrupt};

const MAGIC: u32 = u32::from_be_bytes(*b"SYNO");

/// The bytes before the batches of an object without aborted transactions.
pub(crate) const EMPTY_HEAD: [u8; 12] = *b"SYNO\0\0\0\x01\0\0\0\0";

/// The headers of consecutive batches, with their positions. It ends at the first invalid one.
pub(crate) fn headers(bytes: &[u8]) -> impl Iterator<Item = (usize, BatchHeader)> {
    let at = |position: usize| Some((position, BatchHeader::parse_whole(&bytes[position..]).ok()?));
    iter::successors(at(0), move |(position, header)| at(position + header.size()))
}

/// The parts of an object. The batches are not copied.
pub(crate) fn encode_data(aborted: &[AbortedTransaction], batches: Vec<Bytes>) -> Vec<Bytes> {
    let mut head = [MAGIC, VERSION, aborted.len() as u32].map(u32::to_be_bytes).concat();
    for transaction in aborted {
        head.put_i64(transaction.producer_id);
        head.put_u64(transaction.first_offset);
    }
    iter::once(head.into()).chain(batches).collect()
}

/// Returns an object's aborted transactions, and advances `bytes` to its first batch.
pub(crate) fn decode_head(name: &str, bytes: &mut impl Buf) -> Result<Vec<AbortedTransaction>> {
    let malformed = |_| corrupt(name, "is malformed");
    if bytes.try_get_u32() != Ok(MAGIC) {
        return Err(corrupt(name, "is malformed"));
    }
    check_version(name, bytes.try_get_u32().map_err(malformed)?)?;
    let mut aborted = Vec::new();
    for _ in 0..bytes.try_get_u32().map_err(malformed)? {
        let producer_id = bytes.try_get_i64().map_err(malformed)?;
        let first_offset = bytes.try_get_u64().map_err(malformed)?;
        aborted.push(AbortedTransaction { producer_id, first_offset });
    }
    Ok(aborted)
}

/// A decoded data object.
#[derive(Debug)]
pub struct Data {
    bytes: Bytes,
    index: Vec<BatchStart>,
    end: u64,
}

#[derive(Debug)]
struct BatchStart {
    offset: u64,
    position: usize,
}

impl Data {
    /// Decodes an object whose checksum is verified.
    ///
    /// # Errors
    /// It is malformed, or a newer release wrote it.
    pub fn decode(name: &str, mut bytes: Bytes) -> Result<Data> {
        decode_head(name, &mut bytes)?;
        Data::parse(bytes).ok_or_else(|| corrupt(name, "is malformed"))
    }

    fn parse(bytes: Bytes) -> Option<Data> {
        let mut index = Vec::new();
        let mut end = None;
        let mut size = 0;
        for (position, header) in headers(&bytes) {
            if end.is_some_and(|end| end != header.base_offset()) {
                return None;
            }
            index.push(BatchStart { offset: header.base_offset(), position });
            end = Some(header.end_offset());
            size += header.size();
        }
        index.shrink_to_fit();
        (size == bytes.len()).then_some(Data { bytes, index, end: end? })
    }

    /// Whether it has all of these offsets.
    pub(crate) fn covers(&self, offsets: Range<u64>) -> bool {
        self.index[0].offset <= offsets.start && offsets.end <= self.end
    }

    /// The position of the batch that contains an offset.
    fn position(&self, offset: u64) -> usize {
        let later = self.index.partition_point(|batch| batch.offset <= offset);
        self.index[later.saturating_sub(1)].position
    }

    /// The batches that overlap these offsets, which it covers.
    pub fn batches(&self, offsets: Range<u64>) -> impl Iterator<Item = Batch> + use<> {
        let first = Batch::parse(self.bytes.slice(self.position(offsets.start)..)).ok();
        let all = iter::successors(first, |(_, rest)| Batch::parse(rest.clone()).ok());
        all.map(|(batch, _)| batch).take_while(move |batch| batch.base_offset() < offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::records;

    fn decode(aborted: &[AbortedTransaction], batches: Vec<Bytes>) -> Result<Data> {
        Data::decode("name", encode_data(aborted, batches).concat().into())
    }

    #[test]
    fn object_yields_the_batches_of_the_requested_offsets() {
        let aborted = [AbortedTransaction { producer_id: 1, first_offset: 4 }];
        let data = decode(&aborted, records(3..8, "a")).unwrap();
        assert_eq!(Vec::from_iter(data.batches(4..6).map(|batch| batch.base_offset())), [4, 5]);
        assert!(data.covers(3..8));
        assert!(!data.covers(2..8) && !data.covers(3..9));
    }

    #[test]
    fn object_without_batches_or_with_a_hole_is_malformed() {
        assert!(decode(&[], Vec::new()).is_err());
        assert!(decode(&[], [records(0..2, "a"), records(3..4, "a")].concat()).is_err());
    }

    #[test]
    fn object_that_ends_inside_its_only_batch_or_its_head_is_malformed() {
        let aborted = [AbortedTransaction { producer_id: 1, first_offset: 0 }];
        let bytes = Bytes::from(encode_data(&aborted, records(0..1, "a")).concat());
        for size in 0..bytes.len() {
            assert!(Data::decode("name", bytes.slice(..size)).is_err(), "{size}");
        }
    }
}
