//! Third-party clients against a live broker. `.ci/test interop` runs these tests.
//!
//! Each client is installed once into `target/interop`; a registry that cannot be reached fails the
//! test that needs it. `TEST_INTEROP_BROKERS=host:port` aims the suite at a broker that is already
//! running, for example a real Apache Kafka.

mod admin;
mod assignors;
mod client;
mod combined;
mod compaction;
mod connect;
mod consumer_protocol;
mod coordinator;
mod corpus;
mod empty_batches;
mod endure;
mod failover;
mod groups;
pub(crate) mod install;
mod kcat;
mod libraries;
pub(crate) mod life;
pub(crate) mod manual;
mod matrix;
mod members;
mod mid_rebalance;
mod mirror;
mod offsets_log;
mod partial_outage;
mod program;
mod prometheus;
mod racks;
mod real_text;
mod reassignment;
mod release;
mod restarts;
mod rewritten;
mod secured;
mod share_groups;
mod sqs;
mod streams;
mod streams_backup;
mod streams_smoke;
mod suites;
mod systemd;
mod tools;
mod transactions;
mod world;
mod wrappers;

use std::time::{SystemTime, UNIX_EPOCH};

/// A topic name that no earlier run used, for brokers that outlive the run.
fn fresh(name: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970");
    format!("{name}-{:x}", now.as_nanos())
}
