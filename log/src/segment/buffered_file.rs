//! A segment's file, whose last batches may still be in memory.
//!
//! A system call for each small batch costs more than all else that a log does with it. Where the
//! WAL makes them durable, such batches wait in a buffer until the file is synced. They then take
//! one large write, on the sync's thread. Reads see them in the buffer, and never write: a reader
//! may outlive its log, whose file then belongs to another log instance.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;

use super::buffer::Buffer;
use crate::batch::Batch;
use crate::error::is_resource_exhausted;
use crate::mutex::lock;
use crate::planted::{PlantedBug, is_planted};
use crate::storage::{File, Stay};

/// What is in the buffer when the last handle is dropped is lost, like any write without a sync.
#[derive(Debug)]
pub(crate) struct BufferedFile {
    file: Arc<dyn File>,
    overwrites_in_place: OnceLock<bool>,
    /// Not locked while it is written, so that appends and reads continue.
    buffer: Mutex<Buffer>,
    /// Locked while the buffer is written. True once that has failed, which is fatal.
    has_failed: Mutex<bool>,
}

impl BufferedFile {
    pub(crate) fn new(file: Arc<dyn File>) -> BufferedFile {
        let (overwrites_in_place, buffer, has_failed) = Default::default();
        BufferedFile { file, overwrites_in_place, buffer, has_failed }
    }

    /// Buffers batches for `position`, in space that is already allocated.
    pub(crate) fn buffer(&self, batches: &[Batch], position: u64) {
        lock(&self.buffer).push(batches, position);
    }

    /// Replaces the buffered batches up to `end` with `copy`. Without a usable copy, writes the
    /// buffer to the file.
    pub(crate) fn replace(&self, copy: Option<Bytes>, end: u64) -> io::Result<()> {
        let is_replaced = copy.is_some_and(|copy| lock(&self.buffer).replace(copy, end));
        if is_replaced { Ok(()) } else { self.flush() }
    }

    /// Where the buffered batches begin. Reads from there on are copies.
    pub(crate) fn buffer_position(&self) -> Option<u64> {
        Some(lock(&self.buffer).range()).filter(|it| !it.is_empty()).map(|it| it.start)
    }

    /// Writes the buffer to the file. On a full disk the batches stay buffered.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let mut has_failed = lock(&self.has_failed);
        if *has_failed {
            return Err(io::Error::other("an earlier write of the file failed"));
        }
        let Some((position, parts)) = self.buffered(&(0..u64::MAX)) else { return Ok(()) };
        let slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let written = self.file.write_at(&slices, position);
        written.inspect_err(|error| *has_failed = !is_resource_exhausted(error))?;
        lock(&self.buffer).drop_before(position + size_of_parts(&parts));
        Ok(())
    }

    /// Syncs without the batches that were buffered since the last write.
    pub(crate) fn sync_written(&self) -> io::Result<()> {
        self.file.sync()
    }

    fn buffered(&self, range: &Range<u64>) -> Option<(u64, Vec<Bytes>)> {
        lock(&self.buffer).parts(range)
    }

    /// The part of a range that lies before the buffer.
    fn before_buffer(&self, range: Range<u64>) -> Range<u64> {
        let end = self.buffer_position().unwrap_or(u64::MAX).max(range.start);
        range.start..range.end.min(end)
    }
}

fn size_of_parts(parts: &[Bytes]) -> u64 {
    parts.iter().map(|part| part.len() as u64).sum()
}

impl File for BufferedFile {
    fn keep(&self, stay: Stay) -> bool {
        self.file.keep(stay)
    }

    fn has_descriptor(&self) -> bool {
        self.file.has_descriptor()
    }

    fn overwrites_in_place(&self) -> bool {
        *self.overwrites_in_place.get_or_init(|| self.file.overwrites_in_place())
    }

    fn size(&self) -> u64 {
        self.file.size()
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.flush()?;
        self.file.write_at(parts, position)
    }

    fn zero(&self, range: Range<u64>) -> io::Result<()> {
        self.flush()?;
        self.file.zero(range)
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        self.file.allocate(range)
    }

    fn begin_sync(&self) -> io::Result<()> {
        self.flush()?;
        self.file.begin_sync()
    }

    /// Unlike other syncs, this can fail with a full disk, because it writes the buffer first.
    fn sync(&self) -> io::Result<()> {
        if !is_planted(PlantedBug::BufferNotSynced) {
            self.flush()?;
        }
        self.file.sync()
    }

    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        let Some((start, parts)) = self.buffered(&range) else { return self.file.read(range) };
        if range == (start..start + size_of_parts(&parts)) {
            return Ok(parts.concat().into());
        }
        let mut copy = vec![0; self.file.read(range.clone())?.len()];
        self.read_at(&mut copy, range.start)?;
        Ok(copy.into())
    }

    fn read_at(&self, target: &mut [u8], position: u64) -> io::Result<()> {
        // Read the buffer first: bytes that have left it by now are in the file.
        let buffered = self.buffered(&(position..position.saturating_add(target.len() as u64)));
        self.file.read_at(target, position)?;
        if let Some((start, parts)) = buffered {
            let mut at = (start - position) as usize;
            for part in parts {
                target[at..at + part.len()].copy_from_slice(&part);
                at += part.len();
            }
        }
        Ok(())
    }

    fn is_resident(&self, range: Range<u64>) -> bool {
        let range = self.before_buffer(range);
        range.is_empty() || self.file.is_resident(range)
    }

    fn load(&self, range: Range<u64>) -> io::Result<()> {
        self.file.load(self.before_buffer(range))
    }

    fn prefetch(&self, range: Range<u64>) {
        self.file.prefetch(self.before_buffer(range));
    }

    fn evict(&self, range: Range<u64>) {
        self.file.evict(range);
    }

    fn release(&self, range: Range<u64>) {
        self.file.release(range);
    }
}
