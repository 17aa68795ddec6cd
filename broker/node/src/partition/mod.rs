//! One partition's replica on this broker: where the consensus core and the durable log meet.
//!
//! The core decides *what* is written and said, the log and the journal make it durable, and this
//! joins them: it carries out each output of the core, keeps the order of the replica's writes, and
//! tells the core when they are synced. Payload never enters the core; it waits here, in the order
//! of its offsets, for the core's word to append it.
//!
//! Sans-IO but for the log's own files: what takes time (syncs, journal records, messages) is asked
//! of the shard by [`Effects`], and reported by `handle_*`.
mod answers;
mod append;
mod change;
mod cold_reads;
mod compaction;
mod confirm;
mod copying;
mod deletion;
mod durability;
mod effects;
mod fault;
pub mod fence;
mod in_sync;
mod leader_assignment;
#[cfg(any(test, feature = "simulator"))]
pub mod lone;
mod maintenance;
mod mirror;
mod on_demand;
pub mod open;
mod outputs;
mod payload;
mod produce;
mod producer_limit;
mod producer_snapshots;
mod readers;
mod rejections;
mod repair;
mod schedule;
mod schedule_headers;
mod sequences;
mod status;
mod storing;
#[cfg(test)]
pub(crate) mod tests;
mod transactions;
pub mod validate;
mod view;
mod waiters;
mod writes;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use synod_log::journal::{self, JournalError, PartitionDurable, PersistedPromise};
use synod_log::key::PartitionKey;
use synod_log::sync::JobPanicked;
use synod_log::{LazyLog, LogError, ProducerState};
use synod_paxos::{Ballot, Message, NodeId, Replica, Role, WriteId};

use crate::limits::PROBE_TICKS;
use crate::memory::Charge;
use crate::messages::PartitionMessage;
use crate::metadata::{AdminError, BrokerId, named};
use crate::planted::{PlantedBug, is_planted};

use answers::Answers;
pub use append::{
    Acks, AppendError, AppendItem, AppendOutcome, AppendReply, AppendRequest, AppendSlot, Appended,
    MemoryShare, PendingAppend, Produced,
};
pub use change::{ChangeDone, ChangeJob};
pub use cold_reads::ReadJob;
pub use deletion::{DeleteReply, DeletionError};
use durability::Durability;
pub use effects::{Effects, Outgoing, Resignation};
pub use fault::{ReplicaFault, ReplicaFaults};
use in_sync::InSync;
use leader_assignment::LeaderAssignment;
pub use maintenance::{first_batch_base, log_config, replica_config};
use on_demand::OnDemand;
pub use open::{Copies, OpenError, Past, recover};
use payload::InTransit;
pub use schedule::{Schedule, ScheduleStatus};
pub(crate) use schedule_headers::ScheduleHeaders;
pub use status::ReplicaStatus;
use storing::Mark;
pub use transactions::Verified;
pub(crate) use view::ChangedTopics;
pub use view::PartitionView;
pub use waiters::Registration;

/// When a write to the log counts as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marks {
    /// Not before its durability mark is durable as well: nobody could repair what is corrupted
    /// before that. For replica sets of one, and for the metadata group.
    BeforeAnswers,
    /// Once it is synced; the mark follows, because peers can repair.
    Lazy,
}

/// Why a replica's incarnation ended although the broker goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// Something that had to be written found no space, or no file could be opened.
    ResourceExhausted,
    /// Records that were acknowledged cannot be read; peers have them.
    Corrupt,
    /// A peer said of its log what cannot be.
    Misled,
    /// The partition is no longer this broker's.
    Left,
}

