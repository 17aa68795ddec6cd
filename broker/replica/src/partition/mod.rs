//! A partition's replica on this broker. Connects the consensus core to the durable log.
//!
//! The core decides what to write and send; the log and the journal make the writes durable. This
//! module executes the core's outputs, keeps the replica's writes in order, and reports to the core
//! when they are synced. Batch payloads never enter the core: they are queued here, in offset
//! order, until the core outputs their append.
//!
//! Sans-IO except for the log's own files: slow operations (syncs, journal records, messages) are
//! requested from the shard through [`Effects`], and their results arrive through `handle_*`.
mod divergence;
mod durability;
mod effects;
mod error;
mod fault;
#[cfg(any(test, feature = "simulator"))]
pub mod lone;
mod maintenance;
mod on_demand;
mod position;
mod produce;
mod reader;
mod replication;
mod status;
#[cfg(test)]
pub(crate) mod tests;
mod view;
mod waiters;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

pub use durability::change::{ChangeDone, ChangeJob};
pub use durability::open::{Copies, Past, recover};
use durability::{Durability, Mark};
pub use durability::{Marks, open};
pub use effects::{Effects, Outgoing, Resignation};
pub use error::{OpenError, PartitionError};
pub use fault::{ReplicaFault, ReplicaFaults};
pub use maintenance::{first_batch_base, log_config, replica_config};
use on_demand::OnDemand;
pub use position::{LastDelivery, Position};
use produce::answers::Answers;
pub use produce::answers::{DeleteReply, DeletionError};
pub use produce::append::{
    Acks, AppendError, AppendItem, AppendOutcome, AppendReply, AppendRequest, AppendSlot, Appended,
    DiskShare, MemoryShare, PendingAppend, Produced, Verified,
};
use produce::producer_limit::ProducerLimit;
pub use produce::schedule::{Schedule, ScheduleStatus};
pub use produce::schedule_headers::ScheduleHeaders;
pub use produce::{fence, validate};
pub use reader::{LogReader, RemoteRead, RemoteSlice, RemoteTier, Seek};
pub use replication::cold_reads::ReadJob;
pub(crate) use replication::follower_windows::FollowerWindows;
use replication::in_sync::InSync;
use replication::leader_assignment::LeaderAssignment;
use replication::payload;
use replication::payload::InTransit;
pub use status::ReplicaStatus;
use synod_cluster::limits::PROBE_TICKS;
use synod_cluster::metadata::{BrokerId, named};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::data_dir::SpaceReserve;
use synod_log::journal::{self, PartitionDurable, PersistedPromise};
use synod_log::key::PartitionKey;
use synod_log::{LazyLog, ProducerState};
use synod_paxos::{Ballot, InputError, Message, NodeId, Replica, Role, WriteId};
pub(crate) use view::ChangedTopics;
pub use view::{PartitionView, ReplicaSets};
pub use waiters::Registration;

use crate::messages::PartitionMessage;

/// Why a replica's incarnation ended while the broker keeps running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// A required write ran out of disk space or file descriptors.
    ResourceExhausted,
    /// Records that were acknowledged cannot be read; peers have them.
    Corrupt,
    /// A peer requested an impossible truncation: one inside a batch.
    Misled,
    /// The other replicas lack records that are decided here. The replica is not reopened.
    Diverged,
    /// The partition is no longer assigned to this broker.
    Left,
}

/// State that an ended incarnation of a replica passes to the next one.
#[derive(Debug)]
pub struct Ended {
    pub reason: EndReason,
    pub journaled: PartitionDurable,
    /// Offset ranges that are known to be unreadable.
    pub corrupt: Vec<Range<u64>>,
}

