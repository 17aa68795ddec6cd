//! Phase 1: gather promises, choose the best log and adopt it.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Core;
use crate::planted::PlantedBug;
use crate::{
    Ballot, Batch, Entries, InputError, Message, NodeId, Prepare, Promise, Read, ReplicaSet,
    WriteId,
};

/// The result of one step of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Promises or batches are still missing.
    Waiting,
    /// The local log now equals the best log, and the write of its acceptance is issued.
    Adopted,
    /// The source of the missing suffix did not respond for the check-quorum time, and no other
    /// replica can replace it. Another round may succeed.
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
    /// The latest promise of every member. Those of observers do not count towards a quorum.
    promises: BTreeMap<NodeId, Promise>,
    /// Members whose logs contradict the batches that are decided here. Their promises are ignored.
    diverged: BTreeSet<NodeId>,
    /// Set once the best log is chosen. Changes only if the source stops responding.
    source: Option<Source>,
    /// Earlier sources that did not answer.
    silent: BTreeSet<NodeId>,
    active_tick: u64,
}

impl Phase1 {
    /// Persists the candidate's own promise and sends `Prepare` to every replica once that is
    /// durable. After a crash, either no peer has seen the ballot, or the persisted promise
    /// prevents the replica from using it again.
    pub(crate) fn start(core: &mut Core, ballot: Ballot, set: ReplicaSet) -> Phase1 {
        assert_eq!(ballot.node, core.node(), "the ballot belongs to another node");
        assert!(set.is_voter(ballot.node), "the candidate is not a voter");
        core.promised = ballot;
        core.has_reported = false;
        let promise_write = core.write_promise();
        let mut phase = Phase1 {
            ballot,
            set,
            promise_write,
            promises: BTreeMap::new(),
            diverged: BTreeSet::new(),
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

    /// Sends `Prepare` to the members that have not promised. Until the best log is chosen, also
    /// sends it to those with a faulty log, which may have been repaired since.
    fn prepare_silent(&mut self, core: &mut Core, after: Option<WriteId>) {
        let may_improve = |it: &Promise| it.faulty_end.is_some() && self.source.is_none();
        for node in self.set.members() {
            if node != core.node() && self.promises.get(&node).is_none_or(may_improve) {
                let prepare = prepare(core, self.ballot);
                core.send_after(node, Message::Prepare(prepare), after);
            }
        }
    }

    /// Counts the candidate's own promise once its write has completed.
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
    ) -> Result<Outcome, InputError> {
        if !self.set.members().any(|node| node == from) || self.diverged.contains(&from) {
            return Ok(Outcome::Waiting);
        }
        let diverged_count = self.diverged.len();
        if differs_below(core, &promise, promise.decided_end) {
            self.diverged.insert(from);
        } else {
            self.promises.insert(from, promise);
        }
        let outcome = self.choose(core);
        if outcome != Outcome::Waiting || self.diverged.len() == diverged_count {
            return Ok(outcome);
        }
        // The history that a quorum shares continues. If that is not this one, this replica stops.
        let is_outvoted = self.set.is_blocking(|node| self.diverged.contains(&node));
        Err(if is_outvoted { InputError::Diverged } else { InputError::ContradictsDecided })
    }

    /// Picks the best log and starts to adopt it, once a quorum has promised.
    fn choose(&mut self, core: &mut Core) -> Outcome {
        if self.source.is_some() || !self.promises.contains_key(&core.node()) {
            return Outcome::Waiting;
        }
        let Some(best) = self.best(core) else { return Outcome::Waiting };
        let promise = self.promises[&best].clone();
        let protected_end = core.log.protected_end();
        if promise.durable_end < protected_end || differs_below(core, &promise, protected_end) {
            // The best log must contain every decided batch, so a replica has forgotten what it
            // accepted. The other replicas may still form a quorum with this one.
            self.promises.remove(&best);
            self.diverged.insert(best);
            return self.choose(core);
        }
        self.source = Some(Source { node: best, end: promise.durable_end });
        self.active_tick = core.tick;
        if best != core.node() {
            match_source(core, &promise);
        }
        self.go_on(core)
    }

    /// The promiser whose log to adopt, or `None` if that cannot be determined yet. Picks the
    /// highest accepted ballot whose longest log provably contains every chosen batch. Without
    /// faulty ranges, that is simply the highest accepted ballot.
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
        // Prefer the local log in a tie, to avoid copying.
        let own = core.node();
        let is_best = |it: &Promise| it.accepted_ballot == ballot && it.durable_end == end;
        let best = self.votes().filter(|(_, promise)| is_best(promise));
        best.map(|(node, _)| *node).min_by_key(|node| (*node != own, *node))
    }

