//! Executes the outputs of the consensus core.

use std::collections::BTreeSet;
use std::ops::Range;

use synod_cluster::limits::{HELD_MESSAGES, PRODUCERS_SIZE};
use synod_cluster::metadata::{BrokerId, named};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::LogError;
use synod_paxos::{Ballot, Entries, Message, NodeId, Output, Role, WriteId};

use super::cold_reads::{Read, ReadJob, Reader};
use super::payload;
use crate::messages::PartitionMessage;
use crate::partition::durability::writes::{Cut, Write};
use crate::partition::{
    Effects, EndReason, Outgoing, Partition, PartitionError, PersistedPromise, journal_ballot,
};

impl Partition {
    pub(crate) fn carry_out(&mut self, output: Output, effects: &mut Effects) {
        if let Output::Send { to, message, .. } = &output {
            self.note_sent(*to, message, effects);
        }
        match output {
            Output::Promise { write, promised, accepted_ballot } => {
                let promise = PersistedPromise {
                    promised: journal_ballot(promised),
                    accepted: journal_ballot(accepted_ballot),
                };
                self.durability.writes.push(write, Write::Promise(promise));
            }
            Output::Append { write, batches } => self.take_append(write, &batches),
            Output::Truncate { write, end } => {
                if !is_planted(PlantedBug::TruncatedBatchAcked) {
                    self.answers.truncated(end);
                }
                self.durability.writes.push(write, Write::Cut(Cut::Truncate { end }));
            }
            Output::RestartLog { write, at } => {
                self.answers.truncated(0);
                self.durability.writes.push(write, Write::Cut(Cut::Restart { at }));
            }
            // `show_decided` advances the high watermark once the log holds the batches.
            Output::Decided { .. } => {}
            Output::RoleChanged { role, ballot } => {
                tracing::debug!(
                    partition = %named(self.key), ?role, ballot = %ballot.round,
                    "the replica's role changed"
                );
                if !matches!(role, Role::Leader { .. }) {
                    self.transit.feeds.clear();
                }
                match role {
                    Role::Leader { .. } => {}
                    _ if is_planted(PlantedBug::OutOfOrderAfterRejection) => self.give_up_waiting(),
                    Role::Follower if !self.in_sync.is_majority_enough() => self.give_up_waiting(),
                    // Producers go on waiting: the next round either decides their batches or
                    // truncates them. A retry without idempotence could be a duplicate until then.
                    Role::Candidate | Role::Follower => self.answers.give_up_deletions(),
                }
            }
            Output::Send { to, message, after: None } => self.send(to, message, effects),
            Output::Send { to, message, .. } if is_planted(PlantedBug::MessagesNotHeld) => {
                self.send(to, message, effects);
            }
            Output::Send { to, message, after: Some(write) } => self.hold(write, to, message),
            Output::Read { read, from, end, max_size } => {
                self.answer_read(Read { reader: Reader::Core(read), from, end, max_size }, effects);
            }
            Output::Delete { end } => self.journal_deletion(end, effects),
        }
    }

    /// Handles the core's `Append`. A leader's proposal is already in the log and is only tracked.
    /// Otherwise the write is queued with the batches from the current message's payload.
    fn take_append(&mut self, write: WriteId, described: &[synod_paxos::Batch]) {
        let (Some(first), Some(last)) = (described.first(), described.last()) else {
            unreachable!("the core output an empty append");
        };
        if let Some(end) = self.transit.written_ahead.take() {
            assert_eq!(end, last.end, "proposed batches differ from the written ones");
            self.durability.writes.push_appended(write, end);
            return;
        }
        while self.transit.incoming.front().is_some_and(|batch| batch.base_offset() < first.base) {
            self.transit.incoming.pop_front();
        }
        assert!(described.len() <= self.transit.incoming.len(), "append exceeds the payload");
        let batches: Vec<_> = self.transit.incoming.drain(..described.len()).collect();
        assert!(batches.first().is_some_and(|batch| batch.base_offset() == first.base));
        self.durability.writes.push(write, Write::Append { end: last.end, batches });
    }

