//! Memory and mappings.

use std::ops::Range;

use memmap2::MmapMut;

use super::processes::{output_of, sysctl};

/// The size of the machine's RAM.
pub fn ram_size() -> Option<u64> {
    sysctl("hw.memsize").or_else(|| {
        let page_count: u64 = output_of("getconf", &["_PHYS_PAGES"])?.trim().parse().ok()?;
        page_count.checked_mul(rustix::param::page_size() as u64)
    })
}

/// `None`: no limit is known.
pub fn max_mapping_count() -> Option<usize> {
    None
}

/// Returns false: the pages are read when they are first used.
pub fn populate(_: &[u8]) -> bool {
    false
}

/// Does nothing: the range has ordinary pages.
pub fn use_huge_page(_: &mut MmapMut, _: Range<usize>) {}
