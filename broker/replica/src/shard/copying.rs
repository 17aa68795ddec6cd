//! Copies logs to adding replicas from any existing replica, within both brokers' rate limits.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use synod_cluster::kafka_config::topic_config::CopyRate;
use synod_cluster::metadata::{MetadataImage, PartitionImage, ReplicaChange, TopicId};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_paxos::{Message, NodeId};

use super::Shard;
use crate::messages::PartitionMessage;
use crate::partition::{Outgoing, PartitionError};

/// Maximum number of copy requests in flight per shard.
const QUESTIONS: usize = 4;

/// Maximum bytes per copy request. A rate limit lowers it to the bytes allowed in [`PART_US`], so
/// that a copy does not delay client requests for long. A copy gets one part for each round trip,
/// so a longer round trip takes the place of that time.
const PART_SIZE: u64 = 2 << 20;
const PART_US: u64 = 2_500;

/// Minimum and maximum timeout of a copy request, after which another replica is tried.
const TIMEOUT_MS: (u64, u64) = (200, 6_400);

/// A broker's copy rate limiters, shared by all its shards.
#[derive(Clone, Debug, Default)]
pub struct CopyBudgets(Arc<Budgets>);

#[derive(Debug, Default)]
struct Budgets {
    giving: Budget,
    taking: Budget,
}

/// Time (µs) and size of the latest copied data, separately for throttled and other topics.
#[derive(Debug, Default)]
struct Budget([(AtomicU64, AtomicU64); 2]);

/// A budget combined with the rate that currently applies.
struct Pace<'a> {
    at_us: &'a AtomicU64,
    owed: &'a AtomicU64,
    rate: u64,
}

impl Budget {
    fn pace(&self, rate: CopyRate, is_busy: bool) -> Pace<'_> {
        let (at_us, owed) = &self.0[usize::from(rate.throttled < rate.beside_clients)];
        let rate = if is_busy { rate.beside_clients.min(rate.throttled) } else { rate.throttled };
        Pace { at_us, owed, rate: rate.max(1) }
    }
}

impl Pace<'_> {
    fn free_us(&self) -> u64 {
        self.at_us.load(Relaxed) + self.owed.load(Relaxed).saturating_mul(1_000_000) / self.rate
    }

    /// When the throttle allows more, if it allows nothing now.
    fn wait_ms(&self, now: Now) -> Option<u64> {
        Some(self.free_us() / 1_000).filter(|at| *at > now.mono_ms)
    }

    fn charge(&self, size: usize, now: Now) {
        // Allow some slack, so that a slightly late timer does not lower the rate.
        let earliest_us = (now.mono_ms * 1_000).saturating_sub(PART_US);
        if self.wait_ms(now).is_none() {
            self.at_us.store(self.free_us().max(earliest_us), Relaxed);
            self.owed.store(0, Relaxed);
        }
        self.owed.fetch_add(size as u64, Relaxed);
    }

    fn part_size(&self, round_trip_ms: u64) -> u64 {
        let part_us = PART_US.max(round_trip_ms * 1_000);
        (self.rate.saturating_mul(part_us) / 1_000_000).clamp(1, PART_SIZE)
    }
}

/// A shard's incoming and outgoing replica copies.
#[derive(Debug, Default)]
pub(super) struct Copier {
    budgets: CopyBudgets,
    /// This shard's adding replicas. Those of internal topics sort first.
    copies: BTreeMap<(bool, PartitionKey), Transfer>,
    /// Queued copy requests from other brokers' adding replicas.
    questions: VecDeque<(NodeId, PartitionMessage)>,
    /// To the farthest broker.
    round_trip_ms: u64,
    pub(super) next_timer_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Transfer {
    /// When the request in flight was sent.
    asked_ms: Option<u64>,
    /// Bytes received but not yet charged to the budget.
    answer: Option<usize>,
    timeout_ms: u64,
    /// Number of consecutive timeouts. `turn` counts all timeouts, and selects the source.
    unanswered: u32,
    turn: usize,
    /// The last source had no more batches, so the rest is requested from the leader.
    is_near: bool,
    /// The value of `is_near` at the last request.
    was_near: bool,
    /// The log end at the last request. The next request waits until the log is synced up to here.
    end: u64,
}

impl Copier {
    pub(super) fn new(budgets: CopyBudgets) -> Copier {
        Copier { budgets, ..Copier::default() }
    }

