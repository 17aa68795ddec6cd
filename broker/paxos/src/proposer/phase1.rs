//! Phase 1: gather promises, choose the best log, make it one's own.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Core;
use crate::planted::PlantedBug;
use crate::{
    Ballot, Batch, Entries, InputError, Message, NodeId, Prepare, Promise, Read, ReplicaSet,
    WriteId,
};

/// What became of a candidate's step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Something is still missing.
    Waiting,
    /// The best log is the own log now, and its acceptance is on its way to the disk.
    Adopted,
    /// The source of the missing suffix was silent for the check-quorum time, and nobody can do
    /// without it. Another round may do better.
    GivenUp,
}

/// Where the missing suffix comes from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Source {
    node: NodeId,
    end: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Phase1 {
    ballot: Ballot,
    set: ReplicaSet,
    promise_write: WriteId,
    /// The latest promise of every member, observers' included; those do not count.
    promises: BTreeMap<NodeId, Promise>,
    /// Set once the best log is chosen; the choice stands for this ballot, unless the source dies.
    source: Option<Source>,
    /// Earlier sources that did not answer.
    silent: BTreeSet<NodeId>,
    active_tick: u64,
}

impl Phase1 {
    /// Persists its own promise for the ballot and asks every replica for one. The requests wait
    /// until the own promise is durable: so a replica that lost it in a crash has told nobody of
    /// the ballot, and one that kept it never takes the ballot up again.
    pub(crate) fn start(core: &mut Core, ballot: Ballot, set: ReplicaSet) -> Phase1 {
        assert_eq!(ballot.node, core.node(), "a replica stands for itself");
        assert!(set.is_voter(ballot.node), "a candidate votes");
        core.promised = ballot;
        core.has_reported = false;
        let promise_write = core.write_promise();
        let mut phase = Phase1 {
            ballot,
            set,
            promise_write,
            promises: BTreeMap::new(),
            source: None,
            silent: BTreeSet::new(),
            active_tick: core.tick,
        };
        phase.prepare_silent(core, Some(promise_write));
        phase
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    pub(crate) fn set(&self) -> &ReplicaSet {
        &self.set
    }

    pub(crate) fn into_promises(self) -> (ReplicaSet, BTreeMap<NodeId, Promise>) {
        (self.set, self.promises)
    }

    pub(crate) fn promises(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.promises.keys().copied()
    }

    /// Asks those that have not promised, and until the best log is chosen also those whose log was
    /// faulty: it may have been repaired since.
    fn prepare_silent(&mut self, core: &mut Core, after: Option<WriteId>) {
        let may_improve = |it: &Promise| it.faulty_end.is_some() && self.source.is_none();
        for node in self.set.members() {
            if node != core.node() && self.promises.get(&node).is_none_or(may_improve) {
                let prepare = prepare(core, self.ballot);
                core.send_after(node, Message::Prepare(prepare), after);
            }
        }
    }

    /// A write completed: perhaps the own promise.
    pub(crate) fn handle_written(&mut self, core: &mut Core) -> Outcome {
        let node = core.node();
        if self.promises.contains_key(&node) || !core.writes.is_written(self.promise_write) {
            return Outcome::Waiting;
        }
        let own = core.promise(core.log.decided_end());
        self.promises.insert(node, own);
        self.choose(core)
    }

    pub(crate) fn handle_promise(
        &mut self,
        core: &mut Core,
        from: NodeId,
        promise: Promise,
    ) -> Outcome {
        if !self.set.members().any(|node| node == from) {
            return Outcome::Waiting;
        }
        self.promises.insert(from, promise);
        self.choose(core)
    }

    /// Once a quorum has promised: picks the best log and begins to make it the own one.
    fn choose(&mut self, core: &mut Core) -> Outcome {
        if self.source.is_some() || !self.promises.contains_key(&core.node()) {
            return Outcome::Waiting;
        }
        let Some(best) = self.best(core) else { return Outcome::Waiting };
        let promise = self.promises[&best].clone();
        self.source = Some(Source { node: best, end: promise.durable_end });
        self.active_tick = core.tick;
        if best != core.node() {
            match_source(core, &promise);
        }
        self.go_on(core)
    }

    /// The promiser whose log is to be adopted, or `None` while that cannot be known: of the latest
    /// accepted ballot whose logs surely hold everything chosen. While nothing is faulty that is
    /// the latest ballot of all.
    fn best(&self, core: &Core) -> Option<NodeId> {
        let mut quorum = self.set.is_quorum(|node| self.promises.contains_key(&node));
        if core.planted(PlantedBug::MajorityMinusOne) {
            quorum = self.votes().count() + 1 > self.set.voters().len() / 2;
        }
        if !quorum {
            return None;
        }
        let ballots: BTreeSet<Ballot> = self.votes().map(|(_, it)| it.accepted_ballot).collect();
        let mut latest_first = ballots.into_iter().rev();
        let (ballot, end) =
            latest_first.find_map(|ballot| Some((ballot, self.safe_end(core, ballot)?)))?;
        if end < core.log.decided_end() {
            // The best log holds everything decided anywhere. Somebody broke a promise, or lost a
            // disk and kept the name: this ballot must not lead.
            return None;
        }
        // The own log, if it is among the best, saves the copying.
        let own = core.node();
        let is_best = |it: &Promise| it.accepted_ballot == ballot && it.durable_end == end;
        let best = self.votes().filter(|(_, promise)| is_best(promise));
        best.map(|(node, _)| *node).min_by_key(|node| (*node != own, *node))
    }

    /// Where the longest log accepted under `ballot` ends, if it surely holds everything chosen, or
    /// still to be chosen, under any ballot before the own one.
    ///
    /// What rests on promises: whoever promised accepts nothing under those ballots any more. A
    /// promiser's log (with what it cannot read of it, up to its claimed end) holds all that was
    /// chosen under ballots before its accepted one, and what it accepted under that one itself: it
    /// cut only what a later leader's log, which holds the same, proved wrong. So,
    ///
    /// * *later ballots*: nothing is chosen under them if those that never accepted under one leave
    ///   no quorum;
    /// * *this ballot*: nothing beyond the end is chosen under it if those that claim nothing there
    ///   or never accepted under it leave no quorum;
    /// * *earlier ballots*: all that was chosen under them stands in each whole log of this ballot.
    ///   Where every log of it lost a part, those that claim nothing beyond the end have to leave
    ///   no quorum: what they accepted under any ballot ends before.
    fn safe_end(&self, core: &Core, ballot: Ballot) -> Option<u64> {
        let end = self.logs(ballot).map(|(_, promise)| promise.durable_end).max()?;
        self.is_safe_end(core, ballot, end).then_some(end)
    }

    /// The same for any beginning of that log.
    fn is_safe_end(&self, core: &Core, ballot: Ballot, end: u64) -> bool {
        let is_whole = |it: &Promise| it.faulty_end.is_none() && it.durable_end <= end;
        let is_whole = self.logs(ballot).any(|(_, promise)| is_whole(promise));
        // Silence denies nothing.
        let silent = core.planted(PlantedBug::MajorityMinusOne);
        let blocks = |never: &dyn Fn(&Promise) -> bool| {
            self.set.is_blocking(|node| self.promises.get(&node).map_or(silent, never))
        };
        let no_later = blocks(&|it| it.accepted_ballot <= ballot);
        let none_beyond =
            blocks(&|it| claimed_end(it) <= end || is_whole && it.accepted_ballot < ballot);
        no_later && none_beyond
    }

    /// The voters' logs that were accepted under `ballot`.
    fn logs(&self, ballot: Ballot) -> impl Iterator<Item = (&NodeId, &Promise)> {
        self.votes().filter(move |(_, promise)| promise.accepted_ballot == ballot)
    }

    fn votes(&self) -> impl Iterator<Item = (&NodeId, &Promise)> {
        self.promises.iter().filter(|(node, _)| self.set.is_voter(**node))
    }

    /// A part of the missing suffix. Parts that do not fit are repetitions and ignored.
    pub(crate) fn handle_entries(
        &mut self,
        core: &mut Core,
        from: NodeId,
        message: Entries,
    ) -> Result<Outcome, InputError> {
        let Some(source) = &self.source else { return Ok(Outcome::Waiting) };
        let end = message.batches.last().map_or(message.from, |batch| batch.end);
        if from != source.node || message.from != core.log.end() || end <= message.from {
            return Ok(Outcome::Waiting);
        }
        if end > source.end
            || !Batch::are_contiguous(&message.batches, message.from, self.ballot.round - 1)
        {
            return Err(InputError::MalformedBatches);
        }
        core.overlay(message.batches)?;
        self.active_tick = core.tick;
        Ok(self.go_on(core))
    }

    /// Finishes if the own log reaches as far as the source's, else asks for more.
    fn go_on(&mut self, core: &mut Core) -> Outcome {
        let Some(source) = &self.source else { return Outcome::Waiting };
        if core.log.end() < source.end {
            let read = Read { ballot: self.ballot, from: core.log.end(), end: source.end };
            core.send(source.node, Message::Read(read));
            return Outcome::Waiting;
        }
        assert_eq!(core.log.end(), source.end, "adopted more than the source had");
        core.note_accepted();
        let decided_end = self.promises.values().map(|promise| promise.decided_end).max();
        core.decide(decided_end.unwrap_or(0));
        // All that was ever deleted was decided, so the log holds it or what follows.
        let deleted_end = self.promises.values().map(|promise| promise.deleted_end).max();
        core.delete(deleted_end.unwrap_or(0).min(core.log.end()));
        Outcome::Adopted
    }

    /// Repeats what went unanswered.
    pub(crate) fn handle_tick(&mut self, core: &mut Core) -> Outcome {
        let resend_ticks = u64::from(core.config.resend_ticks.max(1));
        if !core.tick.is_multiple_of(resend_ticks) {
            return Outcome::Waiting;
        }
        if core.writes.is_written(self.promise_write) {
            self.prepare_silent(core, None);
        }
        if self.source.is_none() {
            return Outcome::Waiting;
        }
        let idle_ticks = core.tick - self.active_tick;
        if idle_ticks >= u64::from(core.config.check_quorum_ticks) {
            return Outcome::GivenUp;
        }
        // The request was repeated by then.
        if idle_ticks >= 2 * resend_ticks
            && let Some(other) = self.another_source(core)
        {
            self.silent.extend(self.source.replace(other).map(|source| source.node));
            self.active_tick = core.tick;
        }
        self.go_on(core)
    }

    /// Who can stand in for a silent source: a leader that dies right after its promise must not
    /// take its successor's candidacy with it.
    ///
    /// Logs accepted under one ballot are beginnings of the longest, and so is the own one since it
    /// was matched with the source's. Any that surely holds everything chosen will do; the longest
    /// keeps most of what was not.
    fn another_source(&self, core: &Core) -> Option<Source> {
        let silent = self.source.as_ref()?.node;
        let ballot = self.promises.get(&silent)?.accepted_ballot;
        let own_end = core.log.end();
        let longer = self.logs(ballot).filter(|(node, promise)| {
            promise.durable_end > own_end && **node != silent && !self.silent.contains(node)
        });
        let longer = longer.map(|(node, it)| Source { node: *node, end: it.durable_end });
        let will_do = |it: &Source| {
            self.is_safe_end(core, ballot, it.end) || core.planted(PlantedBug::AnySourceWillDo)
        };
        let own = Source { node: core.node(), end: own_end };
        longer.chain([own]).filter(will_do).max_by_key(|source| source.end)
    }

    pub(crate) fn check(&self, core: &Core) {
        assert_eq!(self.ballot, core.promised, "a candidate has promised nothing higher");
        assert!(core.accepted_ballot < self.ballot, "whoever has adopted a log leads");
        assert!(self.active_tick <= core.tick, "ticks only rise");
        let has_own = self.promises.contains_key(&core.node());
        assert!(
            !has_own || core.writes.is_written(self.promise_write),
            "the own promise is durable"
        );
        let Some(source) = &self.source else { return };
        assert!(has_own, "the own promise comes before the choice");
        assert!(self.promises.contains_key(&source.node), "a source has promised");
        assert!(!self.silent.contains(&source.node), "a silent source is not asked again");
        assert!(core.log.end() < source.end, "a source has what is missing");
    }
}

pub(crate) fn prepare(core: &Core, ballot: Ballot) -> Prepare {
    Prepare {
        ballot,
        accepted_ballot: core.accepted_ballot,
        accepted_end: core.log.end(),
        decided_end: core.log.decided_end(),
    }
}

/// The end of everything the promiser may ever have accepted.
fn claimed_end(promise: &Promise) -> u64 {
    promise.durable_end.max(promise.faulty_end.unwrap_or(0))
}

/// Cuts the own log to what it has in common with the log of the best promiser.
fn match_source(core: &mut Core, source: &Promise) {
    let log = &core.log;
    // The best log holds everything decided anywhere, so everything decided here.
    let common = log
        .history()
        .divergence(log.end(), &source.rounds, source.durable_end)
        .unwrap_or(0)
        .max(log.decided_end());
    if common < source.log_start {
        core.restart_log(source.log_start);
    } else if common < log.end() {
        core.truncate(common);
    }
}
