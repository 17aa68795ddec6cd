//! Memory and mappings.

use std::fs;
use std::ops::Range;
use std::sync::Mutex;

use memmap2::{Advice, MmapMut};
use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

use super::processes::number_after;

/// The size of the machine's RAM.
pub fn ram_size() -> Option<u64> {
    number_after(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:")?.checked_mul(1024)
}

/// The most mappings that a process may have, if there is a known limit.
pub fn max_mapping_count() -> Option<usize> {
    fs::read_to_string("/proc/sys/vm/max_map_count").ok()?.trim().parse().ok()
}

/// Brings all pages that hold `bytes`, a slice of a mapping, into memory and into the page tables.
/// `false` if some cannot be read, where touching them would end the process, or if the system
/// (Linux before 5.14) does not do that.
#[expect(unsafe_code, reason = "the slice's owner is not known here")]
pub fn populate(bytes: &[u8]) -> bool {
    let misaligned = bytes.as_ptr() as usize % rustix::param::page_size();
    let start = bytes.as_ptr().wrapping_sub(misaligned).cast_mut().cast();
    // SAFETY: this advice changes no memory, and fails for addresses that are not mapped.
    let status =
        unsafe { libc::madvise(start, bytes.len() + misaligned, libc::MADV_POPULATE_READ) };
    status == 0
}

/// Makes an aligned and unused range of a mapping one transparent huge page, if the system can.
/// The range's content is then arbitrary.
pub fn use_huge_page(map: &mut MmapMut, range: Range<usize>) {
    static ALLOWING: Mutex<()> = Mutex::new(());
    // If any of these calls fails, the memory has ordinary pages.
    let _ = map.advise_range(Advice::HugePage, range.start, range.len());
    // The allocator disables huge pages for the process. The setting applies at the first write.
    let _allowing = ALLOWING.lock();
    let were_off = transparent_huge_pages_are_disabled() == Ok(true);
    let _ = disable_transparent_huge_pages(false);
    map[range.start] = 1;
    let _ = disable_transparent_huge_pages(were_off);
}
