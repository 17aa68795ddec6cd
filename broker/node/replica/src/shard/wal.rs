//! A shard's use of its shared WAL, which makes small appends to many partitions durable with one
//! sync. Chooses the appends that go to the WAL, and frees WAL files for reuse.
//!
//! A sync costs about the same for any file. So small appends go to the WAL if a turn needs several
//! syncs, or if a sync would have to be followed by a durability mark in the journal.

use synod_log::jobs::SyncJob;
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_log::wal::{WalDone, WalOutcome};

use super::{Shard, Sync, Work};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::PartitionError;
use crate::write_policy::{SyncTarget, may_overlap, sync_target};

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

    /// Collects the turn's syncs, and routes the suitable ones through the WAL.
    pub(super) fn gather_syncs(&mut self) {
        let jobs = &mut self.effects.syncs;
        let small = jobs.iter().filter(|(_, job)| job.is_wal_eligible()).count();
        let several = self.configs.wal_for_single_appends || small + self.wal.waiting_count() > 1;
        let is_busy = self.wal.has_round_in_flight();
        let via_wal = |(_, job): &mut (PartitionKey, SyncJob)| {
            sync_target(job, several, is_busy) == SyncTarget::Wal
        };
        for (key, job) in jobs.extract_if(.., via_wal) {
            self.overlapped.take_if(|it| *it == key);
            // No peer can repair a single broker's metadata, which the broker needs to start.
            self.wal.add(key, if key == METADATA_KEY { job.with_two_copies() } else { job });
        }
        let syncs = &mut self.outputs.syncs;
        syncs.extend(self.wal.poll_round().map(Sync::Round));
        jobs.append(&mut self.wal.take_refused());
        if let [(key, job)] = &jobs[..] {
            self.overlapped = may_overlap(job, self.has_slow_syncs).then_some(*key);
        }
        syncs.extend(jobs.drain(..).map(|(key, job)| Sync::Log(key, job)));
        self.outputs.work.extend(self.wal.poll_preparation().map(Work::Prepare));
        self.overlap_syncs();
    }

    /// Sets whether even small syncs are slow on this device. A producer with few batches in flight
    /// then gains more from overlapping syncs than they cost.
    pub fn set_has_slow_syncs(&mut self, has_slow_syncs: bool) {
        self.has_slow_syncs = has_slow_syncs;
    }

    fn overlap_syncs(&mut self) {
        let Some(key) = self.overlapped.take().filter(|_| self.has_slow_syncs) else { return };
        let Some((partition, _)) = self.partition(key) else { return };
        let (job, is_syncing) = (partition.poll_overlapping_sync(), partition.log().is_syncing());
        self.outputs.syncs.extend(job.map(|job| Sync::Log(key, job)));
        self.overlapped = is_syncing.then_some(key);
    }

    /// Handles the result of a WAL round.
    pub(super) fn handle_wal_done(&mut self, done: WalDone) -> Result<(), PartitionError> {
        for outcome in self.wal.handle_done(done)? {
            match outcome {
                WalOutcome::Synced(key, done) => {
                    if let Some((partition, effects)) = self.partition(key) {
                        partition.handle_synced(done, effects)?;
                    }
                }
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
