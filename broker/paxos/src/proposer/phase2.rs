//! Phase 2: the leader replicates the adopted log, pipelines proposals and advances the decided
//! end.

use std::collections::BTreeMap;
use std::ops::Range;

use super::phase1::prepare;
use super::progress::{FollowerStatus, Progress, Stage};
use super::tail::Tail;
use crate::core::{Core, Reader};
use crate::planted::PlantedBug;
use crate::{
    Accepted, Ballot, Batch, Copied, InputError, Message, NodeId, Promise, Proposal, ProposeError,
    ReplicaSet,
};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Phase2 {
    pub(super) ballot: Ballot,
    set: ReplicaSet,
    /// End of the log as adopted in phase 1; everything beyond is of this ballot's round.
    pub(super) adopted_end: u64,
    /// A quorum has accepted the adopted log under this ballot.
    ready: bool,
    /// A quorum was heard from within the check-quorum time.
    quorum: bool,
    /// The deleted end that a quorum has persisted.
    pub(super) deleted_end: u64,
    /// Number of leadership checks started under this ballot.
    pub(super) asked: u64,
    pub(super) tail: Tail,
    pub(super) followers: BTreeMap<NodeId, Progress>,
    /// The followers' nodes, in order.
    pub(super) nodes: Vec<NodeId>,
}

impl Phase2 {
    /// Starts leading. The local log is the adopted log; its acceptance may not be synced yet.
    pub(crate) fn start(
        core: &mut Core,
        set: ReplicaSet,
        promises: BTreeMap<NodeId, Promise>,
    ) -> Phase2 {
        let promised = set.is_quorum(|voter| promises.contains_key(&voter));
        assert!(promised || core.config.has_planted(), "leading without a quorum of promises");
        let node = core.node();
        let nodes: Vec<NodeId> = set.members().filter(|member| *member != node).collect();
        let followers = nodes.iter().map(|member| (*member, Progress::new(core.tick))).collect();
        let mut phase = Phase2 {
            ballot: core.promised,
            set,
            adopted_end: core.log.end(),
            ready: false,
            quorum: true,
            deleted_end: 0,
            asked: 0,
            tail: Tail::new(core.log.end()),
            followers,
            nodes,
        };
        for (member, promise) in promises {
            phase.handle_promise(core, member, &promise);
        }
        if phase.deleted_end < core.deleted_end {
            phase.tell_deleted(core);
            phase.advance_deleted(core);
        }
        phase
    }

    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    pub(crate) fn set(&self) -> &ReplicaSet {
        &self.set
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready
    }

    pub(crate) fn deleted_end(&self) -> u64 {
        self.deleted_end
    }

    pub(crate) fn has_quorum(&self) -> bool {
        self.quorum
    }

    pub(crate) fn statuses(&self, tick: u64) -> impl Iterator<Item = (NodeId, FollowerStatus)> {
        self.followers.iter().map(move |(node, progress)| (*node, progress.status(tick)))
    }

    // ---- proposals ---------------------------------------------------------------------------

    /// Checks whether `count` more batches can be proposed.
    pub(crate) fn check_propose(&self, core: &Core, count: usize) -> Result<(), ProposeError> {
        if !self.ready {
            return Err(ProposeError::NotReady);
        }
        if !self.quorum {
            return Err(ProposeError::QuorumLost);
        }
        let count = self.tail.undecided_count() + count;
        if (self.tail.undecided_count() > 0 && count > core.config.undecided_batch_count as usize)
            || self.tail.undecided_size() >= core.config.undecided_size
        {
            return Err(ProposeError::WindowFull);
        }
        Ok(())
    }

    pub(crate) fn propose(
        &mut self,
        core: &mut Core,
        proposals: &[Proposal],
    ) -> Result<Range<u64>, ProposeError> {
        self.check_propose(core, proposals.len())?;
        let base = core.log.end();
        let mut end = base;
        let mut batches = Vec::with_capacity(proposals.len());
        for proposal in proposals {
            assert!(proposal.count > 0, "an empty batch was proposed");
            let batch = Batch {
                base: end,
                end: end + u64::from(proposal.count),
                round: self.ballot.round,
                size: proposal.size,
                checksum: proposal.checksum,
            };
            end = batch.end;
            self.tail.push(batch);
            batches.push(batch);
        }
        if !batches.is_empty() {
            core.append(batches);
            self.pump_all(core);
            self.advance_if_planted(core);
        }
        Ok(base..end)
    }

    // ---- responses ------------------------------------------------------------------------------

    /// Handles a completed write, which may advance the leader's own durable end.
    pub(crate) fn handle_written(&mut self, core: &mut Core) {
        self.advance(core);
    }

