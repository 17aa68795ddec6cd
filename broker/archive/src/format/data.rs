//! Data objects: consecutive batches, after a list of the aborted transactions that overlap them.

use std::collections::BTreeSet;
use std::iter;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use synod_log::{AbortedTransaction, Batch, BatchHeader, Slice};
use synod_node::partition::{RemoteSlice, Seek};

use super::{VERSION, check_version};
use crate::fault::{Result, corrupt};

const MAGIC: u32 = u32::from_be_bytes(*b"SYNO");

/// The headers of consecutive batches, with their positions. It ends at the first invalid one.
pub(crate) fn headers(bytes: &[u8]) -> impl Iterator<Item = (usize, BatchHeader)> {
    let at = |position: usize| Some((position, BatchHeader::parse_whole(&bytes[position..]).ok()?));
    iter::successors(at(0), move |(position, header)| at(position + header.size()))
}

/// The parts of an object. The batches are not copied.
pub(crate) fn encode_data(aborted: &[AbortedTransaction], batches: Vec<Bytes>) -> Vec<Bytes> {
    let mut head = [MAGIC, VERSION, aborted.len() as u32].map(u32::to_be_bytes).concat();
    for it in aborted {
        head.put_i64(it.producer_id);
        head.put_u64(it.first_offset);
    }
    iter::once(head.into()).chain(batches).collect()
}

/// A decoded data object.
#[derive(Debug)]
pub struct Data {
    bytes: Bytes,
    /// The base offset and the position of each batch.
    index: Vec<(u64, usize)>,
    end: u64,
    /// With the offsets of their markers, or `u64::MAX` if those are in later objects.
    aborted: Vec<(AbortedTransaction, u64)>,
}

impl Data {
    /// Decodes an object whose checksum is verified.
    ///
    /// # Errors
    /// It is malformed, or a newer release wrote it.
    pub fn decode(name: &str, mut bytes: Bytes) -> Result<Data> {
        let malformed = || corrupt(name, "is malformed");
        match (bytes.try_get_u32(), bytes.try_get_u32()) {
            (Ok(MAGIC), Ok(version)) => check_version(name, version)?,
            _ => return Err(malformed()),
        }
        Data::parse(bytes).ok_or_else(malformed)
    }

    fn parse(mut bytes: Bytes) -> Option<Data> {
        let mut aborted = Vec::new();
        for _ in 0..bytes.try_get_u32().ok()? {
            let (producer_id, first_offset) =
                (bytes.try_get_i64().ok()?, bytes.try_get_u64().ok()?);
            aborted.push((AbortedTransaction { producer_id, first_offset }, u64::MAX));
        }
        let (mut index, mut markers, mut end, mut size) = (Vec::new(), BTreeSet::new(), None, 0);
        for (position, header) in headers(&bytes) {
            let base = header.base_offset();
            if end.replace(header.end_offset()).is_some_and(|it| it != base) {
                return None;
            }
            markers
                .extend(header.producer_id().filter(|_| header.is_control()).map(|id| (id, base)));
            index.push((base, position));
            size += header.size();
        }
        for (AbortedTransaction { producer_id: id, first_offset }, marker) in &mut aborted {
            *marker = markers
                .range((*id, *first_offset)..=(*id, u64::MAX))
                .next()
                .map_or(u64::MAX, |it| it.1);
        }
        index.shrink_to_fit();
        (size == bytes.len()).then_some(Data { bytes, index, end: end?, aborted })
    }

    /// Whether it has all of these offsets.
    pub(crate) fn covers(&self, offsets: Range<u64>) -> bool {
        self.index[0].0 <= offsets.start && offsets.end <= self.end
    }

    /// The position of the batch that contains an offset.
    fn position(&self, offset: u64) -> usize {
        self.index[self.index.partition_point(|it| it.0 <= offset).saturating_sub(1)].1
    }

    /// The batches that overlap these offsets, which it covers.
    pub fn batches(&self, offsets: Range<u64>) -> impl Iterator<Item = Batch> + use<> {
        let first = Batch::parse(self.bytes.slice(self.position(offsets.start)..)).ok();
        let all = iter::successors(first, |(_, rest)| Batch::parse(rest.clone()).ok());
        all.map(|it| it.0).take_while(move |it| it.base_offset() < offsets.end)
    }

    /// Copies batches that begin before `end`, so that no slow client keeps the object in memory.
    pub(crate) fn read(&self, seek: Seek, end: u64) -> Option<RemoteSlice> {
        let bytes = &self.bytes[self.position(seek.offset)..];
        let mut headers = headers(bytes).take_while(|(_, it)| it.base_offset() < end);
        let (start, first) = headers.find(|(_, it)| it.max_timestamp() >= seek.timestamp)?;
        let fitting = headers.take_while(|(at, it)| at + it.size() - start <= seek.max_size);
        let (at, last) = fitting.last().unwrap_or((start, first));
        let (first_offset, next_offset) = (first.base_offset(), last.end_offset());
        let batches = vec![Bytes::copy_from_slice(&bytes[start..at + last.size()])];
        let aborted = self
            .aborted
            .iter()
            .filter(|it| it.0.first_offset < next_offset && it.1 >= first_offset);
        Some(RemoteSlice {
            slice: Slice { batches, first_offset, next_offset },
            aborted: aborted.copied().collect(),
        })
    }
}
