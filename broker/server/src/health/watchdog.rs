//! The state of this broker's disk, as measured by the watchdog's tasks.

use std::sync::{Mutex, MutexGuard, PoisonError};

use synod_node::failure_detection::status::BrokerStatus;

/// The watchdog's findings. Reading them never waits for the disk or for a shard.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    status: Mutex<BrokerStatus>,
}

impl Watchdog {
    /// The status for the next heartbeats, without the time.
    pub(crate) fn status(&self) -> MutexGuard<'_, BrokerStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
