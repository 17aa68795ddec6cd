//! A segment's sparse offset and time index: where to begin walking the batches.
//!
//! Entries live in memory until a block of them is full, then in the index file, read through its
//! map. So an idle or long log costs no memory for its index. The file is only a hint: a corrupt or
//! missing block makes a lookup begin earlier, and a background job writes the file again.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

use crate::error::is_resource_exhausted;
use crate::file_names::{INDEX_SUFFIX, file_name, join};
use crate::idle_files::CachedFile;
use crate::index_block::{
    BLOCK_ENTRY_COUNT, BLOCK_SIZE, FOOTER_SIZE, Footer, IndexEntry, decode_block, encode_block,
    first_entry, search_block,
};
use crate::storage::{Access, File, Stay, Storage, remove_if_there, replace_file};

/// The index of one segment.
#[derive(Debug)]
pub(crate) struct Index {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    base: u64,
    interval: u64,
    inner: RwLock<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Entries that are read from the file: whole blocks, and the last block once sealed.
    stored_count: u32,
    cached: CachedFile,
    pinned: Option<Arc<dyn File>>,
    /// The entries after the stored ones.
    tail: Vec<IndexEntry>,
    /// Position of the newest entry, 0 if there is none.
    last_position: u64,
    /// The file cannot be relied upon and should be written again.
    corrupted: bool,
}

impl Inner {
    fn check(&self) {
        let newest = self.tail.last().map_or(0, |entry| u64::from(entry.position));
        assert!(newest <= self.last_position, "entry beyond the last position");
    }

    /// Keeps the file open if enough descriptors are free.
    fn keep(&mut self, file: &Arc<dyn File>) {
        self.cached = CachedFile::new(file.clone(), Stay::ForReads);
    }

    fn file(&self) -> Option<Arc<dyn File>> {
        self.pinned.clone().or_else(|| self.cached.get())
    }

    fn close(&mut self) {
        (self.pinned, self.cached) = (None, CachedFile::default());
    }
}

impl Index {
    pub(crate) fn new(storage: &Arc<dyn Storage>, dir: &Path, base: u64, interval: u32) -> Self {
        Self {
            storage: storage.clone(),
            path: join(dir, &file_name(base, INDEX_SUFFIX)),
            base,
            interval: u64::from(interval),
            inner: RwLock::default(),
        }
    }

    /// Considers the batch at `position` for an entry. Called forevery batch, in order.
    pub(crate) fn note(&self, offset: u64, position: u64, max_timestamp_before: i64) {
        let entry = (|| {
            Some(IndexEntry {
                offset_delta: u32::try_from(offset.checked_sub(self.base)?).ok()?,
                position: u32::try_from(position).ok()?,
                max_timestamp_before,
            })
        })();
        let Some(entry) = entry else { return };
        // Only the writer changes the index, so it is safe to check before taking the write lock.
        let last_position = self.read().last_position;
        assert!(position >= last_position, "batches come in order");
        if position == 0 || position - last_position < self.interval {
            return;
        }
        let mut inner = self.write();
        let is_later = |last: &IndexEntry| {
            last.position < entry.position && last.offset_delta < entry.offset_delta
        };
        assert!(inner.tail.last().is_none_or(is_later), "index entries ascend");
        inner.last_position = position;
        inner.tail.push(entry);
    }

    /// The last entry at or before `offset`; `None` means the segment's beginning.
    pub(crate) fn find_offset(&self, offset: u64) -> Option<IndexEntry> {
        let delta = offset.checked_sub(self.base).filter(|delta| *delta > 0)?;
        self.find(|e| u64::from(e.offset_delta) <= delta)
    }

    /// Whether [`Index::find_offset`] finds a nearby entry without waiting for the disk.
    pub(crate) fn is_resident(&self, offset: u64) -> bool {
        let holds = |it: &IndexEntry| self.base + u64::from(it.offset_delta) <= offset;
        match &*self.read() {
            inner if offset <= self.base || inner.tail.first().is_some_and(holds) => return true,
            inner if inner.corrupted || inner.stored_count == 0 => return !inner.corrupted,
            _ => {}
        }
        let Some((file, count)) = self.stored_file() else { return false };
        let mut is_resident = true;
        let read_block = |number| {
            let from = u64::from(number) * BLOCK_SIZE;
            is_resident = is_resident && file.is_resident(from..from + BLOCK_SIZE);
            is_resident.then(|| self.block_bytes(&*file, number))?
        };
        Self::last_block_where(read_block, count, holds);
        is_resident
    }

