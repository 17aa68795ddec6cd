//! A shard's use of its shared WAL, which makes small appends to many partitions durable with one
//! sync: its results, its invalidations, and the reuse of its files.

use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_log::wal::{WalDone, WalOutcome};

use super::Shard;
use crate::partition::PartitionError;

impl Shard {
    /// Invalidates the WAL entries that must not be replayed. Completes immediately for a partition
    /// that has no entries.
    pub(super) fn invalidate_wal_entries(&mut self) -> Result<(), PartitionError> {
        while let Some(key) = self.effects.invalidations.pop() {
            if !self.wal.invalidate(key) {
                self.handle_invalidated(key)?;
            }
        }
        Ok(())
    }

    /// Handles the result of a WAL round.
    pub(super) fn handle_wal_done(&mut self, done: WalDone) -> Result<(), PartitionError> {
        for outcome in self.wal.handle_done(done)? {
            match outcome {
                WalOutcome::Synced(key, done) => self.handle_synced(key, done)?,
                WalOutcome::Voided(key) => self.handle_invalidated(key)?,
            }
        }
        Ok(())
    }

    fn handle_invalidated(&mut self, key: PartitionKey) -> Result<(), PartitionError> {
        match self.partition(key) {
            Some((partition, effects)) => partition.handle_invalidated(effects),
            None => Ok(()),
        }
    }

    /// Syncs the segments of the logs that keep a WAL file in use, and then journals their marks.
    pub(super) fn free_wal_files(&mut self) {
        while let Some((key, end)) = self.wal.poll_segment_sync() {
            let partition = self.partition(key);
            if partition.is_none_or(|(partition, effects)| partition.sync_segments_to(end, effects))
            {
                self.wal.handle_segments_synced(key);
            }
        }
        for key in self.wal.poll_marks() {
            let open = self.partition(key).map(|(partition, _)| partition.mark());
            if let Some(durable_end) = open.or_else(|| self.reconciler.past_mark(key)) {
                self.effects.journal.push(JournalRecord::Mark { key, durable_end });
            }
        }
    }
}
