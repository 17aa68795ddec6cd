//! The record accumulator: all partitions' batches, shared by the producer and its sender task.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use synod_wire::batch::{BatchError, NewRecord};
use tokio::time::Instant;

use super::completion::{Completion, Delivery};
use super::queue::PartitionQueue;
use crate::Error;
use crate::backoff::Backoff;

/// Topic and partition.
pub(super) type Key = (Arc<str>, i32);

/// The queues of all partitions.
#[derive(Debug)]
pub(super) struct Accumulator {
    batch_size: usize,
    /// Whether the batches are transactional.
    is_transactional: bool,
    backoff: Backoff,
    topics: BTreeMap<Arc<str>, BTreeMap<i32, PartitionQueue>>,
    /// Partitions that are not idle.
    active: BTreeSet<Key>,
    /// Completions with pending records, keyed by pointer address. A flush waits for these.
    unsettled: HashMap<usize, Arc<Completion>>,
    /// The error that forces the transaction to abort.
    pub(super) failure: Option<Error>,
    /// Whether new records are rejected.
    pub(super) is_closed: bool,
    /// Number of flushes in progress. Batches do not linger while it is non-zero.
    pub(super) flushes: usize,
    /// No record expires before this time, because a quota has delayed sending.
    pub(super) spared_until: Option<Instant>,
}

impl Accumulator {
    /// Fails the transaction and rejects further records, which could only be aborted.
    pub(super) fn fail(&mut self, error: &Error) {
        self.failure.get_or_insert_with(|| error.clone());
        self.is_closed = true;
    }

    pub(super) fn new(batch_size: usize, is_transactional: bool, backoff: Backoff) -> Self {
        Self {
            batch_size,
            is_transactional,
            backoff,
            topics: BTreeMap::new(),
            active: BTreeSet::new(),
            unsettled: HashMap::new(),
            failure: None,
            is_closed: false,
            flushes: 0,
            spared_until: None,
        }
    }

    /// Appends a record that occupies `held` bytes of the buffer. Returns its delivery, and whether
    /// the sender task must be woken.
    pub(super) fn append(
        &mut self,
        topic: &Arc<str>,
        partition: i32,
        record: &NewRecord<'_>,
        held: usize,
    ) -> Result<(Delivery, bool), BatchError> {
        let Self { topics, backoff, unsettled, is_transactional, .. } = self;
        let partitions = match topics.get_mut(topic) {
            Some(partitions) => partitions,
            None => topics.entry(topic.clone()).or_default(),
        };
        let queue = partitions
            .entry(partition)
            .or_insert_with(|| PartitionQueue::new(*is_transactional, backoff.clone()));
        let make = || {
            let completion = Completion::new(topic.clone(), partition);
            unsettled.insert(Arc::as_ptr(&completion) as usize, completion.clone());
            completion
        };
        let (delivery, news) = queue.append(record, held, self.batch_size, Instant::now, make)?;
        if news {
            self.active.insert((topic.clone(), partition));
        }
        Ok((delivery, news))
    }

    /// The partitions that are not idle.
    pub(super) fn active(&self) -> Vec<Key> {
        self.active.iter().cloned().collect()
    }

    /// The queue of an active partition.
    pub(super) fn queue(&mut self, (topic, partition): &Key) -> Option<&mut PartitionQueue> {
        self.topics.get_mut(topic)?.get_mut(partition)
    }

    /// Marks the partition as idle until its next record.
    pub(super) fn set_idle(&mut self, key: &Key) {
        self.active.remove(key);
    }

    /// Stops tracking a batch whose records have all completed.
    pub(super) fn settled(&mut self, completion: &Arc<Completion>) {
        self.unsettled.remove(&(Arc::as_ptr(completion) as usize));
    }

    /// The completions that still have pending records.
    pub(super) fn unsettled(&self) -> Vec<Arc<Completion>> {
        self.unsettled.values().cloned().collect()
    }
}