    /// Keeps a message until `write` is durable.
    fn hold(&mut self, write: WriteId, to: NodeId, message: Message) {
        if self.held.len() < HELD_MESSAGES && self.ended.is_none() {
            self.held.push_back((write, to, message));
        }
    }

    /// Sends the messages that waited for `write` or one before it.
    pub(crate) fn release(&mut self, write: WriteId, effects: &mut Effects) {
        while self.held.front().is_some_and(|(after, ..)| *after <= write)
            && let Some((_, to, message)) = self.held.pop_front()
        {
            self.send(to, message, effects);
        }
    }

    /// Sends a message with the batches that it describes, taken from memory or else read from the
    /// log. Drops the message as obsolete if the log no longer holds them.
    pub(crate) fn send(&mut self, to: NodeId, message: Message, effects: &mut Effects) {
        if self.transit.cold_reads.would_overtake(to, &message) {
            return self.transit.cold_reads.defer_message(to, message);
        }
        let in_hand = self.transit.in_hand.payload(message.batches());
        if let Some(first) = message.batches().first().filter(|_| in_hand.is_none()) {
            let size = message.batches().iter().map(|it| u64::from(it.size)).sum();
            if !self.prepare_read(first.base, size, effects) {
                return self.transit.cold_reads.defer_message(to, message);
            }
        }
        let payload = match in_hand {
            Some(payload) => payload,
            None if message.batches().last().is_some_and(|it| it.end > self.readable_end()) => {
                tracing::debug!(
                    partition = %named(self.key), to = %BrokerId(to.0),
                    "dropped a message to a peer: its batches are not readable yet"
                );
                return;
            }
            None => match payload::read(self.view.log(), message.batches()) {
                Ok(Some(payload)) => payload,
                Ok(None) => {
                    tracing::debug!(
                        partition = %named(self.key), to = %BrokerId(to.0),
                        "dropped a message to a peer: its batches are no longer in the log"
                    );
                    return;
                }
                Err(error) => return self.note_unreadable(error),
            },
        };
        let place = self.transit.producer_snapshots.place(&message);
        if place.is_some() && self.durability.writes.has_cut() {
            // A pending restart may replace the producer states that this message would carry.
            return;
        }
        let producers = place.map(|at| {
            self.log.producers().image_with_markers(at, PRODUCERS_SIZE, &self.log.transactions())
        });
        let producers = producers.unwrap_or_default().into();
        let (key, is_checked) = (self.key, false);
        let message = PartitionMessage { key, message, payload, is_checked, producers };
        effects.messages.push(Outgoing { to, message });
    }

    /// Serves a read of batch descriptors for the core, or for a peer that needs a repair.
    pub(crate) fn answer_read(&mut self, read: Read, effects: &mut Effects) {
        let Read { reader, from, end, max_size } = read;
        if !self.prepare_read(from, max_size, effects) {
            return self.transit.cold_reads.defer_read(read);
        }
        let batches = self.describe(from, end, max_size);
        let read = match reader {
            Reader::Core(read) => read,
            Reader::Repair(_) if batches.is_empty() => return,
            Reader::Repair(peer) => {
                let entries = Entries { ballot: Ballot::ZERO, from, batches };
                return self.send(peer, Message::Entries(entries), effects);
            }
        };
        if let Err(error) = self.replica.handle_read(read, batches) {
            tracing::error!(
                partition = %named(self.key), %error, from,
                "internal error: the log does not match the replica's Paxos state; ignoring the \
                 read"
            );
        }
    }

    /// Describes the readable batches from `from` on. Returns none while a truncation or restart is
    /// pending: the log then differs from the core's, and the requester will retry.
    fn describe(&mut self, from: u64, end: u64, max_size: u64) -> Vec<synod_paxos::Batch> {
        let end = end.min(self.readable_end());
        let held = if self.durability.writes.has_cut() || from >= end {
            Ok(Vec::new())
        } else {
            payload::describe_range(self.view.log(), from, end, max_size)
        };
        held.unwrap_or_else(|error| {
            self.note_unreadable(error);
            Vec::new()
        })
    }