    /// Inspects a message for a replica. Queues a copy request for the rate limiter, and returns
    /// any other message.
    pub(super) fn pass(
        &mut self,
        from: NodeId,
        message: PartitionMessage,
    ) -> Option<PartitionMessage> {
        let key = message.key;
        match &message.message {
            Message::Learn(_) => {
                match self.questions.iter_mut().find(|(who, it)| (*who, it.key) == (from, key)) {
                    Some((_, older)) => *older = message,
                    None => self.questions.push_back((from, message)),
                }
                return None;
            }
            Message::Learned(learned) => {
                let rank = self.copies.contains_key(&(true, key));
                if let Some(copy) = self.copies.get_mut(&(rank, key)) {
                    *copy.answer.get_or_insert(0) += message.payload_size();
                    copy.is_near = learned.is_all;
                }
            }
            _ => {}
        }
        Some(message)
    }
}

impl Transfer {
    /// Handles a response or a timeout. A response without progress does not stop the timeout.
    fn note_answer(&mut self, end: u64, pace: &Pace<'_>, now: Now) {
        let waited_ms = self.asked_ms.map_or(0, |at| now.mono_ms - at);
        if let Some(size) = self.answer.take() {
            pace.charge(size, now);
        }
        if self.asked_ms.is_some() && (end != self.end || self.is_near && !self.was_near) {
            (self.asked_ms, self.unanswered, self.timeout_ms) = (None, 0, 3 * waited_ms);
        } else if waited_ms >= self.timeout_ms.clamp(TIMEOUT_MS.0, TIMEOUT_MS.1) {
            (self.asked_ms, self.is_near, self.timeout_ms) = (None, false, 2 * waited_ms);
            (self.unanswered, self.turn) = (self.unanswered + 1, self.turn + 1);
        }
    }

    /// Chooses the replica to copy from. Prefers followers, because the leader serves clients.
    fn source(&self, image: &MetadataImage, key: PartitionKey, entry: &PartitionImage) -> NodeId {
        let followers =
            entry.replicas.iter().filter(|it| **it != entry.leader && image.is_live(**it));
        let mut all: Vec<_> = followers.filter(|_| !self.is_near).collect();
        let first = key.partition as usize % all.len().max(1);
        all.push(&entry.leader);
        NodeId(all[(first + self.turn) % all.len()].0)
    }
}

impl Shard {
    /// Takes the round trip to the farthest broker, before each tick.
    pub fn handle_round_trip(&mut self, round_trip_ms: u64) {
        self.copier.round_trip_ms = round_trip_ms;
        if let Some(control) = self.control() {
            control.handle_round_trip(round_trip_ms);
        }
    }

    /// Starts or stops copying, depending on whether the metadata lists this replica as adding.
    pub(super) fn follow_copying(&mut self, key: PartitionKey, entry: &PartitionImage) {
        let (me, copies) = (self.place.broker, &mut self.copier.copies);
        let Some(partition) = self.partitions.activate(&key) else { return };
        // The absent one of two replicas catches up unthrottled, like any returning follower.
        let is_new = matches!(entry.change.as_deref(), Some(ReplicaChange::Copying(_)))
            && !entry.origin().contains(&me);
        let place = (!partition.view().config().is_internal, key);
        if is_new != copies.contains_key(&place) {
            partition.set_copying(is_new);
            if is_new {
                copies.insert(place, Transfer::default())
            } else {
                copies.remove(&place)
            };
        }
    }

    /// Serves and sends copy requests as far as the budgets allow.
    pub(super) fn copy(&mut self, now: Now) -> Result<(), PartitionError> {
        let is_busy = self.disk_jobs.is_device_busy;
        self.copier.next_timer_ms =
            [self.give(is_busy, now)?, self.take(is_busy, now)?].into_iter().flatten().min();
        Ok(())
    }

