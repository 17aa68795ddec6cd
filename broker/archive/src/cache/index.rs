//! Verifies a data object from its start, one download at a time, and divides it into chunks.
//!
//! An object has one checksum, which can be compared only at its end. Before that, a batch is
//! verified by its own checksum, and by the next header for the two fields outside that checksum:
//! the offsets must be consecutive and the leader epochs equal. Anything else, such as a new leader
//! epoch or a list of aborted transactions, needs the rest of the object.

use std::collections::BTreeSet;
use std::ops::Range;

use synod_cluster::metadata::archive::{Extent, ObjectRef};
use synod_log::batch::{HEADER_SIZE, checksum};
use synod_log::{AbortedTransaction, BatchHeader};
use synod_replica::partition::Seek;

use crate::fault::{Result, corrupt};
use crate::format::{EMPTY_HEAD, decode_head, headers};

/// Consecutive verified batches, which are cached and evicted together.
#[derive(Clone, Debug)]
pub(super) struct Chunk {
    pub(super) positions: Range<u64>,
    pub(super) offsets: Range<u64>,
    max_timestamp: i64,
    /// The checksums of the object up to the chunk's start, and up to its end.
    start_crc: u32,
    end_crc: u32,
}

impl Chunk {
    pub(super) fn size(&self) -> u64 {
        self.positions.end - self.positions.start
    }

    /// Its part of the bytes that begin at a position of the object.
    pub(super) fn cut<'a>(&self, bytes: &'a [u8], position: u64) -> &'a [u8] {
        &bytes[(self.positions.start - position) as usize..][..self.size() as usize]
    }

    /// Verifies a second download.
    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        continue_crc(self.start_crc, bytes) == self.end_crc
    }
}

/// The verified part of a data object.
#[derive(Clone, Debug, Default)]
pub(super) struct Index {
    pub(super) chunks: Vec<Chunk>,
    /// With the offsets of their markers, or `u64::MAX` if those are in later objects.
    pub(super) aborted: Vec<(AbortedTransaction, u64)>,
    /// The bytes before this position are needed to verify another batch. 0 if it is unknown.
    pub(super) needed_end: u64,
}

impl Index {
    /// The first position that is not verified.
    pub(super) fn end(&self) -> u64 {
        self.chunks.last().map_or(0, |chunk| chunk.positions.end)
    }

    pub(super) fn heap_size(&self) -> u64 {
        (size_of_val(&*self.chunks) + size_of_val(&*self.aborted)) as u64
    }

    /// The chunks from the first that may have the batch, up to an offset.
    pub(super) fn chunks_from(&self, seek: Seek, end: u64) -> &[Chunk] {
        let chunks = &self.chunks[..self.chunks.partition_point(|chunk| chunk.offsets.start < end)];
        let may_have = |chunk: &Chunk| {
            chunk.offsets.end > seek.offset && chunk.max_timestamp >= seek.timestamp
        };
        &chunks[chunks.iter().position(may_have).unwrap_or(chunks.len())..]
    }

    /// Whether all batches before an offset are verified.
    pub(super) fn reaches(&self, offset: u64) -> bool {
        self.chunks.last().is_some_and(|chunk| chunk.offsets.end >= offset)
    }

    pub(super) fn check_offsets(&self, leaf: &Extent) -> Result {
        let starts_late = self.chunks.first().is_some_and(|chunk| chunk.offsets.start > leaf.start);
        let ends_early = self.end() >= leaf.object.size && !self.reaches(leaf.end);
        if starts_late || ends_early {
            Err(corrupt(&leaf.object.name, "lacks offsets that its manifest lists"))
        } else {
            Ok(())
        }
    }

    /// The index with what can be verified of the bytes that follow its end.
    pub(super) fn extended(
        &self,
        object: &ObjectRef,
        bytes: &[u8],
        chunk_size: u64,
    ) -> Result<Index> {
        let mut next = self.clone();
        if self.end() + (bytes.len() as u64) < object.size {
            next.needed_end = next.add_part(bytes, chunk_size).unwrap_or(object.size);
        } else {
            next.add_rest(object, bytes, chunk_size)?;
        }
        next.chunks.shrink_to_fit();
        Ok(next)
    }