    /// Handles a follower's promise: from phase 1, late, or sent to report a log mismatch.
    pub(crate) fn handle_promise(&mut self, core: &mut Core, from: NodeId, promise: &Promise) {
        let Some(progress) = self.followers.get_mut(&from) else { return };
        progress.heard_tick = core.tick;
        progress.deleted_end = progress.deleted_end.max(promise.deleted_end.min(core.deleted_end));
        if self.deleted_end < core.deleted_end {
            self.advance_deleted(core);
        }
        let Some(progress) = self.followers.get_mut(&from) else { return };
        let accepted = promise.accepted_ballot == self.ballot;
        match progress.match_end {
            // The follower has accepted before: the promise is stale, or it lost unsynced writes.
            Some(_) if accepted => progress.rewind(promise.durable_end.min(progress.next)),
            Some(_) => return,
            None if accepted && promise.durable_end >= self.adopted_end => {
                progress.stage = Stage::Accepting;
                progress.rewind(promise.durable_end.min(core.log.end()));
                progress.accepted(progress.next);
                self.advance(core);
            }
            None => self.begin_adoption(core, from, promise),
        }
        self.pump(core, from);
    }

    pub(crate) fn handle_copied(&mut self, core: &mut Core, from: NodeId, message: &Copied) {
        let Some(progress) = self.followers.get_mut(&from) else { return };
        progress.heard_tick = core.tick;
        progress.active_tick = core.tick;
        progress.arrived(message.end);
        self.pump(core, from);
    }

    pub(crate) fn handle_accepted(
        &mut self,
        core: &mut Core,
        from: NodeId,
        message: &Accepted,
    ) -> Result<(), InputError> {
        let Some(progress) = self.followers.get_mut(&from) else { return Ok(()) };
        progress.heard_tick = core.tick;
        if message.durable_end > core.log.end() {
            return Err(InputError::ContradictsDecided);
        }
        if message.durable_end >= self.adopted_end {
            progress.stage = Stage::Accepting;
            if Some(message.durable_end) > progress.match_end {
                progress.active_tick = core.tick;
            }
            progress.accepted(message.durable_end);
        } else {
            // The follower lost part of the adopted log to corruption, and receives it again.
            progress.arrived(message.durable_end);
        }
        if let Some(gap) = message.gap.filter(|gap| *gap < progress.next) {
            progress.rewind(gap);
            // Compaction may have rewritten these batches, so they must be described again.
            if (self.tail.base()..core.log.decided_end()).contains(&gap) {
                self.tail.forget(u64::MAX, 0);
            }
        }
        self.advance(core);
        self.pump(core, from);
        Ok(())
    }

    /// Sends `Prepare` to a follower that reports that it has not promised this ballot.
    pub(crate) fn handle_unpromised(&mut self, core: &mut Core, from: NodeId) {
        let Some(progress) = self.followers.get_mut(&from) else { return };
        progress.heard_tick = core.tick;
        progress.stage = Stage::Preparing;
        progress.match_end = None;
        progress.rewind(0);
        let prepare = prepare(core, self.ballot);
        core.send(from, Message::Prepare(prepare));
    }

    pub(crate) fn handle_contact(&mut self, tick: u64, from: NodeId) {
        if let Some(progress) = self.followers.get_mut(&from) {
            progress.heard_tick = tick;
        }
    }

    // ---- learning ----------------------------------------------------------------------------

    /// Advances the decided end, counting only acceptances under this ballot.
    pub(super) fn advance(&mut self, core: &mut Core) {
        let node = core.node();
        let synced = core.writes.synced();
        let mut own = (synced.accepted_ballot == self.ballot).then_some(synced.log_end);
        if core.planted(PlantedBug::AckBeforeSync) {
            own = Some(core.log.end());
        }
        let end_of = |voter| {
            if voter == node { own } else { self.followers.get(&voter).and_then(|p| p.match_end) }
        };
        let mut quorum_end = self.set.quorum_end(end_of);
        if core.planted(PlantedBug::MajorityMinusOne) {
            let mut ends: Vec<_> = self.set.voters().iter().map(|voter| end_of(*voter)).collect();
            ends.sort_unstable();
            let at = (ends.len().div_ceil(2)).min(ends.len() - 1);
            quorum_end = ends[at];
        }
        let Some(end) = quorum_end else { return };
        assert!(end <= core.log.end(), "quorum end beyond log end");
        if !self.ready && self.deleted_end < core.deleted_end {
            return;
        }
        self.ready = true;
        if end <= core.log.decided_end() {
            return;
        }
        core.decide(end);
        self.tail.decide(end);
        let lagging = self.followers.values().filter(|p| p.stage == Stage::Accepting);
        let needed = lagging.map(|progress| progress.next).min().unwrap_or(u64::MAX);
        self.tail.forget(needed, core.config.cached_batch_count as usize);
        self.tell_all_decided(core);
    }

