//! New replicas copy the log from any other, within the byte budgets of both brokers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use synod_log::key::PartitionKey;
use synod_paxos::{Message, NodeId};

use super::Shard;
use crate::kafka_config::topic_config::CopyRate;
use crate::messages::PartitionMessage;
use crate::metadata::{GROWTH_LEVEL, MetadataImage, PartitionImage, ReplicaChange, TopicId};
use crate::partition::{Outgoing, PartitionError};
use crate::state_log::Now;

/// Questions of one shard that may wait for their answers.
const QUESTIONS: usize = 4;

/// Most bytes that are asked for at once. Under a budget it is what that gives in [`PART_US`], so
/// that no client waits long behind it.
const PART_SIZE: u64 = 2 << 20;
const PART_US: u64 = 2_500;

/// Least and most time after which another replica is asked.
const TIMEOUT_MS: (u64, u64) = (200, 6_400);

/// For so long after a client's batch, clients count as writing.
const BUSY_MS: u64 = 200;

/// What all shards of a broker have copied lately.
#[derive(Clone, Debug, Default)]
pub struct CopyBudgets(Arc<Budgets>);

#[derive(Debug, Default)]
struct Budgets {
    giving: Budget,
    taking: Budget,
    busy_until_ms: AtomicU64,
}

/// For throttled topics and for the others: when something was copied last, in µs, and how much.
#[derive(Debug, Default)]
struct Budget([(AtomicU64, AtomicU64); 2]);

/// A budget at the rate that holds now.
struct Pace<'a> {
    at_us: &'a AtomicU64,
    owed: &'a AtomicU64,
    rate: u64,
}

impl Budgets {
    fn pace<'a>(&self, budget: &'a Budget, rate: CopyRate, now: Now) -> Pace<'a> {
        let is_busy = now.mono_ms < self.busy_until_ms.load(Relaxed);
        let (at_us, owed) = &budget.0[usize::from(rate.throttled < rate.beside_clients)];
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
        // A timer that is a little late costs nothing.
        let earliest_us = (now.mono_ms * 1_000).saturating_sub(PART_US);
        if self.wait_ms(now).is_none() {
            self.at_us.store(self.free_us().max(earliest_us), Relaxed);
            self.owed.store(0, Relaxed);
        }
        self.owed.fetch_add(size as u64, Relaxed);
    }

    fn part_size(&self) -> u64 {
        (self.rate / (1_000_000 / PART_US)).clamp(1, PART_SIZE)
    }
}

/// A shard's part in copies.
#[derive(Debug, Default)]
pub(super) struct Copier {
    budgets: CopyBudgets,
    /// This shard's new replicas, those of the brokers' own state first.
    copies: BTreeMap<(bool, PartitionKey), Transfer>,
    /// What other brokers' new replicas ask for.
    questions: VecDeque<(NodeId, PartitionMessage)>,
    /// Clients wrote in this turn.
    pub(super) is_busy: bool,
    pub(super) next_timer_ms: Option<u64>,
}

#[derive(Debug, Default)]
struct Transfer {
    /// When it asked, unless the answer has been dealt with.
    asked_ms: Option<u64>,
    /// Bytes that have come and are not paid for.
    answer: Option<usize>,
    timeout_ms: u64,
    /// Questions in a row that had no answer, and in all.
    unanswered: u32,
    turn: usize,
    /// The last replica had no more: the leader has the last word.
    is_near: bool,
    /// The same at the last question.
    was_near: bool,
    /// Where the log ended at the last question: what came before is synced before the next.
    end: u64,
}

impl Copier {
    pub(super) fn new(budgets: CopyBudgets) -> Copier {
        Copier { budgets, ..Copier::default() }
    }

