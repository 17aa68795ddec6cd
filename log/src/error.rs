//! Errors that more than one part of this package speaks of.

pub use crate::deprecated::in_error::*;
use std::io;

use rustix::io::Errno;

/// Whether the error says that there is no more of something for now: space on the device or of
/// the user's quota, open files, memory. An ordinary condition that passes, unlike every other
/// failed write.
#[must_use]
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    matches!(error.kind(), Kind::StorageFull | Kind::QuotaExceeded | Kind::OutOfMemory)
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Why a lock was not taken.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Somebody else holds it.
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
