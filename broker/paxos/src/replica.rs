//! One replica: the entry points, and who does what with a message.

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
/// A pure, synchronous state machine: `handle_*` takes what happened, [`poll_output`] yields what
/// to do. The crate's front page has the contract with the caller and the main loop.
///
/// [`poll_output`]: Replica::poll_output
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    core: Core,
    proposer: Proposer,
    /// The role last told to the runtime.
    told: (Role, Ballot),
}

impl Replica {
    /// Begins an incarnation from what recovery found. It follows; nothing is sent before the
    /// first input.
    pub fn new(config: ReplicaConfig, durable: Durable) -> Replica {
        let core = Core::new(config, &durable);
        let told = (Role::Follower, core.promised);
        let replica = Replica { core, proposer: Proposer::Idle, told };
        replica.check();
        replica
    }

    // ---- inputs ------------------------------------------------------------------------------

    /// Takes a message of a peer. Old, repeated and reordered messages are harmless.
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
                // Until then the ballot's own node does not know how much is decided.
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

    /// Takes a leader assignment: run phase 1 of `ballot` with `set`. Repeating the assignment of
    /// the ballot at work changes nothing.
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
    /// The refusal that it would return.
    pub fn check_propose(&self, count: usize) -> Result<Ballot, ProposeError> {
        let Proposer::Phase2(phase) = &self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        phase.check_propose(&self.core, count)?;
        Ok(self.ballot())
    }

    /// Appends batches to the log, in order, all or none, and begins to have them chosen. The
    /// answer is the range of offsets they take; they are decided when
    /// [`decided_end`](Replica::decided_end) reaches its end *while this ballot still leads*.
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

    /// Asks the voters whether this ballot still leads. Once [`confirmed`](Replica::confirmed)
    /// reaches the answer, nobody else had decided anything at the moment of this call: what was
    /// decided anywhere by then is decided here.
    ///
    /// # Errors
    /// [`ProposeError`] from one that does not lead, or is not ready.
    pub fn handle_confirm(&mut self) -> Result<u64, ProposeError> {
        let Proposer::Phase2(phase) = &mut self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        let number = phase.confirm(&mut self.core)?;
        self.finish();
        Ok(number)
    }

    /// Begins to have everything before `end` deleted for good. Once
    /// [`deleted_end`](Replica::deleted_end) reaches it, *while this ballot still leads*, no later
    /// leader serves any of that; until then it may or may not come to pass.
    ///
    /// # Errors
    /// [`ProposeError`] from one that does not lead, or is not ready.
    ///
    /// # Panics
    /// If `end` lies beyond what is decided.
    pub fn handle_delete(&mut self, end: u64) -> Result<(), ProposeError> {
        assert!(end <= self.core.log.decided_end(), "deletion beyond what is decided");
        let Proposer::Phase2(phase) = &mut self.proposer else {
            return Err(ProposeError::NotLeader { hint: self.leader_hint() });
        };
        phase.delete(&mut self.core, end)?;
        self.finish();
        Ok(())
    }

    /// An [`Output::Delete`] up to `end` is durable, and with it all before.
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

    /// Every write up to and including `write` is synced.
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

    /// Answers an [`Output::Read`]: whole batches beginning with the one at the offset asked for.
    /// An empty answer means that it cannot be read now. Answers to forgotten reads are harmless.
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

    /// From now on this replica gets the log by [`Replica::handle_learn`] and not from its leader,
    /// until it has all of it; or no longer. One that leads or has lost something does not begin.
    pub fn set_learning(&mut self, is_learning: bool) {
        self.core.is_learning =
            is_learning && self.role() == Role::Follower && self.faulty_end().is_none();
    }

    /// Whether it still [learns](Replica::set_learning).
    pub fn is_learning(&self) -> bool {
        self.core.is_learning
    }

    /// Asks another replica for about so many bytes of what is decided behind the own log.
    pub fn handle_learn(&mut self, source: NodeId, max_size: u64) {
        let learn = crate::Learn { ballot: self.core.promised, from: self.log_end(), max_size };
        self.core.send(source, Message::Learn(learn));
    }

    /// The runtime trimmed the log: it begins at `start` now, the base of a batch or the log's
    /// end.
    ///
    /// # Panics
    /// If that lies beyond what is decided.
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

    /// A tick passed: repeats what went unanswered and measures the leader's quorum.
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

