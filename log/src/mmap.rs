//! The workspace's only `unsafe` system calls: read-only file mappings, file leases, huge pages,
//! writeback, and one allocator setting.
#![expect(unsafe_code, reason = "mapping a file is unsafe by nature; all of it is in this module")]

use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::{fs, io, slice};

use bytes::Bytes;
use memmap2::{Advice, MmapOptions, MmapRaw};
use rustix::io::Errno;
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// Pages that one system call of [`is_resident`] looks at.
const RESIDENCY_PAGE_COUNT: usize = 1024;

/// `F_SETSIG` of `fcntl(2)`.
const SET_SIGNAL: libc::c_int = 10;

/// How far the mapping of a file that has grown reaches beyond its end. A new mapping forevery
/// append would interrupt all cores to flush their TLBs. A much longer one would keep the pages
/// that were read in the resident memory of the process.
const GROWTH_SIZE: usize = 4 << 20;

/// The mapped beginning of a file. What is written to the file through its descriptor is visible.
#[derive(Debug, Default)]
pub(crate) struct Map {
    mapping: Option<Arc<Mapping>>,
    bytes: Bytes,
}

impl Map {
    /// Slices of this share the mapping, which ends with the last of them.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Covers the first `size` bytes of the file, which is the same one in every call.
    ///
    /// The file must have at least `size` bytes and must not shrink below that while the mapping
    /// lives: touching a page beyond the end kills the process. `OsFile` keeps both promises.
    ///
    /// # Errors
    /// Any IO error, and `ENOMEM` when this process has enough mappings.
    pub(crate) fn extend(&mut self, file: &fs::File, size: usize) -> io::Result<()> {
        if size <= self.bytes.len() {
            return Ok(());
        }
        let mapping = match &self.mapping {
            Some(mapping) if size <= mapping.map.len() => mapping.clone(),
            Some(_) => Mapping::new(file, size.saturating_add(GROWTH_SIZE))?,
            None => Mapping::new(file, size)?,
        };
        self.mapping = Some(mapping.clone());
        self.bytes = Bytes::from_owner(Prefix { mapping, size });
        Ok(())
    }
}

/// Number of file mappings in this process.
static COUNT: AtomicUsize = AtomicUsize::new(0);

/// Limit on file mappings: half of `vm.max_map_count`. The heap and thread stacks need mappings
/// too, and the process aborts if it cannot get those.
static COUNT_LIMIT: LazyLock<usize> = LazyLock::new(|| {
    let limit = fs::read_to_string("/proc/sys/vm/max_map_count").ok();
    limit.and_then(|limit| limit.trim().parse().ok()).unwrap_or(1 << 16) / 2
});

#[derive(Debug)]
struct Mapping {
    map: MmapRaw,
    _place: Place<'static>,
}

impl Mapping {
    fn new(file: &fs::File, size: usize) -> io::Result<Arc<Mapping>> {
        let place = Place::take(&COUNT, *COUNT_LIMIT).ok_or(Errno::NOMEM)?;
        let map = MmapOptions::new().len(size).map_raw_read_only(file)?;
        Ok(Arc::new(Mapping { map, _place: place }))
    }
}

/// The part of a mapping that lies inside its file.
struct Prefix {
    mapping: Arc<Mapping>,
    size: usize,
}

impl AsRef<[u8]> for Prefix {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the mapping is readable and lives as long as `self`. `Map::extend` keeps `size`
        // inside it, and its caller inside the file. The bytes may change under a reader: the one
        // owner of the file overwrites a range (to append, or to wipe what a truncation cut) while
        // an older slice of it may be alive. Nothing here or in the callers makes memory safety
        // depend on the content: slices are copied to a socket or parsed with bounds checks, and
        // each batch carries a checksum.
        unsafe { slice::from_raw_parts(self.mapping.map.as_ptr(), self.size) }
    }
}

