//! Checkpoints: files in which a replica keeps a state that is too large to rebuild at each
//! startup.
//!
//! They are local to the replica and only save time: they are not replicated, and a corrupt or
//! missing checkpoint is recovered by replaying the log.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use synod_log::storage::remove_tree;
use synod_log::{Log, LogView, Storage};

/// Where the checkpoints of one replica lie: in a directory among its log's files.
#[derive(Clone, Debug)]
pub struct CheckpointDir {
    pub storage: Arc<dyn Storage>,
    pub path: PathBuf,
}

impl CheckpointDir {
    pub fn of(log: &Log) -> CheckpointDir {
        CheckpointDir { storage: log.storage().clone(), path: log.dir().join("checkpoint") }
    }

    /// Removes all of them. What is left is judged again at the next start.
    pub fn clear(&self) {
        if self.storage.exists(&self.path).unwrap_or(false)
            && let Err(error) = remove_tree(&*self.storage, &self.path)
        {
            tracing::warn!(
                path = %self.path.display(), %error,
                "cannot remove a checkpoint directory; the next startup will check it again"
            );
        }
    }
}

/// Which records a checkpoint covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Prefix {
    /// First offset that is not applied.
    pub end: u64,
    /// Leader epoch of the last record, which tells it from another at that offset.
    pub epoch: i32,
}

impl Prefix {
    /// The log's records before `end`, if it has the last of them.
    pub fn of(log: &LogView, end: u64) -> Option<Prefix> {
        let last = end.checked_sub(1).filter(|last| (log.start()..log.end()).contains(last))?;
        Some(Prefix { end, epoch: log.epochs().epoch_at(last)? })
    }

    /// Whether a replay can go on from here. Behind it the log must be as it was written:
    /// compaction removes tombstones that the replay has yet to see.
    pub fn fits(self, log: &LogView, compacted_end: u64) -> bool {
        self.end >= compacted_end && Prefix::of(log, self.end) == Some(self)
    }
}

/// Writes a checkpoint. Blocks.
pub type Save<S> = Box<dyn FnOnce(&CheckpointDir) -> io::Result<Saved<S>> + Send>;

/// Has a state, which has gone on meanwhile, let go of what the checkpoint holds.
pub type Saved<S> = Box<dyn FnOnce(&mut S) + Send>;

/// What a state with checkpoints does for its host. None of it changes what the state says.
#[derive(Debug)]
pub struct Checkpointing<S> {
    /// Opens the latest checkpoint. Blocks.
    pub restore: fn(&CheckpointDir) -> io::Result<(S, Prefix)>,
    /// Begins a checkpoint of the state as it is, or again the one that was begun last if that
    /// was not saved.
    pub begin: fn(&mut S, Prefix) -> Save<S>,
    pub status: fn(&S) -> CheckpointStatus,
    /// Gives it the log, for what its checkpoints leave there.
    pub attach: fn(&mut S, LogView),
    /// Checks whether its files are in the page cache; called about once a second. Blocks.
    pub check_cache: fn(&S),
}

/// How a state stands to its checkpoints.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointStatus {
    /// Where the latest ends, if there is one.
    pub saved_end: Option<u64>,
    /// Bytes that the state has in memory alone.
    pub unsaved_size: u64,
    /// Bytes that any compaction leaves of its log, at least.
    pub live_size: u64,
    /// A checkpoint could not be read. The state is wrong from then on, and answers nothing.
    pub is_corrupt: bool,
}