    /// Serves queued copy requests. If any is throttled, returns the time to try again.
    fn give(&mut self, is_busy: bool, now: Now) -> Result<Option<u64>, PartitionError> {
        let (budgets, mut again_ms) = (&self.copier.budgets.0, None);
        // Responses that had to wait for the disk are charged when they are sent.
        for Outgoing { message, .. } in &self.effects.messages {
            if let Message::Learned(_) = message.message
                && let Some(partition) = self.partitions.get(&message.key)
            {
                let pace = budgets.giving.pace(partition.view().config().giving, is_busy);
                pace.charge(message.payload_size(), now);
            }
        }
        for (from, mut message) in std::mem::take(&mut self.copier.questions) {
            let Some(partition) = self.partitions.activate(&message.key) else { continue };
            let pace = budgets.giving.pace(partition.view().config().giving, is_busy);
            if let Some(at) = pace.wait_ms(now) {
                again_ms = Some(again_ms.map_or(at, |other| at.min(other)));
                self.copier.questions.push_back((from, message));
                continue;
            }
            if let Message::Learn(learn) = &mut message.message {
                learn.max_size = learn.max_size.min(pace.part_size(self.copier.round_trip_ms));
            }
            let before = self.effects.messages.len();
            partition.handle_message(from, message, &mut self.effects)?;
            let sent = self.effects.messages[before..].iter();
            pace.charge(sent.map(|it| it.message.payload_size()).sum(), now);
        }
        Ok(again_ms)
    }

    /// Sends this shard's copy requests. If any is throttled, returns the time to try again.
    fn take(&mut self, is_busy: bool, now: Now) -> Result<Option<u64>, PartitionError> {
        let (budgets, image) = (&self.copier.budgets.0, self.reconciler.image());
        self.copier
            .copies
            .retain(|(_, key), _| self.partitions.get(key).is_some_and(|it| !it.has_ended()));
        let (mut active, mut again_ms) = (0, None);
        for ((_, key), copy) in &mut self.copier.copies {
            let (partition, entry) =
                (self.partitions.activate(key), image.partition(TopicId::of(*key), key.partition));
            let (Some(partition), Some(entry)) = (partition, entry) else { continue };
            let pace = budgets.taking.pace(partition.view().config().taking, is_busy);
            let replica = partition.replica();
            copy.note_answer(replica.log_end(), &pace, now);
            if !replica.is_learning()
                || replica.promised().round < entry.round
                || active >= QUESTIONS
            {
                continue;
            }
            if let Some(at) = pace.wait_ms(now) {
                again_ms = Some(again_ms.map_or(at, |other| at.min(other)));
                continue;
            }
            // A copy whose requests time out does not count, so that it cannot block the others.
            active += usize::from(copy.unanswered == 0);
            if copy.asked_ms.is_none() && replica.durable_end() >= copy.end.min(replica.log_end()) {
                (copy.asked_ms, copy.end) = (Some(now.mono_ms), replica.log_end());
                copy.was_near = copy.is_near;
                partition.copy_from(
                    copy.source(image, *key, entry),
                    pace.part_size(self.copier.round_trip_ms),
                    &mut self.effects,
                )?;
            }
        }
        Ok(again_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_holds_what_the_rate_allows_in_a_round_trip() {
        let budget = Budget::default();
        let sizes = |throttled| {
            let pace = budget.pace(CopyRate { throttled, beside_clients: u64::MAX }, false);
            [0, 2, 70, 200].map(|round_trip_ms| pace.part_size(round_trip_ms))
        };
        assert_eq!(sizes(1_000_000), [2_500, 2_500, 70_000, 200_000]);
        assert_eq!(sizes(100_000_000), [250_000, 250_000, PART_SIZE, PART_SIZE]);
        assert_eq!(sizes(u64::MAX), [PART_SIZE; 4]);
        assert_eq!(sizes(0), [1; 4]);
    }

    #[test]
    fn budget_enforces_its_rate_and_applies_a_new_rate_immediately() {
        let budgets = Budgets::default();
        let copied = |second: u64, throttled| {
            let rate = CopyRate { throttled, beside_clients: 50_000_000 };
            let (mut size, is_busy) = (0, second > 3);
            for mono_ms in second * 1_000..(second + 1) * 1_000 {
                let now = Now { mono_ms, ..Now::default() };
                let pace = budgets.giving.pace(rate, is_busy);
                while pace.wait_ms(now).is_none() {
                    pace.charge(10_000, now);
                    size += 10_000;
                }
            }
            size / 1_000_000
        };
        assert_eq!([copied(1, 1), copied(2, 3_000_000), copied(3, 80_000_000)], [0, 3, 80]);
        assert_eq!([copied(5, u64::MAX), copied(6, 3_000_000)], [50, 3]);
    }
}
