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
//! options             parameters, generated from the seed
//! world, agenda       simulation state, event queue and dispatch
//! cluster/            machines, broker processes, clocks and the network
//! workloads/          clients and operators
//! faults/             fault plan, injection, corruption, network partitions
//! checks/             client history, replica state after each turn, liveness
//! invariants/         one file for each safety property
//! bugs/               planted bugs, which the checks must detect
//! scenarios/          scripted tests of rare cases
//! ```

// Empty without the feature: see `Cargo.toml`.
#![cfg(any(test, feature = "planted-bugs"))]

mod agenda;
mod bugs;
mod checks;
mod cli;
mod cluster;
mod event;
mod faults;
mod invariants;
mod options;
mod run;
#[cfg(test)]
mod scenarios;
mod shrink;
#[cfg(test)]
mod tests;
mod trace;
mod workloads;
mod world;

pub use cli::main;
