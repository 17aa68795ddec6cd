//! Starts the replicas' log changes and cold reads. Jobs that no client waits for run a few at a
//! time, so that thousands of them cannot fill the threads' queues.

use std::collections::VecDeque;

use synod_cluster::limits::SHARD_BLOCKING_THREADS;
use synod_log::key::PartitionKey;

use super::{Shard, Sync, Work};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{ChangeDone, PartitionError, ReadJob};

/// Limit for reads for lagging followers. It leaves half of the blocking threads to consumers and
/// elections.
const MAX_READS: usize = SHARD_BLOCKING_THREADS / 2;

#[derive(Debug, Default)]
pub(super) struct DiskJobs {
    /// At most one for each replica.
    catch_up: VecDeque<(PartitionKey, ReadJob)>,
    reads_in_flight: usize,
    changes_in_flight: usize,
}

impl Shard {
    pub(super) fn start_changes(&mut self) {
        while self.disk_jobs.changes_in_flight + self.effects.changes.len() == 0
            && let Some(key) = self.effects.rolls.pop_first()
        {
            if let Some((partition, effects)) = self.partition(key) {
                partition.roll_if_due(effects);
            }
        }
        for (key, job) in self.effects.changes.drain(..) {
            self.disk_jobs.changes_in_flight += 1;
            self.outputs.syncs.push(Sync::Change(key, job));
        }
    }

    pub(super) fn start_reads(&mut self) {
        let (reads, DiskJobs { catch_up, reads_in_flight, .. }) =
            (&mut self.effects.reads, &mut self.disk_jobs);
        catch_up.extend(reads.extract_if(.., |(key, job)| job.is_catch_up && *key != METADATA_KEY));
        let free = MAX_READS.saturating_sub(*reads_in_flight + reads.len());
        reads.extend(catch_up.drain(..free.min(catch_up.len())));
        *reads_in_flight += reads.len();
        self.outputs.work.extend(reads.drain(..).map(|(key, job)| Work::Read(key, job)));
    }

    pub(super) fn handle_changed(
        &mut self,
        key: PartitionKey,
        done: ChangeDone,
    ) -> Result<(), PartitionError> {
        self.disk_jobs.changes_in_flight -= 1;
        self.partition(key).map_or(Ok(()), |(it, effects)| it.handle_changed(done, effects))
    }

    pub(super) fn handle_read_done(&mut self, key: PartitionKey) -> Result<(), PartitionError> {
        self.disk_jobs.reads_in_flight -= 1;
        self.partition(key).map_or(Ok(()), |(it, effects)| it.handle_read_done(effects))
    }
}
