//! What is counted of each topic.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};

/// A number that only grows. Wraps after 2^64.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `amount`.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Relaxed);
    }

    /// The present total.
    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Counters of one topic.
#[derive(Debug, Default)]
pub struct TopicMetrics {
    /// Bytes of record batches appended for producers.
    pub received_size: Counter,
    /// Records appended for producers.
    pub received_records: Counter,
    /// Bytes of record batches handed to consumers.
    pub sent_size: Counter,
    /// Records handed to consumers.
    pub sent_records: Counter,
    /// Batches refused for want of space, of memory or of open files.
    pub refused_appends: Counter,
    /// Partitions of Produce requests, refused ones included.
    pub produce_requests: Counter,
    /// Partitions of Fetch requests, refused ones included.
    pub fetch_requests: Counter,
}

/// The counters of all topics, by name.
#[derive(Debug, Default)]
pub struct TopicsMetrics(RwLock<HashMap<Arc<str>, Arc<TopicMetrics>>>);

impl TopicsMetrics {
    /// The counters of a topic, made at the first call. Keep the `Arc`: the lookup locks.
    ///
    /// Call it for topics that exist only: each name is kept until [`TopicsMetrics::forget`].
    pub fn topic(&self, name: impl Into<Arc<str>>) -> Arc<TopicMetrics> {
        let mut topics = self.0.write().unwrap_or_else(PoisonError::into_inner);
        topics.entry(name.into()).or_default().clone()
    }

    /// Drops the counters of a deleted topic.
    pub fn forget(&self, name: &str) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).remove(name);
    }

    /// All of them, in no particular order.
    pub fn all(&self) -> HashMap<Arc<str>, Arc<TopicMetrics>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
