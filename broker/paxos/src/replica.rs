//! The replica's entry points and message dispatch.

use std::ops::Range;

use crate::core::{Core, Reader};
use crate::planted::PlantedBug;
use crate::proposer::{FollowerStatus, Outcome, Phase1, Phase2, Proposer};
use crate::{
    Ballot, Batch, Durable, InputError, LeaderAssignmentError, Message, NodeId, Output, Proposal,
    ProposeError, ReadId, ReplicaConfig, ReplicaSet, Role, WriteId,
};

/// Proposer, acceptor and learner of one partition on one node.
///
/// A pure, synchronous state machine: `handle_*` methods take inputs, [`poll_output`] yields the
/// actions to perform. The crate documentation has the contract with the caller and the main loop.
///
/// [`poll_output`]: Replica::poll_output
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    pub(crate) core: Core,
    pub(crate) proposer: Proposer,
    /// The role and ballot last reported to the runtime.
    told: (Role, Ballot),
}

impl Replica {
    /// Starts an incarnation as a follower, from the recovered state. Nothing is sent before the
    /// first input.
    pub fn new(config: ReplicaConfig, durable: Durable) -> Replica {
        let core = Core::new(config, &durable);
        let told = (Role::Follower, core.promised);
        let replica = Replica { core, proposer: Proposer::Idle, told };
        replica.check();
        replica
    }

    // ---- inputs ------------------------------------------------------------------------------

    /// Handles a message from a peer. Stale, duplicated and reordered messages are harmless.
    ///
    /// # Errors
    /// [`InputError`] if the message is malformed or contradicts what is decided here; the replica
    /// did not act on it.
    pub fn handle_message(&mut self, from: NodeId, message: Message) -> Result<(), InputError> {
        if from == self.core.node() {
            return Err(InputError::WrongSender);
        }
        let result = match message {
            Message::Promise(_)
            | Message::Entries(_)
            | Message::Copied(_)
            | Message::Accepted(_)
            | Message::Confirmed(_)
            | Message::Deleted(_)
            | Message::Nack(_) => self.handle_answer(from, message),
            Message::Prepare(_)
            | Message::Read(_)
            | Message::Adopt(_)
            | Message::Accept(_)
            | Message::Confirm(_)
            | Message::Delete(_)
            | Message::Decide(_) => self.handle_demand(from, message),
            Message::Learn(message) => {
                // A candidate or leader does not know the decided end until it is ready.
                let is_ready = matches!(self.role(), Role::Leader { ready: true, .. });
                if is_ready || self.core.follows() {
                    self.core.handle_learn(from, &message);
                }
                Ok(())
            }
            Message::Learned(message) => self.core.handle_learned(from, message),
        };
        self.finish();
        result
    }

    /// Handles a leader assignment by running phase 1 of `ballot` with `set`. Repeating the
    /// assignment of the current ballot has no effect.
    ///
    /// # Errors
    /// [`LeaderAssignmentError`] if the ballot is not this node's, or not above what it has
    /// promised.
    pub fn handle_leader_assigned(
        &mut self,
        ballot: Ballot,
        set: ReplicaSet,
    ) -> Result<(), LeaderAssignmentError> {
        if ballot.node != self.core.node() || !set.is_voter(ballot.node) {
            return Err(LeaderAssignmentError::NotMine);
        }
        if self.proposer.ballot() == Some(ballot) {
            return Ok(());
        }
        let resumes = self.core.planted(PlantedBug::ResumeBallot) && ballot == self.core.promised;
        if ballot.round <= self.core.promised.round && !resumes {
            return Err(LeaderAssignmentError::Stale { promised: self.core.promised });
        }
        self.step_down();
        self.core.is_learning = false;
        self.proposer = Proposer::Phase1(Phase1::start(&mut self.core, ballot, set));
        self.finish();
        Ok(())
    }

    /// Whether [`handle_propose`](Replica::handle_propose) would take `count` batches now, and in
    /// which ballot: for a caller that has to reserve space for their payload first.
    ///
    /// # Errors
    /// The error that `handle_propose` would return.
    pub fn check_propose(&self, count: usize) -> Result<Ballot, ProposeError> {
        let Proposer::Phase2(phase) = &self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        phase.check_propose(&self.core, count)?;
        Ok(self.ballot())
    }

