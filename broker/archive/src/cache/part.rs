//! One download from a data object.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::metadata::archive::Extent;
use synod_replica::partition::Seek;

use super::index::{Chunk, Index};
use crate::fault::{Result, corrupt};

/// Either chunks of the index that were evicted, or the bytes that follow the index and its tail.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) positions: Range<u64>,
    pub(super) index: Arc<Index>,
    /// The bytes after the index that the previous download could not verify yet.
    pub(super) tail: Bytes,
    pub(super) chunk_size: u64,
    /// The read that has caused the download.
    pub(super) seek: Seek,
}

/// A verified part. Each chunk has memory of its own, so that evicting it frees that.
#[derive(Debug)]
pub(crate) struct Verified {
    pub(super) index: Arc<Index>,
    pub(super) chunks: Vec<(Chunk, Bytes)>,
    pub(super) tail: Bytes,
    /// The positions that the reader is expected to request.
    pub(super) wanted: Range<u64>,
}

impl Part {
    /// `bytes` must have the length of the positions.
    pub(crate) fn verify(&self, leaf: &Extent, mut bytes: Bytes) -> Result<Verified> {
        let start = self.positions.start - self.tail.len() as u64;
        if !self.tail.is_empty() {
            bytes = [&*self.tail, &*bytes].concat().into();
        }
        let is_repeated = start < self.index.end();
        let index = if is_repeated {
            self.index.clone()
        } else {
            Arc::new(self.index.extended(&leaf.object, &bytes, self.chunk_size)?)
        };
        index.check_offsets(leaf)?;
        let positions = start..self.positions.end;
        let mut chunks = Vec::new();
        for chunk in index.chunks.iter().filter(|chunk| positions.contains(&chunk.positions.start))
        {
            let batches = chunk.cut(&bytes, start);
            if is_repeated && !chunk.matches(batches) {
                return Err(corrupt(&leaf.object.name, "has a wrong checksum"));
            }
            chunks.push((chunk.clone(), Bytes::copy_from_slice(batches)));
        }
        let tail = bytes.get((index.end() - start) as usize..).unwrap_or_default();
        let wanted = match index.chunks_from(self.seek, leaf.end) {
            [] => index.end()..u64::MAX,
            [first, ..] if self.seek.max_size == 0 => first.positions.clone(),
            [first, ..] => first.positions.start..u64::MAX,
        };
        Ok(Verified { index, chunks, tail: Bytes::copy_from_slice(tail), wanted })
    }
}
