//! An adding replica learns what is decided from any replica, at the pace that its runtime asks
//! for.
//!
//! Meanwhile it promises as ever but tells its leader nothing, so the leader sends it nothing. Once
//! the leader itself has no more to give, it says where it stands and is a follower like any other.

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
        // What is decided under a later ballot may be missing in the log of this one's leader.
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
                // The leader's own batches stand behind all that it adopted.
                if last.round == ballot.round && self.accepted_ballot != ballot {
                    self.note_accepted();
                }
            } else {
                // Only a leader cuts a tail that diverges. Anything else is an old answer.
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
