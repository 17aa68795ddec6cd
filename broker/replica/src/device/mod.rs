//! What a broker knows about its disk, and how much work it gives to it.
//!
//! | file | decides |
//! |---|---|
//! | `state` | the write mode, from the times of syncs |
//! | `window` | how many bytes are in flight, from clients and to each follower |
//! | `baseline` | how long work may take in a window |
//! | `background` | the pauses of catch-up, compaction, scrubs, uploads and cold reads |
//! | `stall` | whether the disk has stopped |
//!
//! Time is an input to all of it, so the server and the simulator make the same decisions.

mod background;
mod baseline;
mod stall;
mod state;
mod window;

use std::sync::{Mutex, MutexGuard, PoisonError};

use background::Background;
pub use background::MAX_STEP_MS;
pub use baseline::{Baseline, Began, target_ms};
pub use stall::stall_time;
use state::Device;
pub use state::{SLOW_SYNC, SyncKind, SyncSample};
use synod_cluster::config::WalBypass;
pub use window::{TARGET_MS, Window};

use crate::write_policy::Bottleneck;

/// Shared by all threads of a broker. Times are monotonic.
#[derive(Debug, Default)]
pub struct DeviceBudget {
    device: Mutex<Device>,
    background: Mutex<Background>,
}

impl DeviceBudget {
    /// Handles the end of a sync, and returns what limits the device now.
    pub(crate) fn handle_sync(&self, sample: SyncSample, bypass: WalBypass) -> Bottleneck {
        let mut device = lock(&self.device);
        device.handle_sync(sample);
        device.bottleneck(bypass)
    }

    /// Counts bytes that this broker writes for clients, as a leader or as a follower.
    pub(crate) fn note_client_writes(&self, size: u64, now_ms: u64) {
        lock(&self.background).note_client_writes(size, now_ms);
    }

    /// Whether clients have written recently.
    pub fn is_busy(&self, now_ms: u64) -> bool {
        lock(&self.background).client_rate(now_ms) > 0
    }

    /// Whether a consumer's read-ahead would delay acknowledgements.
    pub fn is_contended(&self, now_ms: u64) -> bool {
        self.is_busy(now_ms) && lock(&self.device).is_remote()
    }

    /// The time that clients need after a step of `size` bytes that ends now.
    pub fn pause_ms(&self, size: u64, began_ms: u64, now_ms: u64) -> u64 {
        lock(&self.background).pause_ms(size, began_ms, now_ms)
    }

    /// Accounts for a step of `size` bytes that ends now. Returns when the next step of the same
    /// work may begin.
    pub fn charge_step(&self, size: u64, began_ms: u64, now_ms: u64) -> u64 {
        lock(&self.background).charge(size, began_ms, now_ms)
    }

    /// As [`DeviceBudget::charge_step`] for work that is in no hurry, and takes the least share.
    pub fn charge(&self, began_ms: u64, now_ms: u64) -> u64 {
        self.charge_step(0, began_ms, now_ms)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
