//! A shard: the state machine that runs a subset of a broker's partitions. Sans-IO except for the
//! partitions' own files.
//!
//! Only its shard accesses a partition's replica, so the produce path takes no lock on it. The
//! driver (the server's event loop or the simulator) passes in events and executes the outputs. One
//! iteration of the loop, a *turn*, handles all events that have arrived, so that they share
//! messages, writes and syncs:
//!
//! ```text
//! loop {
//!     wait until something arrives, calls.poll_inbox() is ready, a tick has passed, or
//!         shard.next_timer_ms() has come; not at all if shard.has_more()
//!     shard.handle_request(request, now)?;         from clients and other brokers' replicas
//!     shard.control()                              controller traffic, if this shard runs it
//!     shard.handle_image(&image)?;                 newly decided metadata
//!     shard.handle_done(done)?;                    results of syncs and other work
//!     shard.handle_journaled(records, result)?;
//!     shard.handle_tick(now, &heard)?;
//!     shard.end_turn(now)?;
//!     execute shard.outputs(): send, write, sync and run; they are independent of each other
//! }
//! ```
//!
//! After an error it is no longer known which data is durable, so the process must exit.

mod blank;
mod checks;
mod compaction;
mod copying;
mod deletion;
mod disk_jobs;
mod entries;
mod faults;
mod leadership;
mod outputs;
mod partitions;
mod pause;
mod reconcile;
mod reopen;
mod requests;
mod services;
mod sizes;
mod syncs;
#[cfg(test)]
mod tests;
mod ticks;
mod unwritten;
mod wal;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use compaction::CompactionTurn;
use compaction::Compactor;
pub use copying::CopyBudgets;
use leadership::LeadershipRequests;
pub use outputs::Outputs;
use partitions::Partitions;
use reconcile::Reconciler;
pub use requests::ShardRequest;
use synod_cluster::config::Config;
use synod_cluster::kafka_config::SharedConfigs;
use synod_cluster::metadata::{BrokerId, IncarnationId, named};
use synod_cluster::state_log::Now;
use synod_log::data_dir::DataDir;
use synod_log::journal::{JournalError, JournalRecord, PartitionDurable};
use synod_log::key::PartitionKey;
use synod_log::wal::Wal;
use synod_paxos::ReplicaConfig;
use ticks::Clock;
use unwritten::Unwritten;
pub use work::{Done, Sync, Work, purge_deleted};

use crate::attached::{AttachedKind, Attachments};
use crate::calls::{Calls, Inbox, Port};
use crate::directory::Directory;
use crate::host::{Hosts, Kind};
use crate::memory::Budget;
use crate::metadata_quorum::{Control, METADATA_KEY};
use crate::partition::{Effects, FollowerWindows, Partition, PartitionError, Produced};
use crate::topic_metrics::TopicsMetrics;
pub use crate::write_policy::{Bottleneck, PARTITIONS_PER_SHARD, shard_of};

/// The arguments of [`Shard::new`].
#[derive(Debug)]
pub struct ShardParts {
    pub place: Place,
    pub configs: Configs,
    pub data_dir: Arc<DataDir>,
    /// Each partition's state in the journal at startup.
    pub recovered: Arc<BTreeMap<PartitionKey, PartitionDurable>>,
    pub wal: Wal,
    /// Shared by all shards of a broker.
    pub compaction_turn: CompactionTurn,
    pub copy_budgets: CopyBudgets,
    pub producer_budget: Arc<Budget>,
    /// Directories of this shard's partitions that the broker found when it started.
    pub leftovers: Vec<PartitionKey>,
    /// The kinds of replicated state whose logs are the partitions of a topic.
    pub kinds: Vec<Kind>,
    pub attached: Vec<AttachedKind>,
    pub calls: Calls,
    /// The controller and the metadata group's replica, on the shard that runs them.
    pub control: Option<Control>,
    pub directory: Arc<Directory>,
    pub metrics: Arc<TopicsMetrics>,
}

