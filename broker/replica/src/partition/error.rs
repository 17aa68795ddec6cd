//! Errors of opening a replica, and fatal errors of an open one.

use synod_cluster::metadata::AdminError;
use synod_log::LogError;
use synod_log::journal::JournalError;
use synod_log::sync::JobPanicked;

/// A fatal error of a partition.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Panicked(#[from] JobPanicked),
    #[error("cannot open a partition: {0}")]
    Open(Box<OpenError>),
    #[error("cannot replay the state log: {0}")]
    State(Box<dyn std::error::Error + Send + Sync>),
    #[error("the controller rejected this broker's registration: {0}")]
    Refused(AdminError),
    #[error("cannot persist this broker's incarnation history: {0}")]
    Starts(std::io::Error),
}

/// Why a partition could not be opened. Other partitions keep running.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("its directory is missing, although records up to offset {mark} were acknowledged")]
    Lost { mark: u64 },
    #[error(
        "its log has records of leader epoch {round}, which is newer than the journal; restore the \
         whole data directory from one backup"
    )]
    JournalOutdated { round: u32 },
}