/// A permit from a bounded counter, released on drop.
#[derive(Debug)]
struct Place<'a>(&'a AtomicUsize);

impl Place<'_> {
    fn take(count: &AtomicUsize, limit: usize) -> Option<Place<'_>> {
        let increment = |taken| (taken < limit).then_some(taken + 1);
        count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, increment).ok()?;
        Some(Place(count))
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Memory that is filled from front to back, while the parts that are filled are already shared.
/// It is one transparent huge page if the system provides one.
#[derive(Debug)]
pub(crate) struct HugePage {
    map: Arc<MmapRaw>,
    /// The range that no [`Part`] refers to.
    free: Range<usize>,
}

/// Bytes of a [`HugePage`] that do not change any more.
struct Part {
    map: Arc<MmapRaw>,
    range: Range<usize>,
}

impl HugePage {
    pub(crate) const SIZE: usize = 2 << 20;

    pub(crate) fn new() -> io::Result<HugePage> {
        static ALLOWING: Mutex<()> = Mutex::new(());
        // Only an aligned part of this is used, and the rest takes no memory.
        let mut map = MmapOptions::new().len(2 * Self::SIZE).map_anon()?;
        let start = map.as_ptr().addr().wrapping_neg() % Self::SIZE;
        // If any of these calls fails, the memory has ordinary pages.
        let _ = map.advise_range(Advice::HugePage, start, Self::SIZE);
        // The allocator disables huge pages for the process. The setting applies at the first
        // write.
        let _allowing = ALLOWING.lock();
        let were_off = transparent_huge_pages_are_disabled() == Ok(true);
        let _ = disable_transparent_huge_pages(false);
        map[start] = 1;
        let _ = disable_transparent_huge_pages(were_off);
        Ok(HugePage { map: Arc::new(map.into()), free: start..start + Self::SIZE })
    }

    pub(crate) fn free_size(&self) -> usize {
        self.free.len()
    }

    /// Makes the whole page free, unless a part of it is still in use.
    pub(crate) fn try_clear(&mut self) -> bool {
        let is_unused = Arc::get_mut(&mut self.map).is_some();
        if is_unused {
            self.free.start = self.free.end - Self::SIZE;
        }
        is_unused
    }

    /// Passes the free bytes, which are not zeroed, to `write`, and returns as many as it reports
    /// written. The next part begins at a multiple of `alignment`.
    pub(crate) fn fill(
        &mut self,
        alignment: usize,
        write: impl FnOnce(&mut [u8]) -> usize,
    ) -> Bytes {
        let Range { start, end } = self.free;
        // SAFETY: the range lies inside the mapping, which is private, writable and initialized.
        // No `Part` overlaps it, and `&mut self` excludes other calls while the slice lives.
        let free =
            unsafe { slice::from_raw_parts_mut(self.map.as_mut_ptr().add(start), end - start) };
        let size = write(free);
        assert!(size <= end - start, "only free bytes are written");
        self.free.start = end.min(start + size.next_multiple_of(alignment));
        Bytes::from_owner(Part { map: self.map.clone(), range: start..start + size })
    }
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the range lies inside the mapping, which lives as long as `self`. Its page writes
        // to the range again only after it has seen that no `Part` is left.
        unsafe { slice::from_raw_parts(self.map.as_ptr().add(self.range.start), self.range.len()) }
    }
}

/// Whether all pages that hold `bytes`, a slice of a mapping, are in memory. `false` when unknown.
pub fn is_resident(bytes: &[u8]) -> bool {
    bytes.chunks((RESIDENCY_PAGE_COUNT - 1) * rustix::param::page_size()).all(is_chunk_resident)
}

