//! Replication to followers: the adopted log, then proposals, within each flow-control window.

use super::phase2::Phase2;
use super::progress::Stage;
use crate::core::{Core, Reader};
use crate::planted::PlantedBug;
use crate::{
    Accept, Adopt, Batch, Decide, FeedStatus, InputError, Message, NodeId, Promise, ReadId,
    ReplicaConfig,
};

impl Phase2 {
    /// End offset of an adoption: the adopted end, or the log start if trimming has passed it.
    pub(super) fn adoption_end(&self, core: &Core) -> u64 {
        self.adopted_end.max(core.log.start())
    }

    /// Finds the offset from which to send the adopted log to a follower that has promised.
    pub(super) fn begin_adoption(&mut self, core: &mut Core, node: NodeId, promise: &Promise) {
        let adopted_end = self.adoption_end(core);
        let Some(progress) = self.followers.get_mut(&node) else { return };
        let log = &core.log;
        // The leader's log has every decided batch, so it matches the follower's decided prefix.
        let common = log
            .history()
            .divergence(log.end(), &promise.rounds, promise.durable_end)
            .unwrap_or(0)
            .max(promise.decided_end)
            .min(adopted_end);
        let restart = common < log.start();
        progress.rewind(common.max(log.start()));
        progress.stage = Stage::Adopting { restart };
        progress.told_decided_end = 0;
        progress.active_tick = core.tick;
        if core.planted(PlantedBug::OldBallotCounted) {
            progress.match_end = Some(promise.durable_end.clamp(self.adopted_end, log.end()));
            self.advance(core);
        }
    }

    pub(crate) fn feeds(&self) -> impl Iterator<Item = FeedStatus> {
        self.followers.iter().map(|(node, progress)| progress.feed(*node))
    }

    pub(super) fn pump_all(&mut self, core: &mut Core) {
        for at in 0..self.nodes.len() {
            self.pump(core, self.nodes[at]);
        }
    }

    /// Sends a follower the batches that it lacks, until its window is full.
    pub(super) fn pump(&mut self, core: &mut Core, node: NodeId) {
        self.pump_granted(core, node, None);
    }

    /// `grant` is the size of the one message that may be sent if grants are required.
    pub(crate) fn pump_granted(&mut self, core: &mut Core, node: NodeId, mut grant: Option<u64>) {
        let adopted_end = self.adoption_end(core);
        while let Some(progress) = self.followers.get_mut(&node) {
            progress.awaits_grant = false;
            let mut window_left = progress.window_left(&core.config).min(core.config.message_size);
            if progress.reading.is_some() || window_left == 0 {
                return;
            }
            if progress.next < core.log.start() && progress.stage != Stage::Preparing {
                progress.rewind(core.log.start());
                progress.stage = Stage::Adopting { restart: true };
            }
            let next = progress.next;
            let lacks_batches = match progress.stage {
                Stage::Preparing => false,
                Stage::Adopting { .. } => next < adopted_end,
                Stage::Accepting => next < core.log.end(),
            };
            if lacks_batches && core.requires_grants {
                let Some(size) = grant.take() else {
                    progress.awaits_grant = true;
                    return;
                };
                window_left = window_left.min(size);
            }
            match progress.stage {
                Stage::Preparing => return,
                Stage::Adopting { .. } if next < adopted_end => {
                    let reader = Reader::Follower { node };
                    progress.reading = Some(core.read(reader, next, adopted_end, window_left));
                }
                Stage::Adopting { .. } => self.send_batches(core, node, Vec::new()),
                Stage::Accepting if next >= core.log.end() => break,
                Stage::Accepting if next < self.tail.base() => {
                    let reader = Reader::Follower { node };
                    progress.reading = Some(core.read(reader, next, self.tail.base(), window_left));
                }
                Stage::Accepting => {
                    let batches = self.next_remembered(&core.config, node, window_left);
                    if batches.first().is_none_or(|batch| batch.base != next) {
                        // The follower reported an end inside a batch, so no batch can follow it.
                        return;
                    }
                    self.send_batches(core, node, batches);
                }
            }
        }
        self.tell_decided(core, node);
    }