    /// The end of the longest log accepted under `ballot`, if that log provably contains every
    /// batch that is or can still be chosen under a ballot lower than the candidate's.
    ///
    /// A promiser accepts nothing more under those ballots. Its log, including any faulty range,
    /// contains every batch chosen under ballots before its accepted ballot, and the batches that
    /// it accepted under that ballot. It has only truncated batches that conflicted with a later
    /// leader's log, which also contains every chosen batch. A set of promisers is *blocking* if
    /// the other voters cannot form a quorum. Therefore:
    ///
    /// * *later ballots*: nothing is chosen under them if the promisers that never accepted under
    ///   one are blocking;
    /// * *this ballot*: nothing beyond the end is chosen under it if the promisers that claim
    ///   nothing there or never accepted under it are blocking;
    /// * *earlier ballots*: each intact log of this ballot contains every batch chosen under them.
    ///   If no such log is intact, the promisers that claim nothing beyond the end must be
    ///   blocking: they accepted nothing there under any ballot.
    fn safe_end(&self, core: &Core, ballot: Ballot) -> Option<u64> {
        let end = self.logs(ballot).map(|(_, promise)| promise.durable_end).max()?;
        self.is_safe_end(core, ballot, end).then_some(end)
    }

    /// Whether the prefix up to `end` of a log of `ballot` is safe to adopt; see `safe_end`.
    fn is_safe_end(&self, core: &Core, ballot: Ballot, end: u64) -> bool {
        let is_whole = |it: &Promise| it.faulty_end.is_none() && it.durable_end <= end;
        let is_whole = self.logs(ballot).any(|(_, promise)| is_whole(promise));
        // A voter that has not promised may have accepted anything.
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

    /// Handles a part of the missing suffix. Ignores duplicates, which do not start at the log end.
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

    /// Finishes if the local log reaches as far as the source's, else asks for more.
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
        // Only decided records are deleted, so the adopted log reaches the deleted end.
        let deleted_end = self.promises.values().map(|promise| promise.deleted_end).max();
        core.delete(deleted_end.unwrap_or(0).min(core.log.end()));
        Outcome::Adopted
    }

    /// Resends unacknowledged messages, and replaces or gives up on an unresponsive source.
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
        // After two intervals, the `Read` has been resent at least once.
        if idle_ticks >= 2 * resend_ticks
            && let Some(other) = self.another_source(core)
        {
            self.silent.extend(self.source.replace(other).map(|source| source.node));
            self.active_tick = core.tick;
        }
        self.go_on(core)
    }

    /// Finds a replacement for an unresponsive source, so that an old leader that crashes right
    /// after its promise does not make its successor's candidacy fail.
    ///
    /// All logs accepted under one ballot are prefixes of the longest one, and so is the local log
    /// after `match_source`. Any of them that provably contains every chosen batch is safe. The
    /// longest is preferred because it keeps the most unchosen batches.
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
        assert_eq!(self.ballot, core.promised, "the candidate has promised another ballot");
        assert!(core.accepted_ballot < self.ballot, "still a candidate after adopting a log");
        assert!(self.active_tick <= core.tick, "activity tick is in the future");
        let has_own = self.promises.contains_key(&core.node());
        assert!(
            !has_own || core.writes.is_written(self.promise_write),
            "own promise is not durable"
        );
        let Some(source) = &self.source else { return };
        assert!(has_own, "source chosen before the candidate's own promise");
        assert!(self.promises.contains_key(&source.node), "the source has not promised");
        assert!(!self.silent.contains(&source.node), "an unresponsive source was chosen again");
        assert!(core.log.end() < source.end, "the source has no missing batches");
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

/// Whether the promiser's log provably differs below `end` from the batches that are decided here.
/// Logs that are equal at an offset are equal before it, so the last offset is enough.
fn differs_below(core: &Core, promise: &Promise, end: u64) -> bool {
    let Some(last) = end.min(core.log.protected_end()).checked_sub(1) else { return false };
    promise.round_at(last).is_some_and(|round| core.log.contradicts(last, round))
}

/// Truncates the local log to its common prefix with the best promiser's log.
fn match_source(core: &mut Core, source: &Promise) {
    let log = &core.log;
    // The best log has every decided batch, so it matches the local decided prefix.
    let common = log
        .history()
        .divergence(log.end(), &source.rounds, source.durable_end)
        .unwrap_or(0)
        .max(log.protected_end());
    if common < source.log_start {
        core.restart_log(source.log_start);
    } else if common < log.end() {
        core.truncate(common);
    }
}