/// Identifies a shard and its broker.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub broker: BrokerId,
    /// The broker's current incarnation.
    pub incarnation: IncarnationId,
    /// Equal to `shard_count` for a shard that owns no partition and only runs the metadata group.
    pub shard: usize,
    pub shard_count: usize,
}

impl Place {
    /// Whether a partition of this broker belongs to this shard.
    fn owns(&self, key: PartitionKey) -> bool {
        shard_of(key, self.shard_count) == self.shard
    }
}

/// Settings of a shard and its partitions.
#[derive(Debug)]
pub struct Configs {
    pub broker: Arc<Config>,
    pub topic: SharedConfigs,
    pub replica: ReplicaConfig,
    /// Sends even a single small append to the WAL, although syncing its segment is just as fast.
    /// For simulators, in which appends rarely coincide.
    pub wal_for_single_appends: bool,
    /// Number of partitions that one turn handles of a tick, check or metadata update.
    pub partitions_per_turn: usize,
}

/// A subset of a broker's partitions, with the services and maintenance that run on them.
#[derive(Debug)]
pub struct Shard {
    place: Place,
    configs: Configs,
    data_dir: Arc<DataDir>,
    directory: Arc<Directory>,
    metrics: Arc<TopicsMetrics>,
    partitions: Partitions,
    producer_budget: Arc<Budget>,
    control: Option<Control>,
    hosts: Hosts,
    attachments: Attachments,
    inbox: Inbox,
    confirmations: Vec<services::Confirmation>,
    reconciler: Reconciler,
    /// Batches of this turn. Those of one partition are in the order of their arrival.
    appends: Vec<Produced>,
    pause: pause::Pause,
    wal: Wal,
    syncs: syncs::Syncs,
    compactor: Compactor,
    copier: copying::Copier,
    disk_jobs: disk_jobs::DiskJobs,
    sizes: sizes::Sizes,
    /// Journal records to retry because the disk was full.
    unwritten: Unwritten,
    clock: Clock,
    checks: checks::Checks,
    leadership: LeadershipRequests,
    effects: Effects,
    outputs: Outputs,
}

impl Shard {
    pub fn new(parts: ShardParts) -> Shard {
        let inbox = parts.calls.inbox(parts.place.shard);
        let port = Port::new(parts.calls, parts.place.shard);
        let windows = FollowerWindows::new(&parts.configs.replica, parts.place.shard_count);
        Shard {
            place: parts.place,
            partitions: Partitions::new(parts.configs.broker.clone()),
            configs: parts.configs,
            data_dir: parts.data_dir,
            directory: parts.directory,
            metrics: parts.metrics,
            producer_budget: parts.producer_budget,
            control: parts.control,
            hosts: Hosts::new(parts.kinds, port.clone()),
            attachments: Attachments::new(parts.attached, port),
            inbox,
            confirmations: Vec::new(),
            reconciler: Reconciler::new(parts.recovered, parts.leftovers),
            appends: Vec::new(),
            pause: pause::Pause::default(),
            wal: parts.wal,
            syncs: syncs::Syncs::default(),
            compactor: Compactor::new(parts.compaction_turn),
            copier: copying::Copier::new(parts.copy_budgets),
            disk_jobs: disk_jobs::DiskJobs::default(),
            sizes: sizes::Sizes::default(),
            unwritten: Unwritten::default(),
            clock: Clock::default(),
            checks: checks::Checks::default(),
            leadership: LeadershipRequests::default(),
            effects: Effects { windows, ..Effects::default() },
            outputs: Outputs::default(),
        }
    }

    /// The metadata group and the controller, if this shard runs them.
    pub fn control(&mut self) -> Option<&mut Control> {
        self.control.as_mut()
    }

    /// The calls of this shard's broker.
    pub fn calls(&self) -> &Calls {
        self.inbox.calls()
    }

