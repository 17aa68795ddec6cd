//! Log operations that block on the disk, and therefore run on another thread.
//!
//! The log is [lent](synod_log::Log::lend) to the job. Meanwhile the replica still handles messages
//! and consumers can read, but the replica's writes and produce requests wait.

use bytes::Bytes;
use synod_log::jobs::{BackgroundDone, SyncDone};
use synod_log::log::Loan;
use synod_log::{Batch, Log, LogError};
use synod_paxos::NodeId;

use super::writes::Cut;

#[derive(Debug)]
pub(crate) enum Change {
    PrepareAppends,
    SyncSegments,
    Roll,
    /// Truncates the log at its first unreadable offset.
    DropUnreadable(u64),
    /// Truncates at `unreadable_from`, if set, and then applies `cut`. A restarted log gets its
    /// producer states from `producers`.
    Cut {
        unreadable_from: Option<u64>,
        cut: Cut,
        producers: Bytes,
    },
    /// See [`Log::repair`].
    Repair {
        peer: NodeId,
        copies: Vec<Batch>,
        end: u64,
    },
}

/// A change of a replica's log. Its result goes to [`Partition::handle_changed`].
#[derive(Debug)]
pub struct ChangeJob {
    pub(crate) loan: Loan,
    pub(crate) change: Change,
}

/// The result of a [`ChangeJob`].
#[derive(Debug)]
pub struct ChangeDone {
    pub(crate) change: Change,
    /// Whether it had an effect.
    pub(crate) result: Result<bool, LogError>,
}

/// The result of a log job other than a [`ChangeJob`].
#[derive(Debug)]
pub(crate) enum JobResult {
    Sync(SyncDone),
    Background(BackgroundDone),
    CompactionEnd,
}

impl ChangeJob {
    /// Makes the change. Blocks.
    pub fn run(self) -> ChangeDone {
        let result = self.loan.with(|log| self.change.apply(log)).unwrap_or(Ok(false));
        ChangeDone { change: self.change, result }
    }
}

impl Change {
    fn apply(&self, log: &mut Log) -> Result<bool, LogError> {
        match self {
            Change::PrepareAppends => log.prepare_appends()?,
            Change::SyncSegments => _ = log.sync_segments()?,
            Change::Roll => log.roll()?,
            Change::DropUnreadable(end) => log.truncate(*end)?,
            Change::Cut { unreadable_from, cut, producers } => {
                unreadable_from.map_or(Ok(()), |end| log.truncate(end))?;
                match *cut {
                    Cut::Truncate { end } => log.truncate(end)?,
                    Cut::Restart { at } => restart(log, at, producers)?,
                }
            }
            Change::Repair { copies, end, .. } => return log.repair(copies, *end),
        }
        Ok(true)
    }
}

/// Restarts the log empty at `at`. A log that extends beyond `at` is truncated first, so that a
/// crash in between leaves a shorter log, never one that starts inside an overruled batch.
fn restart(log: &mut Log, at: u64, producers: &[u8]) -> Result<(), LogError> {
    if log.end() > at {
        let start = log.start();
        let first = log.view().read(start, 0, true, log.end())?;
        log.truncate(if first.first_offset == start { start } else { first.next_offset })?;
    }
    log.restart_at(at, producers)
}