    fn tell_all_decided(&mut self, core: &mut Core) {
        for at in 0..self.nodes.len() {
            self.tell_decided(core, self.nodes[at]);
        }
    }

    fn advance_if_planted(&mut self, core: &mut Core) {
        if core.planted(PlantedBug::AckBeforeSync) {
            self.advance(core);
        }
    }

    // ---- time --------------------------------------------------------------------------------

    pub(crate) fn handle_tick(&mut self, core: &mut Core) {
        let node = core.node();
        let silence = u64::from(core.config.check_quorum_ticks);
        self.quorum = self.set.is_quorum(|voter| {
            let heard = self.followers.get(&voter).map(|progress| progress.heard_tick);
            voter == node || heard.is_some_and(|heard| core.tick - heard < silence)
        });
        for at in 0..self.nodes.len() {
            self.tick_follower(core, self.nodes[at]);
        }
        self.ask_unconfirmed(core);
        if self.deleted_end < core.deleted_end || heartbeat(core) {
            self.tell_deleted(core);
        }
    }

    /// Resends unacknowledged messages to a follower, and probes it when due.
    fn tick_follower(&mut self, core: &mut Core, node: NodeId) {
        let Some(progress) = self.followers.get_mut(&node) else { return };
        let idle_ticks = core.tick - progress.active_tick;
        let resend = idle_ticks >= u64::from(core.config.resend_ticks.max(1));
        let heartbeat = heartbeat(core);
        if progress.match_end.is_none() {
            if resend {
                // The follower's promise will report the current state of its log.
                progress.active_tick = core.tick;
                let prepare = prepare(core, self.ballot);
                core.send(node, Message::Prepare(prepare));
            }
            return;
        }
        let behind = progress.match_end < Some(core.log.end())
            || progress.told_decided_end < core.log.decided_end();
        if (resend && behind) || heartbeat {
            self.probe_follower(core, node);
        } else if progress.lacks_news(core.log.decided_end()) {
            self.send_decide(core, node, false);
        }
    }

    pub(crate) fn probe(&mut self, core: &mut Core) {
        for at in 0..self.nodes.len() {
            self.probe_follower(core, self.nodes[at]);
        }
        self.tell_deleted(core);
    }

    fn probe_follower(&mut self, core: &mut Core, node: NodeId) {
        if let Some(progress) = self.followers.get_mut(&node).filter(|it| it.match_end.is_some()) {
            progress.reading = None;
            self.send_decide(core, node, true);
            self.pump(core, node);
        }
    }

    /// Whether the whole log is decided, and every live follower has it and the decided end.
    pub(crate) fn is_quiescent(&self, core: &Core, is_down: impl Fn(NodeId) -> bool) -> bool {
        let end = core.log.end();
        let has_all = |it: &Progress| {
            (it.match_end, it.next, it.told_decided_end) == (Some(end), end, end)
                && it.is_idle()
                && it.deleted_end == core.deleted_end
        };
        self.ready
            && self.quorum
            && core.log.decided_end() == end
            && self.deleted_end == core.deleted_end
            && self.confirmed(core) == self.asked
            && self.followers.iter().all(|(node, progress)| has_all(progress) || is_down(*node))
    }

    pub(crate) fn check(&self, core: &Core) {
        assert_eq!(self.ballot, core.promised, "a superseded leader leads");
        assert_eq!(self.ballot, core.accepted_ballot, "a leader leads a log it did not adopt");
        let (log_end, decided_end) = (core.log.end(), core.log.decided_end());
        assert!(self.adopted_end <= log_end, "the adopted log was truncated");
        let is_decided = decided_end >= self.adopted_end;
        assert!(is_decided || !self.ready, "ready before the adopted log is decided");
        assert!(core.log.faulty_end().is_none(), "the leader's log has a faulty range");
        let proposed = core.log.history().last_round() == self.ballot.round;
        assert_eq!(proposed, log_end > self.adopted_end, "only proposals follow the adopted log");
        assert!(self.deleted_end <= core.deleted_end, "quorum's deleted end beyond the leader's");
        self.tail.check(log_end, decided_end);
        for (node, progress) in &self.followers {
            progress.check(self.adopted_end, log_end);
            progress.check_heard(core.tick, decided_end);
            assert!(progress.confirmed <= self.asked, "confirmed a check that was never sent");
            assert!(progress.deleted_end <= core.deleted_end, "follower's deleted end is too high");
            let is_known = |read| core.is_reading(read, Reader::Follower { node: *node });
            assert!(progress.reading.is_none_or(is_known), "waiting for an unknown read");
        }
    }
}

/// Whether followers are to be probed in this tick.
fn heartbeat(core: &Core) -> bool {
    let ticks = u64::from(core.config.heartbeat_ticks);
    ticks > 0 && core.tick.is_multiple_of(ticks)
}
