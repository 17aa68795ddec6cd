//! Journal errors.

use std::io;
use std::sync::Arc;

use crate::identity::Identity;
use crate::key::PartitionKey;

/// Why a submission did not become durable.
#[derive(Clone, Debug, thiserror::Error)]
pub enum JournalError {
    /// A write or sync failed. This is fatal: pending submissions may or may not be on the device,
    /// later ones are rejected, and the process has to exit.
    #[error("the journal failed and accepts no more writes: {0}")]
    Failed(Arc<io::Error>),
    /// There was no space for the submission. Nothing was written; later submissions may succeed.
    #[error("no disk space for the journal to grow")]
    DiskFull,
    /// The submission does not fit a frame. Nothing was written.
    #[error("a journal write of {size} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// Encoded size of the records.
        size: usize,
        /// The maximum size.
        limit: usize,
    },
    /// A promise or incarnation number would decrease: a bug in the caller. Nothing was written.
    #[error("a journal record would revert an earlier one{}", match .key {
        Some(key) => format!(" of partition {key}"),
        None => String::new(),
    })]
    Regression {
        /// The partition of the promise.
        key: Option<PartitionKey>,
    },
    /// The journal was closed before.
    #[error("the journal is closed")]
    Closed,
}

/// Why a journal could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum JournalOpenError {
    /// The storage reported an error.
    #[error("journal: {0}")]
    Io(#[from] io::Error),
    /// Neither copy of the header is intact.
    #[error("not a journal, or its header is corrupt")]
    BadHeader,
    /// A newer build wrote it.
    #[error(
        "the journal has format {found}, but this release reads only up to {supported}; use a \
         newer release"
    )]
    NewerFormat {
        /// The file's format.
        found: u32,
        /// The newest that this build reads.
        supported: u32,
    },
    /// Another node wrote it.
    #[error("the journal belongs to {found}, not to {expected}")]
    Foreign {
        /// The identity in the file.
        found: Identity,
        /// The identity of the broker that opens it.
        expected: Identity,
    },
    /// Synced data is corrupt or missing. Continuing without a persisted promise could lose
    /// acknowledged records on other nodes, so the journal is not opened.
    #[error(
        "the journal is corrupt at byte {position}: {reason}; this broker's persisted promises are \
         lost. Restore the file, or replace the broker with an empty data directory"
    )]
    Corrupt {
        /// Where the corruption begins.
        position: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// The file exceeds the maximum journal size.
    #[error("the journal has {0} bytes, more than its maximum size")]
    TooLong(u64),
    /// The new incarnation record could not be written.
    #[error(transparent)]
    Write(#[from] JournalError),
    /// The journal's thread did not start.
    #[error("cannot start the journal's thread: {0}")]
    Thread(io::Error),
}
