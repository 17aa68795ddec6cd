//! The acceptor and learner: handlers for messages from a candidate or leader.

use crate::batch::MAX_OFFSET;
use crate::core::{Core, Reader};
use crate::planted::PlantedBug;
use crate::{
    Accept, Accepted, Adopt, Ballot, Batch, Confirm, Confirmed, Copied, Decide, Delete, Deleted,
    Entries, InputError, Message, NodeId, Prepare, Promise, Read,
};

impl Core {
    pub(crate) fn may_promise(&self, ballot: Ballot) -> bool {
        let twice = self.planted(PlantedBug::RoundPromisedTwice);
        ballot.may_replace(self.promised) || (twice && ballot.round == self.promised.round)
    }

    /// Phase 1b. If the ballot is new, the caller has already stepped down.
    pub(crate) fn handle_prepare(&mut self, message: &Prepare) {
        let candidate = message.ballot.node;
        if !self.may_promise(message.ballot) {
            self.nack(candidate, message.ballot);
            return;
        }
        if message.ballot != self.promised {
            self.promised = message.ballot;
            self.has_reported = false;
            self.write_promise();
        }
        let promise = self.promise(message.decided_end);
        // The barrier covers the persisted promise and every earlier append, so the log end that
        // the message reports is durable when it is sent.
        let mut after = self.writes.barrier();
        if self.planted(PlantedBug::PromiseNotSynced) {
            after = None;
        }
        self.send_after(candidate, Message::Promise(promise), after);
    }

    /// Builds a promise for a peer whose decided end is `their_decided_end`. It is valid once every
    /// write issued so far is synced.
    pub(crate) fn promise(&self, their_decided_end: u64) -> Promise {
        // With the round of the last batch that both know, the peer can compare the decided logs.
        let known = self.log.decided_end().min(their_decided_end).saturating_sub(1);
        let denied = self.planted(PlantedBug::FaultyDenied);
        Promise {
            ballot: self.promised,
            accepted_ballot: self.accepted_ballot,
            log_start: self.log.start(),
            durable_end: self.log.end(),
            faulty_end: self.log.faulty_end().filter(|_| !denied),
            decided_end: self.log.decided_end(),
            deleted_end: self.deleted_durable_end,
            rounds: self.log.history().since(known),
        }
    }

    /// Serves a candidate that adopts this replica's log.
    pub(crate) fn handle_read_request(&mut self, message: &Read) {
        let candidate = message.ballot.node;
        if message.ballot != self.promised {
            self.nack(candidate, message.ballot);
            return;
        }
        let end = message.end.min(self.log.end());
        if message.from < self.log.start() || message.from >= end {
            return;
        }
        let reader = Reader::Candidate { node: candidate, ballot: message.ballot };
        self.read(reader, message.from, end, self.config.message_size);
    }

    pub(crate) fn handle_read_for_candidate(
        &mut self,
        candidate: NodeId,
        ballot: Ballot,
        batches: Vec<Batch>,
    ) {
        let Some(first) = batches.first() else { return };
        if ballot == self.promised {
            let entries = Entries { ballot, from: first.base, batches };
            self.send(candidate, Message::Entries(entries));
        }
    }

