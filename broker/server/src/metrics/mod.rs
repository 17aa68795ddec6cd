//! The broker's metrics and their Prometheus exposition.
//!
//! Counting is a handful of relaxed atomic additions: no lock, no allocation, no formatting. Only
//! [`TopicsMetrics`] take a lock, so partitions keep the `Arc` of their topic. Values that
//! partitions and budgets already track are not duplicated: a scrape reads them through [`Source`].

mod archive;
mod budgets;
mod device;
mod encode;
mod exposition;
mod groups;
pub(crate) mod http_ports;
pub(crate) mod kv;
mod mirrors;
mod names;
mod peer_links;
mod queues;
mod schedules;
mod security;
mod selection;
mod source;
pub(crate) mod sqs;
mod values;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use budgets::BudgetSnapshot;
pub use device::DiskSpace;
pub use groups::{GroupOffsetSnapshot, GroupSnapshot, GroupsSnapshot, RebalanceSnapshot};
pub use peer_links::LinkMetrics;
use peer_links::Links;
pub use queues::{DeadLettersSnapshot, QueueSnapshot};
pub use source::{BrokerSnapshot, LogSnapshot, PartitionSnapshot, Snapshot, Source};
pub use synod_replica::topic_metrics::{Counter, TopicMetrics, TopicsMetrics};
pub use values::{Gauge, Histogram};

/// API keys that have a row of their own; Kafka's highest is 92.
const API_KEYS: usize = 128;

/// Error codes that have a counter of their own, from -1 (unknown) on; Kafka's highest is 133.
const ERROR_CODES: usize = 192;

/// Everything the broker counts. Shared by `Arc`.
#[derive(Debug)]
pub struct Metrics {
    apis: Box<[Api]>,
    topics: Arc<TopicsMetrics>,
    source: OnceLock<Arc<dyn Source>>,
    links: Links,
    pub(crate) security: security::SecurityMetrics,
    pub(crate) kv: kv::KvMetrics,
    pub(crate) http_ports: http_ports::HttpPorts,
    /// Set when the SQS port opens.
    pub(crate) sqs: OnceLock<sqs::SqsMetrics>,
    /// Frames of other brokers, or of somebody who wants to look like one, that made no sense.
    pub peer_frames_refused: Counter,
    /// Client connections.
    pub connections: ConnectionMetrics,
    /// Time from the start of a file's sync to its return.
    pub syncs: Histogram,
    /// Time that each write and sync of the journal took.
    pub journal_syncs: Histogram,
    /// Times for which one task kept a shard's thread from all others, where they were long.
    pub long_turns: Histogram,
    /// Syncs that failed; the process stops at the first, so this is read from its last breath.
    pub sync_failures: Counter,
    pub(crate) grouped_size: Counter,
    pub(crate) delayed_produces: Counter,
}

/// Counters of one API key.
#[derive(Debug, Default)]
struct Api {
    latency: Histogram,
    errors: OnceLock<Box<[Counter]>>,
}

/// Counters of client connections.
#[derive(Debug, Default)]
pub struct ConnectionMetrics {
    /// Connections open now.
    pub open: Gauge,
    /// Connections accepted since the start.
    pub accepted: Counter,
    /// Connections closed at once because a limit was reached.
    pub refused: Counter,
    /// Connections closed because they were idle too long.
    pub idle_closed: Counter,
    /// Connections closed because a request did not arrive to its end.
    pub stalled_closed: Counter,
    /// Connections closed to tell a producer with `acks=0` that its records were refused.
    pub refusal_closed: Counter,
    /// Connections closed because of bytes that are no valid request.
    pub invalid_closed: Counter,
    /// Bytes of requests, length prefixes included.
    pub received_size: Counter,
    /// Bytes of responses, length prefixes included.
    pub sent_size: Counter,
}

impl Metrics {
    /// All counters at zero.
    pub fn new() -> Metrics {
        Metrics {
            apis: (0..API_KEYS).map(|_| Api::default()).collect(),
            topics: Arc::default(),
            source: OnceLock::new(),
            links: Links::default(),
            security: Default::default(),
            kv: Default::default(),
            http_ports: Default::default(),
            sqs: OnceLock::new(),
            peer_frames_refused: Counter::default(),
            connections: ConnectionMetrics::default(),
            syncs: Histogram::default(),
            journal_syncs: Histogram::default(),
            long_turns: Histogram::default(),
            sync_failures: Counter::default(),
            grouped_size: Counter::default(),
            delayed_produces: Counter::default(),
        }
    }

    /// Counts one answered request of an API key, `latency` after its last byte was read.
    ///
    /// Keys outside Kafka's range share the last row.
    pub fn request(&self, api_key: i16, latency: Duration) {
        self.api(api_key).latency.record(latency);
    }

    /// The latencies of the requests of an API key.
    pub(crate) fn latency(&self, api_key: i16) -> &Histogram {
        &self.api(api_key).latency
    }

    /// Counts one error code in a response; a response may hold several. Code 0 is not counted.
    pub fn error(&self, api_key: i16, error_code: i16) {
        if error_code == 0 {
            return;
        }
        let errors = self
            .api(api_key)
            .errors
            .get_or_init(|| (0..ERROR_CODES).map(|_| Counter::default()).collect());
        let index = usize::try_from(i32::from(error_code) + 1).unwrap_or(0).min(ERROR_CODES - 1);
        errors[index].add(1);
    }

    /// Counts a client connection as accepted, and as open until the guard is dropped.
    pub fn connection_opened(self: &Arc<Metrics>) -> OpenConnection {
        self.connections.accepted.add(1);
        self.connections.open.add(1);
        OpenConnection { metrics: self.clone() }
    }

    /// What is counted of each topic.
    pub fn topics(&self) -> &Arc<TopicsMetrics> {
        &self.topics
    }

    /// Says where a scrape finds the state of partitions. Only the first call counts.
    pub fn set_source(&self, source: Arc<dyn Source>) {
        let _ = self.source.set(source);
    }

    fn api(&self, api_key: i16) -> &Api {
        let index = usize::try_from(api_key).unwrap_or(API_KEYS - 1).min(API_KEYS - 1);
        &self.apis[index]
    }
}

/// An open client connection, counted until dropped.
#[derive(Debug)]
pub struct OpenConnection {
    metrics: Arc<Metrics>,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.metrics.connections.open.add(-1);
    }
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics::new()
    }
}

#[cfg(test)]
mod tests;
