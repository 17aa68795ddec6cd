//! Files and directories.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::{env, io};

use crate::EntryKind;

/// The entries of a directory, in any order. Bytes of a name that are not UTF-8 are replaced.
pub fn list(path: &Path) -> io::Result<Vec<(String, EntryKind)>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let kind = match entry.metadata() {
            Ok(metadata) if metadata.is_file() => EntryKind::File { size: metadata.len() },
            Ok(metadata) if metadata.is_dir() => EntryKind::Directory,
            Ok(_) => EntryKind::Other,
            // It was removed since the directory was read.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        entries.push((entry.file_name().to_string_lossy().into_owned(), kind));
    }
    Ok(entries)
}

/// The length of a file, or `None` if it is not a regular one.
pub fn regular_file_size(file: &File) -> io::Result<Option<u64>> {
    file.metadata().map(|metadata| metadata.is_file().then_some(metadata.len()))
}

/// False, because APFS copies a block when it is overwritten.
pub fn overwrites_in_place(_: &File) -> bool {
    false
}

/// Returns false, so the caller writes zeros. On macOS, rustix's `fallocate` truncates a file that
/// is longer than the range.
pub fn allocate(_: &File, _: Range<u64>) -> io::Result<bool> {
    Ok(false)
}

/// Does nothing: the zeros keep their disk space until the file is deleted.
pub fn release(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Does nothing: the system's own read-ahead remains.
pub fn prefetch(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Does nothing. So after a failed sync, a read may return bytes that are not on the disk.
pub fn evict(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

/// Does nothing: the next sync does all the work.
pub fn start_writeback(_: &File) {}

/// Returns `Unsupported`.
pub fn reopen_direct(_: &File) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns `Unsupported`.
pub fn is_sole_user(_: &File) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A new file without a name, which ends with its last descriptor.
pub fn anonymous_file() -> io::Result<File> {
    let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let path = env::temp_dir().join(format!("synod-{random:016x}"));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
