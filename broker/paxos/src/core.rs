//! The state that a replica's three parts share: promises, log pointers, write stream, outputs.
//!
//! Everything that changes the disk goes through here, so that the in-memory state, the write
//! stream and the outputs never disagree.

use std::collections::{BTreeMap, VecDeque};

use crate::planted::PlantedBug;
use crate::prefix_log::PrefixLog;
use crate::write_stream::{Effect, Synced, WriteStream};
use crate::{
    Ballot, Batch, Durable, InputError, Message, Nack, NodeId, Output, ReadId, ReplicaConfig,
    WriteId,
};

/// The recipient of a read of the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reader {
    /// A candidate that asked for a suffix.
    Candidate { node: NodeId, ballot: Ballot },
    /// A follower that needs batches older than the leader's cache.
    Follower { node: NodeId },
    /// An adding replica that requested decided batches.
    Learner { node: NodeId, ballot: Ballot, restart: bool },
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Core {
    pub(crate) config: ReplicaConfig,
    /// The highest ballot promised. In memory; durable once the promise is persisted.
    pub(crate) promised: Ballot,
    /// The ballot under which the whole log is accepted, likewise.
    pub(crate) accepted_ballot: Ballot,
    /// A higher ballot that a peer reported in a `Nack`. Only used as a leader hint.
    pub(crate) superseding: Ballot,
    pub(crate) log: PrefixLog,
    pub(crate) writes: WriteStream,
    /// Greatest deleted end received from a leader. Records before it are or will be deleted.
    pub(crate) deleted_end: u64,
    /// The deleted end that is durable on this replica.
    pub(crate) deleted_durable_end: u64,
    /// Ticks seen in this incarnation.
    pub(crate) tick: u64,
    /// Until this tick, the decided end is sent immediately even with `decide_lazily`.
    pub(crate) eager_until: u64,
    /// A gap or mismatch was already reported. The next report waits for a tick or for progress, so
    /// that many rejected pipelined messages cause only one resend.
    pub(crate) has_reported: bool,
    /// The replica fetches decided batches itself, and sends no `Promise` or `Accepted`.
    pub(crate) is_learning: bool,
    /// The runtime decides when batches are sent to followers.
    pub(crate) requires_grants: bool,
    reads: BTreeMap<ReadId, Reader>,
    next_read: u64,
    outputs: VecDeque<Output>,
}

