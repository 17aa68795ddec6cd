//! Versioned keys, leases, watches and locks with etcd's semantics, built from one log.
//!
//! The log has a record for each version of a key, each lease and each quota. An obsolete record
//! gets a tombstone, and the log is compacted by key like those of the coordinators. Every replica
//! applies it to a [`Store`], of which checkpoints keep all but the latest changes in files. The
//! leader's [`KvService`] answers each [`Ask`].
//!
//! Watches and locks run on the broker that the client is connected to, and survive a leader
//! change: [`watch`] distributes the changes that it reads from the leader, and [`lock`] builds
//! locks from transactions.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

mod ask;
mod changes;
mod check;
mod checkpoint;
mod effort;
mod expiry;
pub mod forward;
mod keys;
mod leases;
mod limiter;
pub mod limits;
pub mod lock;
mod pages;
mod range;
mod record;
mod restore;
mod service;
mod snapshot;
mod space;
mod store;
#[cfg(test)]
mod tests;
mod tree;
mod txn;
mod version;
pub mod watch;

pub use ask::{Answer, Ask, KvRequest, Outcome};
pub use changes::{Changes, ChangesRequest, event_size};
pub use forward::Forwarder;
pub use pages::{Outline, OutlineRequest, Page, PageRequest};
pub use restore::revision_jump;
pub use service::{KvService, Usage};
pub use store::Store;
pub use synod_cluster::metadata::KV_TOPIC;
