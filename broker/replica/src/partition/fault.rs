//! Replica faults, as reported to operators.

use serde::Serialize;
use synod_log::key::PartitionKey;

/// The fault of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaFault {
    /// It rejects records because it is out of disk space or file descriptors.
    #[serde(rename = "shortage")]
    ResourceExhausted,
    /// Records that it should hold cannot be read.
    #[serde(rename = "damaged")]
    Corrupt,
    /// It is stopped, because the other replicas lack records that it holds as decided.
    Diverged,
    /// It lags behind its leader.
    Behind,
}

impl ReplicaFault {
    pub const ALL: [ReplicaFault; 4] = [
        ReplicaFault::ResourceExhausted,
        ReplicaFault::Corrupt,
        ReplicaFault::Diverged,
        ReplicaFault::Behind,
    ];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            ReplicaFault::ResourceExhausted => "shortage",
            ReplicaFault::Corrupt => "damaged",
            ReplicaFault::Diverged => "diverged",
            ReplicaFault::Behind => "behind",
        }
    }

    /// Its human-readable description.
    pub fn text(self) -> &'static str {
        match self {
            ReplicaFault::ResourceExhausted => "out of disk space or file descriptors",
            ReplicaFault::Corrupt => "corrupt",
            ReplicaFault::Diverged => "diverged",
            ReplicaFault::Behind => "lagging",
        }
    }
}

/// Faulty replicas, each with its fault.
pub type ReplicaFaults = Vec<(PartitionKey, ReplicaFault)>;
