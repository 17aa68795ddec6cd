//! The state of a broker's clock and disk, which it sends with each heartbeat.

use serde::{Deserialize, Serialize};

/// What a broker reports about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerStatus {
    /// Its wall clock as the operating system has it, in Unix milliseconds.
    pub wall_ms: i64,
    /// Bytes that are available to it on the file system of its data directory.
    pub free_size: u64,
    /// The size of that file system, or 0 if neither size is known.
    pub total_size: u64,
    /// It cannot append, or soon cannot, because it is out of disk space or file descriptors.
    pub is_full: bool,
    /// A sync or a shard has been blocked for longer than `storage.stall_timeout`.
    pub is_stalled: bool,
    /// Some of its replicas are still copying what they have missed.
    pub is_catching_up: bool,
}