fn is_chunk_resident(bytes: &[u8]) -> bool {
    let page_size = rustix::param::page_size();
    let misaligned = bytes.as_ptr() as usize % page_size;
    let size = (bytes.len() + misaligned).min(RESIDENCY_PAGE_COUNT * page_size);
    let start = bytes.as_ptr().wrapping_sub(misaligned);
    let mut pages = [0u8; RESIDENCY_PAGE_COUNT];
    let page_count = size.div_ceil(page_size);
    assert!(page_count <= pages.len(), "the system writes a byte for each page");
    // SAFETY: `mincore` reads no memory of the range, it only looks at the page tables of it, and
    // fails for addresses that are not mapped. It writes one byte per page of the range, and
    // `pages` holds `RESIDENCY_PAGE_COUNT` of them, to which `size` was cut.
    let status = unsafe { libc::mincore(start.cast_mut().cast(), size, pages.as_mut_ptr().cast()) };
    status == 0 && pages[..page_count].iter().all(|page| page & 1 == 1)
}

/// Brings all pages that hold `bytes`, a slice of a mapping, into memory and into the page tables.
/// `false` if some cannot be read, where touching them would end the process, or if the system
/// (Linux before 5.14) does not do that.
pub fn populate(bytes: &[u8]) -> bool {
    let misaligned = bytes.as_ptr() as usize % rustix::param::page_size();
    let start = bytes.as_ptr().wrapping_sub(misaligned).cast_mut().cast();
    // SAFETY: this advice changes no memory, and fails for addresses that are not mapped.
    let status =
        unsafe { libc::madvise(start, bytes.len() + misaligned, libc::MADV_POPULATE_READ) };
    status == 0
}

/// Disables glibc's fast bins, so that small blocks are coalesced when they are freed. Otherwise
/// the allocating thread later coalesces them all at once, which stalls a shard for 50 ms after
/// another thread has dropped its large map. Call it first in `main`.
#[deprecated(note = "Synod no longer uses it")]
pub fn merge_freed_memory_at_once() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes two numbers, and holds the allocator's lock. Blocks that wait to be
    // merged are still found afterwards.
    unsafe {
        libc::mallopt(libc::M_MXFAST, 0);
    }
}

/// Whether this is the only descriptor of the file, and nothing maps it, in any process. The system
/// grants a write lease on that condition only (`fcntl(2)`, `F_SETLEASE`).
///
/// # Errors
/// `Unsupported` unless the file system is ext4, XFS or Btrfs: on a stacked file system, a mapping
/// belongs to the underlying file and a lease does not detect it. Any other error means that the
/// kernel grants no lease.
pub(crate) fn is_sole_user(file: &fs::File) -> io::Result<bool> {
    let file_system = rustix::fs::fstatfs(file)?.f_type;
    if ![libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC, libc::BTRFS_SUPER_MAGIC]
        .contains(&file_system)
    {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let control = |command: libc::c_int, argument: libc::c_int| {
        // SAFETY: the call takes three numbers and reads and writes no memory of this process.
        match unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // Opening the file while the lease is held raises a signal, which by default terminates the
    // process. SIGURG is ignored instead.
    control(SET_SIGNAL, libc::SIGURG)?;
    match control(libc::F_SETLEASE, libc::F_WRLCK) {
        // Release the lease at once, because holding it would block other opens of the file.
        Ok(()) => control(libc::F_SETLEASE, libc::F_UNLCK).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        Err(error) => Err(error),
    }
}

/// Begins to write a file's dirty pages. The next sync reports the errors of those writes, and does
/// all the work if this call is not supported.
pub(crate) fn start_writeback(file: &fs::File) {
    // SAFETY: the descriptor is open, and the call does not access this process's memory.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_released_on_drop() {
        let count = AtomicUsize::new(0);
        let first = Place::take(&count, 2).expect("free");
        let _second = Place::take(&count, 2).expect("free");
        assert!(Place::take(&count, 2).is_none());
        assert_eq!(count.load(Ordering::Relaxed), 2, "a rejection releases no permit");
        drop(first);
        assert!(Place::take(&count, 2).is_some());
    }
}
