//! What may be wrong with a replica.

use serde::Serialize;
use synod_log::key::PartitionKey;

/// What is wrong with one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaFault {
    /// It takes no records for want of space or of open files.
    #[serde(rename = "shortage")]
    ResourceExhausted,
    /// Records that it should hold cannot be read.
    #[serde(rename = "damaged")]
    Corrupt,
    /// Its leader has more than it.
    Behind,
}

impl ReplicaFault {
    pub const ALL: [ReplicaFault; 3] =
        [ReplicaFault::ResourceExhausted, ReplicaFault::Corrupt, ReplicaFault::Behind];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            ReplicaFault::ResourceExhausted => "shortage",
            ReplicaFault::Corrupt => "damaged",
            ReplicaFault::Behind => "behind",
        }
    }

    /// Its name for people.
    pub fn text(self) -> &'static str {
        match self {
            ReplicaFault::ResourceExhausted => "out of disk space or file descriptors",
            ReplicaFault::Corrupt => "corrupt",
            ReplicaFault::Behind => "lagging",
        }
    }
}

/// Replicas that do not do their part.
pub type ReplicaFaults = Vec<(PartitionKey, ReplicaFault)>;