    /// The next cached batches for a follower: as many as fit, and at least one.
    fn next_remembered(
        &self,
        config: &ReplicaConfig,
        node: NodeId,
        window_left: u64,
    ) -> Vec<Batch> {
        let progress = &self.followers[&node];
        let count = progress.window_count(config);
        let mut size = 0;
        let mut batches = Vec::new();
        for batch in self.tail.from(progress.next).take(count) {
            size += u64::from(batch.size);
            if size > window_left && !batches.is_empty() {
                break;
            }
            batches.push(*batch);
        }
        batches
    }

    /// Sends batches from the follower's next offset, in an `Adopt` or `Accept` by its stage.
    fn send_batches(&mut self, core: &mut Core, node: NodeId, batches: Vec<Batch>) {
        let adopted_end = self.adoption_end(core);
        let Some(progress) = self.followers.get_mut(&node) else { return };
        let decided_end = core.log.decided_end();
        let from = progress.next;
        assert!(batches.first().is_none_or(|batch| batch.base == from), "not the next batch");
        // The round before the log start may be unknown, so fall back to the round at the start. A
        // follower whose log ends in that round also matches the leader's log up to there.
        let history = core.log.history();
        let prev_round = history.round_before(from).or_else(|| history.round_at(from));
        progress.sent(&batches);
        progress.active_tick = core.tick;
        let message = match progress.stage {
            Stage::Adopting { restart } => {
                let last = progress.next == adopted_end;
                progress.stage =
                    if last { Stage::Accepting } else { Stage::Adopting { restart: false } };
                Message::Adopt(Adopt {
                    ballot: self.ballot,
                    log_start: core.log.start(),
                    from,
                    prev_round,
                    restart,
                    batches,
                    adopted_end,
                    decided_end,
                })
            }
            Stage::Preparing | Stage::Accepting => {
                progress.told_decided_end = decided_end;
                Message::Accept(Accept { ballot: self.ballot, base: from, batches, decided_end })
            }
        };
        core.send(node, message);
    }

    /// Sends `Decide` to an idle follower with a stale decided end, unless it can be sent lazily.
    pub(super) fn tell_decided(&mut self, core: &mut Core, node: NodeId) {
        let Some(progress) = self.followers.get(&node) else { return };
        // Produce requests on the previous leader wait until the adopted log is decided.
        let is_awaited = progress.told_decided_end < self.adopted_end || !core.decides_lazily();
        if progress.lacks_news(core.log.decided_end()) && is_awaited {
            self.send_decide(core, node, false);
        }
    }

    pub(super) fn send_decide(&mut self, core: &mut Core, node: NodeId, probe: bool) {
        let Some(progress) = self.followers.get_mut(&node) else { return };
        progress.told_decided_end = core.log.decided_end();
        progress.active_tick = core.tick;
        let decide = Decide {
            ballot: self.ballot,
            sent_end: progress.next,
            decided_end: core.log.decided_end(),
            probe,
        };
        core.send(node, Message::Decide(decide));
    }

    /// Handles the descriptors that were read from the log for a lagging follower.
    pub(crate) fn handle_read(
        &mut self,
        core: &mut Core,
        read: ReadId,
        node: NodeId,
        mut batches: Vec<Batch>,
    ) -> Result<(), InputError> {
        let adopted_end = self.adoption_end(core);
        let Some(progress) = self.followers.get_mut(&node) else { return Ok(()) };
        if progress.reading != Some(read) {
            return Ok(());
        }
        progress.reading = None;
        if progress.next < core.log.start() {
            // Trimmed in the meantime.
            self.pump(core, node);
            return Ok(());
        }
        if let Stage::Adopting { .. } = progress.stage {
            batches.retain(|batch| batch.end <= adopted_end);
        }
        if batches.is_empty() {
            // Unreadable, for now: the next tick tries again.
            return Ok(());
        }
        if !Batch::are_contiguous(&batches, progress.next, self.ballot.round) {
            return Err(InputError::MalformedBatches);
        }
        self.send_batches(core, node, batches);
        self.pump(core, node);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        Accepted, Ballot, Durable, Message, NodeId, Output, Promise, Proposal, Replica,
        ReplicaConfig, ReplicaSet, WriteId,
    };