/// One replica.
#[derive(Debug)]
pub struct Partition {
    key: PartitionKey,
    log: LazyLog,
    replica: Replica,
    view: Arc<PartitionView>,
    durability: Durability,
    /// First unreadable offset. The log must be truncated here before the next write to it.
    unreadable_from: Option<u64>,
    transit: OnDemand<InTransit>,
    /// Messages held until a write is durable. The queue can be bounded: lost messages are resent.
    held: OnDemand<VecDeque<(WriteId, NodeId, Message)>>,
    /// Client requests that await a response.
    answers: OnDemand<Answers>,
    leader_assignment: Option<LeaderAssignment>,
    in_sync: InSync,
    producer_limit: ProducerLimit,
    /// Batches before this offset were copied from another cluster.
    own_start: u64,
    /// The last append ran out of disk space or file descriptors.
    is_short: bool,
    /// `None` for the metadata log, which may use all of the disk.
    space_reserve: Option<Arc<SpaceReserve>>,
    /// It belongs to an internal topic.
    is_internal: bool,
    /// Number of syncs and maintenance jobs in flight on other threads.
    jobs_out: usize,
    ended: Option<EndReason>,
    /// Offsets found unreadable while running.
    corrupt: Vec<Range<u64>>,
    /// An invalid message from a peer was already logged in this tick.
    has_warned: bool,
    ticks: u64,
    /// Retention was due while the replica was idle.
    missed_retention: bool,
    /// The first offset that retention keeps for a backup, or after a restore.
    archive_floor: u64,
    /// A probe of the followers was due while the replica was idle.
    missed_probe: bool,
    /// `None` while its replicas are being changed.
    preferred_leader: Option<NodeId>,
}

impl Partition {
    /// Creates a partition from a recovered log and its consensus core.
    pub fn new(
        key: PartitionKey,
        log: LazyLog,
        replica: Replica,
        view: Arc<PartitionView>,
        marks: Marks,
    ) -> Partition {
        let readable = log.faulty().is_none() && log.end() == replica.log_end();
        let promise = PersistedPromise {
            promised: journal_ballot(replica.promised()),
            accepted: journal_ballot(replica.accepted_ballot()),
        };
        let durable_end = log.durable_end();
        let marked_end = replica.faulty_end().map_or(durable_end, |end| end.max(durable_end));
        view.set_intact(replica.faulty_end().is_none());
        let mut partition = Partition {
            key,
            durability: Durability {
                writes: OnDemand::default(),
                marks,
                mark: Mark::new(marked_end),
                cut: None,
                may_be_in_wal: false,
                promise: (promise != PersistedPromise::default()).then_some(promise),
                journaled_start: replica.deleted_end(),
                decided_end: replica.protected_end(),
            },
            unreadable_from: (!readable).then_some(replica.log_end()),
            transit: OnDemand::default(),
            held: OnDemand::default(),
            answers: OnDemand::default(),
            leader_assignment: None,
            in_sync: InSync::new(&view.config()),
            producer_limit: ProducerLimit::default(),
            own_start: 0,
            is_short: false,
            space_reserve: None,
            is_internal: false,
            jobs_out: 0,
            ended: None,
            corrupt: Vec::new(),
            has_warned: false,
            ticks: 0,
            missed_retention: false,
            archive_floor: u64::MAX,
            missed_probe: false,
            preferred_leader: None,
            log,
            replica,
            view,
        };
        if partition.has_flow_control() {
            partition.replica.require_grants();
        }
        partition
    }

    pub fn view(&self) -> &Arc<PartitionView> {
        &self.view
    }

    pub fn key(&self) -> PartitionKey {
        self.key
    }

    /// Read-only access to the consensus core.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The log's producer states, with their producer ids.
    pub fn producers(&self) -> Vec<(i64, ProducerState)> {
        self.log.producers().iter().map(|(id, state)| (id, state.clone())).collect()
    }

    /// Read-only access to the log.
    pub fn log(&self) -> &LazyLog {
        &self.log
    }

    /// The replica's role. A replica whose incarnation has ended counts as a follower.
    pub fn role(&self) -> Role {
        if self.ended.is_some() { Role::Follower } else { self.replica.role() }
    }

    /// The replica's own ballot if it is a leader or candidate, otherwise the promised ballot.
    pub fn ballot(&self) -> Ballot {
        self.replica.ballot()
    }

    /// Whether this replica is the leader and all batches that it adopted are decided.
    pub fn is_ready(&self) -> bool {
        self.view.leading_round().is_some()
    }

    /// The durability mark that the journal should hold.
    pub fn mark(&self) -> u64 {
        self.durability.mark.wanted()
    }

    /// First offset not known to be decided, as far as the log can be read.
    pub fn decided_end(&self) -> u64 {
        self.view.high_watermark()
    }