    /// Handles one part of an adoption: matches the logs, truncates a diverging suffix and appends.
    /// The acceptance is recorded last.
    pub(crate) fn handle_adopt(&mut self, message: Adopt) -> Result<(), InputError> {
        let ballot = message.ballot;
        let covered = message.batches.last().map_or(message.from, |batch| batch.end);
        if !Batch::are_contiguous(&message.batches, message.from, ballot.round)
            || covered > message.adopted_end
            || message.from < message.log_start
            || message.from > MAX_OFFSET
            || (message.batches.is_empty() && message.from != message.adopted_end)
        {
            return Err(InputError::MalformedBatches);
        }
        if ballot != self.promised {
            self.nack(ballot.node, ballot);
            return Ok(());
        }
        let restarts = message.restart && !self.joins_log_at(&message);
        let noted = self.accepted_ballot == ballot;
        if noted && !restarts && self.log.end() >= message.adopted_end {
            self.decide(message.decided_end.min(covered));
            self.send_accepted(None);
            return Ok(());
        }
        if self.lacks_protected(&message) {
            return Err(InputError::Diverged);
        }
        if covered == message.adopted_end && self.log.decided_end() > covered {
            return Err(InputError::ContradictsDecided);
        }
        if restarts {
            self.restart_log(message.from);
        } else if !message.restart && !self.log.is_proved_below(message.from, message.prev_round) {
            self.report_position(message.decided_end);
            return Ok(());
        }
        if self.planted(PlantedBug::AdoptNotesFirst) {
            self.accepted_ballot = ballot;
            self.write_promise();
        }
        self.overlay(message.batches)?;
        self.decide(message.decided_end.min(covered));
        if covered == message.adopted_end || self.planted(PlantedBug::AdoptNotesEarly) {
            self.finish_adoption(covered, noted);
        } else {
            let copied = Copied { ballot, end: covered };
            self.send_after(ballot.node, Message::Copied(copied), self.writes.barrier());
        }
        Ok(())
    }

    /// Whether the adopted log provably lacks a batch that this replica holds as decided.
    fn lacks_protected(&self, message: &Adopt) -> bool {
        let log = &self.log;
        // A log that was restarted beyond the adopted end has nothing to lose.
        let is_shorter = log.protected_end() > message.adopted_end.max(log.start());
        // At the leader's log start, `prev_round` may be the round of the batch that begins there.
        let prev_round = message.prev_round.filter(|_| message.from > message.log_start);
        (is_shorter && self.accepted_ballot != message.ballot)
            || prev_round.is_some_and(|round| log.contradicts(message.from - 1, round))
            || message.batches.iter().any(|batch| log.contradicts(batch.base, batch.round))
    }

    /// Completes an adoption once the local log contains the leader's log up to `end`.
    fn finish_adoption(&mut self, end: u64, noted: bool) {
        assert!(self.log.end() >= end, "the adopted log is incomplete");
        if noted {
            // The log was already accepted under this ballot, and has since been corrupted or
            // trimmed. A faulty range beyond the end stays faulty until it is replicated again,
            // because it may have counted towards a quorum of this ballot.
            return;
        }
        if self.log.end() > end {
            // Beyond the adopted end, the leader's log has only batches of its own round.
            self.truncate(end);
        }
        self.note_accepted();
    }

    /// Whether the local log matches the leader's at the leader's log start. The leader may have
    /// requested a restart because of a stale response, and restarting the log would then discard
    /// batches that were accepted since.
    fn joins_log_at(&self, message: &Adopt) -> bool {
        let from = message.from;
        let accepted = self.accepted_ballot == message.ballot && from <= self.log.end();
        let holds_next = message.batches.first().is_some_and(|batch| self.log.holds(batch));
        accepted || from <= self.log.decided_end() || holds_next
    }

    /// Phase 2a. Rejects batches that leave a gap or are not sent under the accepted ballot.
    pub(crate) fn handle_accept(&mut self, message: Accept) -> Result<(), InputError> {
        let ballot = message.ballot;
        if !Batch::are_contiguous(&message.batches, message.base, ballot.round) {
            return Err(InputError::MalformedBatches);
        }
        if ballot != self.promised {
            self.learn_unadopted(message.decided_end);
            self.nack(ballot.node, ballot);
            return Ok(());
        }
        if self.accepted_ballot != ballot {
            self.learn_unadopted(message.decided_end);
            self.report_position(message.decided_end);
            return Ok(());
        }
        if message.base > self.log.end() {
            self.report_gap();
            if self.planted(PlantedBug::AcceptOverGap) {
                self.append_over_gap(message.batches);
            }
            return Ok(());
        }
        let end = self.log.end();
        self.overlay(message.batches)?;
        self.decide(message.decided_end);
        if self.log.end() == end || self.planted(PlantedBug::AckBeforeSync) {
            self.send_accepted(None);
        }
        Ok(())
    }