    const ME: NodeId = NodeId(1);
    const OTHER: NodeId = NodeId(2);
    const BALLOT: Ballot = Ballot::new(1, ME);

    /// Drains the outputs and returns the offset range of each `Accept`.
    fn sent(replica: &mut Replica) -> Vec<(u64, u64)> {
        let outputs = std::iter::from_fn(|| replica.poll_output());
        let accepts = outputs.filter_map(|output| match output {
            Output::Send { message: Message::Accept(accept), .. } => Some(accept),
            _ => None,
        });
        accepts.map(|it| (it.base, it.batches.last().map_or(it.base, |last| last.end))).collect()
    }

    fn accepted(end: u64) -> Message {
        Message::Accepted(Accepted { ballot: BALLOT, durable_end: end, gap: Some(end) })
    }

    fn ready_leader() -> Replica {
        let mut replica = Replica::new(ReplicaConfig::new(ME), Durable::default());
        replica
            .handle_leader_assigned(BALLOT, ReplicaSet::new(&[ME, OTHER]))
            .expect("its own ballot");
        replica.handle_written(WriteId(1));
        let promise = Promise {
            ballot: BALLOT,
            accepted_ballot: Ballot::ZERO,
            log_start: 0,
            durable_end: 0,
            faulty_end: None,
            decided_end: 0,
            deleted_end: 0,
            rounds: Vec::new(),
        };
        replica.handle_message(OTHER, Message::Promise(promise)).expect("valid");
        replica.handle_written(WriteId(2));
        replica.handle_message(OTHER, accepted(0)).expect("valid");
        replica
    }

    #[test]
    fn each_grant_sends_one_message_and_a_resend_needs_another() {
        let mut replica = ready_leader();
        replica.require_grants();
        let status = |replica: &Replica| {
            let feed = replica.feeds().next().expect("one follower");
            (feed.next, feed.awaited_end, feed.awaits_grant)
        };
        replica.handle_grant(OTHER, 1_000);
        let proposal = Proposal { count: 1, size: 100, checksum: 0 };
        replica.handle_propose(&[proposal; 3]).expect("a ready leader");
        assert_eq!((sent(&mut replica), status(&replica)), (vec![], (0, None, true)));
        replica.handle_grant(OTHER, 250);
        assert_eq!((sent(&mut replica), status(&replica)), (vec![(0, 2)], (2, Some(1), true)));
        replica.handle_grant(OTHER, 0);
        assert_eq!((sent(&mut replica), status(&replica)), (vec![(2, 3)], (3, Some(1), false)));
        replica.handle_message(OTHER, accepted(1)).expect("valid");
        assert_eq!((sent(&mut replica), status(&replica)), (vec![], (1, None, true)));
    }

    #[test]
    fn a_follower_that_ends_inside_a_batch_gets_nothing_until_it_corrects_itself() {
        let mut replica = ready_leader();
        let proposal = Proposal { count: 3, size: 100, checksum: 0 };
        replica.handle_propose(&[proposal, proposal]).expect("a ready leader");
        assert_eq!(sent(&mut replica), [(0, 6)]);
        for inside in [1, 4] {
            replica.handle_message(OTHER, accepted(inside)).expect("not rejected");
            assert_eq!(sent(&mut replica), []);
        }
        replica.handle_message(OTHER, accepted(3)).expect("valid");
        assert_eq!(sent(&mut replica), [(3, 6)]);
    }
}