    /// Looks up a partition, which may be the metadata group's, together with the effects buffer.
    fn partition(&mut self, key: PartitionKey) -> Option<(&mut Partition, &mut Effects)> {
        let partition = match &mut self.control {
            Some(control) if key == METADATA_KEY => control.partition_mut(),
            _ => self.partitions.activate(&key)?,
        };
        Some((partition, &mut self.effects))
    }

    /// All replicas of this shard, the metadata group's included.
    pub fn replicas(&self) -> impl Iterator<Item = &Partition> {
        self.control.as_ref().map(Control::partition).into_iter().chain(self.partitions.all())
    }

    /// Whether the log of some replicated state cannot be replayed.
    #[cfg(any(test, feature = "simulator"))]
    pub fn has_broken_state(&self) -> bool {
        self.hosts.has_broken()
    }

    /// Handles the result of a sync or of background work.
    ///
    /// # Errors
    /// The operation failed permanently.
    pub fn handle_done(&mut self, done: Done) -> Result<(), PartitionError> {
        match done {
            Done::Synced(key, done) => self.handle_synced(key, done)?,
            Done::GroupSynced(all) => self.handle_group_synced(all)?,
            Done::Changed(key, done) => self.handle_changed(key, *done)?,
            Done::Read(key) => self.handle_read_done(key)?,
            Done::Wal(done) => self.handle_wal_done(done)?,
            Done::Prepared(prepared) => self.wal.handle_prepared(prepared)?,
            Done::Maintenance(key, done) => {
                if done.is_scrub() {
                    self.disk_jobs.scrubs.note_end(key);
                }
                if done.is_segment_sync() {
                    self.wal.handle_segments_synced(key);
                }
                if let Some((partition, effects)) = self.partition(key) {
                    partition.handle_background(done, effects)?;
                }
            }
            Done::Loaded(METADATA_KEY, loaded) => {
                if let Some(control) = &mut self.control {
                    control.handle_loaded(loaded);
                }
            }
            Done::Loaded(key, loaded) => self.hosts.handle_loaded(key, loaded),
            Done::FoundBlank(keys) => self.reconciler.blank.handle_listed(keys),
            Done::Opened(opened) => self.install(opened)?,
            Done::MetadataOpened(opened) => {
                let may_be_in_wal = self.wal.holds(METADATA_KEY);
                if let Some(control) = &mut self.control {
                    control.handle_reopened(*opened)?;
                    control.partition_mut().set_may_be_in_wal(may_be_in_wal);
                }
            }
            Done::Compacted(key, pass, step) => self.handle_compacted(key, pass, step)?,
            Done::Deleted(key, deleted) => self.handle_deleted(key, deleted),
            Done::Purged | Done::Ran => {}
        }
        Ok(())
    }

