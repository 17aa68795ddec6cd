//! What may be wrong with a replica.

use serde::Serialize;
use synod_log::key::PartitionKey;

/// What is wrong with one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Trouble {
    /// It takes no records for want of space or of open files.
    #[serde(rename = "shortage")]
    ResourceExhausted,
    /// Records that it should hold cannot be read.
    #[serde(rename = "damaged")]
    Corrupt,
    /// Its leader has more than it.
    Behind,
}

impl Trouble {
    pub const ALL: [Trouble; 3] = [Trouble::ResourceExhausted, Trouble::Corrupt, Trouble::Behind];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Trouble::ResourceExhausted => "shortage",
            Trouble::Corrupt => "damaged",
            Trouble::Behind => "behind",
        }
    }

    /// Its name for people.
    pub fn text(self) -> &'static str {
        match self {
            Trouble::ResourceExhausted => "out of disk space or file descriptors",
            Trouble::Corrupt => "corrupt",
            Trouble::Behind => "lagging",
        }
    }
}

/// Replicas that do not do their part.
pub type Troubles = Vec<(PartitionKey, Trouble)>;
