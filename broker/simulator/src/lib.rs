//! The deterministic simulator: a cluster of real replicas from one seed.
//!
//! What is real: the consensus core, the partitions that join it to the durable log, the log, its
//! recovery, the journal's store, the data directory. What is simulated: the devices below them
//! (the simulated disk), the network, the time, the machines, the clients. A seed draws how large
//! the cluster is, how bad the network, and what goes wrong when; the same seed is the same run.
//!
//! A run has two phases. While faults strike, every turn of every broker is held against the
//! [`invariants`]. Then everything heals, and the cluster has to come back to life in time.
//!
//! ```text
//! cli, run, shrink    one seed or many, failing ones made smaller
//! options, fault      what a seed draws before it runs
//! world               the agenda: what happens next, and to whom
//! machine, process    one broker: a disk that stays, a process that comes and goes
//! journal             group commit in simulated time
//! network             delay, loss, repetition, reordering, cuts
//! controller          which broker is assigned to lead
//! clients, history    what is asked of brokers, and what they answered
//! third_party         producers that behave as librdkafka and Java's client do
//! observe, snapshot   what replicas hold, after each turn
//! copies              disks that are set back to what they were
//! liveness            what has to happen after the faults
//! bug                 what can be planted to prove that it is found
//! ```

// Empty without the feature: see `Cargo.toml`.
#![cfg(any(test, feature = "planted-bugs"))]

mod admin;
mod agenda;
mod bug;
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
mod world;

pub use cli::main;
