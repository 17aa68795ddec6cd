//! One segment: a file of batches, back to back, with its sparse index.
//!
//! The log's owner is the only writer; any number of views read at the same time. A reader learns
//! how far it may read from [`Segment::size`], which moves only after the bytes can be read.

mod buffer;
mod buffered_file;
pub(crate) mod seal;
mod sync;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

pub(crate) use buffered_file::BufferedFile;
use seal::Checked;
use smallvec::SmallVec;

use crate::batch::{Batch, HEADER_SIZE};
use crate::error::is_resource_exhausted;
use crate::file_names::{LOG_SUFFIX, file_name, join};
use crate::idle_files::CachedFile;
use crate::index::Index;
use crate::log_error::LogResult;
use crate::mutex::lock;
use crate::planted::{PlantedBug, is_planted};
use crate::rewrite::patch;
use crate::storage::{Access, File, Stay, Storage};

/// Space is prepared in multiples of this many bytes.
pub(crate) const PREPARE_UNIT: u64 = 4096;

/// Bytes that a background job zeroes at a time while it holds the lock against the writer.
const PREPARE_CHUNK_SIZE: u64 = 128 << 10;

/// Stale bytes after the end are zeroed in steps of this size, because each step needs a sync.
const WIPE_SIZE: u64 = 256 << 10;

/// Maximum batches per vectored write. Each has two parts, and `IOV_MAX` is 1024.
const WRITE_BATCH_COUNT: usize = 500;

const _: () = assert!(2 * WRITE_BATCH_COUNT < 1024, "a write must fit IOV_MAX");

/// Counts truncations. A job locks it to change index files, and skips that if the count changed.
pub(crate) type Fence = Mutex<u64>;

/// A segment. Positions and sizes are bytes, ends are exclusive.
#[derive(Debug)]
pub(crate) struct Segment {
    base: u64,
    path: PathBuf,
    storage: Arc<dyn Storage>,
    file: Mutex<OpenFile>,
    pub(crate) index: Index,
    /// Bytes of whole batches.
    size: AtomicU64,
    end: AtomicU64,
    max_timestamp: AtomicI64,
    /// Greatest timestamp of the first batch; `i64::MIN` while there is none.
    first_timestamp: AtomicI64,
    sealed: AtomicBool,
    /// The segment was removed from the log, and its file may be deleted.
    dropped: AtomicBool,
    /// Bytes of whole batches that recovery found on disk, or that a truncation left.
    found_size: AtomicU64,
    /// Batches that end at or before this offset are deleted, so their records are not checked.
    pub(crate) deleted_end: AtomicU64,
    /// Written or zero-filled up to here; readable without the lock, moved only under it.
    prepared_end: AtomicU64,
    preparing: Mutex<()>,
    /// Up to here the file may hold old bytes beyond `prepared_end`: zeros written over them must
    /// be durable before a batch follows.
    stale_end: AtomicU64,
    /// Progress of the check ahead of sealing, with the fence generation that it is valid for.
    pub(crate) checked: Mutex<Option<(u64, Box<Checked>)>>,
    /// Size of the segment at the last sync.
    synced_size: AtomicU64,
    /// The same for [overlapping syncs](Self::sync_through). A truncation does not lower it.
    overlapped_size: AtomicU64,
    /// End of the range that was evicted from the page cache.
    evicted_end: AtomicU64,
    /// A sync of the file failed. The kernel reports that only once, so a later sync on another
    /// thread would appear to succeed.
    sync_failed: Mutex<bool>,
}

/// A segment's file, opened when first needed: an idle partition holds no descriptor.
#[derive(Debug, Default)]
struct OpenFile {
    /// The file, if it must stay open: it is being written to, or pinned.
    kept: Option<Arc<BufferedFile>>,
    /// `kept` is set only until all writes are synced.
    until_synced: bool,
    /// Otherwise it stays open until it is idle.
    cached: CachedFile,
    /// The handle in use. There is only one, because another would not see its buffer and size.
    used: Option<Weak<BufferedFile>>,
}

/// A segment's file, opened for writing.
#[derive(Debug)]
pub(crate) struct Opened {
    file: Arc<BufferedFile>,
    stays: bool,
}

impl Opened {
    /// Whether batches may be written later: the file stays open, and will need no new space.
    pub(crate) fn can_buffer(&self) -> bool {
        self.stays && self.file.overwrites_in_place()
    }
}

/// A segment's size, end offset and timestamps.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SegmentExtent {
    pub(crate) size: u64,
    pub(crate) end: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) first_timestamp: Option<i64>,
}