    /// Looks at a message for a replica, and keeps it if it has to wait for the budget.
    pub(super) fn pass(
        &mut self,
        from: NodeId,
        message: PartitionMessage,
    ) -> Option<PartitionMessage> {
        let key = message.key;
        match &message.message {
            Message::Accept(_) => self.is_busy = true,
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
    /// Takes note of an answer, or of its absence. One that brings nothing new counts as none.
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

    /// Partitions are spread over the followers; the leader has clients to serve.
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
    /// Has a replica copy the log while the metadata calls it an adding replica.
    pub(super) fn follow_copying(
        &mut self,
        key: PartitionKey,
        image: &MetadataImage,
        entry: &PartitionImage,
    ) {
        let (me, copies) = (self.place.broker, &mut self.copier.copies);
        let Some(partition) = self.partitions.activate(&key) else { return };
        // The other one of two gets what it lacks at once, as any follower that was away.
        let is_new = matches!(entry.change.as_deref(), Some(ReplicaChange::Copying(_)))
            && !entry.origin().contains(&me)
            && image.has_level(GROWTH_LEVEL);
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

    /// Asks and answers as far as the budgets allow.
    pub(super) fn copy(&mut self, now: Now) -> Result<(), PartitionError> {
        if std::mem::take(&mut self.copier.is_busy) {
            self.copier.budgets.0.busy_until_ms.store(now.mono_ms + BUSY_MS, Relaxed);
        }
        self.copier.next_timer_ms = [self.give(now)?, self.take(now)?].into_iter().flatten().min();
        Ok(())
    }

    /// Returns when the budget allows more, if anybody waits for that.
    fn give(&mut self, now: Now) -> Result<Option<u64>, PartitionError> {
        let (budgets, mut again_ms) = (&self.copier.budgets.0, None);
        // Responses that had to wait for the disk are charged when they are sent.
        for Outgoing { message, .. } in &self.effects.messages {
            if let Message::Learned(_) = message.message
                && let Some(partition) = self.partitions.get(&message.key)
            {
                let pace = budgets.pace(&budgets.giving, partition.view().config().giving, now);
                pace.charge(message.payload_size(), now);
            }
        }
        for (from, mut message) in std::mem::take(&mut self.copier.questions) {
            let Some(partition) = self.partitions.activate(&message.key) else { continue };
            let pace = budgets.pace(&budgets.giving, partition.view().config().giving, now);
            if let Some(at) = pace.wait_ms(now) {
                again_ms = Some(again_ms.map_or(at, |other| at.min(other)));
                self.copier.questions.push_back((from, message));
                continue;
            }
            if let Message::Learn(learn) = &mut message.message {
                learn.max_size = learn.max_size.min(pace.part_size());
            }
            let before = self.effects.messages.len();
            partition.handle_message(from, message, &mut self.effects)?;
            let sent = self.effects.messages[before..].iter();
            pace.charge(sent.map(|it| it.message.payload_size()).sum(), now);
        }
        Ok(again_ms)
    }

    /// As [`Shard::give`].
    fn take(&mut self, now: Now) -> Result<Option<u64>, PartitionError> {
        let (budgets, image) = (&self.copier.budgets.0, self.reconciler.image());
        self.copier
            .copies
            .retain(|(_, key), _| self.partitions.get(key).is_some_and(|it| !it.has_ended()));
        let (mut active, mut again_ms) = (0, None);
        for ((_, key), copy) in &mut self.copier.copies {
            let (partition, entry) =
                (self.partitions.activate(key), image.partition(TopicId::of(*key), key.partition));
            let (Some(partition), Some(entry)) = (partition, entry) else { continue };
            let pace = budgets.pace(&budgets.taking, partition.view().config().taking, now);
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
            // One that gets no answers keeps no other from asking.
            active += usize::from(copy.unanswered == 0);
            if copy.asked_ms.is_none() && replica.durable_end() >= copy.end.min(replica.log_end()) {
                (copy.asked_ms, copy.end) = (Some(now.mono_ms), replica.log_end());
                copy.was_near = copy.is_near;
                partition.copy_from(
                    copy.source(image, *key, entry),
                    pace.part_size(),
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
    fn a_budget_gives_its_rate_and_a_new_rate_holds_at_once() {
        let budgets = Budgets::default();
        let copied = |second: u64, throttled| {
            let rate = CopyRate { throttled, beside_clients: 50_000_000 };
            let mut size = 0;
            for mono_ms in second * 1_000..(second + 1) * 1_000 {
                let now = Now { mono_ms, ..Now::default() };
                let pace = budgets.pace(&budgets.giving, rate, now);
                while pace.wait_ms(now).is_none() {
                    pace.charge(10_000, now);
                    size += 10_000;
                }
            }
            size / 1_000_000
        };
        assert_eq!([copied(1, 1), copied(2, 3_000_000), copied(3, 80_000_000)], [0, 3, 80]);
        budgets.busy_until_ms.store(u64::MAX, Relaxed);
        assert_eq!([copied(5, u64::MAX), copied(6, 3_000_000)], [50, 3]);
    }
}
