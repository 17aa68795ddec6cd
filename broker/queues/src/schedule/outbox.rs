//! Deliveries from their step until the target has acknowledged them.
//!
//! Each partition of the target gets its deliveries one at a time and in order, so a partition that
//! is unavailable holds up no other until the outbox is full.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_cluster::metadata::{MetadataImage, TopicId, named};
use synod_log::key::PartitionKey;
use synod_replica::calls::{Caller, Port};
use synod_wire::ErrorCode;

use super::batches::Source;
use super::progress::Delivery;
use super::reader::ReadError;

/// The wait before a failed call or read is repeated.
pub(super) const RETRY_MS: u64 = 50;

/// How long deliveries to a former target are repeated. A failover takes less.
const FORMER_TARGET_MS: u64 = 5000;

/// No step begins while the outbox has this many records or bytes. With one more step, its encoding
/// stays below the coordinator's limit.
const MAX_COUNT: usize = 16_384;
const MAX_SIZE: usize = 8 << 20;

/// How many records a delivery counts for besides its own.
const DELIVERY_COUNT: usize = 2;

#[derive(Debug)]
enum Event {
    Rebuilt(Result<Option<Bytes>, ReadError>),
    Appended(Result<u64, ErrorCode>),
}

#[derive(Debug)]
struct Item {
    delivery: Delivery,
    /// `None` for a delivery of an earlier leader, until it is rebuilt.
    batch: Option<Bytes>,
    /// The monotonic time at which this leader found its records due.
    since_ms: u64,
}

/// The deliveries to one partition.
#[derive(Debug, Default)]
struct Queue {
    /// Never empty.
    items: VecDeque<Item>,
    is_busy: bool,
    retry_ms: u64,
    fault: Option<String>,
    /// Its topic is no longer the target, and has not taken the deliveries.
    is_abandoned: bool,
}

#[derive(Debug)]
pub(super) struct Outbox {
    caller: Caller<(PartitionKey, u64, Event)>,
    queues: BTreeMap<PartitionKey, Queue>,
    /// Records that this leader has delivered.
    pub(super) delivered: u64,
    /// Records and bytes of batches in all queues.
    count: usize,
    pub(super) size: usize,
}

impl Outbox {
    pub(super) fn new(port: Port) -> Outbox {
        let (caller, queues) = (Caller::new(port), BTreeMap::new());
        Outbox { caller, queues, delivered: 0, count: 0, size: 0 }
    }

    pub(super) fn push(&mut self, delivery: Delivery, batch: Option<Bytes>, since_ms: u64) {
        self.count += delivery.records.len();
        self.size += batch.as_ref().map_or(0, Bytes::len);
        let queue = self.queues.entry(delivery.target()).or_default();
        queue.items.push_back(Item { delivery, batch, since_ms });
    }

    pub(super) fn deliveries(&self) -> impl Iterator<Item = &Delivery> {
        self.queues.values().flat_map(|queue| &queue.items).map(|item| &item.delivery)
    }

    pub(super) fn is_full(&self) -> bool {
        let deliveries: usize = self.queues.values().map(|queue| queue.items.len()).sum();
        self.count + DELIVERY_COUNT * deliveries >= MAX_COUNT || self.size >= MAX_SIZE
    }

    pub(super) fn has_fault_at(&self, target: PartitionKey) -> bool {
        self.queues.get(&target).is_some_and(|queue| queue.fault.is_some())
    }

    pub(super) fn fault(&self) -> Option<&String> {
        self.queues.values().find_map(|queue| queue.fault.as_ref())
    }

    /// Since when the oldest delivery has been waiting.
    pub(super) fn since_ms(&self) -> Option<u64> {
        self.queues.values().map(|queue| queue.items[0].since_ms).min()
    }

    /// Stops repeating the blocked deliveries to other topics than `target`.
    pub(super) fn abandon_former_targets(&mut self, target: Option<TopicId>, now_ms: u64) {
        for (key, queue) in &mut self.queues {
            let is_late = now_ms >= queue.items[0].since_ms + FORMER_TARGET_MS;
            let is_blocked = is_late && queue.fault.is_some() && !queue.is_busy;
            let is_former = target.is_some_and(|target| target != TopicId::of(*key));
            queue.is_abandoned = is_former && (queue.is_abandoned || is_blocked);
        }
    }