    /// Handles a read error. If the log is corrupt and peers have a copy, ends this incarnation;
    /// the next one reports the range as faulty.
    pub(crate) fn note_unreadable(&mut self, error: LogError) {
        // An adding replica requests the only copy of a corrupt batch again and again.
        let known = self.log.corrupt();
        if !matches!(&error, LogError::Corrupt { offsets, .. } if known.contains(offsets)) {
            tracing::error!(
                partition = %named(self.key), %error,
                "cannot read the log to replicate it to a peer; check the disk"
            );
        }
        if let LogError::Corrupt { offsets, .. } = error
            && !offsets.is_empty()
            && self.has_peers()
        {
            self.handle_unreadable(offsets);
        }
    }

    /// Ends this incarnation because the caller found unreadable offsets that peers can repair.
    pub fn handle_unreadable(&mut self, offsets: Range<u64>) {
        self.corrupt.push(offsets);
        self.end(EndReason::Corrupt);
    }

    /// Whether `size` bytes of batches can be read now. If not, [`Partition::retry_reads`] follows.
    pub(crate) fn prepare_read(&mut self, from: u64, size: u64, effects: &mut Effects) -> bool {
        self.prepare_read_ahead(from, size, size, effects)
    }

    /// As [`Partition::prepare_read`], but loads `load_size` bytes if it has to load any.
    pub(super) fn prepare_read_ahead(
        &mut self,
        from: u64,
        size: u64,
        load_size: u64,
        effects: &mut Effects,
    ) -> bool {
        if self.log.is_lent() {
            return false;
        }
        let is_catch_up =
            size > 0 && from < self.replica.decided_end() && self.has_enough_in_sync();
        let (log, cold) = (self.view.log(), &mut self.transit.cold_reads);
        let (from, size) = (from.max(log.start()), usize::try_from(size).unwrap_or(usize::MAX));
        if cold.loaded.is_some_and(|it| it.0 == from && it.1 >= size) || log.is_resident(from, size)
        {
            return true;
        }
        if cold.loading.is_none() {
            let size = usize::try_from(load_size).unwrap_or(usize::MAX);
            cold.loading = Some((from, size));
            effects.reads.push((self.key, ReadJob { log: log.clone(), from, size, is_catch_up }));
        }
        false
    }

    /// Whether this leader can acknowledge without its lagging followers.
    fn has_enough_in_sync(&self) -> bool {
        self.is_ready()
            && self.in_sync.is_majority_enough()
            && self.in_sync_count() >= self.in_sync.majority()
    }

    /// Whether acknowledgements depend on the read in flight, or wait behind it.
    pub(crate) fn awaits_read(&self) -> bool {
        let decided_end = self.replica.decided_end();
        !self.has_enough_in_sync()
            || self.transit.cold_reads.holds_up(decided_end)
            || self.waiting_feeds().any(|feed| feed.next >= decided_end)
    }

    /// The number of peers that wait for the read in flight or behind it.
    pub(crate) fn reader_count(&self) -> u64 {
        let cold = &self.transit.cold_reads;
        let mut peers = BTreeSet::from_iter(cold.messages.iter().map(|it| it.0));
        peers.extend(self.waiting_feeds().map(|feed| feed.node));
        (peers.len() + cold.reads.len()).max(1) as u64
    }

    /// A [`ReadJob`] has ended.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn handle_read_done(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        let cold = &mut self.transit.cold_reads;
        cold.loaded = cold.loading.take();
        self.transit.feeds.read_count += 1;
        let result = self.retry_reads(effects);
        self.transit.cold_reads.loaded = None;
        result
    }

    pub(crate) fn retry_reads(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        // Step first: a deferred read may depend on appends that were also deferred.
        self.step(effects)?;
        for (to, message) in std::mem::take(&mut self.transit.cold_reads.messages) {
            // The reads for an earlier ballot would delay the messages of this one.
            let is_stale = matches!(&message, Message::Accept(it) if it.ballot < self.ballot());
            if self.ended.is_none() && !is_stale {
                self.send(to, message, effects);
            }
        }
        for read in std::mem::take(&mut self.transit.cold_reads.reads) {
            if self.ended.is_none() {
                self.answer_read(read, effects);
            }
        }
        self.step(effects)
    }
}
