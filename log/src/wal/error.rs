//! Errors of WAL recovery and replay.

use std::io;
use std::path::PathBuf;

use crate::journal::JournalError;
use crate::log_error::LogError;

/// Why the WAL could not be replayed into the logs. Startup fails with this error.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// The storage reported an error.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A newer build wrote it.
    #[error(
        "{} has format {found}, but this release reads only up to {supported}; use a newer release",
        .path.display()
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest that this build reads.
        supported: u32,
    },
    /// Synced data is corrupt, and the affected partitions are unknown. Continuing could silently
    /// lose acknowledged records.
    #[error(
        "{} is corrupt at byte {position}: {reason}; acknowledged records are lost. Restore the \
         file. Otherwise delete the shared WAL (the files in carrier/), or replace the broker with \
         an empty data directory",
        .path.display()
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Where the corruption begins.
        position: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// The file exceeds the maximum WAL file size.
    #[error("{} has {size} bytes, more than the maximum size of a WAL file", .path.display())]
    TooLong {
        /// The file.
        path: PathBuf,
        /// Its size in bytes.
        size: u64,
    },
    /// Opening, appending to or syncing a log failed.
    #[error("cannot replay the shared WAL into a partition: {0}")]
    Log(#[from] LogError),
    /// Writing the durability marks to the journal failed.
    #[error("cannot write durability marks after replaying the shared WAL: {0}")]
    Journal(#[from] JournalError),
}