    /// Appends batches to the log, in order, all or none, and starts to replicate them. Returns
    /// their offset range. They are decided when [`decided_end`](Replica::decided_end) reaches its
    /// end *while this ballot still leads*.
    ///
    /// # Errors
    /// [`ProposeError`]: nothing was appended.
    ///
    /// # Panics
    /// If a proposal has no records.
    pub fn handle_propose(&mut self, proposals: &[Proposal]) -> Result<Range<u64>, ProposeError> {
        let Proposer::Phase2(phase) = &mut self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        let range = phase.propose(&mut self.core, proposals)?;
        self.finish();
        Ok(range)
    }

    /// Starts a leadership check and returns its number. Once [`confirmed`](Replica::confirmed)
    /// reaches that number, every batch that was decided on any replica at the time of this call is
    /// decided on this one.
    ///
    /// # Errors
    /// [`ProposeError`] if this replica is not the leader, or is not ready.
    pub fn handle_confirm(&mut self) -> Result<u64, ProposeError> {
        let Proposer::Phase2(phase) = &mut self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        let number = phase.confirm(&mut self.core)?;
        self.finish();
        Ok(number)
    }

    /// Starts to permanently delete the records before `end`. Once
    /// [`deleted_end`](Replica::deleted_end) reaches it, *while this ballot still leads*, no later
    /// leader serves them. Until then the outcome is unknown.
    ///
    /// # Errors
    /// [`ProposeError`] if this replica is not the leader, or is not ready.
    ///
    /// # Panics
    /// If `end` is beyond the decided end.
    pub fn handle_delete(&mut self, end: u64) -> Result<(), ProposeError> {
        assert!(end <= self.core.log.decided_end(), "deletion beyond what is decided");
        let Proposer::Phase2(phase) = &mut self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        phase.delete(&mut self.core, end)?;
        self.finish();
        Ok(())
    }

    /// Reports that the [`Output::Delete`] up to `end` is durable. This covers all earlier ones.
    pub fn handle_deleted(&mut self, end: u64) {
        let end = end.min(self.core.deleted_end);
        if end <= self.core.deleted_durable_end {
            return;
        }
        self.core.deleted_durable_end = end;
        match &mut self.proposer {
            Proposer::Phase2(phase) => phase.advance_deleted(&mut self.core),
            Proposer::Idle if self.core.follows() => {
                self.core.send_deleted();
            }
            Proposer::Idle | Proposer::Phase1(_) => {}
        }
        self.finish();
    }

    /// Reports that every write up to and including `write` is synced.
    ///
    /// # Panics
    /// If that write was never issued.
    pub fn handle_written(&mut self, write: WriteId) {
        let before = *self.core.writes.synced();
        self.core.writes.complete(write);
        match &mut self.proposer {
            Proposer::Idle => {}
            Proposer::Phase1(phase) => {
                let outcome = phase.handle_written(&mut self.core);
                self.conclude(outcome);
            }
            Proposer::Phase2(phase) => phase.handle_written(&mut self.core),
        }
        let synced = *self.core.writes.synced();
        let grew =
            synced.log_end > before.log_end || synced.accepted_ballot != before.accepted_ballot;
        let follows = synced.accepted_ballot == self.core.promised
            && synced.accepted_ballot.node != self.core.node();
        if grew && follows {
            self.core.send_accepted(None);
        }
        self.finish();
    }

    /// Delivers the result of an [`Output::Read`]: whole batches starting at the requested offset.
    /// An empty result means that the range cannot be read now. Stale results are ignored.
    ///
    /// # Errors
    /// [`InputError::MalformedBatches`] if they do not begin there or are not contiguous.
    pub fn handle_read(&mut self, read: ReadId, batches: Vec<Batch>) -> Result<(), InputError> {
        let result = match self.core.take_reader(read) {
            Some(Reader::Candidate { node, ballot }) => {
                self.core.handle_read_for_candidate(node, ballot, batches);
                Ok(())
            }
            Some(Reader::Learner { node, ballot, restart }) => {
                self.core.send_learned(node, ballot, restart, batches);
                Ok(())
            }
            Some(Reader::Follower { node }) => match &mut self.proposer {
                Proposer::Phase2(phase) => phase.handle_read(&mut self.core, read, node, batches),
                Proposer::Idle | Proposer::Phase1(_) => Ok(()),
            },
            None => Ok(()),
        };
        self.finish();
        result
    }