    /// A leader asks its followers where they are, in case one has lost something. For a runtime
    /// that does not leave this to [`ReplicaConfig::heartbeat_ticks`].
    pub fn handle_probe(&mut self) {
        if let Proposer::Phase2(phase) = &mut self.proposer {
            phase.probe(&mut self.core);
        }
        self.finish();
    }

    /// Whether a tick has nothing to repeat. Until the next input, the runtime may then leave out
    /// ticks, as long as it hears from all followers by other means, and has them probed. It may
    /// name followers that are down, if it resumes the ticks when it hears from one of them.
    pub fn is_quiescent(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
        let core = &self.core;
        let is_at_rest = !core.has_output() && !core.has_reported && !core.is_learning;
        match &self.proposer {
            Proposer::Idle => is_at_rest,
            Proposer::Phase1(_) => false,
            Proposer::Phase2(phase) => is_at_rest && phase.is_quiescent(core, is_down),
        }
    }

    /// The next thing to do, in order; `None` when there is nothing until the next input. Drain it
    /// after every input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.core.poll_output()
    }

    /// Whether [`Replica::poll_output`] has anything to give.
    pub fn has_output(&self) -> bool {
        self.core.has_output()
    }

    /// Frees the spare capacity of its queues, for a replica that is expected to stay idle.
    pub fn shrink_to_fit(&mut self) {
        self.core.shrink_to_fit();
    }

    // ---- dispatch ----------------------------------------------------------------------------

    /// A candidate's or leader's message, for the acceptor.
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
            | Message::Nack(_) => unreachable!("others take these"),
        }
    }

    /// A follower's message, for the proposer. Anything about another ballot is old news.
    fn handle_answer(&mut self, from: NodeId, message: Message) -> Result<(), InputError> {
        if self.proposer.ballot() != Some(message.ballot()) {
            return Ok(());
        }
        if let Message::Nack(nack) = &message
            && nack.promised.round >= nack.ballot.round
        {
            // Refused for another node's ballot of the same round, it is one vote less; refused
            // for a higher round, it is superseded.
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
                let outcome = phase.handle_promise(core, from, promise);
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

    /// From phase 1 to phase 2, when the best log is adopted.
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

    /// Ends every input: tells a changed role and asserts the invariants.
    fn finish(&mut self) {
        let now = (self.role(), self.ballot());
        if now != self.told {
            let rises = now.1 >= self.told.1 || self.core.config.has_planted();
            assert!(rises, "ballots only rise");
            self.told = now;
            self.core.emit(Output::RoleChanged { role: now.0, ballot: now.1 });
        }
        self.check();
    }

    /// Asserts every relation between the pointers that must hold between inputs. Cheap enough to
    /// run after each of them, which it does by itself.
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

    /// What it does as a proposer.
    pub fn role(&self) -> Role {
        self.proposer.role()
    }

    /// The ballot it leads or stands for, else the one it promised.
    pub fn ballot(&self) -> Ballot {
        self.proposer.ballot().unwrap_or(self.core.promised)
    }

    /// What it was made with.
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

    /// Everything before this offset is deleted, and the log may be trimmed up to it where it
    /// reaches so far: on a leader what a quorum durably knows of, else what this replica was told.
    /// Whoever is [ready](Role::Leader) to lead serves nothing before it.
    pub fn deleted_end(&self) -> u64 {
        match &self.proposer {
            Proposer::Phase2(phase) => phase.deleted_end(),
            Proposer::Idle | Proposer::Phase1(_) => self.core.deleted_end,
        }
    }

    /// The end of what was durable here once and cannot be read; `None` = nothing is lost.
    pub fn faulty_end(&self) -> Option<u64> {
        self.core.log.faulty_end()
    }

    /// Who most likely leads: the node of the highest ballot heard of, if that is not a ballot of
    /// its own that it no longer pursues.
    pub fn leader_hint(&self) -> Option<NodeId> {
        let highest = self.core.promised.max(self.core.superseding);
        let given_up = highest.node == self.node() && self.proposer.ballot().is_none();
        (highest != Ballot::ZERO && !given_up).then_some(highest.node)
    }

    /// The replica set of the ballot it leads or stands for.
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

    /// Somebody may read from followers for so many ticks: until then a leader tells them at once
    /// what is decided.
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

    /// Those whose promise a candidate holds; empty for anyone else.
    pub fn promisers(&self) -> Vec<NodeId> {
        match &self.proposer {
            Proposer::Phase1(phase) => phase.promises().collect(),
            Proposer::Idle | Proposer::Phase2(_) => Vec::new(),
        }
    }
}
