//! One ShareFetch, shared by the partitions that it names. They may be on different shards.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;

use super::{QueueError, ReceiptKey, Receiver};

/// Longest time for which the partitions of a fetch wait for its first one. Without this priority,
/// the partition that is always quickest would use up every fetch while it has a backlog.
const PRIORITY_MS: u64 = 20;

/// The limits of a fetch, for all its partitions together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchLimits {
    pub max_records: u64,
    /// The first batch may be larger.
    pub max_bytes: usize,
    /// While it may wait, nothing is acquired until this many bytes, or `max_records`, are there.
    pub min_bytes: usize,
    /// Acquire mode 1. Otherwise `max_records` is exceeded to complete a batch.
    pub is_exact: bool,
    /// Whether the fetch waits for records until [`Fetch::close`].
    pub may_wait: bool,
}

#[derive(Clone, Debug)]
pub enum Worker {
    Member(Arc<str>),
    Receiver(Receiver),
}

/// The records that a worker has acquired in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acquired {
    /// Whole batches in ascending order. They may hold other records too.
    pub batches: Vec<Bytes>,
    /// Ascending.
    pub ranges: Vec<AcquiredRange>,
    /// Signs the receipts of a receiver.
    pub receipt_key: ReceiptKey,
}

impl Acquired {
    pub fn record_count(&self) -> u64 {
        self.ranges.iter().map(|it| it.offsets.end - it.offsets.start).sum()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquiredRange {
    pub offsets: Range<u64>,
    pub delivery_count: u16,
}

/// The partitions that have records or an error.
pub type Fetched = Vec<(PartitionKey, Result<Acquired, QueueError>)>;

/// Collects the records of a fetch, and responds exactly once. No partition acquires records after
/// the response, so every acquired record is in it.
#[derive(Debug)]
pub struct Fetch {
    worker: Worker,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    left: FetchLimits,
    /// The partition that has priority, until it has looked for records.
    first: Option<PartitionKey>,
    /// Partitions that have not yet looked for records.
    unvisited: usize,
    /// A partition is acquiring records. The others and the response wait for it.
    is_claimed: bool,
    /// Partitions whose locks are not durable yet. The response waits for them.
    storing: usize,
    /// The bytes that partitions have available, towards `min_bytes`.
    offered: usize,
    is_closed: bool,
    fetched: Fetched,
    reply: Option<Reply<Fetched>>,
}

impl Fetch {
    pub(super) fn is_of_receiver(&self) -> bool {
        matches!(self.worker, Worker::Receiver(_))
    }

    /// The first partition may use up the limits, so the caller rotates their order.
    pub fn new(
        worker: Worker,
        limits: FetchLimits,
        partitions: &[PartitionKey],
        reply: Reply<Fetched>,
    ) -> Arc<Fetch> {
        let progress = Progress {
            left: limits,
            first: partitions.first().copied(),
            unvisited: partitions.len(),
            is_claimed: false,
            storing: 0,
            offered: 0,
            is_closed: false,
            fetched: Vec::new(),
            reply: Some(reply),
        };
        let fetch = Fetch { worker, progress: Mutex::new(progress) };
        fetch.update(|_| {});
        Arc::new(fetch)
    }

    /// Ends the wait. The response follows at once, or when acquired records are locked.
    pub fn close(&self) {
        self.update(|it| it.is_closed = true);
    }

    /// Reports the error of a partition that has not looked for records.
    pub fn fail(&self, key: PartitionKey, error: QueueError) {
        self.update(|it| {
            it.fetched.push((key, Err(error)));
            it.visit(key);
        });
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut Progress)) {
        let mut progress = self.lock();
        change(&mut progress);
        let has_result = !progress.fetched.is_empty() || !progress.left.may_wait;
        progress.is_closed |= has_result && progress.unvisited == 0;
        if progress.is_closed
            && !progress.is_claimed
            && progress.storing == 0
            && let Some(reply) = progress.reply.take()
        {
            let fetched = std::mem::take(&mut progress.fetched);
            drop(progress);
            reply.send(fetched);
        }
    }
}

impl Progress {
    fn visit(&mut self, key: PartitionKey) {
        self.unvisited = self.unvisited.saturating_sub(1);
        self.first.take_if(|first| *first == key);
    }
}

/// What one partition may add to a fetch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) left: FetchLimits,
    /// No partition has added records.
    pub(super) is_empty: bool,
}

