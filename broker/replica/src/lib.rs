//! Replicas of partitions, the shards that own them, and the hosting of services on them.
//!
//! It has no IO, no clock and no thread, so the server and the simulator both drive it.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod attached;
pub mod calls;
pub mod compaction;
pub mod device;
pub mod directory;
pub mod host;
pub mod memory;
pub mod messages;
pub mod metadata_quorum;
pub mod partition;
pub mod shard;
#[cfg(any(test, feature = "simulator"))]
pub mod testing;
pub mod topic_metrics;
mod write_policy;