/// What the next incarnation of a replica begins with.
#[derive(Debug)]
pub struct Ended {
    pub reason: EndReason,
    pub journaled: PartitionDurable,
    /// Offsets that cannot be read, as far as known.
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
    /// From here on the log cannot be read; to be cut before anything is written to it.
    unreadable_from: Option<u64>,
    transit: OnDemand<InTransit>,
    /// Messages that wait for a write. Lost ones are repeated, so there may be a bound.
    held: OnDemand<VecDeque<(WriteId, NodeId, Message)>>,
    /// Clients that wait.
    answers: OnDemand<Answers>,
    leader_assignment: Option<LeaderAssignment>,
    in_sync: InSync,
    producer_charge: Option<Charge>,
    /// Batches before this offset were copied from another cluster.
    own_start: u64,
    /// The last append ran out of disk space or file descriptors.
    is_short: bool,
    /// Syncs and maintenance jobs that other threads have not reported back.
    jobs_out: usize,
    ended: Option<EndReason>,
    /// Offsets found unreadable while running.
    corrupt: Vec<Range<u64>>,
    /// A peer's nonsense was logged in this tick.
    has_warned: bool,
    ticks: u64,
    /// Retention was due while the replica was idle.
    missed_retention: bool,
    /// So was a probe of its followers.
    missed_probe: bool,
    /// `None` while its replicas are being changed.
    preferred_leader: Option<NodeId>,
}

const _: () = assert!(size_of::<Partition>() <= 896, "the next size class of mimalloc is 1 KiB");

