//! Consumer groups: the coordinator of the groups of one partition of `__consumer_offsets`.
//!
//! That topic is a replicated log like any other, and what is decided in it is the truth about
//! groups: committed offsets, and each group's generation with its members and their assignments.
//! The leader of a partition coordinates the groups that hash to it. It keeps the state of the log
//! ([`GroupsState`]) through the one runtime for such logs, and beside it, in memory only, who is
//! waiting for what and who was heard when. A coordinator that takes over reads the log and begins
//! all sessions again, so a move of the coordinator expires nobody.
//!
//! That describes classic groups. Consumer groups (KIP-848) and share groups are in `modern`.
//!
//! Nothing in here does IO or reads a clock: a [`Host`](crate::host::Host) hands in requests, ticks
//! and what was decided, and carries the proposals to the log.

mod admin;
mod config;
mod consumer_protocol;
mod context;
mod coordinator;
mod copied_offsets;
mod counters;
mod deleted_topics;
mod error;
mod group;
mod join;
mod member;
mod memory;
mod modern;
mod offsets;
mod overview;
pub mod partition_state;
mod rebalance;
mod record;
pub mod request;
mod retention;
mod state;
mod sync;
#[cfg(test)]
mod tests;
mod timers;

pub use coordinator::Coordinator;
pub use copied_offsets::{CopyOffsets, CopyOutcome, SourceOffset};
pub use counters::{CompletedRebalance, GroupCounters, RebalanceCounter};
pub use error::GroupError;
pub use modern::{ASSIGNORS, GroupType, ModernGroup, Partition};
pub use overview::{Overview, Overviews, Shown};
pub use rebalance::Cause;
pub use record::{CommittedOffset, GroupRecord, StoredGroup, StoredMember, TopicPartition};
pub use request::GroupRequest;
pub use state::{GroupFacts, GroupsState};

pub use crate::metadata::internal_topics::{OFFSETS_TOPIC, partition_of};
