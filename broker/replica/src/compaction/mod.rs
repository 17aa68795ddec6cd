//! Log compaction: keeps only the latest record of each key.
//!
//! The controller decides the offset up to which a partition's replicas compact their logs
//! ([`CompactionImage`](synod_cluster::metadata::CompactionImage)). Each replica compacts
//! independently, in small steps, and ends up with the same records regardless of its segment
//! boundaries.

mod key_offsets;
mod pass;
#[cfg(test)]
mod tests;

pub use key_offsets::KeyOffsets;
pub use pass::{Goal, Pass, PassStep};
