//! The deterministic simulator: a cluster of real replicas from one seed.
//!
//! It runs the real consensus core, partitions, log, recovery, journal store and data directory.
//! Disks, network, time, machines and clients are simulated. The seed determines the cluster's
//! size, the network conditions and the faults, so the same seed reproduces the same run.
//!
//! A run has two phases. While faults are injected, the [`invariants`] are checked after every
//! event loop turn of every broker. Then all faults end, and the cluster must recover before a
//! deadline.
//!
//! ```text
//! cli, run, shrink    running seeds and shrinking failures
//! options, fault      parameters and fault plan, generated from the seed
//! world               simulation state and event dispatch
//! machine, process    one broker: its persistent disk and its restartable process
//! journal             group commit in simulated time
//! network             delay, loss, duplication, reordering, cuts
//! controller          which broker is assigned to lead
//! clients, history    client requests and their recorded responses
//! third_party         producers that behave as librdkafka and Java's client do
//! observe, snapshot   replica state, checked after each turn
//! copies              disks restored from an older copy
//! liveness            progress checks after the faults end
//! bug                 planted bugs, which the checks must detect
//! ```

// Empty without the feature: see `Cargo.toml`.
#![cfg(any(test, feature = "planted-bugs"))]

mod admin;
mod agenda;
mod bug;
mod bug_search;
mod bug_table;
mod calls;
mod cli;
mod clients;
mod clocks;
mod compaction;
mod consumer_groups;
mod controller;
mod copies;
mod corruption;
mod entry;
mod event;
mod fault;
mod groups;
mod history;
mod invariants;
mod journal;
mod key_writers;
mod kv;
mod liveness;
mod machine;
mod markers;
mod mirror;
mod network;
mod observe;
mod operator;
mod options;
#[cfg(test)]
mod partial_outage;
mod process;
mod queues;
mod request;
mod run;
#[cfg(test)]
mod scenarios;
mod schedule;
mod scheduled;
mod setting;
mod shrink;
mod snapshot;
mod strike;
#[cfg(test)]
mod tests;
mod third_party;
mod trace;
mod transactions;
mod undelete;
mod violation;
mod workload;
mod world;

pub use cli::main;