    /// The last entry before which every timestamp is smaller than `timestamp`.
    pub(crate) fn find_timestamp(&self, timestamp: i64) -> Option<IndexEntry> {
        self.find(|e| e.max_timestamp_before < timestamp)
    }

    /// The last entry for which `holds` is true; it is true for a prefix of the entries.
    fn find(&self, holds: impl Fn(&IndexEntry) -> bool) -> Option<IndexEntry> {
        {
            let inner = self.read();
            let after = inner.tail.partition_point(&holds);
            if let Some(found) = after.checked_sub(1) {
                return Some(inner.tail[found]);
            }
            if inner.stored_count == 0 {
                return None;
            }
        }
        let (file, count) = self.stored_file()?;
        let mut number = Self::last_block_where(|it| self.block_bytes(&*file, it), count, &holds)?;
        loop {
            let block = self.block_bytes(&*file, number);
            if let Some(found) = block.and_then(|it| search_block(&it, self.base, number, &holds)) {
                return found;
            }
            self.write().corrupted = true;
            number = number.checked_sub(1)?;
        }
    }

    /// The stored file and how many entries it holds, opened if need be.
    fn stored_file(&self) -> Option<(Arc<dyn File>, u32)> {
        {
            let inner = self.read();
            if let Some(file) = inner.file() {
                return Some((file, inner.stored_count));
            }
        }
        let mut inner = self.write();
        match self.open(&inner) {
            Ok(file) => {
                inner.keep(&file);
                Some((file, inner.stored_count))
            }
            Err(error) => {
                tracing::warn!(
                    path = %self.path.display(), %error,
                    "cannot open a segment's index; continuing without it"
                );
                inner.corrupted |= !is_resource_exhausted(&error);
                None
            }
        }
    }

    fn open(&self, inner: &Inner) -> io::Result<Arc<dyn File>> {
        inner.file().map_or_else(|| self.storage.open_file(&self.path, Access::ReadWrite), Ok)
    }

