//! Catch-up of an adding replica: it fetches decided batches from any replica, at a rate that its
//! runtime controls.
//!
//! Meanwhile it persists promises as usual but does not send them, so the leader replicates nothing
//! to it. Once the leader has no more decided batches for it, it reports the state of its log and
//! becomes an ordinary follower.

use crate::core::{Core, Reader};
use crate::message::{Learn, Learned, Message};
use crate::{Ballot, Batch, InputError, NodeId};

impl Core {
    pub(crate) fn handle_learn(&mut self, node: NodeId, message: &Learn) {
        let (ballot, restart) = (message.ballot, message.from < self.log.start());
        let (from, end) = (message.from.max(self.log.start()), self.log.decided_end());
        if from >= end {
            return self.send_learned(node, ballot, false, Vec::new());
        }
        let size = message.max_size.min(self.config.message_size);
        self.read(Reader::Learner { node, ballot, restart }, from, end, size);
    }

    pub(crate) fn send_learned(
        &mut self,
        to: NodeId,
        ballot: Ballot,
        restart: bool,
        batches: Vec<Batch>,
    ) {
        // Batches decided under a later ballot may be missing from the log of `ballot`'s leader.
        if ballot != self.promised {
            return;
        }
        let (history, end) = (self.log.history(), self.log.decided_end());
        let from = batches.first().map_or(end, |batch| batch.base);
        let prev_round = history.round_before(from).or_else(|| history.round_at(from));
        let is_all = batches.last().is_none_or(|batch| batch.end >= end);
        self.send(
            to,
            Message::Learned(Learned { ballot, from, prev_round, restart, batches, is_all }),
        );
    }

    pub(crate) fn handle_learned(
        &mut self,
        source: NodeId,
        message: Learned,
    ) -> Result<(), InputError> {
        let Learned { ballot, from, prev_round, restart, batches, is_all } = message;
        if !Batch::are_contiguous(&batches, from, ballot.round) {
            return Err(InputError::MalformedBatches);
        }
        if !self.is_learning || ballot != self.promised {
            return Ok(());
        }
        let mut is_done = is_all && source == ballot.node;
        if let Some(last) = batches.last().copied() {
            if restart && from > self.log.end() {
                self.restart_log(from);
            }
            if from == self.log.end() && self.log.is_proved_below(from, prev_round) {
                self.overlay(batches)?;
                self.decide(last.end);
                // A batch of the leader's round implies that the whole adopted log is here.
                if last.round == ballot.round && self.accepted_ballot != ballot {
                    self.note_accepted();
                }
            } else {
                // If the tail diverges, stop learning: only a leader may truncate it. Any other
                // mismatch is a stale response.
                is_done |= from == self.log.end();
            }
        }
        if is_done {
            (self.is_learning, self.has_reported) = (false, false);
            self.report_position(0);
        }
        Ok(())
    }
}
