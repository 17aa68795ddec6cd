//! Writes that bypass the page cache (`O_DIRECT`), where the system allows them.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::OnceLock;

use crate::descriptors;
use crate::storage::Stay;

/// Required alignment of a direct write's address, size and position.
const ALIGNMENT: usize = 4096;

/// A second descriptor of a file, opened by the first direct write. On the file's own descriptor
/// the flag would also apply to the unaligned writes of other threads.
#[derive(Debug, Default)]
pub(super) struct Direct(OnceLock<Option<fs::File>>);

impl Direct {
    /// False if the bytes have to be written through the page cache instead.
    pub(super) fn try_write(
        &self,
        file: &fs::File,
        bytes: &[u8],
        position: u64,
    ) -> io::Result<bool> {
        let numbers = [bytes.as_ptr().addr() as u64, bytes.len() as u64, position];
        if !numbers.iter().all(|it| it.is_multiple_of(ALIGNMENT as u64)) {
            return Ok(false);
        }
        let Some(direct) = self.0.get_or_init(|| reopen(file)) else { return Ok(false) };
        match direct.write_all_at(bytes, position) {
            // The device needs a larger alignment.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(false),
            written => written.map(|()| true),
        }
    }
}

/// Reopens the file with `O_DIRECT` if its file system overwrites in place. Other file systems
/// emulate direct writes, or are slower with them.
fn reopen(file: &fs::File) -> Option<fs::File> {
    if !synod_system::overwrites_in_place(file) {
        return None;
    }
    synod_system::reopen_direct(file)
        .inspect_err(|error| tracing::debug!(%error, "direct I/O is unavailable for the WAL"))
        .ok()
        .filter(|direct| descriptors::may_keep_file(direct, Stay::ForWrites))
}
