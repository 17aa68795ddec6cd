//! Starts a turn's syncs, each in the way that [`sync_target`] chooses.

use std::collections::{BTreeSet, VecDeque};

use synod_log::jobs::{SyncDone, SyncJob};
use synod_log::key::PartitionKey;

use super::{Shard, Sync, Work};
use crate::device::SyncSample;
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::PartitionError;
use crate::write_policy::{Bottleneck, SyncTarget, group_size, sync_target};

#[derive(Debug, Default)]
pub(super) struct Syncs {
    bottleneck: Bottleneck,
    /// The partition that may have several syncs of its segment in flight.
    overlapped: Option<PartitionKey>,
    /// The jobs for the next groups, and the logs of the last one.
    waiting: VecDeque<(PartitionKey, SyncJob)>,
    last_group: BTreeSet<PartitionKey>,
    has_group_in_flight: bool,
}

impl Shard {
    /// Takes the measurements of a sync that has ended, which may change the write mode.
    pub fn note_sync(&mut self, sample: SyncSample) {
        let bypass = self.configs.broker.storage.wal_bypass;
        self.syncs.bottleneck = self.calls().device_budget().handle_sync(sample, bypass);
    }

    /// Overrides the write mode until the next [`Shard::note_sync`].
    pub fn set_bottleneck(&mut self, bottleneck: Bottleneck) {
        self.syncs.bottleneck = bottleneck;
    }

    pub fn bottleneck(&self) -> Bottleneck {
        self.syncs.bottleneck
    }

    pub(super) fn gather_syncs(&mut self) {
        let mut jobs = std::mem::take(&mut self.effects.syncs);
        let small = jobs.iter().filter(|(_, job)| job.is_wal_eligible()).count();
        let several = self.configs.wal_for_single_appends
            || self.wal.has_round_in_flight()
            || small + self.wal.waiting_count() > 1;
        let first = self.outputs.syncs.len();
        for (key, job) in jobs.drain(..) {
            self.syncs.overlapped.take_if(|it| *it == key);
            let usual_size = || self.partitions.get(&key).map_or(0, |it| it.average_sync_size());
            // The metadata log must not wait for a group of other logs.
            let bottleneck =
                if key == METADATA_KEY { Bottleneck::None } else { self.syncs.bottleneck };
            match sync_target(&job, usual_size, several, bottleneck) {
                SyncTarget::Segment => self.outputs.syncs.push(Sync::Log(key, job)),
                // No peer can repair a single broker's metadata, which the broker needs to start.
                SyncTarget::Wal if key == METADATA_KEY => self.wal.add(key, job.with_two_copies()),
                SyncTarget::Wal => self.wal.add(key, job),
                SyncTarget::Group => self.syncs.waiting.push_back((key, job.without_wal())),
            }
        }
        self.effects.syncs = jobs;
        if let [Sync::Log(key, job)] = &self.outputs.syncs[first..] {
            self.syncs.overlapped =
                self.syncs.bottleneck.is_small(job.size() as u64).then_some(*key);
        }
        self.start_wal_round();
        self.start_group();
        self.overlap_segment_syncs();
    }

    fn start_wal_round(&mut self) {
        let Shard { wal, partitions, outputs, .. } = self;
        let is_slow = self.syncs.bottleneck == Bottleneck::Latency;
        if is_slow {
            wal.allow_overlap();
        }
        let overlaps = is_slow && wal.can_overlap();
        for (key, count) in overlaps.then(|| wal.jobs_in_flight()).into_iter().flatten() {
            if let Some(job) =
                partitions.activate(&key).and_then(|it| it.poll_overlapping_append(count))
            {
                wal.add(key, job);
            }
        }
        if overlaps || !wal.has_round_in_flight() {
            for (key, job) in wal.waiting_jobs() {
                partitions.activate(&key).into_iter().for_each(|it| it.extend_sync(job));
            }
            let round = if overlaps { wal.poll_overlapping_round() } else { wal.poll_round() };
            outputs.syncs.extend(round.map(Sync::Round));
        }
        outputs.syncs.extend(wal.take_refused().into_iter().map(|(key, job)| Sync::Log(key, job)));
        outputs.work.extend(wal.poll_preparation().map(Work::Prepare));
    }

    fn start_group(&mut self) {
        let Syncs { waiting, last_group, has_group_in_flight, .. } = &mut self.syncs;
        if waiting.is_empty() || std::mem::replace(has_group_in_flight, true) {
            return;
        }
        last_group.extend(waiting.iter().map(|it| it.0));
        let mut jobs =
            Vec::from_iter(waiting.drain(..group_size(last_group.len()).min(waiting.len())));
        *last_group = jobs.iter().map(|it| it.0).collect();
        self.extend_group(&mut jobs);
        self.outputs.syncs.push(Sync::Group(jobs));
    }

    /// Makes a group that has not begun cover the batches that were appended meanwhile.
    pub fn extend_group(&mut self, jobs: &mut [(PartitionKey, SyncJob)]) {
        for (key, job) in jobs {
            self.partitions.activate(key).into_iter().for_each(|it| it.extend_sync(job));
        }
    }

    fn overlap_segment_syncs(&mut self) {
        let is_slow = self.syncs.bottleneck == Bottleneck::Latency;
        let Some(key) = self.syncs.overlapped.take().filter(|_| is_slow) else { return };
        let Some((partition, _)) = self.partition(key) else { return };
        let (job, is_syncing) = (partition.poll_overlapping_sync(), partition.log().is_syncing());
        self.outputs.syncs.extend(job.map(|job| Sync::Log(key, job)));
        self.syncs.overlapped = is_syncing.then_some(key);
    }

    pub(super) fn handle_synced(
        &mut self,
        key: PartitionKey,
        done: SyncDone,
    ) -> Result<(), PartitionError> {
        self.partition(key).map_or(Ok(()), |(it, effects)| it.handle_synced(done, effects))
    }

    pub(super) fn handle_group_synced(
        &mut self,
        all: Vec<(PartitionKey, SyncDone)>,
    ) -> Result<(), PartitionError> {
        self.syncs.has_group_in_flight = false;
        all.into_iter().try_for_each(|(key, done)| self.handle_synced(key, done))
    }
}