    fn last_block_where(
        mut read_block: impl FnMut(u32) -> Option<Bytes>,
        stored_count: u32,
        holds: impl Fn(&IndexEntry) -> bool,
    ) -> Option<u32> {
        let (mut low, mut high) = (0, stored_count.div_ceil(BLOCK_ENTRY_COUNT));
        while low < high {
            let middle = low + (high - low) / 2;
            let begins = read_block(middle).and_then(|b| first_entry(&b));
            if begins.is_some_and(|e| holds(&e)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low.checked_sub(1)
    }

    fn stored_block(&self, file: &dyn File, number: u32) -> Option<Vec<IndexEntry>> {
        decode_block(&self.block_bytes(file, number)?, self.base, number)
    }

    fn block_bytes(&self, file: &dyn File, number: u32) -> Option<Bytes> {
        let from = u64::from(number) * BLOCK_SIZE;
        file.read(from..from + BLOCK_SIZE).ok()
    }

    /// Whether the file should be written again from the batches.
    pub(crate) fn is_corrupt(&self) -> bool {
        self.read().corrupted
    }

    /// Whether a whole block of entries waits to be stored.
    pub(crate) fn has_full_block(&self) -> bool {
        let inner = self.read();
        !inner.corrupted && inner.tail.len() >= BLOCK_ENTRY_COUNT as usize
    }

    /// Writes the full blocks to the file, which frees memory. With `partial` also the last one, so
    /// that a restart after a clean shutdown need not scan. The index is a hint, so it is not
    /// synced.
    pub(crate) fn store(&self, partial: bool) -> io::Result<()> {
        let (stored_count, tail, file) = {
            let inner = self.read();
            (inner.stored_count, inner.tail.clone(), inner.file())
        };
        let first = stored_count / BLOCK_ENTRY_COUNT;
        if self.is_corrupt() || (tail.is_empty() && !partial) {
            return Ok(());
        }
        let size = BLOCK_ENTRY_COUNT as usize;
        let full_count = tail.len() / size;
        let store_count = if partial { tail.len().div_ceil(size) } else { full_count };
        if store_count == 0 {
            return Ok(());
        }
        assert_eq!(stored_count % BLOCK_ENTRY_COUNT, 0, "an open index has whole blocks");
        let file = match file {
            Some(file) => file,
            None if self.storage.exists(&self.path)? => {
                self.storage.open_file(&self.path, Access::ReadWrite)?
            }
            None => self.storage.create_file(&self.path)?,
        };
        for (number, entries) in (first..).zip(tail.chunks(size).take(store_count)) {
            let block = encode_block(self.base, number, entries);
            file.write_at(&[IoSlice::new(&block)], u64::from(number) * BLOCK_SIZE)?;
        }
        let mut inner = self.write();
        assert_eq!(inner.stored_count, stored_count, "concurrent stores of one index");
        inner.keep(&file);
        inner.tail.drain(..full_count * size);
        inner.stored_count += full_count as u32 * BLOCK_ENTRY_COUNT;
        inner.check();
        Ok(())
    }

    /// Replaces the file by these entries and, for a sealed segment, its footer. Entries that the
    /// writer added meanwhile stay in memory.
    pub(crate) fn replace(
        &self,
        entries: &[IndexEntry],
        footer: Option<&Footer>,
    ) -> io::Result<()> {
        debug_assert!(entries.is_sorted_by(|a, b| a < b), "index entries ascend");
        let counts_all = |footer: &Footer| footer.entry_count as usize == entries.len();
        assert!(footer.is_none_or(counts_all), "the footer's entry count is wrong");
        let last = entries.last().map_or(0, |entry| entry.position);
        assert!(footer.is_none_or(|footer| last < footer.size), "entry beyond the segment");
        let size = BLOCK_ENTRY_COUNT as usize;
        let whole = if footer.is_some() { entries.len() } else { entries.len() / size * size };
        let mut image = Vec::new();
        for (number, some) in (0..).zip(entries[..whole].chunks(size)) {
            image.extend_from_slice(&encode_block(self.base, number, some));
        }
        if let Some(footer) = footer {
            image.extend_from_slice(&footer.encode());
        }
        replace_file(&*self.storage, &self.path, &image)?;
        let mut inner = self.write();
        let kept_from = entries.last().map_or(0, |e| e.position);
        let newer: Vec<_> = inner.tail.iter().filter(|e| e.position > kept_from).copied().collect();
        inner.tail = entries[whole..].iter().copied().chain(newer).collect();
        inner.stored_count = whole as u32;
        inner.close();
        inner.corrupted = false;
        inner.last_position = inner
            .tail
            .last()
            .or(entries.last())
            .map_or(0, |e| u64::from(e.position))
            .max(if footer.is_none() { inner.last_position } else { 0 });
        inner.check();
        Ok(())
    }

    /// Keeps the current file open, so that lookups still use it after its path is replaced.
    pub(crate) fn pin(&self) -> io::Result<()> {
        let mut inner = self.write();
        if inner.stored_count > 0 {
            inner.pinned = Some(self.open(&inner)?);
        }
        Ok(())
    }

    /// Unlinks the file.
    pub(crate) fn remove(&self) -> io::Result<()> {
        remove_if_there(&*self.storage, &self.path)
    }

    /// Initializes the index of a sealed segment whose file has `entry_count` entries.
    pub(crate) fn set_sealed(&self, entry_count: u32) {
        assert!(self.read().tail.is_empty(), "a sealed index has unstored entries");
        *self.write() = Inner { stored_count: entry_count, ..Inner::default() };
    }

    /// Reads the footer, if the file has an intact one.
    pub(crate) fn read_footer(&self) -> Option<Footer> {
        let file = self.storage.open_file(&self.path, Access::ReadOnly).ok()?;
        let size = file.size();
        let from = size.checked_sub(FOOTER_SIZE)?;
        let mut raw = [0; FOOTER_SIZE as usize];
        file.read_at(&mut raw, from).ok()?;
        let footer = Footer::decode(&raw, self.base)?;
        let blocks = u64::from(footer.entry_count.div_ceil(BLOCK_ENTRY_COUNT));
        (from == blocks * BLOCK_SIZE).then_some(footer)
    }

    /// Loads the stored entries of an unsealed segment up to `limit`, the log's durable end, and
    /// zeroes the later ones, which may point to batches that a crash has lost.
    ///
    /// Returns the last entry loaded. If the file is missing or corrupt, that is an earlier entry
    /// or none, and the recovery scan from there adds the later ones again.
    pub(crate) fn load(&self, limit: u64, file_size: u64) -> io::Result<Option<IndexEntry>> {
        let file = match self.storage.open_file(&self.path, Access::ReadWrite) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let intact = |e: &IndexEntry| {
            u64::from(e.offset_delta) <= limit.saturating_sub(self.base)
                && u64::from(e.position) < file_size
        };
        let size = file.size();
        let mut count = u32::try_from(size / BLOCK_SIZE).unwrap_or(u32::MAX);
        let mut kept = Vec::new();
        while count > 0 {
            let mut raw = vec![0; BLOCK_SIZE as usize];
            file.read_at(&mut raw, u64::from(count - 1) * BLOCK_SIZE)?;
            if let Some(mut entries) = decode_block(&raw, self.base, count - 1) {
                let taken = entries.partition_point(intact);
                if taken > 0 {
                    let all = taken == entries.len() && u64::from(count) * BLOCK_SIZE == size;
                    entries.truncate(taken);
                    kept = entries;
                    if !all {
                        self.wipe_from(&*file, count - 1, &kept)?;
                    }
                    break;
                }
            }
            count -= 1;
        }
        if count == 0 && size > 0 {
            file.zero(0..size)?;
            file.sync()?;
        }
        let last = kept.last().copied();
        assert!(last.as_ref().is_none_or(intact), "index entry beyond the durable end");
        *self.write() = Inner {
            stored_count: count.saturating_sub(1) * BLOCK_ENTRY_COUNT,
            tail: kept,
            last_position: last.map_or(0, |e| u64::from(e.position)),
            ..Inner::default()
        };
        Ok(last)
    }

    /// The block is valid again only after the sync. If that fails, the next startup wipes again.
    fn wipe_from(&self, file: &dyn File, number: u32, entries: &[IndexEntry]) -> io::Result<()> {
        let position = u64::from(number) * BLOCK_SIZE;
        file.zero(position..file.size())?;
        file.sync()?;
        file.write_at(&[IoSlice::new(&encode_block(self.base, number, entries))], position)
    }

    /// Drops the entries at or beyond `end`, and deletes the file because it may describe truncated
    /// batches. The caller syncs the directory. A background job rebuilds the entries that were
    /// only in the file.
    pub(crate) fn truncate(&self, end: u64) -> io::Result<()> {
        let mut inner = self.write();
        inner.tail.retain(|e| self.base + u64::from(e.offset_delta) < end);
        inner.corrupted |= inner.stored_count > 0;
        inner.stored_count = 0;
        inner.close();
        inner.last_position = inner.tail.last().map_or(0, |e| u64::from(e.position));
        drop(inner);
        match self.storage.remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// The entries before `position`, if all of them can be read.
    pub(crate) fn entries_before(&self, position: u64) -> Option<Vec<IndexEntry>> {
        let (stored_count, tail) = {
            let inner = self.read();
            (inner.stored_count, inner.tail.clone())
        };
        let mut entries = Vec::new();
        if stored_count > 0 {
            let (file, _) = self.stored_file()?;
            for number in 0..stored_count.div_ceil(BLOCK_ENTRY_COUNT) {
                entries.append(&mut self.stored_block(&*file, number)?);
            }
        }
        entries.extend(tail);
        entries.retain(|entry| u64::from(entry.position) < position);
        (!self.is_corrupt()).then_some(entries)
    }

    /// Position of the first entry that memory holds: the stored ones lie before it.
    pub(crate) fn tail_position(&self) -> Option<u64> {
        self.read().tail.first().map(|e| u64::from(e.position))
    }

    pub(crate) fn interval(&self) -> u64 {
        self.interval
    }

    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Inner> {
        self.inner.write().unwrap_or_else(PoisonError::into_inner)
    }
}
