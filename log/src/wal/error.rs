//! How batches in the WAL are lost, or cannot be brought to their logs.

use std::io;
use std::path::PathBuf;

use crate::journal::JournalError;
use crate::log_error::LogError;

/// Why what a WAL holds could not be brought to the logs. A start ends with it.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// The storage reported an error.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// What the system says.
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
    /// Something that was synced is corrupt, and nothing is left that says of which partitions it
    /// was. Going on could lose acknowledged records unnoticed.
    #[error(
        "{} is corrupt at byte {position}: {reason}; acknowledged records are lost. Restore the \
         file. Otherwise delete the shared WAL (the files in carrier/), or replace the broker with \
         an empty data directory",
        .path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the corruption begins.
        position: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// The file is longer than any WAL file gets.
    #[error("{} has {size} bytes, more than the maximum size of a WAL file", .path.display())]
    TooLong {
        /// The file.
        path: PathBuf,
        /// Its size in bytes.
        size: u64,
    },
    /// A log could not take its batches.
    #[error("cannot replay the shared WAL into a partition: {0}")]
    Log(#[from] LogError),
    /// The journal could not take the marks.
    #[error("cannot write durability marks after replaying the shared WAL: {0}")]
    Journal(#[from] JournalError),
}