impl Core {
    pub(crate) fn new(config: ReplicaConfig, durable: &Durable) -> Core {
        let log = PrefixLog::from_durable(durable);
        let synced = Synced {
            promised: durable.promised,
            accepted_ballot: durable.accepted_ballot,
            log_end: log.end(),
        };
        Core {
            config,
            promised: durable.promised,
            accepted_ballot: durable.accepted_ballot,
            superseding: Ballot::ZERO,
            log,
            writes: WriteStream::new(synced),
            deleted_end: durable.deleted_end,
            deleted_durable_end: durable.deleted_end,
            tick: 0,
            eager_until: 0,
            has_reported: false,
            is_learning: false,
            requires_grants: false,
            reads: BTreeMap::new(),
            next_read: 1,
            outputs: VecDeque::new(),
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.config.node
    }

    /// Whether another node's ballot was promised last.
    pub(crate) fn follows(&self) -> bool {
        self.promised != Ballot::ZERO && self.promised.node != self.node()
    }

    /// Whether sending the decided end may wait for the next `Accept` or tick.
    pub(crate) fn decides_lazily(&self) -> bool {
        self.config.decide_lazily && self.tick >= self.eager_until
    }

    pub(crate) fn planted(&self, bug: PlantedBug) -> bool {
        self.config.planted(bug)
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.outputs.shrink_to_fit();
        self.writes.shrink_to_fit();
    }

    // ---- outputs -----------------------------------------------------------------------------

    pub(crate) fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(crate) fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// Sends a message that does not depend on an unsynced write.
    pub(crate) fn send(&mut self, to: NodeId, message: Message) {
        self.send_after(to, message, None);
    }

    /// Sends a message once the write `after` is synced.
    pub(crate) fn send_after(&mut self, to: NodeId, message: Message, after: Option<WriteId>) {
        assert_ne!(to, self.node(), "a replica does not message itself");
        if self.is_learning && matches!(message, Message::Promise(_) | Message::Accepted(_)) {
            return;
        }
        self.emit(Output::Send { to, message, after });
    }

    pub(crate) fn nack(&mut self, to: NodeId, ballot: Ballot) {
        let nack = Nack { ballot, promised: self.promised };
        // The `Nack` may report a promise that is not synced yet.
        self.send_after(to, Message::Nack(nack), self.writes.barrier());
    }

    // ---- writes ------------------------------------------------------------------------------

    /// Persists the promised and accepted ballots as they are now.
    pub(crate) fn write_promise(&mut self) -> WriteId {
        let (promised, accepted_ballot) = (self.promised, self.accepted_ballot);
        let write = self.writes.issue(Effect::Promise { promised, accepted_ballot });
        self.emit(Output::Promise { write, promised, accepted_ballot });
        write
    }

    pub(crate) fn append(&mut self, batches: Vec<Batch>) {
        self.log.append(&batches);
        let write = self.writes.issue(Effect::LogEnd(self.log.end()));
        self.emit(Output::Append { write, batches });
        self.has_reported = false;
    }

    pub(crate) fn truncate(&mut self, end: u64) {
        self.log.truncate(end);
        let write = self.writes.issue(Effect::LogEnd(end));
        self.emit(Output::Truncate { write, end });
    }

    pub(crate) fn restart_log(&mut self, at: u64) {
        let cuts = self.log.end() > at;
        self.log.restart(at);
        let write = self.writes.issue(Effect::LogEnd(at));
        self.emit(Output::RestartLog { write, at });
        self.emit(Output::Decided { end: at });
        if cuts {
            // The diverging log ended beyond `at`, so the durability mark must be lowered.
            self.truncate(at);
        }
    }

    /// Records that the whole log is now accepted under the promised ballot. The log writes come
    /// earlier in the stream, so a crash in between leaves the older accepted ballot with a log
    /// that still contains every chosen batch that the replica ever had.
    pub(crate) fn note_accepted(&mut self) {
        self.accepted_ballot = self.promised;
        self.write_promise();
        if self.log.faulty_end().is_some() {
            // The adopted log supersedes the faulty range, but only once the acceptance is durable.
            // The durability mark is therefore lowered after that write.
            self.log.forget_faulty();
            let end = self.log.end();
            self.truncate(end);
        }
        self.has_reported = false;
    }

    /// Raises the deleted end to `end` and asks the runtime to persist it. The value only grows, so
    /// it needs no ordering with the write stream.
    pub(crate) fn delete(&mut self, end: u64) {
        if end > self.deleted_end {
            self.deleted_end = end;
            self.emit(Output::Delete { end });
        }
    }

    /// Merges `batches` from a leader or source into the local log: skips those already present,
    /// truncates at the first difference and appends the rest. Both logs must be equal below the
    /// first batch.
    pub(crate) fn overlay(&mut self, mut batches: Vec<Batch>) -> Result<(), InputError> {
        let mut held = batches.iter().take_while(|batch| self.log.holds(batch)).count();
        if self.planted(PlantedBug::TruncateMatching) {
            held = batches.iter().take_while(|b| b.end <= self.log.decided_end()).count();
        }
        batches.drain(..held);
        let Some(first) = batches.first() else { return Ok(()) };
        if first.base < self.log.decided_end() {
            return Err(InputError::ContradictsDecided);
        }
        if first.base > self.log.end() {
            return Err(InputError::MalformedBatches);
        }
        let below = self.log.history().round_before(first.base).unwrap_or(0);
        if first.round < below {
            return Err(InputError::MalformedBatches);
        }
        if first.base < self.log.end() {
            self.truncate(first.base);
        }
        self.append(batches);
        Ok(())
    }

    /// Advances the decided end, at most to the end of the local log.
    pub(crate) fn decide(&mut self, end: u64) {
        if self.log.decide(end) {
            self.emit(Output::Decided { end: self.log.decided_end() });
        }
    }

    // ---- reads -------------------------------------------------------------------------------

    /// Reads the local log for `reader`; replaces an earlier read for the same reader.
    pub(crate) fn read(&mut self, reader: Reader, from: u64, end: u64, max_size: u64) -> ReadId {
        assert!(self.log.start() <= from && end <= self.log.end(), "read outside the log");
        assert!(from < end, "empty read range");
        self.reads.retain(|_, other| match (*other, reader) {
            (Reader::Candidate { .. }, Reader::Candidate { .. }) => false,
            (other, reader) => other != reader,
        });
        let read = ReadId(self.next_read);
        self.next_read += 1;
        self.reads.insert(read, reader);
        self.emit(Output::Read { read, from, end, max_size });
        read
    }

    pub(crate) fn take_reader(&mut self, read: ReadId) -> Option<Reader> {
        self.reads.remove(&read)
    }

    /// Whether this read is in flight for `reader`.
    pub(crate) fn is_reading(&self, read: ReadId, reader: Reader) -> bool {
        self.reads.get(&read) == Some(&reader)
    }

    pub(crate) fn reads_for_followers(&self) -> bool {
        self.reads.values().any(|reader| matches!(reader, Reader::Follower { .. }))
    }

    /// Drops the reads for followers and learners when the leader steps down.
    pub(crate) fn drop_follower_reads(&mut self) {
        self.reads.retain(|_, reader| matches!(reader, Reader::Candidate { .. }));
    }

    // ---- invariants --------------------------------------------------------------------------

    /// Asserts the invariants listed in the crate documentation.
    pub(crate) fn check(&self) {
        let synced = self.writes.synced();
        assert!(self.accepted_ballot <= self.promised, "accepted beyond the promise");
        assert!(synced.promised <= self.promised, "the promised ballot decreased");
        assert!(synced.accepted_ballot <= self.accepted_ballot, "the accepted ballot decreased");
        assert!(synced.accepted_ballot <= synced.promised, "accepted ballot was not promised");
        assert!(
            self.log.history().last_round() <= self.promised.round,
            "log round was not promised"
        );
        assert!(self.deleted_durable_end <= self.deleted_end, "the deleted end decreased");
        self.log.check();
        self.writes.check();
        if self.writes.barrier().is_none() {
            assert_eq!(synced.log_end, self.log.end(), "unsynced log without a pending write");
            assert_eq!(synced.promised, self.promised, "unsynced promise without a pending write");
            let accepted = self.accepted_ballot;
            assert_eq!(synced.accepted_ballot, accepted, "unsynced acceptance without a write");
        }
    }
}