    /// Enables or disables learning, in which the replica catches up by [`Replica::handle_learn`]
    /// instead of being fed by its leader. Learning ends when it has caught up. Only a follower
    /// without a faulty range can start it.
    pub fn set_learning(&mut self, is_learning: bool) {
        self.core.is_learning =
            is_learning && self.role() == Role::Follower && self.faulty_end().is_none();
    }

    /// Whether it still [learns](Replica::set_learning).
    pub fn is_learning(&self) -> bool {
        self.core.is_learning
    }

    /// Requests about `max_size` bytes of decided batches after the log end from `source`.
    pub fn handle_learn(&mut self, source: NodeId, max_size: u64) {
        let learn = crate::Learn { ballot: self.core.promised, from: self.log_end(), max_size };
        self.core.send(source, Message::Learn(learn));
    }

    /// The runtime trimmed the log: it begins at `start` now, the base of a batch or the log's
    /// end.
    ///
    /// # Panics
    /// If `start` is beyond the decided end.
    pub fn handle_trimmed(&mut self, start: u64) {
        self.core.log.trim(start);
        self.finish();
    }

    /// The runtime heard from `peer` by other means than this partition's messages, for example
    /// by heartbeats between brokers. Counts for check-quorum.
    pub fn handle_contact(&mut self, peer: NodeId) {
        if let Proposer::Phase2(phase) = &mut self.proposer {
            phase.handle_contact(self.core.tick, peer);
        }
    }

    /// Changes [`ReplicaConfig::check_quorum_ticks`].
    pub fn set_check_quorum(&mut self, ticks: u32) {
        self.core.config.check_quorum_ticks = ticks;
    }

    /// Advances time by one tick: resends unacknowledged messages and checks the leader's quorum.
    pub fn handle_tick(&mut self) {
        self.core.tick += 1;
        self.core.has_reported = false;
        match &mut self.proposer {
            Proposer::Idle => {}
            Proposer::Phase1(phase) => {
                let outcome = phase.handle_tick(&mut self.core);
                self.conclude(outcome);
            }
            Proposer::Phase2(phase) => phase.handle_tick(&mut self.core),
        }
        self.finish();
    }

    /// Makes a leader probe its followers, to detect lost batches. For a runtime that does not
    /// leave this to [`ReplicaConfig::heartbeat_ticks`].
    pub fn handle_probe(&mut self) {
        if let Proposer::Phase2(phase) = &mut self.proposer {
            phase.probe(&mut self.core);
        }
        self.finish();
    }

    /// Whether a tick would have nothing to resend. The runtime may then skip ticks until the next
    /// input, provided that it monitors the followers by other means and has them probed. Followers
    /// for which `is_down` holds are ignored; the runtime must resume ticks when one returns.
    pub fn is_quiescent(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
        let core = &self.core;
        let is_at_rest = !core.has_output() && !core.has_reported && !core.is_learning;
        match &self.proposer {
            Proposer::Idle => is_at_rest,
            Proposer::Phase1(_) => false,
            Proposer::Phase2(phase) => is_at_rest && phase.is_quiescent(core, is_down),
        }
    }

