//! Errors of a partition's log.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::batch::BatchError;
use crate::error::is_resource_exhausted;

/// Why an operation on a [`Log`](crate::Log) or [`LogView`](crate::LogView) failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A resource such as disk space or file descriptors is temporarily exhausted. Nothing was
    /// appended; a later append may succeed.
    #[error("{}: {source}", .path.display())]
    ResourceExhausted {
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The offset lies before the log's start or beyond the given end.
    #[error("offset {offset} is outside {}..{}", .held.start, .held.end)]
    OutOfRange {
        /// The requested offset.
        offset: u64,
        /// The log's offset range.
        held: Range<u64>,
    },
    /// The offset is not the boundary of two batches.
    #[error("offset {offset} lies inside a batch")]
    InsideBatch {
        /// The requested offset.
        offset: u64,
    },
    /// Batches are not contiguous to the log's end, or their leader epochs run backwards.
    #[error("batch at offset {base_offset}, leader epoch {leader_epoch} does not continue the log")]
    NotContiguous {
        /// Base offset of the rejected batch.
        base_offset: u64,
        /// Its leader epoch.
        leader_epoch: i32,
    },
    /// Bytes on the device are not what was written there.
    #[error("{} is corrupt at position {position}, offsets {}..{}: {reason}",
        .path.display(), .offsets.start, .offsets.end)]
    Corrupt {
        /// The corrupt file.
        path: PathBuf,
        /// Where in the file the corrupt batch begins, bytes.
        position: u64,
        /// Offsets that cannot be read because of it, as far as known.
        offsets: Range<u64>,
        /// What is wrong.
        reason: Corruption,
    },
    /// The log holds acknowledged records that it cannot read (see [`Log::faulty`](crate::Log)):
    /// appends are rejected until they are repaired.
    #[error("offsets {}..{} are corrupt; repair them before appending", .0.start, .0.end)]
    Faulty(Range<u64>),
    /// The log start file is corrupt, so where the log starts is not known.
    #[error("{} is corrupt: the log start offset is unknown", .path.display())]
    StartUnknown {
        /// The corrupt file.
        path: PathBuf,
    },
    /// A write or a sync failed before. What is durable is no longer known: end the process.
    #[error("an earlier write or sync failed; the log accepts no more writes")]
    Poisoned,
    /// The device failed. If it was a write or a sync, the log is poisoned from here on.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// The way in which a stored batch is corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Corruption {
    /// The batch is malformed, or its checksum is wrong.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The base offset does not continue the batch before.
    #[error("base offset {found} instead of {expected}")]
    BaseOffset {
        /// The value in the header.
        found: u64,
        /// Where the batch before ended.
        expected: u64,
    },
    /// The batch ends beyond the log.
    #[error("a batch ends at offset {found}, beyond the log's end at {expected}")]
    EndOffset {
        /// The value in the header.
        found: u64,
        /// Where the log ends.
        expected: u64,
    },
    /// The leader epoch differs from the history's, or runs backwards.
    #[error("leader epoch {found} instead of {expected}")]
    LeaderEpoch {
        /// The value in the header.
        found: i32,
        /// The epoch in the history.
        expected: i32,
    },
    /// The device reported a read error.
    #[error("not readable")]
    Unreadable,
    /// The segment ends early, or its file is missing.
    #[error("the segment is truncated or missing")]
    Missing,
}

pub(crate) type LogResult<T> = Result<T, LogError>;

impl LogError {
    /// Returns a closure that classifies an IO error as resource exhaustion or a device failure.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| match is_resource_exhausted(&source) {
            true => Self::ResourceExhausted { path: path.to_owned(), source },
            false => Self::Io { path: path.to_owned(), source },
        }
    }
}