    /// Returns the next `needed_end`, or `None` if only the object's checksum can verify more.
    fn add_part(&mut self, bytes: &[u8], chunk_size: u64) -> Option<u64> {
        let position = self.end();
        let head: &[u8] = if position == 0 { &EMPTY_HEAD } else { &[] };
        let batches = bytes.strip_prefix(head)?;
        let confirmed =
            headers(batches).take_while(|(at, header)| is_confirmed(header, &batches[*at..]));
        let size = confirmed.map(|(_, header)| header.size()).sum();
        self.add_batches(head, &batches[..size], chunk_size)?;
        let next = BatchHeader::parse(&batches[size..]).ok()?;
        let needed_size = head.len() + size + next.size() + HEADER_SIZE;
        (needed_size > bytes.len()).then_some(position + needed_size as u64)
    }

    fn add_rest(&mut self, object: &ObjectRef, bytes: &[u8], chunk_size: u64) -> Result {
        let start_crc = self.crc();
        let mut batches = bytes;
        let aborted = match self.end() {
            0 => decode_head(&object.name, &mut batches),
            _ => Ok(Vec::new()),
        };
        self.add_batches(&bytes[..bytes.len() - batches.len()], batches, chunk_size);
        let is_parsed = self.end() == object.size;
        let crc = if is_parsed { self.crc() } else { continue_crc(start_crc, bytes) };
        if crc != object.crc32 {
            return Err(corrupt(&object.name, "has a wrong checksum"));
        }
        self.aborted = with_markers(aborted?, batches);
        is_parsed.then_some(()).ok_or_else(|| corrupt(&object.name, "is malformed"))
    }

    /// Adds nothing unless the offsets are consecutive.
    fn add_batches(&mut self, head: &[u8], batches: &[u8], chunk_size: u64) -> Option<()> {
        let first_position = self.end() + head.len() as u64;
        let mut added: Vec<Chunk> = Vec::new();
        for (at, header) in headers(batches) {
            let offsets = header.base_offset()..header.end_offset();
            if added
                .last()
                .or(self.chunks.last())
                .is_some_and(|last| last.offsets.end != offsets.start)
            {
                return None;
            }
            let position = first_position + at as u64;
            let positions = position..position + header.size() as u64;
            let max_timestamp = header.max_timestamp();
            match added.last_mut().filter(|open| positions.end - open.positions.start <= chunk_size)
            {
                Some(open) => {
                    open.positions.end = positions.end;
                    open.offsets.end = offsets.end;
                    open.max_timestamp = open.max_timestamp.max(max_timestamp);
                }
                None => added.push(Chunk {
                    positions,
                    offsets,
                    max_timestamp,
                    start_crc: 0,
                    end_crc: 0,
                }),
            }
        }
        let mut start_crc = continue_crc(self.crc(), head);
        for chunk in added {
            let end_crc = continue_crc(start_crc, chunk.cut(batches, first_position));
            self.chunks.push(Chunk { start_crc, end_crc, ..chunk });
            start_crc = end_crc;
        }
        Some(())
    }

    fn crc(&self) -> u32 {
        self.chunks.last().map_or(0, |chunk| chunk.end_crc)
    }
}

/// Whether the first batch of `bytes` is intact, judged without the object's checksum.
fn is_confirmed(header: &BatchHeader, bytes: &[u8]) -> bool {
    let (batch, rest) = bytes.split_at(header.size());
    let Ok(next) = BatchHeader::parse(rest) else { return false };
    header.end_offset() == next.base_offset()
        && header.leader_epoch() == next.leader_epoch()
        && header.crc() == checksum(batch)
}

fn with_markers(
    aborted: Vec<AbortedTransaction>,
    batches: &[u8],
) -> Vec<(AbortedTransaction, u64)> {
    if aborted.is_empty() {
        return Vec::new();
    }
    let markers = headers(batches).map(|(_, header)| header).filter(BatchHeader::is_control);
    let markers: BTreeSet<_> =
        markers.filter_map(|marker| Some((marker.producer_id()?, marker.base_offset()))).collect();
    let marker = |AbortedTransaction { producer_id, first_offset }| {
        let mut later = markers.range((producer_id, first_offset)..=(producer_id, u64::MAX));
        later.next().map_or(u64::MAX, |(_, offset)| *offset)
    };
    aborted.into_iter().map(|transaction| (transaction, marker(transaction))).collect()
}

fn continue_crc(crc: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(crc);
    hasher.update(bytes);
    hasher.finalize()
}
