//! Read-only file mappings, huge pages, and one allocator setting.
#![expect(unsafe_code, reason = "mapping a file is unsafe by nature; all of it is in this module")]

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::{fs, io, slice};

use bytes::Bytes;
use memmap2::{MmapOptions, MmapRaw};
use rustix::io::Errno;

/// Pages that one system call of [`is_resident`] looks at.
const RESIDENCY_PAGE_COUNT: usize = 1024;

/// How far the mapping of a file that has grown reaches beyond its end. A new mapping for each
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
static COUNT_LIMIT: LazyLock<usize> =
    LazyLock::new(|| synod_system::max_mapping_count().unwrap_or(1 << 16) / 2);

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
        count.try_update(Ordering::Relaxed, Ordering::Relaxed, increment).ok()?;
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
        // Only an aligned part of this is used, and the rest takes no memory.
        let mut map = MmapOptions::new().len(2 * Self::SIZE).map_anon()?;
        let start = map.as_ptr().addr().wrapping_neg() % Self::SIZE;
        synod_system::use_huge_page(&mut map, start..start + Self::SIZE);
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