    /// Returns the next action, in order; `None` when there is nothing until the next input. Drain
    /// it after every input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.core.poll_output()
    }

    /// Whether [`Replica::poll_output`] would return an output.
    pub fn has_output(&self) -> bool {
        self.core.has_output()
    }

    /// Frees the spare capacity of its queues, for a replica that is expected to stay idle.
    pub fn shrink_to_fit(&mut self) {
        self.core.shrink_to_fit();
    }

    // ---- dispatch ----------------------------------------------------------------------------

    /// Dispatches a candidate's or leader's message to the acceptor.
    fn handle_demand(&mut self, from: NodeId, message: Message) -> Result<(), InputError> {
        let ballot = message.ballot();
        if ballot.node != from || ballot.round == 0 {
            return Err(InputError::WrongSender);
        }
        match message {
            Message::Prepare(message) => {
                if ballot != self.core.promised && self.core.may_promise(ballot) {
                    self.step_down();
                }
                self.core.handle_prepare(&message);
                Ok(())
            }
            Message::Read(message) => {
                self.core.handle_read_request(&message);
                Ok(())
            }
            Message::Adopt(message) => self.core.handle_adopt(message),
            Message::Accept(message) => self.core.handle_accept(message),
            Message::Decide(message) => {
                self.core.handle_decide(&message);
                Ok(())
            }
            Message::Confirm(message) => {
                self.core.handle_confirm(&message);
                Ok(())
            }
            Message::Delete(message) => self.core.handle_delete(&message),
            Message::Promise(_)
            | Message::Entries(_)
            | Message::Copied(_)
            | Message::Accepted(_)
            | Message::Confirmed(_)
            | Message::Deleted(_)
            | Message::Learn(_)
            | Message::Learned(_)
            | Message::Nack(_) => unreachable!("not a message for the acceptor"),
        }
    }

    /// Dispatches a follower's response to the proposer. Ignores responses for other ballots.
    fn handle_answer(&mut self, from: NodeId, message: Message) -> Result<(), InputError> {
        if self.proposer.ballot() != Some(message.ballot()) {
            return Ok(());
        }
        if let Message::Nack(nack) = &message
            && nack.promised.round >= nack.ballot.round
        {
            // A promise to another node in the same round only costs one vote. A promise in a
            // higher round supersedes this ballot.
            if nack.promised.round > nack.ballot.round {
                self.core.superseding = nack.promised;
                self.step_down();
            }
            return Ok(());
        }
        if matches!(&message, Message::Promise(promise) if !promise.is_valid()) {
            return Err(InputError::MalformedPromise);
        }
        let core = &mut self.core;
        match (&mut self.proposer, message) {
            (Proposer::Phase1(phase), Message::Promise(promise)) => {
                let outcome = phase.handle_promise(core, from, promise)?;
                self.conclude(outcome);
            }
            (Proposer::Phase1(phase), Message::Entries(entries)) => {
                let outcome = phase.handle_entries(core, from, entries)?;
                self.conclude(outcome);
            }
            (Proposer::Phase2(phase), Message::Promise(promise)) => {
                phase.handle_promise(core, from, &promise);
            }
            (Proposer::Phase2(phase), Message::Copied(copied)) => {
                phase.handle_copied(core, from, &copied);
            }
            (Proposer::Phase2(phase), Message::Accepted(accepted)) => {
                phase.handle_accepted(core, from, &accepted)?;
            }
            (Proposer::Phase2(phase), Message::Confirmed(confirmed)) => {
                phase.handle_confirmed(core, from, &confirmed);
            }
            (Proposer::Phase2(phase), Message::Deleted(deleted)) => {
                phase.handle_deleted(core, from, &deleted);
            }
            (Proposer::Phase2(phase), Message::Nack(_)) => phase.handle_unpromised(core, from),
            _ => {}
        }
        Ok(())
    }

    /// Applies the outcome of a phase 1 step: waits, steps down or starts phase 2.
    fn conclude(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Waiting => return,
            Outcome::GivenUp => return self.step_down(),
            Outcome::Adopted => {}
        }
        let proposer = std::mem::replace(&mut self.proposer, Proposer::Idle);
        let Proposer::Phase1(phase) = proposer else { unreachable!("only a candidate adopts") };
        let (set, promises) = phase.into_promises();
        self.proposer = Proposer::Phase2(Phase2::start(&mut self.core, set, promises));
    }

    fn step_down(&mut self) {
        self.proposer = Proposer::Idle;
        self.core.drop_follower_reads();
    }

    /// Runs after every input: reports a role change and asserts the invariants.
    fn finish(&mut self) {
        let now = (self.role(), self.ballot());
        if now != self.told {
            let rises = now.1 >= self.told.1 || self.core.config.has_planted();
            assert!(rises, "the ballot decreased");
            self.told = now;
            self.core.emit(Output::RoleChanged { role: now.0, ballot: now.1 });
        }
        self.check();
    }

    /// Asserts the invariants that hold between inputs. It is cheap, and runs automatically after
    /// each input.
    ///
    /// # Panics
    /// If the replica's state is impossible: a bug in this crate or memory corruption.
    pub fn check(&self) {
        if cfg!(feature = "planted-bugs") && self.core.config.has_planted() {
            return;
        }
        self.core.check();
        let leads = matches!(&self.proposer, Proposer::Phase2(_));
        assert!(leads || !self.core.reads_for_followers(), "only a leader reads for followers");
        match &self.proposer {
            Proposer::Idle => {}
            Proposer::Phase1(phase) => phase.check(&self.core),
            Proposer::Phase2(phase) => phase.check(&self.core),
        }
    }

    // ---- state -------------------------------------------------------------------------------

    /// This replica's node.
    pub fn node(&self) -> NodeId {
        self.core.node()
    }

    /// The replica's current role.
    pub fn role(&self) -> Role {
        self.proposer.role()
    }

    /// The own ballot of a leader or candidate, or the promised ballot of a follower.
    pub fn ballot(&self) -> Ballot {
        self.proposer.ballot().unwrap_or(self.core.promised)
    }

    /// The replica's configuration.
    pub fn config(&self) -> &ReplicaConfig {
        &self.core.config
    }

    /// The highest ballot promised; the promise may not be durable yet.
    pub fn promised(&self) -> Ballot {
        self.core.promised
    }

    /// The ballot under which the whole log is accepted; perhaps not durable yet.
    pub fn accepted_ballot(&self) -> Ballot {
        self.core.accepted_ballot
    }

    /// First offset of the log.
    pub fn log_start(&self) -> u64 {
        self.core.log.start()
    }

    /// First offset not in the log; it counts writes in flight.
    pub fn log_end(&self) -> u64 {
        self.core.log.end()
    }

    /// First offset not known to be synced here.
    pub fn durable_end(&self) -> u64 {
        self.core.writes.synced().log_end.min(self.core.log.end())
    }

    /// First offset not known to be decided.
    pub fn decided_end(&self) -> u64 {
        self.core.log.decided_end()
    }

    /// End of the batches that this or an [earlier incarnation](Durable::protected_end) has known
    /// to be decided. The replica never truncates them.
    pub fn protected_end(&self) -> u64 {
        self.core.log.protected_end()
    }

    /// Offset before which all records are deleted and may be trimmed; it can exceed the log end.
    /// On a leader it is the value that a quorum has persisted, otherwise the greatest value
    /// received. A [ready](Role::Leader) leader serves nothing before it.
    pub fn deleted_end(&self) -> u64 {
        match &self.proposer {
            Proposer::Phase2(phase) => phase.deleted_end(),
            Proposer::Idle | Proposer::Phase1(_) => self.core.deleted_end,
        }
    }

    /// End of the range that was durable and is now unreadable; `None` if nothing was lost.
    pub fn faulty_end(&self) -> Option<u64> {
        self.core.log.faulty_end()
    }

    /// The most likely leader: the node of the highest known ballot, unless that is a ballot that
    /// this replica has abandoned.
    pub fn leader_hint(&self) -> Option<NodeId> {
        let highest = self.core.promised.max(self.core.superseding);
        let given_up = highest.node == self.node() && self.proposer.ballot().is_none();
        (highest != Ballot::ZERO && !given_up).then_some(highest.node)
    }

    /// The replica set of a leader's or candidate's ballot; `None` on a follower.
    pub fn replica_set(&self) -> Option<&ReplicaSet> {
        match &self.proposer {
            Proposer::Idle => None,
            Proposer::Phase1(phase) => Some(phase.set()),
            Proposer::Phase2(phase) => Some(phase.set()),
        }
    }

    /// The latest number of [`handle_confirm`](Replica::handle_confirm) under this ballot that a
    /// quorum has confirmed; 0 for none, and for anyone but a leader.
    pub fn confirmed(&self) -> u64 {
        match &self.proposer {
            Proposer::Phase2(phase) => phase.confirmed(&self.core),
            Proposer::Idle | Proposer::Phase1(_) => 0,
        }
    }

    /// Makes a leader send the decided end immediately for the next `ticks` ticks, because clients
    /// may be reading from followers.
    pub fn handle_readers(&mut self, ticks: u64) {
        self.core.eager_until = self.core.tick.saturating_add(ticks);
    }

    /// A leader's view of its followers; empty for anyone else.
    pub fn followers(&self) -> Vec<(NodeId, FollowerStatus)> {
        match &self.proposer {
            Proposer::Phase2(phase) => phase.statuses(self.core.tick).collect(),
            Proposer::Idle | Proposer::Phase1(_) => Vec::new(),
        }
    }

    /// The nodes that have promised this candidate's ballot; empty in other roles.
    pub fn promisers(&self) -> Vec<NodeId> {
        match &self.proposer {
            Proposer::Phase1(phase) => phase.promises().collect(),
            Proposer::Idle | Proposer::Phase2(_) => Vec::new(),
        }
    }
}
