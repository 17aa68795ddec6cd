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
use super::{Effects, EndReason, Partition, PartitionError};
use crate::metadata::{BrokerId, named};

#[derive(Debug)]
pub(super) enum Change {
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
    loan: Loan,
    change: Change,
}

/// The result of a [`ChangeJob`].
#[derive(Debug)]
pub struct ChangeDone {
    change: Change,
    /// Whether it had an effect.
    result: Result<bool, LogError>,
}

/// The result of a log job other than a [`ChangeJob`].
#[derive(Debug)]
pub(super) enum JobResult {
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

impl Partition {
    pub(super) fn begin_change(&mut self, change: Change, effects: &mut Effects) {
        effects.changes.push((self.key, ChangeJob { loan: self.log.lend(), change }));
        self.jobs_out += 1;
    }

    /// Whether a batch can be appended now. If not, retry after [`Partition::handle_changed`].
    #[inline]
    pub fn prepare_append(&mut self, batch: Option<&Batch>, effects: &mut Effects) -> bool {
        if self.log.is_loaded() && self.log.needs_preparation(batch) {
            self.begin_change(Change::PrepareAppends, effects);
        }
        !self.log.is_lent()
    }

    /// Takes the log back from a finished change job, and resumes the work that waited for it.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn handle_changed(
        &mut self,
        done: ChangeDone,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.jobs_out -= 1;
        let old_end = self.log.end();
        self.log.take_back();
        match done.result {
            Ok(true) => self.finish_change(done.change, old_end, effects),
            Ok(false) => {}
            Err(error) => self.fail_change(&done.change, error)?,
        }
        self.forget_mirrored_producers();
        for result in std::mem::take(&mut self.transit.held_results) {
            self.take_result(result)?;
        }
        self.retry_reads(effects)
    }

    /// Passes a job's result to the log, or queues it while the log is lent.
    pub(super) fn take_result(&mut self, result: JobResult) -> Result<(), PartitionError> {
        if self.log.is_lent() {
            self.transit.held_results.push(result);
            return Ok(());
        }
        self.jobs_out -= 1;
        match result {
            JobResult::Sync(done) => match self.log.handle_synced(done) {
                Err(error @ LogError::Shortage { .. }) => tracing::warn!(
                    partition = %named(self.key), %error,
                    "cannot sync the log: out of disk space or file descriptors; retrying"
                ),
                synced => drop(synced?),
            },
            JobResult::Background(done) => {
                self.log.handle_background(done)?;
                if self.has_new_corruption() && self.has_peers() {
                    self.end(EndReason::Corrupt);
                }
            }
            JobResult::CompactionEnd => self.log.end_compaction(),
        }
        Ok(())
    }

    fn finish_change(&mut self, change: Change, old_end: u64, effects: &mut Effects) {
        let partition = named(self.key);
        if matches!(change, Change::DropUnreadable(_) | Change::Cut { .. })
            && let Some(end) = self.unreadable_from.take()
        {
            tracing::warn!(
                %partition, end,
                "truncating unreadable records from the log to replicate them again"
            );
        }
        match change {
            Change::SyncSegments if self.ended.is_some() => {
                self.set_mark(self.mark().max(self.log.segment_synced_end()), effects);
            }
            Change::Cut { .. } => {
                let now = self.log.start()..self.log.end();
                tracing::info!(
                    %partition, old_end, ?now,
                    "truncated the log to match the leader's"
                );
                self.durability.writes.cut_done();
            }
            Change::Repair { peer, copies, .. } => {
                tracing::info!(
                    %partition, peer = %BrokerId(peer.0), from = copies[0].base_offset(),
                    "repaired corrupt batches with a peer's copies; reopening the replica"
                );
                self.end(EndReason::Corrupt);
            }
            _ => {}
        }
    }

    fn fail_change(&mut self, change: &Change, error: LogError) -> Result<(), PartitionError> {
        let is_retried = match change {
            Change::PrepareAppends | Change::Roll => true,
            Change::SyncSegments => self.ended.is_some() || !self.durability.writes.has_cut(),
            Change::DropUnreadable(_) | Change::Cut { .. } | Change::Repair { .. } => false,
        };
        match error {
            LogError::Shortage { .. } if is_retried => {}
            // The next incarnation treats these offsets as unreadable too.
            LogError::Corrupt { .. } if self.has_peers() => {
                self.note_unreadable(error);
                self.end(EndReason::Corrupt);
            }
            // Only a peer with a wrong view of its log requests this. Nothing was truncated.
            LogError::InsideBatch { .. } if matches!(change, Change::Cut { .. }) => {
                tracing::error!(
                    partition = %named(self.key), %error,
                    "a peer requested a truncation inside a batch; reopening the replica without \
                     truncating"
                );
                self.end(EndReason::Misled);
            }
            _ => self.end_if_short(error)?,
        }
        Ok(())
    }
}