impl Segment {
    /// Creates an empty segment file. The caller syncs the directory.
    pub(crate) fn create(
        storage: &Arc<dyn Storage>,
        dir: &Path,
        base: u64,
        index_interval: u32,
    ) -> io::Result<Self> {
        let segment = Self::at(storage, dir, base, index_interval);
        storage.create_file(&segment.path)?;
        Ok(segment)
    }

    /// A handle for an existing file. It counts as empty until its extent is set.
    pub(crate) fn at(
        storage: &Arc<dyn Storage>,
        dir: &Path,
        base: u64,
        index_interval: u32,
    ) -> Self {
        Self {
            base,
            path: join(dir, &file_name(base, LOG_SUFFIX)),
            storage: storage.clone(),
            file: Mutex::default(),
            index: Index::new(storage, dir, base, index_interval),
            size: AtomicU64::new(0),
            end: AtomicU64::new(base),
            max_timestamp: AtomicI64::new(-1),
            first_timestamp: AtomicI64::new(i64::MIN),
            sealed: AtomicBool::new(false),
            dropped: AtomicBool::new(false),
            found_size: AtomicU64::new(0),
            deleted_end: AtomicU64::new(0),
            prepared_end: AtomicU64::new(0),
            preparing: Mutex::new(()),
            stale_end: AtomicU64::new(0),
            checked: Mutex::default(),
            synced_size: AtomicU64::new(0),
            overlapped_size: AtomicU64::new(0),
            evicted_end: AtomicU64::new(0),
            sync_failed: Mutex::default(),
        }
    }