/// A fetch that waits in one of its partitions.
#[derive(Debug)]
pub(super) struct Waiter {
    fetch: Arc<Fetch>,
    key: PartitionKey,
    arrived_ms: u64,
    is_visited: bool,
    offered: usize,
    /// The call to the group coordinator that it waits for.
    pub(super) call: u64,
}

impl Waiter {
    pub(super) fn new(fetch: Arc<Fetch>, key: PartitionKey, arrived_ms: u64) -> Waiter {
        Waiter { fetch, key, arrived_ms, is_visited: false, offered: 0, call: 0 }
    }

    pub(super) fn worker(&self) -> &Worker {
        &self.fetch.worker
    }

    pub(super) fn limits(&self) -> FetchLimits {
        self.fetch.lock().left
    }

    /// Notes the bytes that this partition has available. Returns whether all together have enough.
    pub(super) fn offer(&mut self, size: usize) -> bool {
        let mut progress = self.fetch.lock();
        progress.offered = progress.offered + size - std::mem::replace(&mut self.offered, size);
        progress.offered >= progress.left.min_bytes
    }

    pub(super) fn is_closed(&self) -> bool {
        self.fetch.lock().is_closed
    }

    /// The response need not wait for this partition any longer.
    pub(super) fn visit(&mut self) {
        if !std::mem::replace(&mut self.is_visited, true) {
            self.fetch.update(|it| it.visit(self.key));
        }
    }

    pub(super) fn fail(&mut self, error: QueueError) {
        self.fetch.update(|it| it.fetched.push((self.key, Err(error))));
        self.visit();
    }

    /// Reserves the fetch until [`Waiter::complete`]. `None` while another partition comes first.
    pub(super) fn claim(&self, now_ms: u64) -> Option<Claim> {
        let mut progress = self.fetch.lock();
        let must_yield = progress.first.is_some_and(|first| first != self.key)
            && now_ms < self.arrived_ms + PRIORITY_MS;
        if must_yield || progress.is_claimed || progress.is_closed {
            return None;
        }
        progress.is_claimed = true;
        let is_empty = progress.fetched.iter().all(|(_, result)| result.is_err());
        Some(Claim { left: progress.left, is_empty })
    }

    /// Adds the records, if there are any. With `is_full` no other partition may add more.
    pub(super) fn complete(&self, acquired: Acquired, is_full: bool) {
        self.fetch.update(|it| {
            it.is_claimed = false;
            if acquired.ranges.is_empty() {
                return;
            }
            let size = acquired.batches.iter().map(Bytes::len).sum();
            it.left.max_records = it.left.max_records.saturating_sub(acquired.record_count());
            it.left.max_bytes = it.left.max_bytes.saturating_sub(size);
            it.is_closed |= is_full || it.left.max_records == 0 || it.left.max_bytes == 0;
            it.fetched.push((self.key, Ok(acquired)));
            it.storing += 1;
        });
    }

    /// Takes the outcome of storing the locks of the records that were added.
    pub(super) fn stored(&self) -> Reply<Result<(), QueueError>> {
        let (fetch, key) = (self.fetch.clone(), self.key);
        Reply::new(move |result| {
            fetch.update(|it| {
                it.storing -= 1;
                let Err(error) = result else { return };
                it.fetched.retain(|(other, _)| *other != key);
                // Kafka's clients do not expect a timeout here. They fetch again anyway.
                if error != QueueError::TimedOut || matches!(fetch.worker, Worker::Receiver(_)) {
                    it.fetched.push((key, Err(error)));
                }
            });
        })
    }
}