    /// Handles the result of writing this shard's records to the journal.
    ///
    /// # Errors
    /// The journal failed permanently.
    pub fn handle_journaled(
        &mut self,
        records: Vec<JournalRecord>,
        result: Result<(), JournalError>,
    ) -> Result<(), PartitionError> {
        match result {
            Ok(()) => {
                for record in &records {
                    let Some(key) = record.key() else { continue };
                    match record {
                        JournalRecord::Mark { durable_end, .. } => {
                            self.wal.note_mark(key, *durable_end);
                        }
                        // It must not wake an idle replica.
                        JournalRecord::Decided { .. } => continue,
                        _ => {}
                    }
                    if let Some((partition, effects)) = self.partition(key) {
                        partition.handle_journaled(record, effects)?;
                    }
                    if let JournalRecord::Promise { .. } = record {
                        self.partitions.set_aside_if_unused(key);
                    }
                }
                Ok(())
            }
            // Operations that need these records keep waiting. The periodic check retries the
            // write.
            Err(JournalError::DiskFull) => {
                tracing::warn!(
                    count = records.len(),
                    "cannot write the journal: the disk is full; retrying until space is freed"
                );
                self.unwritten.add(records);
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Processes this turn's inputs, and collects the resulting I/O in [`Shard::outputs`].
    ///
    /// # Errors
    /// A log failed permanently.
    pub fn end_turn(&mut self, now: Now) -> Result<(), PartitionError> {
        self.effects.windows.now_ms = now.mono_ms;
        self.continue_reconciling()?;
        self.continue_replica_tick()?;
        self.continue_check(now)?;
        self.handle_jobs(now)?;
        self.resume()?;
        self.expire_pause(now);
        if !self.is_paused() {
            self.append(now)?;
        }
        self.copy(now)?;
        self.resume_compaction(now);
        self.hosts.set_paused(self.is_paused());
        self.hosts.step(&mut self.partitions, now, &mut self.effects)?;
        self.step_attached(now);
        let loads = self.hosts.take_loads().into_iter();
        self.outputs.work.extend(loads.map(|(key, load)| Work::Load(key, load)));
        if let Some(control) = &mut self.control {
            control.step(now, &mut self.effects, &mut self.outputs.control_messages)?;
            let load = control.poll_load();
            self.outputs.work.extend(load.map(|load| Work::Load(METADATA_KEY, load)));
        }
        self.gather(now)
    }

    /// Whether work is left, so that the driver must start the next turn without waiting.
    pub fn has_more(&self) -> bool {
        let waits = |key| {
            self.partitions.get(key).is_some_and(|it| it.is_taking_over() || it.log().is_lent())
        };
        !(self.is_paused() || self.appends.iter().map(|it| &it.item.key).all(waits))
            || !self.effects.unfinished.is_empty()
            || self.effects.windows.due().is_some()
            || !self.inbox.is_empty()
            || self.is_reconciling()
            || self.clock.has_more()
            || self.checks.has_more()
            || self.attachments.has_more()
    }

    /// The pending outputs, which the driver takes and executes.
    pub fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    /// The monotonic time at which a service, a compaction or a replica copy next needs
    /// [`Shard::handle_timer`].
    pub fn next_timer_ms(&self) -> Option<u64> {
        let timers = [
            self.hosts.next_timer_ms(),
            self.attachments.next_timer_ms(),
            self.compactor.next_timer_ms(),
            self.copier.next_timer_ms,
            self.disk_jobs.next_timer_ms(),
            self.pause.deadline_ms,
        ];
        timers.into_iter().flatten().min()
    }

    /// Fires the services' due timers, so that requests do not wait for the next tick.
    pub fn handle_timer(&mut self, now: Now) {
        self.hosts.handle_tick(now);
    }

    /// The records that bring the journal's decided ends up to date, before [`Shard::stop`].
    pub fn last_decided_records(&mut self) -> Vec<JournalRecord> {
        let image = self.reconciler.image();
        let data = self.partitions.active_mut().filter_map(|it| it.poll_decided_record(image));
        data.chain(self.control.as_mut().and_then(Control::poll_decided_record)).collect()
    }

    /// Syncs and closes all partitions, without notifying peers. Returns the durability marks to
    /// journal, and whether every log closed cleanly.
    pub fn stop(self) -> (Vec<(PartitionKey, u64)>, bool) {
        let (mut marks, mut is_clean) = (Vec::new(), true);
        let data = self.partitions.into_all().map(|partition| (partition.key(), partition.stop()));
        let own = self.control.map(|control| (METADATA_KEY, control.stop()));
        for (key, stopped) in data.chain(own) {
            match stopped {
                Ok(mark) => marks.extend(mark),
                Err(error) => {
                    tracing::warn!(
                        partition = %named(key), %error,
                        "cannot close the log cleanly; the next startup will recover it"
                    );
                    is_clean = false;
                }
            }
        }
        (marks, is_clean)
    }
}