    pub(crate) fn base(&self) -> u64 {
        self.base
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Bytes of whole batches in the file: what a reader may look at.
    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// Offset after the last batch.
    pub(crate) fn end(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Greatest timestamp in the segment; -1 if there is none.
    pub(crate) fn max_timestamp(&self) -> i64 {
        self.max_timestamp.load(Ordering::Acquire)
    }

    /// Greatest timestamp of the first batch.
    pub(crate) fn first_timestamp(&self) -> Option<i64> {
        Some(self.first_timestamp.load(Ordering::Acquire)).filter(|t| *t != i64::MIN)
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed.load(Ordering::Acquire)
    }

    pub(crate) fn set_sealed(&self, sealed: bool) {
        self.sealed.store(sealed, Ordering::Release);
    }

    /// Marks the segment as removed from the log.
    pub(crate) fn note_dropped(&self) {
        self.dropped.store(true, Ordering::Release);
    }

    /// Ignores the error of a job whose segment has been dropped in the meantime.
    pub(crate) fn ignore_if_dropped(&self, result: LogResult<()>) -> LogResult<()> {
        if self.dropped.load(Ordering::Acquire) { Ok(()) } else { result }
    }

    /// Batches that begin before this position were found on the disk, not written since.
    pub(crate) fn found_size(&self) -> u64 {
        self.found_size.load(Ordering::Acquire)
    }

    pub(crate) fn prepared_end(&self) -> u64 {
        self.prepared_end.load(Ordering::Acquire)
    }

    /// Where the old bytes after the prepared space end, if there are any.
    pub(crate) fn stale_end(&self) -> Option<u64> {
        Some(self.stale_end.load(Ordering::Acquire)).filter(|end| *end > self.prepared_end())
    }

    /// The file, to be read. It stays open if there are descriptors to spare.
    pub(crate) fn file(&self) -> io::Result<Arc<dyn File>> {
        Ok(self.buffered_file()?)
    }

    /// Like `file`, with access to the buffer, for a reader that avoids copies.
    pub(crate) fn buffered_file(&self) -> io::Result<Arc<BufferedFile>> {
        Ok(self.open(Access::ReadOnly)?.file)
    }

    /// The file if it is kept open. Only such a file can have buffered batches.
    pub(crate) fn kept_file(&self) -> Option<Arc<BufferedFile>> {
        lock(&self.file).kept.clone()
    }

    fn open(&self, access: Access) -> io::Result<Opened> {
        let mut open = lock(&self.file);
        let file = match open.used.as_ref().and_then(Weak::upgrade) {
            Some(file) => file,
            None => {
                let file = self.storage.open_file(&self.path, Access::ReadWrite)?;
                let file = Arc::new(BufferedFile::new(file));
                open.used = Some(Arc::downgrade(&file));
                file
            }
        };
        if open.kept.is_none() && access == Access::ReadWrite {
            let stays = file.keep(Stay::ForWrites);
            open.until_synced = !stays && file.keep(Stay::ForSync);
            open.kept = (stays || open.until_synced).then(|| file.clone());
            open.cached = CachedFile::default();
        } else if open.kept.is_none() && open.cached.get().is_none() {
            open.cached = CachedFile::new(file.clone(), Stay::ForReads);
        }
        Ok(Opened { file, stays: open.kept.is_some() })
    }

    /// Finishes writing. Only a descriptor that was open during a write reliably reports its loss,
    /// so a file that will not stay open until the next sync is synced now.
    ///
    /// # Errors
    /// The sync failed, which is fatal.
    pub(crate) fn leave(&self, opened: &Opened) -> io::Result<()> {
        if opened.stays { Ok(()) } else { self.sync_file(&*opened.file) }
    }

    /// Keeps the current data and index files open, so that readers still use them after their
    /// paths are replaced.
    pub(crate) fn pin(&self) -> io::Result<()> {
        let file = self.buffered_file()?;
        lock(&self.file).kept = Some(file);
        self.index.pin()
    }

    /// Initializes a sealed segment from a file that this process has written and synced.
    pub(crate) fn adopt(&self, extent: SegmentExtent) {
        assert_eq!(self.size(), 0, "the segment is not empty");
        self.set_extent(extent, extent.size);
        self.found_size.store(0, Ordering::Release);
        self.synced_size.store(extent.size, Ordering::Relaxed);
        self.set_sealed(true);
    }

    /// Closes the file until its next use. It must be fully synced.
    pub(crate) fn close(&self) {
        let synced_size = self.synced_size().max(self.found_size());
        assert!(self.size() <= synced_size, "closing a file with unsynced writes");
        let mut open = lock(&self.file);
        (open.kept, open.cached) = (None, CachedFile::default());
    }

    /// Closes the file once it is idle, or now if descriptors are scarce.
    pub(crate) fn close_when_idle(&self) {
        let mut open = lock(&self.file);
        if let Some(file) = open.kept.take() {
            open.cached = CachedFile::new(file, Stay::BetweenWrites);
        }
    }

    /// Whether the file is open only until all that was written is synced.
    pub(crate) fn is_open_until_synced(&self) -> bool {
        let open = lock(&self.file);
        open.until_synced && open.kept.is_some()
    }

    /// Sets the extent after recovery or truncation. Bytes from `extent.size` to `file_size` count
    /// as unprepared, regardless of their content.
    pub(crate) fn set_extent(&self, extent: SegmentExtent, file_size: u64) {
        assert!(extent.end >= self.base, "segment end before its base");
        assert!(!self.is_sealed(), "changing a sealed segment");
        let _preparing = lock(&self.preparing);
        self.max_timestamp.store(extent.max_timestamp, Ordering::Release);
        self.first_timestamp.store(extent.first_timestamp.unwrap_or(i64::MIN), Ordering::Release);
        self.found_size.store(extent.size, Ordering::Release);
        self.prepared_end.store(extent.size, Ordering::Release);
        self.stale_end.store(file_size, Ordering::Release);
        self.size.store(extent.size, Ordering::Release);
        self.end.store(extent.end, Ordering::Release);
    }

    /// Opens the file for writing, and ensures that `[size, size + needed)` plus one batch header
    /// is zeroed or beyond the file's old content. Also returns true if the space had not been
    /// prepared in advance.
    ///
    /// The extra header prevents recovery from reading a stale batch as the new one's successor.
    pub(crate) fn reserve(&self, needed: u64) -> io::Result<(Opened, bool)> {
        assert!(!self.is_sealed(), "append to a sealed segment");
        let opened = self.open(Access::ReadWrite)?;
        let target = self.size() + needed + HEADER_SIZE as u64;
        if self.prepared_end() >= target {
            return Ok((opened, false));
        }
        let _preparing = lock(&self.preparing);
        let from = self.prepared_end();
        if from >= target {
            return Ok((opened, false));
        }
        // Without stale bytes, zeroing would only make the device write everything twice.
        let stale_end = self.stale_end.load(Ordering::Acquire);
        if from < stale_end {
            let target = target.max(stale_end.min(from + WIPE_SIZE)).next_multiple_of(PREPARE_UNIT);
            // The caller is the writer, so no append is in progress.
            self.zero_ahead(&opened, from..target, self.size() == self.found_size())?;
            self.sync_file(&*opened.file)?;
            self.prepared_end.store(target, Ordering::Release);
        }
        Ok((opened, true))
    }

    /// Retention dates the last append by the file's time, so a startup must not renew that. It is
    /// kept only if `is_idle`: nothing was appended since the startup, nor can be meanwhile.
    fn zero_ahead(&self, opened: &Opened, range: Range<u64>, is_idle: bool) -> io::Result<()> {
        let appended_ms = is_idle.then(|| self.storage.modified_ms(self.path()));
        opened.file.zero(range)?;
        if let Some(Ok(Some(time_ms))) = appended_ms {
            // After a failure the segment only stays longer.
            let _ = self.storage.set_modified_ms(self.path(), time_ms);
        }
        Ok(())
    }

    /// Zero-fills up to `target` in a background job. The writer may run between chunks. A chunk
    /// that overwrites stale bytes is synced before it counts as prepared; the others become
    /// durable with the next sync.
    pub(crate) fn prepare(&self, target: u64) -> io::Result<()> {
        assert!(target.is_multiple_of(PREPARE_UNIT), "space is prepared in whole units");
        if self.is_sealed() {
            return Ok(());
        }
        let opened = self.open(Access::ReadWrite)?;
        loop {
            let chunk = {
                let _preparing = lock(&self.preparing);
                let from = self.prepared_end();
                if from >= target || self.is_sealed() {
                    return self.leave(&opened);
                }
                assert!(from >= self.size(), "zeroing would overwrite a batch");
                let chunk = from..target.min(from + PREPARE_CHUNK_SIZE);
                let is_stale = chunk.start < self.stale_end.load(Ordering::Acquire);
                // While stale bytes follow the last batch, an append waits for the lock.
                self.zero_ahead(&opened, chunk.clone(), is_stale && from == self.size())?;
                if !is_stale {
                    self.prepared_end.store(chunk.end, Ordering::Release);
                    continue;
                }
                chunk
            };
            self.sync_file(&*opened.file)?;
            let _preparing = lock(&self.preparing);
            // Discard this chunk if a truncation has lowered the prepared end in the meantime.
            if self.prepared_end() >= chunk.start {
                self.prepared_end.fetch_max(chunk.end, Ordering::AcqRel);
            }
        }
    }

    /// Writes batches after the last one, in the space that was [reserved](Self::reserve). They are
    /// invisible until [`publish`](Self::publish). Of the first batch's records, `ahead` bytes are
    /// [there already](Self::write_ahead).
    pub(crate) fn write(
        &self,
        opened: &Opened,
        mut batches: &[Batch],
        ahead: usize,
    ) -> io::Result<()> {
        let mut position = self.size();
        let end = position + batches.iter().map(|batch| batch.size() as u64).sum::<u64>();
        // Prevent a background job from zeroing the range that is being written.
        let _preparing = (end > self.prepared_end()).then(|| lock(&self.preparing));
        let (prepared_end, stale_end) =
            (self.prepared_end(), self.stale_end.load(Ordering::Acquire));
        let is_prepared = end + HEADER_SIZE as u64 <= prepared_end;
        assert!(is_prepared || stale_end <= prepared_end, "stale bytes may follow the new batch");
        if ahead > 0
            && let Some((first, rest)) = batches.split_first()
        {
            let [header, body] = first.parts();
            let from = position + (HEADER_SIZE + ahead) as u64;
            assert!(from <= self.prepared_end(), "staged bytes may have been zeroed");
            opened.file.write_at(&[IoSlice::new(&body[ahead..])], from)?;
            opened.file.write_at(&[header], position)?;
            position += first.size() as u64;
            batches = rest;
        }
        for some in batches.chunks(WRITE_BATCH_COUNT) {
            let parts: SmallVec<_, 8> = some.iter().flat_map(Batch::parts).collect();
            opened.file.write_at(&parts, position)?;
            position += some.iter().map(|b| b.size() as u64).sum::<u64>();
        }
        assert_eq!(position, end, "the write ended at the wrong position");
        self.prepared_end.fetch_max(end, Ordering::AcqRel);
        Ok(())
    }

    /// Like [`write`](Self::write), but only [buffers](BufferedFile) the batches. Their space is
    /// allocated now, up to a multiple of `step`, so that neither the buffer's write nor a replay
    /// of the WAL can find the disk full.
    pub(crate) fn buffer(&self, opened: &Opened, batches: &[Batch], step: u64) -> io::Result<()> {
        assert!(opened.can_buffer(), "this file cannot buffer batches");
        let size = batches.iter().map(|batch| batch.size() as u64).sum::<u64>();
        let needed_end = self.size() + size + HEADER_SIZE as u64;
        if needed_end > self.prepared_end() {
            match self.allocate(opened, needed_end.next_multiple_of(step)) {
                // Allocate the minimum, because this append may be needed to delete a topic.
                Err(error) if is_resource_exhausted(&error) => {
                    self.allocate(opened, needed_end.next_multiple_of(PREPARE_UNIT))
                }
                allocated => allocated,
            }?;
        }
        opened.file.buffer(batches, self.size());
        Ok(())
    }

    fn allocate(&self, opened: &Opened, end: u64) -> io::Result<()> {
        let _preparing = lock(&self.preparing);
        let from = self.prepared_end();
        if from < end {
            let stale_end = self.stale_end.load(Ordering::Acquire);
            assert!(stale_end <= from, "stale bytes may follow the new batch");
            opened.file.allocate(from..end)?;
            self.prepared_end.store(end, Ordering::Release);
        }
        Ok(())
    }

    /// Writes a piece of the next batch's records, at byte `at` of its body.
    pub(crate) fn write_ahead(&self, opened: &Opened, piece: &[u8], at: u64) -> io::Result<()> {
        let _preparing = lock(&self.preparing);
        let from = self.size() + HEADER_SIZE as u64 + at;
        let end = from + piece.len() as u64;
        // The piece counts as stale bytes until the batch is appended.
        self.stale_end.fetch_max(end, Ordering::AcqRel);
        self.prepared_end.fetch_max(end, Ordering::AcqRel);
        opened.file.write_at(&[IoSlice::new(piece)], from)
    }

    /// Discards the staged bytes by marking their space as unprepared.
    pub(crate) fn forget_ahead(&self) {
        let _preparing = lock(&self.preparing);
        self.prepared_end.store(self.size(), Ordering::Release);
    }

    /// Makes written batches visible and indexes them.
    pub(crate) fn publish(&self, batches: &[Batch]) {
        let mut size = self.size();
        for batch in batches {
            let header = batch.header();
            assert_eq!(header.base_offset(), self.end(), "batches are contiguous");
            self.index.note(header.base_offset(), size, self.max_timestamp());
            self.first_timestamp
                .compare_exchange(
                    i64::MIN,
                    header.max_timestamp(),
                    Ordering::AcqRel,
                    Ordering::Acquire,
                )
                .ok();
            self.max_timestamp.fetch_max(header.max_timestamp(), Ordering::AcqRel);
            size += batch.size() as u64;
            self.end.store(header.end_offset(), Ordering::Release);
        }
        assert!(size <= self.prepared_end(), "publishing unwritten batches");
        self.size.store(size, Ordering::Release);
    }

    /// Writes over corrupt bytes, and makes that durable.
    pub(crate) fn overwrite(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        let opened = self.open(Access::ReadWrite)?;
        patch(&*self.storage, &self.path, || {
            opened.file.write_at(&[IoSlice::new(bytes)], position)?;
            self.sync_file(&*opened.file)
        })
    }

    /// Zeroes the range, as far as the file goes, and makes that durable.
    pub(crate) fn wipe(&self, range: Range<u64>) -> io::Result<()> {
        self.wipe_in(&self.open(Access::ReadWrite)?, range)
    }

    /// Like `wipe`, for a file that is already open.
    pub(crate) fn wipe_in(&self, opened: &Opened, range: Range<u64>) -> io::Result<()> {
        assert!(range.start >= self.size(), "zeroing a visible batch");
        let range = range.start..range.end.min(opened.file.size());
        if !range.is_empty() && !is_planted(PlantedBug::CutNotZeroed) {
            // Recovery takes zeros for a clean end, even if only the page cache has them. So the
            // header is invalid until the batches are durably gone, and recovery wipes them again.
            let _preparing = lock(&self.preparing);
            opened.file.write_at(&[IoSlice::new(&[0xff])], range.start)?;
            opened.file.zero(range.start + 1..range.end)?;
            self.sync_file(&*opened.file)?;
            opened.file.zero(range.start..range.start + 1)?;
        }
        self.sync_file(&*opened.file)
    }

    /// Size at the last sync: pages before it are clean.
    pub(crate) fn synced_size(&self) -> u64 {
        self.synced_size.load(Ordering::Relaxed)
    }

    /// Whether the bytes from `position` on were written after the last sync, and so are cached.
    pub(crate) fn is_unsynced(&self, position: u64) -> bool {
        let overlapped_size = self.overlapped_size.load(Ordering::Relaxed);
        position >= self.synced_size().max(self.found_size()).max(overlapped_size)
    }

    /// End of the range that [`Segment::evict`] has evicted.
    pub(crate) fn evicted_end(&self) -> u64 {
        self.evicted_end.load(Ordering::Relaxed)
    }

    /// Evicts the bytes before `end` from the page cache.
    pub(crate) fn evict(&self, end: u64) -> io::Result<()> {
        assert!(end >= self.evicted_end(), "the evicted end decreased");
        self.file()?.evict(self.evicted_end()..end);
        self.evicted_end.store(end, Ordering::Relaxed);
        Ok(())
    }
}