    /// Learns the leader's decided end, and reports a gap if an earlier `Accept` was lost.
    pub(crate) fn handle_decide(&mut self, message: &Decide) {
        let ballot = message.ballot;
        if ballot != self.promised {
            self.learn_unadopted(message.decided_end);
            self.nack(ballot.node, ballot);
            return;
        }
        if self.accepted_ballot != ballot {
            self.learn_unadopted(message.decided_end);
            self.report_position(message.decided_end);
            return;
        }
        self.decide(message.decided_end);
        if message.sent_end > self.log.end() {
            self.report_gap();
        } else if message.probe {
            self.send_accepted(None);
        }
    }

    /// Confirms the sender's ballot if it is still the promised one, and sends a `Nack` otherwise.
    /// A confirmation therefore precedes any promise of a higher ballot.
    pub(crate) fn handle_confirm(&mut self, message: &Confirm) {
        let Confirm { ballot, number } = *message;
        if ballot != self.promised {
            self.nack(ballot.node, ballot);
            return;
        }
        self.send(ballot.node, Message::Confirmed(Confirmed { ballot, number }));
    }

    /// Records the leader's deleted end, whether or not its log was adopted. A deletion under an
    /// older ballot is rejected, because the newer leader may not know of it.
    pub(crate) fn handle_delete(&mut self, message: &Delete) -> Result<(), InputError> {
        let Delete { ballot, end } = *message;
        if end > MAX_OFFSET {
            return Err(InputError::MalformedBatches);
        }
        if ballot != self.promised {
            self.nack(ballot.node, ballot);
            return Ok(());
        }
        self.delete(end);
        if self.deleted_durable_end >= end {
            self.send_deleted();
        }
        Ok(())
    }

    /// Reports the durable deleted end to the node of the promised ballot.
    pub(crate) fn send_deleted(&mut self) {
        let (ballot, end) = (self.promised, self.deleted_durable_end);
        self.send(ballot.node, Message::Deleted(Deleted { ballot, end }));
    }

    /// Reports the end that is synced under the accepted ballot to that ballot's leader.
    pub(crate) fn send_accepted(&mut self, gap: Option<u64>) {
        let ballot = self.accepted_ballot;
        let synced = *self.writes.synced();
        if self.planted(PlantedBug::AckBeforeSync) {
            let accepted = Accepted { ballot, durable_end: self.log.end(), gap };
            self.send(ballot.node, Message::Accepted(accepted));
        } else if synced.accepted_ballot == ballot {
            let accepted = Accepted { ballot, durable_end: synced.log_end, gap };
            self.send(ballot.node, Message::Accepted(accepted));
        }
        // Otherwise the acceptance is not synced yet. It is reported when the write completes.
    }

    /// Reports, once, that the leader has sent batches that start beyond the end of the log.
    fn report_gap(&mut self) {
        if !self.has_reported {
            self.has_reported = true;
            self.send_accepted(Some(self.log.end()));
        }
    }

    /// Reports the state of the log, once, to a leader that overestimates this replica's progress:
    /// a crash lost unsynced writes, or a part of the adoption was lost.
    pub(crate) fn report_position(&mut self, their_decided_end: u64) {
        if !self.has_reported {
            self.has_reported = true;
            let promise = self.promise(their_decided_end);
            let leader = self.promised.node;
            self.send_after(leader, Message::Promise(promise), self.writes.barrier());
        }
    }

    /// Planted bug: applies the leader's decided end to a log that may differ from the leader's.
    fn learn_unadopted(&mut self, decided_end: u64) {
        if self.planted(PlantedBug::StaleDecided) {
            self.decide(decided_end);
        }
    }

    /// Planted bug: appends the batches as if there were no gap.
    fn append_over_gap(&mut self, mut batches: Vec<Batch>) {
        if let Some(first) = batches.first_mut() {
            first.base = self.log.end();
            self.append(batches);
        }
    }
}
