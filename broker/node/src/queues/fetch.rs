//! One ShareFetch, shared by the partitions that it names. They may be on different shards.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_log::key::PartitionKey;

use super::QueueError;
use crate::reply::Reply;

/// The limits of a fetch, for all its partitions together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchLimits {
    pub max_records: u64,
    /// The first batch may be larger.
    pub max_bytes: usize,
    /// Acquire mode 1. Otherwise `max_records` is exceeded to complete a batch.
    pub is_exact: bool,
    /// Whether the fetch waits for records until [`Fetch::close`].
    pub may_wait: bool,
}

/// The records that a member has acquired in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquired {
    /// Whole batches in ascending order. They may hold other records too.
    pub batches: Vec<Bytes>,
    /// Ascending.
    pub ranges: Vec<AcquiredRange>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcquiredRange {
    pub offsets: Range<u64>,
    pub delivery_count: u8,
}

/// The partitions that have records or an error.
pub type Fetched = Vec<(PartitionKey, Result<Acquired, QueueError>)>;

/// Collects the records of a fetch, and responds exactly once. No partition acquires records after
/// the response, so every acquired record is in it.
#[derive(Debug)]
pub struct Fetch {
    pub member: Arc<str>,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    left: FetchLimits,
    /// Partitions that have not yet looked for records.
    unvisited: usize,
    /// Partitions that have acquired records and are reading them.
    reading: usize,
    is_closed: bool,
    fetched: Fetched,
    reply: Option<Reply<Fetched>>,
}

impl Fetch {
    pub fn new(
        member: Arc<str>,
        limits: FetchLimits,
        partition_count: usize,
        reply: Reply<Fetched>,
    ) -> Arc<Fetch> {
        let progress = Progress {
            left: limits,
            unvisited: partition_count,
            reading: 0,
            is_closed: false,
            fetched: Vec::new(),
            reply: Some(reply),
        };
        let fetch = Fetch { member, progress: Mutex::new(progress) };
        fetch.update(|_| {});
        Arc::new(fetch)
    }

    /// Ends the wait. The response follows at once, or when acquired records have been read.
    pub fn close(&self) {
        self.update(|it| it.is_closed = true);
    }

    /// Reports the error of a partition that has not looked for records.
    pub fn fail(&self, key: PartitionKey, error: QueueError) {
        self.update(|it| {
            it.unvisited = it.unvisited.saturating_sub(1);
            it.fetched.push((key, Err(error)));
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
            && progress.reading == 0
            && let Some(reply) = progress.reply.take()
        {
            let fetched = std::mem::take(&mut progress.fetched);
            drop(progress);
            reply.send(fetched);
        }
    }
}
