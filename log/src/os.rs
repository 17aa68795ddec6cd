//! The real [`Storage`]: a file system of the operating system.

mod direct;
mod remains;

use std::fs;
use std::io::{self, IoSlice, Read as _};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rustix::io::Errno;

use self::direct::Direct;
use crate::descriptors;
use crate::error::{LockError, is_resource_exhausted};
use crate::mmap;
use crate::storage::{
    Access, Entry, EntryKind, File, Lock, Stay, Storage, ZEROS, check_same_dir, invalid,
};
use crate::waiting;

/// Bytes read at a time where a range cannot be brought into memory by its mapping.
const LOAD_SIZE: usize = 128 * 1024;

/// Parts that the system takes in one vectored write (`IOV_MAX`).
const PARTS_PER_WRITE: usize = 1024;

/// Logs hold records and credentials, so only the owner may read what is created here.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// The operating system's file systems. Paths are taken as they are.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsStorage;

impl Storage for OsStorage {
    fn create_file(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(FILE_MODE)
            .open(path)?;
        Ok(Arc::new(OsFile::new(file)?))
    }

    fn open_file(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let write = access == Access::ReadWrite;
        let file = fs::OpenOptions::new().read(true).write(write).open(path)?;
        Ok(Arc::new(OsFile::new(file)?))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        check_same_dir(from, to)?;
        if fs::symlink_metadata(from)?.is_dir() && self.exists(to)? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        remains::remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::from_iter(synod_system::list(path)?.into_iter().map(entry));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        match fs::symlink_metadata(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        waiting::assert_allowed("a sync");
        let directory = fs::File::open(path)?;
        unless_skipped(|| directory.sync_all()).map_err(io::Error::other)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                return Err(LockError::Held { holder: read_holder(&file) });
            }
            Err(fs::TryLockError::Error(error)) => return Err(error.into()),
        }
        // The process id is only used in an error message, so a failed write is ignored.
        let holder = file
            .set_len(0)
            .and_then(|()| file.write_all_at(format!("{}\n", std::process::id()).as_bytes(), 0));
        if let Err(error) = holder {
            tracing::debug!(
                path = %path.display(), %error,
                "cannot write the process id to the lock file"
            );
        }
        Ok(Box::new(OsLock { _file: file }))
    }

    fn modified_ms(&self, path: &Path) -> io::Result<Option<i64>> {
        let modified = fs::metadata(path)?.modified()?;
        let since = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since.as_millis()).ok())
    }

    fn set_modified_ms(&self, path: &Path, time_ms: i64) -> io::Result<()> {
        let since = std::time::Duration::from_millis(time_ms.try_into().unwrap_or(0));
        fs::File::open(path)?.set_modified(UNIX_EPOCH + since)
    }

    fn free_size(&self, path: &Path) -> io::Result<u64> {
        let device = rustix::fs::statvfs(path)?;
        Ok(device.f_bavail.saturating_mul(device.f_frsize))
    }

    fn total_size(&self, path: &Path) -> Option<u64> {
        let device = rustix::fs::statvfs(path).ok()?;
        Some(device.f_blocks.saturating_mul(device.f_frsize)).filter(|size| *size > 0)
    }
}

fn entry((name, kind): (String, synod_system::EntryKind)) -> Entry {
    match kind {
        synod_system::EntryKind::File { size } => Entry { name, kind: EntryKind::File, size },
        synod_system::EntryKind::Directory => Entry { name, kind: EntryKind::Directory, size: 0 },
        synod_system::EntryKind::Other => Entry { name, kind: EntryKind::Other, size: 0 },
    }
}

