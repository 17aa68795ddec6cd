//! Copies logs to adding replicas from any existing replica, within both brokers' rate limits.

mod budget;
mod stream;
mod transfer;

use std::collections::BTreeMap;

pub use budget::CopyBudgets;
use bytes::Bytes;
use stream::Stream;
use synod_cluster::metadata::{PartitionImage, ReplicaChange, TopicId};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_paxos::{Message, NodeId};
use transfer::{TIMEOUT_MS, Transfer};

use super::Shard;
use crate::messages::PartitionMessage;
use crate::partition::{Outgoing, PartitionError};

/// Maximum number of replicas that a shard copies at once.
const MAX_ACTIVE_COUNT: usize = 4;

/// A stream is forgotten after this time without a request, which a waiting replica repeats.
const STREAM_IDLE_MS: u64 = 2 * TIMEOUT_MS.1;

/// A shard's incoming and outgoing replica copies.
#[derive(Debug, Default)]
pub(super) struct Copier {
    budgets: CopyBudgets,
    /// This shard's adding replicas. Those of internal topics sort first.
    copies: BTreeMap<(bool, PartitionKey), Transfer>,
    /// Other brokers' adding replicas that copy from this shard.
    learners: BTreeMap<(NodeId, PartitionKey), Learner>,
    /// How many parts it has given them.
    part_count: u64,
    /// To the farthest broker.
    round_trip_ms: u64,
    pub(super) next_timer_ms: Option<u64>,
}

#[derive(Debug)]
struct Learner {
    stream: Stream,
    /// The shard's count at its last part. The lowest is served first.
    part_count: u64,
    /// The first turn after its last request.
    asked_ms: Option<u64>,
}

impl Copier {
    pub(super) fn new(budgets: CopyBudgets) -> Copier {
        Copier { budgets, ..Copier::default() }
    }

    /// Inspects a message for a replica. Keeps a copy request for the rate limiter, and returns any
    /// other message.
    pub(super) fn pass(
        &mut self,
        from: NodeId,
        message: PartitionMessage,
    ) -> Option<PartitionMessage> {
        let key = message.key;
        match &message.message {
            Message::Learn(request) => {
                if let Some(learner) = self.learners.get_mut(&(from, key)) {
                    learner.stream.handle_request(request.clone());
                    learner.asked_ms = None;
                } else {
                    let stream = Stream::new(request.clone());
                    let learner = Learner { stream, part_count: self.part_count, asked_ms: None };
                    self.learners.insert((from, key), learner);
                }
                return None;
            }
            Message::Learned(part) => {
                let rank = self.copies.contains_key(&(true, key));
                if let Some(copy) = self.copies.get_mut(&(rank, key)) {
                    copy.handle_part(message.payload_size(), part.is_all);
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
        let me = self.place.broker;
        let copies = &mut self.copier.copies;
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

    /// Sends each learner at most one part, so that clients are served between two. Returns the
    /// time to go on.
    fn give(&mut self, is_busy: bool, now: Now) -> Result<Option<u64>, PartitionError> {
        // Parts that had to wait for the disk.
        self.note_parts(0, is_busy, now);
        self.copier
            .learners
            .retain(|_, it| now.mono_ms < *it.asked_ms.get_or_insert(now.mono_ms) + STREAM_IDLE_MS);
        let due = self.copier.learners.iter().filter(|(_, it)| it.stream.has_next());
        let mut due = Vec::from_iter(due.map(|(place, it)| (it.part_count, *place)));
        due.sort_unstable();
        let mut again_ms = None;
        for (_, (node, key)) in due {
            let Copier { budgets, learners, part_count, .. } = &mut self.copier;
            let Some(partition) = self.partitions.activate(&key) else { continue };
            let Some(learner) = learners.get_mut(&(node, key)) else { continue };
            let pace = budgets.0.giving.pace(partition.view().config().giving, is_busy);
            let wait_ms = pace.wait_ms(now);
            again_ms = earlier(again_ms, wait_ms.unwrap_or(now.mono_ms));
            if wait_ms.is_some() {
                continue;
            }
            *part_count += 1;
            learner.part_count = *part_count;
            let request = PartitionMessage {
                key,
                message: Message::Learn(learner.stream.next(pace.part_size())),
                payload: Vec::new(),
                is_checked: false,
                producers: Bytes::new(),
            };
            let before = self.effects.messages.len();
            partition.handle_message(node, request, &mut self.effects)?;
            self.note_parts(before, is_busy, now);
        }
        Ok(again_ms)
    }

    /// Charges the parts among the outgoing messages from this index on.
    fn note_parts(&mut self, from: usize, is_busy: bool, now: Now) {
        for Outgoing { to, message } in &self.effects.messages[from..] {
            let Message::Learned(part) = &message.message else { continue };
            let Some(partition) = self.partitions.get(&message.key) else { continue };
            let size = message.payload_size();
            let rate = partition.view().config().giving;
            self.copier.budgets.0.giving.pace(rate, is_busy).charge(size, now);
            if let Some(learner) = self.copier.learners.get_mut(&(*to, message.key)) {
                learner.stream.handle_sent(part, size);
            }
        }
    }

    /// Sends this shard's copy requests. If any is throttled, returns the time to try again.
    fn take(&mut self, is_busy: bool, now: Now) -> Result<Option<u64>, PartitionError> {
        let (budgets, image) = (&self.copier.budgets.0, self.reconciler.image());
        self.copier
            .copies
            .retain(|(_, key), _| self.partitions.get(key).is_some_and(|it| !it.has_ended()));
        let round_trip_ms = self.copier.round_trip_ms;
        let mut active_count = 0;
        let mut again_ms = None;
        for ((_, key), copy) in &mut self.copier.copies {
            let Some(partition) = self.partitions.activate(key) else { continue };
            let Some(entry) = image.partition(TopicId::of(*key), key.partition) else { continue };
            let pace = budgets.taking.pace(partition.view().config().taking, is_busy);
            let replica = partition.replica();
            let received_size = copy.step(replica.log_end(), round_trip_ms, now.mono_ms);
            if received_size > 0 {
                pace.charge(received_size, now);
            }
            if !replica.is_learning()
                || replica.promised().round < entry.round
                || active_count >= MAX_ACTIVE_COUNT
            {
                continue;
            }
            // The response takes a round trip, so the request precedes its budget by that.
            if let Some(at) = pace.wait_ms(Now { mono_ms: now.mono_ms + round_trip_ms, ..now }) {
                again_ms = earlier(again_ms, at - round_trip_ms);
                continue;
            }
            // A copy whose requests time out does not count, so that it cannot block the others.
            active_count += usize::from(copy.is_answered());
            if let Some(size) = copy.request(replica.log_end(), replica.durable_end(), now.mono_ms)
            {
                let size = size.min(pace.window_size(round_trip_ms));
                partition.copy_from(copy.source(image, *key, entry), size, &mut self.effects)?;
            }
        }
        Ok(again_ms)
    }
}

fn earlier(time_ms: Option<u64>, other_ms: u64) -> Option<u64> {
    Some(time_ms.map_or(other_ms, |it| it.min(other_ms)))
}
