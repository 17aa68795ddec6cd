//! Rewriting bytes that may exist only in the page cache.
//!
//! After a failed sync, Linux keeps the pages that it could not write and marks them clean. The
//! next process reads them, and its syncs succeed without writing them. Eviction is no remedy,
//! because the kernel skips pages that are mapped or part of a larger folio. So recovery writes
//! such bytes over themselves. A crash during that changes no byte that was durable.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;

use crate::planted::{PlantedBug, is_planted};
use crate::storage::{Access, File, Storage};

/// Extension of an empty file that exists beside a segment while that is [patched](patch).
pub(crate) const PATCHING_EXTENSION: &str = "patching";

/// The largest folio on a system with 4 KiB pages.
const CHUNK_SIZE: u64 = 2 << 20;
const SECTOR_SIZE: u64 = 512;

/// Makes the device hold what a read of the range returns. Verify the bytes only afterwards: until
/// then the kernel may drop a page, and read other bytes from the device.
pub(crate) fn rewrite(file: &dyn File, range: Range<u64>) -> io::Result<()> {
    if !is_planted(PlantedBug::PageCacheTrusted) {
        copy_in_place(file, range, CHUNK_SIZE)?;
    }
    file.sync()
}

fn copy_in_place(file: &dyn File, mut range: Range<u64>, unit: u64) -> io::Result<()> {
    let mut buffer = Vec::new();
    while !range.is_empty() {
        let end = range.end.min((range.start + 1).next_multiple_of(unit));
        buffer.resize((end - range.start) as usize, 0);
        match file.read_at(&mut buffer, range.start) {
            Ok(()) => {
                // Eviction makes the file system look up the blocks again. The failed write may
                // have left them marked as unwritten.
                file.evict(range.start / unit * unit..end.next_multiple_of(unit));
                file.write_at(&[IoSlice::new(&buffer)], range.start)?;
            }
            Err(_) if unit > SECTOR_SIZE => copy_in_place(file, range.start..end, SECTOR_SIZE)?,
            // An unreadable sector is not in the page cache.
            Err(_) => {}
        }
        range.start = end;
    }
    Ok(())
}

/// Runs `write_and_sync`, which changes a segment below its durability mark. If that fails or is
/// interrupted, recovery [finishes](finish_patch) it. The marker file is created first, and needs
/// no sync: it matters only for as long as the page cache survives.
pub(crate) fn patch(
    storage: &dyn Storage,
    segment: &Path,
    write_and_sync: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let intent = segment.with_extension(PATCHING_EXTENSION);
    if storage.exists(&intent)? {
        finish_patch(storage, segment)?;
    }
    storage.create_file(&intent)?;
    write_and_sync()?;
    storage.remove_file(&intent)
}

/// Rewrites a segment whose last [`patch`] did not complete.
pub(crate) fn finish_patch(storage: &dyn Storage, segment: &Path) -> io::Result<()> {
    if storage.exists(segment)? {
        let file = storage.open_file(segment, Access::ReadWrite)?;
        rewrite(&*file, 0..file.size())?;
    }
    storage.remove_file(&segment.with_extension(PATCHING_EXTENSION))
}
