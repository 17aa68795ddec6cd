//! The device time of a broker's background work: catch-up, compaction, scrubs and uploads.
//!
//! Each kind of work runs in steps. While clients write, all steps together take a fifth of the
//! time. A step takes longer on a busy device, so the work yields more as acknowledgements slow
//! down. Pauses are served in order, so no kind of work starves.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Time after a client's batch during which the broker counts as busy.
const BUSY_MS: u64 = 1000;

/// The ratio of all time to that of background steps.
const SHARE: u64 = 5;

/// A step counts for at most this long, and no acknowledgement waits longer for the next one.
pub const MAX_STEP_MS: u64 = 250;

/// Shared by all threads of a broker. Times are monotonic.
#[derive(Debug, Default)]
pub struct DeviceBudget {
    busy_until_ms: AtomicU64,
    /// When the steps so far are paid for.
    free_ms: AtomicU64,
    is_slow: AtomicBool,
}

impl DeviceBudget {
    pub(crate) fn note_client_write(&self, now_ms: u64) {
        self.busy_until_ms.store(now_ms + BUSY_MS, Relaxed);
    }

    pub fn is_busy(&self, now_ms: u64) -> bool {
        now_ms < self.busy_until_ms.load(Relaxed)
    }

    pub(crate) fn set_slow(&self, is_slow: bool) {
        self.is_slow.store(is_slow, Relaxed);
    }

    /// Whether a consumer's read-ahead would delay acknowledgements.
    pub fn is_contended(&self, now_ms: u64) -> bool {
        self.is_busy(now_ms) && self.is_slow()
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.is_slow.load(Relaxed)
    }

    /// Accounts for a step that ends now. Returns when the next step of the same work may begin.
    pub fn charge(&self, began_ms: u64, now_ms: u64) -> u64 {
        if !self.is_busy(now_ms) {
            return now_ms;
        }
        let took_ms = now_ms.saturating_sub(began_ms).clamp(1, MAX_STEP_MS);
        self.free_ms.fetch_max(now_ms.saturating_sub(took_ms), Relaxed);
        self.free_ms.fetch_add(SHARE * took_ms, Relaxed) + SHARE * took_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_work_progresses_within_one_share_while_clients_write() {
        for (is_busy, expected) in [(false, [10_000, 2_500, 1_000]), (true, [133; 3])] {
            let (budget, mut due, mut steps) = (DeviceBudget::default(), [0; 3], [0u64; 3]);
            for now in 1..=10_000 {
                is_busy.then(|| budget.note_client_write(now));
                for (work, took) in [1, 4, 10].into_iter().enumerate() {
                    if now == due[work] + took {
                        (due[work], steps[work]) = (budget.charge(due[work], now), steps[work] + 1);
                    }
                }
            }
            assert!(steps.iter().zip(expected).all(|it| it.0.abs_diff(it.1) <= 2), "{steps:?}");
        }
    }
}