impl Partition {
    /// Joins a recovered log and its replica.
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
        Partition {
            key,
            durability: Durability {
                writes: OnDemand::default(),
                marks,
                mark: Mark::new(marked_end),
                cut: None,
                may_be_in_wal: false,
                promise: (promise != PersistedPromise::default()).then_some(promise),
                journaled_start: replica.deleted_end(),
            },
            unreadable_from: (!readable).then_some(replica.log_end()),
            transit: OnDemand::default(),
            held: OnDemand::default(),
            answers: OnDemand::default(),
            leader_assignment: None,
            in_sync: InSync::new(view.config().min_in_sync_replicas),
            producer_charge: None,
            own_start: 0,
            is_short: false,
            jobs_out: 0,
            ended: None,
            corrupt: Vec::new(),
            has_warned: false,
            ticks: 0,
            missed_retention: false,
            missed_probe: false,
            preferred_leader: None,
            log,
            replica,
            view,
        }
    }

    pub fn view(&self) -> &Arc<PartitionView> {
        &self.view
    }

    pub fn key(&self) -> PartitionKey {
        self.key
    }

    /// The consensus core, for looking at.
    pub fn replica(&self) -> &Replica {
        &self.replica
    }

    /// The producers that the log remembers, by id.
    pub fn producers(&self) -> Vec<(i64, ProducerState)> {
        self.log.producers().iter().map(|(id, state)| (id, state.clone())).collect()
    }

    /// The log, for looking at.
    pub fn log(&self) -> &LazyLog {
        &self.log
    }

    /// What this replica does.
    pub fn role(&self) -> Role {
        if self.ended.is_some() { Role::Follower } else { self.replica.role() }
    }

    /// The ballot it leads or stands for, else the one it promised.
    pub fn ballot(&self) -> Ballot {
        self.replica.ballot()
    }

    /// Whether this replica leads with everything it adopted decided.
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

    /// Up to where the log holds what the core knows of it. Until the first write gives it up, what
    /// this incarnation lost is still there, corrupt or overruled.
    fn readable_end(&self) -> u64 {
        self.unreadable_from.unwrap_or(u64::MAX).min(self.log.end())
    }

    /// Whether the log is being truncated, restarted or repaired, or waits for that.
    pub fn is_being_cut(&self) -> bool {
        self.durability.writes.has_cut() || (self.unreadable_from.is_some() && self.log.is_lent())
    }

    /// Shows what is decided once it stands in the log. The core knows earlier: while its writes
    /// wait for their turn, the log still holds what they overrule.
    fn show_decided(&mut self) {
        if !self.is_being_cut() {
            let end = self.replica.decided_end().min(self.readable_end());
            let end = end.max(self.view.high_watermark());
            let is_hasty = is_planted(PlantedBug::StableOffsetFalls);
            let marked_end = if is_hasty { self.log.end() } else { end };
            self.view.advance(end, self.log.stable_end(marked_end).min(end));
        }
    }

    /// Takes a message of a peer with the batches that it describes. What does not fit together is
    /// dropped: a peer is not to be trusted with this broker's life.
    ///
    /// # Errors
    /// The log failed for good.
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
        if !self.handle_repair(from, &message, effects)
            && let Err(error) = self.replica.handle_message(from, message)
        {
            self.warn_of(from, &error.to_string());
        }
        let result = self.step(effects);
        self.transit.incoming.clear();
        if self.role() != Role::Candidate && !self.durability.writes.has_cut() {
            self.transit.producer_snapshots.clear();
        }
        result
    }

    /// Logs a peer's nonsense, once between two ticks.
    fn warn_of(&mut self, from: NodeId, error: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                partition = %named(self.key), from = %BrokerId(from.0), error,
                "dropped an invalid message from a peer"
            );
        }
    }

    /// A tick passed. `heard` tells whether a broker was heard from since the last one.
    ///
    /// # Errors
    /// The log failed for good.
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
            // Most partitions are quiet at most times. What else a step looks at changes by events,
            // which have steps of their own.
            if self.replica.has_output() || self.replica.role() != role {
                self.step(effects)?;
            }
            self.watch_followers();
        } else {
            self.sync_ended_log(effects);
        }
        self.check_leader_assignment(effects);
        Ok(())
    }

    /// Goes on with what was left [unfinished](Effects::unfinished).
    ///
    /// # Errors
    /// The log failed for good.
    pub fn resume(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        self.step(effects)
    }

    /// Carries out what the core wants and tells it what is durable, until neither has news.
    fn step(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        while self.ended.is_none() {
            while let Some(output) = self.replica.poll_output() {
                self.carry_out(output, effects);
            }
            self.start_writes(effects)?;
            self.show_decided();
            self.trim_deleted(effects)?;
            self.raise_mark(effects);
            let synced_end = self.synced_end();
            let Some(write) = self.durability.writes.complete(synced_end) else { break };
            self.replica.handle_written(write);
            self.release(write, effects);
        }
        self.publish_role();
        self.answer_clients();
        self.poll_jobs(effects);
        self.check();
        Ok(())
    }

    /// What holds after each step.
    fn check(&self) {
        let (log, replica) = (&self.log, &self.replica);
        let shown = self.view.high_watermark();
        assert!(shown <= replica.decided_end().max(log.start()), "what is shown is decided");
        let leads = matches!(replica.role(), Role::Leader { .. });
        assert!(self.view.leading_round().is_none() || leads, "only a leader serves");
        if self.ended.is_some() {
            assert!(self.held.is_empty() && self.answers.is_empty(), "who ended says no more");
            assert!(self.view.leading_round().is_none(), "who ended serves nobody");
            // Its log may have stopped in the middle of a cut.
            return;
        }
        assert!(self.synced_end() <= log.end(), "what is synced is in the log");
        if self.durability.writes.is_idle() && self.unreadable_from.is_none() {
            assert_eq!(log.end(), replica.log_end(), "at rest the log holds what the core knows");
        }
    }

    fn poll_jobs(&mut self, effects: &mut Effects) {
        if self.ended.is_some() || !self.log.is_loaded() {
            return;
        }
        if let Some(job) = self.poll_sync() {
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

    /// Ends this incarnation: no write is retried and nothing more is said. Whoever waits hears
    /// that the outcome is unknown.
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
                _ => tracing::warn!(
                    %partition, ?reason,
                    "closing the replica; it is offline until the broker reopens it"
                ),
            }
            self.ended = Some(reason);
            self.view.set_intact(false);
            self.held.clear();
            self.give_up_waiting();
            self.view.set_leading_round(None);
        }
    }

    /// Stops serving a partition that is no longer this broker's.
    pub fn leave(&mut self) {
        self.end(EndReason::Left);
    }

    /// Whether this incarnation ended.
    pub fn has_ended(&self) -> bool {
        self.ended.is_some()
    }

    /// If this incarnation ended and nothing of it is in flight any more: what the next one begins
    /// with. The owner drops this one and opens the log again.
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

    /// Ends this incarnation's service: whoever waits hears that the outcome is unknown.
    pub fn close(mut self) -> LazyLog {
        self.view.close();
        self.give_up_waiting();
        self.log
    }
}

fn journal_ballot(ballot: Ballot) -> journal::Ballot {
    journal::Ballot { round: ballot.round, node: ballot.node.0 }
}

/// Why a partition cannot go on.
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