    /// End of the log prefix that matches the core's state. Corrupt or overruled batches beyond it
    /// stay in the files until this incarnation's first write truncates them.
    fn readable_end(&self) -> u64 {
        self.unreadable_from.unwrap_or(u64::MAX).min(self.log.end())
    }

    /// Whether the log is being truncated, restarted or repaired, or waits for that.
    pub fn is_being_cut(&self) -> bool {
        self.durability.writes.has_cut() || (self.unreadable_from.is_some() && self.log.is_lent())
    }

    /// Advances the high watermark over the decided batches that are in the log. The core can be
    /// ahead: while its writes are queued, the log still holds the batches that they replace.
    fn show_decided(&mut self) {
        if !self.is_being_cut() {
            let end = self.replica.decided_end().min(self.readable_end());
            let end = end.max(self.view.high_watermark());
            let is_hasty = is_planted(PlantedBug::StableOffsetFalls);
            let marked_end = if is_hasty { self.log.end() } else { end };
            self.view.advance(end, self.log.stable_end(marked_end).min(end));
        }
    }

    /// Handles a peer's message and the batches that it describes. Drops an inconsistent message,
    /// so that a faulty peer cannot crash this broker.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn handle_message(
        &mut self,
        from: NodeId,
        message: PartitionMessage,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        let PartitionMessage { message, payload, is_checked, producers, .. } = message;
        if self.ended.is_some() {
            return Ok(());
        }
        if let Err(error) = self.transit.producer_snapshots.note(&message, producers) {
            self.warn_of(from, error);
            return Ok(());
        }
        match payload::parse(payload, is_checked, message.batches()) {
            Ok(batches) => self.transit.incoming = batches.into(),
            Err(error) => {
                self.warn_of(from, &error.to_string());
                return Ok(());
            }
        }
        self.note_received(from, &message, effects);
        if self.resends_other_batch(&message) {
            self.end(EndReason::Diverged);
        } else if !self.handle_repair(from, &message, effects) {
            match self.replica.handle_message(from, message) {
                Ok(()) => {}
                Err(InputError::Diverged) => self.end(EndReason::Diverged),
                Err(error) => self.warn_of(from, &error.to_string()),
            }
        }
        let result = self.step(effects);
        self.transit.incoming.clear();
        if self.role() != Role::Candidate && !self.durability.writes.has_cut() {
            self.transit.producer_snapshots.clear();
        }
        result
    }

    /// Logs an invalid message from a peer, at most once per tick.
    fn warn_of(&mut self, from: NodeId, error: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                partition = %named(self.key), from = %BrokerId(from.0), error,
                "dropped an invalid message from a peer"
            );
        }
    }

    /// Handles a tick. `heard` returns whether a broker has been in contact since the last tick.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn tick(
        &mut self,
        heard: &dyn Fn(NodeId) -> bool,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.has_warned = false;
        self.ticks += 1;
        if self.ended.is_none() {
            if let Some(assignment) = &self.leader_assignment {
                for peer in assignment.peers.iter().filter(|peer| heard(**peer)) {
                    self.replica.handle_contact(*peer);
                }
            }
            let role = self.replica.role();
            self.replica.handle_tick();
            // The metadata group's core sends heartbeats itself.
            let has_heartbeats = self.replica.config().heartbeat_ticks > 0;
            if !has_heartbeats && self.ticks.is_multiple_of(PROBE_TICKS.into()) {
                self.replica.handle_probe();
            }
            // Skip the step if possible, because most partitions are idle most of the time. Its
            // other inputs change only through events, which run their own steps.
            if self.replica.has_output() || self.replica.role() != role {
                self.step(effects)?;
            }
            self.tick_feeds(effects);
            self.watch_followers();
        } else {
            self.sync_ended_log(effects);
        }
        self.check_leader_assignment(effects);
        Ok(())
    }

    /// Continues [unfinished](Effects::unfinished) writes, and sends what waited for a window.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn resume(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        self.step(effects)
    }

    /// Executes the core's outputs and reports durable writes to it, until none of either is left.
    fn step(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        while self.ended.is_none() {
            while let Some(output) = self.replica.poll_output() {
                self.carry_out(output, effects);
            }
            if self.ended.is_none() && self.feed_followers(effects) {
                continue;
            }
            self.start_writes(effects)?;
            self.show_decided();
            self.trim_deleted(effects)?;
            if self.ended.is_none() {
                self.durability.raise_mark(self.key, &self.log, effects);
            }
            let synced_end = self.durability.synced_end(&self.log);
            let Some(write) = self.durability.writes.complete(synced_end) else { break };
            self.replica.handle_written(write);
            self.release(write, effects);
        }
        self.publish_role();
        self.continue_timing(effects);
        self.answer_clients();
        self.poll_jobs(effects);
        self.check();
        Ok(())
    }

    /// Asserts the invariants that hold after each step.
    fn check(&self) {
        let (log, replica) = (&self.log, &self.replica);
        let shown = self.view.high_watermark();
        assert!(shown <= replica.decided_end().max(log.start()), "high watermark is not decided");
        let leads = matches!(replica.role(), Role::Leader { .. });
        assert!(self.view.leading_round().is_none() || leads, "only a leader serves");
        if self.ended.is_some() {
            assert!(self.held.is_empty() && self.answers.is_empty(), "ended replica has waiters");
            assert!(self.view.leading_round().is_none(), "ended replica is still leading");
            // The log may have stopped in the middle of a truncation or restart.
            return;
        }
        assert!(
            self.durability.synced_end(&self.log) <= log.end(),
            "synced end is beyond the log end"
        );
        if self.durability.writes.is_idle() && self.unreadable_from.is_none() {
            assert_eq!(log.end(), replica.log_end(), "log and core differ with no write pending");
        }
    }

    fn poll_jobs(&mut self, effects: &mut Effects) {
        if self.ended.is_some() || !self.log.is_loaded() {
            return;
        }
        if let Some(job) = self.durability.poll_sync(&mut self.log) {
            effects.syncs.push((self.key, job));
            self.jobs_out += 1;
        }
        // Other replicas read from the leader alone, and so do most consumers.
        let has_readers = self.role() != Role::Follower;
        self.log.set_has_readers(has_readers);
        while let Some(job) = self.log.poll_background() {
            effects.background.push((self.key, job));
            self.jobs_out += 1;
        }
    }

    /// Ends this incarnation: it retries no write and sends no more messages. Pending produce
    /// requests fail with an unknown outcome.
    fn end(&mut self, reason: EndReason) {
        if self.ended.is_none() {
            let partition = named(self.key);
            match reason {
                EndReason::Left => {
                    tracing::info!(
                        %partition,
                        "the partition was reassigned to other brokers; closing this replica"
                    )
                }
                EndReason::Diverged => self.log_divergence(),
                _ => tracing::warn!(
                    %partition, ?reason,
                    "closing the replica; it is offline until the broker reopens it"
                ),
            }
            self.ended = Some(reason);
            self.view.set_intact(false);
            self.held.clear();
            self.transit.feeds.clear();
            self.give_up_waiting();
            self.view.set_leading_round(None);
        }
    }

    /// Stops serving a partition that is no longer assigned to this broker.
    pub fn leave(&mut self) {
        self.end(EndReason::Left);
    }

    /// Whether this incarnation ended.
    pub fn has_ended(&self) -> bool {
        self.ended.is_some()
    }

    /// Returns the next incarnation's initial state once this one has ended and has no I/O in
    /// flight. The caller then drops this replica and reopens the log.
    pub fn poll_ended(&self) -> Option<Ended> {
        let reason = self.ended.clone()?;
        let quiet = self.jobs_out == 0 && self.durability.is_quiet() && self.are_segments_synced();
        quiet.then(|| {
            let journaled = self.durability.journaled();
            Ended { reason, journaled, corrupt: self.unreadable() }
        })
    }

    /// Acknowledged offsets that are known to be unreadable.
    fn unreadable(&self) -> Vec<Range<u64>> {
        self.log.corrupt().iter().chain(&self.corrupt).cloned().collect()
    }

    /// Closes the replica and returns its log. Pending produce requests fail with an unknown
    /// outcome.
    pub fn close(mut self) -> LazyLog {
        self.view.close();
        self.give_up_waiting();
        self.log
    }
}

fn journal_ballot(ballot: Ballot) -> journal::Ballot {
    journal::Ballot { round: ballot.round, node: ballot.node.0 }
}