    /// The oldest delivery whose topic is deleted or abandoned. Its records need a new step.
    pub(super) fn orphan(&self, image: &MetadataImage) -> Option<&Delivery> {
        let orphans =
            self.queues.iter().filter(|(key, it)| it.is_abandoned || is_deleted(image, **key));
        orphans.map(|(_, queue)| &queue.items[0].delivery).min_by_key(|it| it.number)
    }

    /// Removes the first `count` records of a partition's oldest delivery.
    pub(super) fn remove(&mut self, target: PartitionKey, count: usize) {
        let Some(queue) = self.queues.get_mut(&target) else { return };
        let item = &mut queue.items[0];
        self.count -= item.delivery.records.drain(..count).count();
        self.size -= item.batch.take().map_or(0, |batch| batch.len());
        if item.delivery.records.is_empty() {
            queue.items.pop_front();
        }
        if queue.items.is_empty() {
            self.queues.remove(&target);
        }
    }

    /// Takes in responses, and sends the deliveries up to step `stored_number`. Returns when to
    /// retry.
    pub(super) fn step(
        &mut self,
        stored_number: u64,
        image: &MetadataImage,
        source: &dyn Fn() -> Source,
        now_ms: u64,
    ) -> Option<u64> {
        while let Some((target, number, event)) = self.caller.poll() {
            if !is_deleted(image, target) {
                self.handle(target, number, event, now_ms);
            } else if let Some(queue) = self.queues.get_mut(&target) {
                // The delivery is sent again if the topic is restored.
                queue.is_busy = false;
            }
        }
        let mut timer: Option<u64> = None;
        for (&target, queue) in &mut self.queues {
            let Item { delivery, batch, .. } = &queue.items[0];
            let number = delivery.number;
            let is_orphan = queue.is_abandoned || is_deleted(image, target);
            if queue.is_busy || number > stored_number || is_orphan {
                continue;
            }
            if now_ms < queue.retry_ms {
                timer = Some(timer.unwrap_or(u64::MAX).min(queue.retry_ms));
                continue;
            }
            queue.is_busy = true;
            if let Some(batch) = batch {
                let event = move |result| (target, number, Event::Appended(result));
                self.caller.append(target, batch.clone(), event);
            } else {
                let (source, delivery) = (source(), delivery.clone());
                let rebuild = move || (target, number, Event::Rebuilt(source.rebuild(&delivery)));
                self.caller.spawn(rebuild);
            }
        }
        timer
    }

    fn handle(&mut self, target: PartitionKey, number: u64, event: Event, now_ms: u64) {
        let queue = self.queues.get_mut(&target);
        let Some(queue) = queue.filter(|it| it.items[0].delivery.number == number) else { return };
        let count = queue.items[0].delivery.records.len();
        (queue.is_busy, queue.fault) = (false, None);
        let fault = match event {
            Event::Appended(Ok(_)) => {
                self.delivered += count as u64;
                return self.remove(target, count);
            }
            Event::Rebuilt(Ok(None)) => return self.remove(target, count),
            Event::Rebuilt(Ok(Some(batch))) => {
                self.size += batch.len();
                queue.items[0].batch = Some(batch);
                return;
            }
            Event::Appended(Err(code)) => format!("cannot append to {}: {code}", named(target)),
            Event::Rebuilt(Err(error)) => format!("cannot read the log: {error}"),
        };
        (queue.fault, queue.retry_ms) = (Some(fault), now_ms + RETRY_MS);
    }

    /// The lowest offset that a delivery needs.
    pub(super) fn start(&self) -> Option<u64> {
        self.deliveries().flat_map(|it| &it.records).map(|it| it.offset).min()
    }
}

fn is_deleted(image: &MetadataImage, target: PartitionKey) -> bool {
    image.topic_by_id(TopicId::of(target)).is_none()
}
