//! Errors shared by several modules of this package.

use std::io;

use rustix::io::Errno;

/// Whether the error reports a lack of disk space, quota, file descriptors or memory. Unlike other
/// write failures, these are temporary and recoverable.
#[must_use]
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    matches!(error.kind(), Kind::StorageFull | Kind::QuotaExceeded | Kind::OutOfMemory)
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Why a lock was not taken.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error("{}", match .holder {
        Some(pid) => format!("in use by process {pid}"),
        None => "in use by another process".to_owned(),
    })]
    Held {
        /// Process id that the holder wrote into the lock file, if it did.
        holder: Option<u32>,
    },
    /// The lock file could not be opened or locked.
    #[error(transparent)]
    Io(#[from] io::Error),
}
