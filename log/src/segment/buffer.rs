//! A segment's file with a buffer for small appends.
//!
//! A system call for each small batch costs more than all else that a log does with it. Where the
//! WAL makes them durable, such batches wait in memory until the file has to grow or is synced.
//! Reads see them there, and never write: a reader may outlive its log, whose file then belongs to
//! another.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;

use crate::batch::Batch;
use crate::error::is_resource_exhausted;
use crate::mutex::lock;
use crate::planted::{PlantedBug, is_planted};
use crate::storage::{File, Stay};

/// Larger appends are not worth a copy.
const MAX_APPEND_SIZE: usize = 8 << 10;

/// Most bytes in a buffer. All of them are in the WAL or on their way there, which bounds the sum
/// of a shard's buffers too.
const MAX_BUFFER_SIZE: usize = 32 << 10;

/// What is in the buffer when the last handle is dropped is lost, like any write without a sync.
#[derive(Debug)]
pub(crate) struct BufferedFile {
    file: Arc<dyn File>,
    overwrites_in_place: OnceLock<bool>,
    buffer: Mutex<Buffer>,
}

/// Whole batches that belong at `position`, inside the file.
#[derive(Debug, Default)]
struct Buffer {
    position: u64,
    bytes: Vec<u8>,
    /// A write of them failed, which is final.
    has_failed: bool,
}

impl Buffer {
    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }

    /// The part of a range that is in the buffer, if there is one.
    fn overlap(&self, range: &Range<u64>) -> Option<Range<u64>> {
        Some(range.start.max(self.position)..range.end.min(self.end())).filter(|it| !it.is_empty())
    }

    /// The bytes of a range that is in the buffer.
    fn get(&self, range: Range<u64>) -> &[u8] {
        &self.bytes[(range.start - self.position) as usize..(range.end - self.position) as usize]
    }

    /// Writes the bytes, and `following` behind them. On a full disk they stay in the buffer.
    fn write(&mut self, file: &dyn File, following: &[IoSlice<'_>]) -> io::Result<()> {
        if self.bytes.is_empty() {
            return Ok(());
        }
        if self.has_failed {
            return Err(io::Error::other("an earlier write of the file failed"));
        }
        let parts = [&[IoSlice::new(&self.bytes)], following].concat();
        let written = file.write_at(&parts, self.position);
        written.inspect_err(|error| self.has_failed = !is_resource_exhausted(error))?;
        self.bytes.clear();
        Ok(())
    }
}

impl BufferedFile {
    pub(crate) fn new(file: Arc<dyn File>) -> BufferedFile {
        BufferedFile { file, overwrites_in_place: OnceLock::new(), buffer: Mutex::default() }
    }

    /// Takes batches that belong at `position`, in space that the file has already. False if the
    /// caller has to write them, also wherever a later write could find the disk full.
    pub(crate) fn try_buffer(&self, batches: &[Batch], position: u64) -> bool {
        let size: usize = batches.iter().map(Batch::size).sum();
        if size > MAX_APPEND_SIZE
            || !self.overwrites_in_place.get_or_init(|| self.file.overwrites_in_place())
        {
            return false;
        }
        let mut buffer = lock(&self.buffer);
        if buffer.bytes.len() + size > MAX_BUFFER_SIZE {
            return false;
        }
        if buffer.bytes.is_empty() {
            buffer.position = position;
        }
        assert_eq!(buffer.end(), position, "batches are appended in order");
        buffer.bytes.reserve(size);
        for part in batches.iter().flat_map(Batch::parts) {
            buffer.bytes.extend_from_slice(&part);
        }
        true
    }

    /// Where the buffered batches begin. Reads from there on are copies.
    pub(crate) fn buffer_position(&self) -> Option<u64> {
        let buffer = lock(&self.buffer);
        (!buffer.bytes.is_empty()).then_some(buffer.position)
    }

    /// Writes the buffer and frees its memory.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let mut buffer = lock(&self.buffer);
        buffer.write(&*self.file, &[])?;
        buffer.bytes = Vec::new();
        Ok(())
    }
}

impl File for BufferedFile {
    fn keep(&self, stay: Stay) -> bool {
        self.file.keep(stay)
    }

    fn size(&self) -> u64 {
        self.file.size()
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let mut buffer = lock(&self.buffer);
        if !buffer.bytes.is_empty() && buffer.end() == position {
            return buffer.write(&*self.file, parts);
        }
        buffer.write(&*self.file, &[])?;
        drop(buffer);
        self.file.write_at(parts, position)
    }

    fn zero(&self, range: Range<u64>) -> io::Result<()> {
        self.flush()?;
        self.file.zero(range)
    }

    /// Unlike other syncs this one may find the disk full, before it has begun.
    fn sync(&self) -> io::Result<()> {
        if !is_planted(PlantedBug::BufferNotSynced) {
            self.flush()?;
        }
        self.file.sync()
    }

    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        let buffer = lock(&self.buffer);
        let Some(overlap) = buffer.overlap(&range) else {
            drop(buffer);
            return self.file.read(range);
        };
        if overlap == range {
            return Ok(Bytes::copy_from_slice(buffer.get(range)));
        }
        drop(buffer);
        let mut copy = vec![0; self.file.read(range.clone())?.len()];
        self.read_at(&mut copy, range.start)?;
        Ok(copy.into())
    }

    fn read_at(&self, target: &mut [u8], position: u64) -> io::Result<()> {
        let range = position..position.saturating_add(target.len() as u64);
        // First the buffer: what is not in there by now is in the file.
        let buffer = lock(&self.buffer);
        let buffered = buffer.overlap(&range).map(|it| (it.start, buffer.get(it).to_vec()));
        drop(buffer);
        self.file.read_at(target, position)?;
        if let Some((start, bytes)) = buffered {
            target[(start - position) as usize..][..bytes.len()].copy_from_slice(&bytes);
        }
        Ok(())
    }

    fn is_resident(&self, range: Range<u64>) -> bool {
        self.file.is_resident(range)
    }

    fn load(&self, range: Range<u64>) -> io::Result<()> {
        self.file.load(range)
    }

    fn prefetch(&self, range: Range<u64>) {
        self.file.prefetch(range);
    }

    fn evict(&self, range: Range<u64>) {
        self.file.evict(range);
    }

    fn release(&self, range: Range<u64>) {
        self.file.release(range);
    }
}
