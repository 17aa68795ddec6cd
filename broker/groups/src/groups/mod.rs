//! Consumer groups: the coordinator of the groups of one partition of `__consumer_offsets`.
//!
//! That topic is an ordinary replicated log, and its decided records are the source of truth for
//! committed offsets and for each group's generation, members and assignments. A partition's leader
//! coordinates the groups that hash to it. It maintains the log's state ([`GroupsState`]) through
//! the shared state log runtime, and keeps pending requests and heartbeat times in memory only. A
//! new coordinator replays the log and restarts all sessions, so a failover expires no member.
//!
//! That describes `classic` groups. Consumer groups (KIP-848) and share groups are in `modern`.
//!
//! This module does no I/O and reads no clock: a [`Host`](synod_replica::host::Host) passes in
//! requests, ticks and decided records, and appends the proposals to the log.

mod abandoned;
mod admin;
mod cause;
mod classic;
mod config;
mod consumer_protocol;
mod context;
mod coordinator;
mod copied_offsets;
mod counters;
mod deleted_topics;
mod error;
mod expiry;
mod memory;
mod modern;
mod offset_map;
mod offsets;
mod overview;
pub mod partition_state;
mod record;
pub mod request;
mod retention;
mod size;
mod state;
#[cfg(test)]
mod tests;
mod timers;
mod unread;

pub use cause::Cause;
pub use coordinator::Coordinator;
pub use counters::{CompletedRebalance, GroupCounters, RebalanceCounter};
pub use error::GroupError;
pub use modern::{ASSIGNORS, GroupType, ModernGroup, Partition};
pub use overview::{Overview, Overviews, Shown};
pub use record::{CommittedOffset, GroupRecord, StoredGroup, StoredMember, TopicPartition};
pub use request::{CopyOffsets, CopyOutcome, GroupRequest, SourceOffset};
pub use state::{GroupFacts, GroupsState};
pub use synod_cluster::metadata::internal_topics::{OFFSETS_TOPIC, partition_of};
