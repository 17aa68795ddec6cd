//! Per-topic metrics.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError, RwLock};

use synod_cluster::metadata::{TopicId, TopicImage};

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
    /// Records that failed schema validation, whether they were rejected or not.
    pub schema_violations: Counter,
    /// Offsets that the topic's own retention has deleted while this broker led.
    pub expired_records: Counter,
}

/// The counters of all topics.
#[derive(Debug, Default)]
pub struct TopicsMetrics(RwLock<HashMap<TopicId, Entry>>);

#[derive(Debug, Default)]
struct Entry {
    /// `None` while the topic is soft-deleted.
    name: Option<Arc<str>>,
    counters: Arc<TopicMetrics>,
}

impl TopicsMetrics {
    /// The counters of a topic, made at the first call. Keep the `Arc`: the lookup locks.
    ///
    /// Call it for topics that exist only: each is kept until [`TopicsMetrics::forget`].
    pub fn topic(&self, topic: &TopicImage) -> Arc<TopicMetrics> {
        let mut topics = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let entry = topics.entry(topic.id).or_default();
        entry.name = (!topic.is_deleted()).then(|| topic.name.clone());
        entry.counters.clone()
    }

    /// Hides the counters of a soft-deleted topic, and shows those of a restored one.
    pub fn follow(&self, topic: &TopicImage) {
        if self.0.read().unwrap_or_else(PoisonError::into_inner).contains_key(&topic.id) {
            self.topic(topic);
        }
    }

    /// Drops the counters of a purged topic.
    pub fn forget(&self, id: TopicId) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).remove(&id);
    }

    /// All of them by name, in no particular order.
    pub fn all(&self) -> HashMap<Arc<str>, Arc<TopicMetrics>> {
        let topics = self.0.read().unwrap_or_else(PoisonError::into_inner);
        topics.values().filter_map(|it| Some((it.name.clone()?, it.counters.clone()))).collect()
    }
}
