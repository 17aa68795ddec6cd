//! Copies logs to adding replicas from any existing replica, within both brokers' rate limits.

mod budget;
mod transfer;

use std::collections::{BTreeMap, VecDeque};

pub use budget::CopyBudgets;
use synod_cluster::metadata::{PartitionImage, ReplicaChange, TopicId};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_paxos::{Message, NodeId};
use transfer::Transfer;

use super::Shard;
use crate::messages::PartitionMessage;
use crate::partition::{Outgoing, PartitionError};

/// Maximum number of copy requests in flight per shard.
const QUESTIONS: usize = 4;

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