/// Reads the process id that the lock's holder noted.
fn read_holder(file: &fs::File) -> Option<u32> {
    let mut text = String::new();
    file.take(16).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

/// Holds an `flock`, which is released when the file is closed or the process exits.
#[derive(Debug)]
struct OsLock {
    _file: fs::File,
}

impl Lock for OsLock {}

/// An open file with a mapping of it that grows as the file does.
#[derive(Debug)]
struct OsFile {
    file: fs::File,
    /// The length known to this handle. It never shrinks or exceeds the real length.
    size: AtomicU64,
    /// One writer changes the length at a time.
    growth: Mutex<()>,
    /// A prefix of the file; made by the first read, and extended when a read passes its end.
    map: RwLock<mmap::Map>,
    /// Set by the first fatal error; every later write and sync is rejected.
    failed: AtomicBool,
    /// Part of the file is unreadable. Accessing it through the mapping would kill the process.
    is_corrupt: AtomicBool,
    /// The file is open only briefly, so reads copy: a mapping is not worth creating, and an
    /// earlier handle may have seen a read error that this one does not know of.
    is_brief: AtomicBool,
    direct: Direct,
}

impl OsFile {
    fn new(file: fs::File) -> io::Result<Self> {
        let size = synod_system::regular_file_size(&file)?;
        Ok(Self {
            size: AtomicU64::new(size.ok_or_else(|| invalid("not a regular file"))?),
            file,
            growth: Mutex::new(()),
            map: RwLock::default(),
            failed: AtomicBool::new(false),
            is_corrupt: AtomicBool::new(false),
            is_brief: AtomicBool::new(false),
            direct: Direct::default(),
        })
    }

    fn refuse_if_failed(&self) -> io::Result<()> {
        if self.failed.load(Ordering::Acquire) {
            return Err(io::Error::other("an earlier write or sync of this file failed"));
        }
        Ok(())
    }

    /// Marks the file as failed on any error other than resource exhaustion.
    fn note<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &result
            && !is_resource_exhausted(error)
        {
            self.failed.store(true, Ordering::Release);
        }
        result
    }

    /// Runs a write that ends at `end`. One that passes the file's end holds the growth lock, and
    /// restores the old length if the disk is full.
    fn write_up_to(&self, end: u64, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.refuse_if_failed()?;
        if end <= self.size() {
            return self.note(write());
        }
        let _growing: MutexGuard<'_, ()> =
            self.growth.lock().unwrap_or_else(PoisonError::into_inner);
        let result = write();
        let size = self.size();
        match &result {
            Ok(()) => self.size.store(size.max(end), Ordering::Release),
            Err(error) if is_resource_exhausted(error) => {
                let mapped = self.map.read().unwrap_or_else(PoisonError::into_inner).bytes().len();
                assert!(mapped as u64 <= size, "truncating a mapped range");
                self.note(self.file.set_len(size))?;
            }
            Err(_) => {}
        }
        self.note(result)
    }

    fn check_range(&self, range: &Range<u64>) -> io::Result<()> {
        if range.start > range.end {
            return Err(invalid("a range that ends before it starts"));
        }
        if range.end > self.size() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// The mapping, if it covers the range.
    fn mapped(&self, range: &Range<u64>) -> Option<Bytes> {
        let map = self.map.read().unwrap_or_else(PoisonError::into_inner);
        let start = usize::try_from(range.start).ok()?;
        let end = usize::try_from(range.end).ok()?;
        (end <= map.bytes().len()).then(|| map.bytes().slice(start..end))
    }

    /// Makes the mapping cover the whole file as it is now.
    fn remap(&self) -> io::Result<()> {
        let mut map = self.map.write().unwrap_or_else(PoisonError::into_inner);
        map.extend(&self.file, usize::try_from(self.size()).map_err(invalid)?)
    }
}

impl File for OsFile {
    fn keep(&self, stay: Stay) -> bool {
        let keeps = descriptors::may_keep_file(&self.file, stay);
        self.is_brief.store(!keeps, Ordering::Release);
        keeps
    }

    fn overwrites_in_place(&self) -> bool {
        synod_system::overwrites_in_place(&self.file)
    }

    fn size(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let size: u64 = parts.iter().map(|part| part.len() as u64).sum();
        let end = position.checked_add(size).ok_or_else(|| invalid("write beyond 2^64"))?;
        WRITTEN_SIZE.fetch_add(size, Ordering::Relaxed);
        self.write_up_to(end, || {
            let mut position = position;
            for some in parts.chunks(PARTS_PER_WRITE) {
                write_all_parts(&self.file, some, position)?;
                position += some.iter().map(|part| part.len() as u64).sum::<u64>();
            }
            assert_eq!(position, end, "the write ended at the wrong position");
            Ok(())
        })
    }

    fn write_direct(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.refuse_if_failed()?;
        let is_inside = position.saturating_add(bytes.len() as u64) <= self.size();
        let is_direct = is_inside && !SKIPS_SYNCS.load(Ordering::Relaxed);
        if is_direct && self.note(self.direct.try_write(&self.file, bytes, position))? {
            WRITTEN_SIZE.fetch_add(bytes.len() as u64, Ordering::Relaxed);
            return Ok(());
        }
        self.write_at(&[IoSlice::new(bytes)], position)
    }

    fn allocate(&self, range: Range<u64>) -> io::Result<()> {
        self.write_up_to(range.end, || match synod_system::allocate(&self.file, range.clone())? {
            true => Ok(()),
            false => write_zeros(&self.file, range),
        })
    }

    fn zero(&self, range: Range<u64>) -> io::Result<()> {
        if range.start > range.end {
            return Err(invalid("a range that ends before it starts"));
        }
        WRITTEN_SIZE.fetch_add(range.end - range.start, Ordering::Relaxed);
        self.write_up_to(range.end, || write_zeros(&self.file, range))
    }

    fn begin_sync(&self) -> io::Result<()> {
        unless_skipped(|| {
            synod_system::start_writeback(&self.file);
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        waiting::assert_allowed("a sync");
        self.refuse_if_failed()?;
        // A full disk during a sync has lost pages that counted as written, so it is fatal too.
        unless_skipped(|| self.file.sync_data()).map_err(|error| {
            self.failed.store(true, Ordering::Release);
            io::Error::other(error)
        })?;
        SYNC_COUNT.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        waiting::assert_checked();
        self.check_range(&range)?;
        if !self.is_corrupt.load(Ordering::Acquire) && !self.is_brief.load(Ordering::Acquire) {
            if let Some(bytes) = self.mapped(&range) {
                return Ok(bytes);
            }
            match self.remap() {
                Ok(()) => return self.mapped(&range).ok_or(io::ErrorKind::UnexpectedEof.into()),
                // A process has a limited number of mappings; a copy serves as well.
                Err(error) => tracing::debug!(
                    %error,
                    "cannot map the file; reading a copy instead"
                ),
            }
        }
        let size = usize::try_from(range.end - range.start).map_err(invalid)?;
        let mut copy = Vec::new();
        copy.try_reserve_exact(size)?;
        copy.resize(size, 0);
        self.read_at(&mut copy, range.start)?;
        Ok(copy.into())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        waiting::assert_checked();
        self.check_range(&(position..position.saturating_add(buffer.len() as u64)))?;
        self.file.read_exact_at(buffer, position)
    }

    fn is_resident(&self, range: Range<u64>) -> bool {
        if self.check_range(&range).is_err() {
            return false;
        }
        if self.mapped(&range).is_none() && self.remap().is_err() {
            return false;
        }
        self.mapped(&range).is_some_and(|bytes| mmap::is_resident(&bytes))
    }

    fn load(&self, range: Range<u64>) -> io::Result<()> {
        waiting::assert_allowed("a cold read");
        if synod_system::populate(&self.read(range.clone())?) {
            return Ok(());
        }
        // Fall back to plain reads, which also return the actual error.
        let mut buffer = vec![0; LOAD_SIZE];
        let mut left = range;
        while !left.is_empty() {
            let size = (left.end - left.start).min(LOAD_SIZE as u64);
            let read = self.read_at(&mut buffer[..size as usize], left.start);
            read.inspect_err(|_| self.is_corrupt.store(true, Ordering::Release))?;
            left.start += size;
        }
        Ok(())
    }

    fn prefetch(&self, range: Range<u64>) {
        log_rejected_advice(synod_system::prefetch(&self.file, range));
    }

    fn evict(&self, range: Range<u64>) {
        log_rejected_advice(synod_system::evict(&self.file, range));
    }

    fn release(&self, range: Range<u64>) {
        if range.start >= range.end || range.end > self.size() {
            return;
        }
        if let Err(error) = synod_system::release(&self.file, range) {
            tracing::trace!(%error, "cannot release a file's unused disk space");
        }
    }
}

static SKIPS_SYNCS: AtomicBool = AtomicBool::new(false);

/// Makes every later sync of this process do nothing. Its data then survives `kill -9`, but not a
/// crash of the machine, so this is only for a cluster that is thrown away.
pub fn skip_syncs() {
    SKIPS_SYNCS.store(true, Ordering::Relaxed);
}

fn unless_skipped(sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    if SKIPS_SYNCS.load(Ordering::Relaxed) { Ok(()) } else { sync() }
}

static SYNC_COUNT: AtomicU64 = AtomicU64::new(0);

/// The syncs of files that this process has completed through [`OsStorage`].
pub fn sync_count() -> u64 {
    SYNC_COUNT.load(Ordering::Relaxed)
}

static WRITTEN_SIZE: AtomicU64 = AtomicU64::new(0);

/// The bytes that this process has written through [`OsStorage`], without preallocation.
pub fn written_size() -> u64 {
    WRITTEN_SIZE.load(Ordering::Relaxed)
}

fn log_rejected_advice(result: io::Result<()>) {
    if let Err(error) = result {
        tracing::trace!(%error, "the kernel rejected advice on a file's access pattern");
    }
}

fn write_zeros(file: &fs::File, mut range: Range<u64>) -> io::Result<()> {
    while !range.is_empty() {
        let size = (range.end - range.start).min(ZEROS.len() as u64);
        file.write_all_at(&ZEROS[..size as usize], range.start)?;
        range.start += size;
    }
    Ok(())
}

/// Writes at most [`PARTS_PER_WRITE`] parts completely, in one call wherever the system lets it.
fn write_all_parts(file: &fs::File, parts: &[IoSlice<'_>], mut position: u64) -> io::Result<()> {
    let total: usize = parts.iter().map(|part| part.len()).sum();
    let mut written = 0;
    while written < total {
        let result = if written == 0 {
            rustix::io::pwritev(file, parts, position)
        } else {
            rustix::io::pwritev(file, &parts_from(parts, written), position)
        };
        match result {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(size) => {
                written += size;
                position += size as u64;
            }
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The parts without their first `skip` bytes.
fn parts_from<'a>(parts: &'a [IoSlice<'_>], mut skip: usize) -> Vec<IoSlice<'a>> {
    let mut rest = Vec::with_capacity(parts.len());
    for part in parts {
        let from = skip.min(part.len());
        skip -= from;
        if from < part.len() {
            rest.push(IoSlice::new(&part[from..]));
        }
    }
    assert_eq!(skip, 0, "skipped more bytes than the parts have");
    rest
}
