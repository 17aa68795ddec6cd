//! Distinguishes a disk that has stopped from one that is busy.

use std::time::Duration;

/// One operation that never ends is a fault too, but is given this many times as long.
const BUSY_FACTOR: u32 = 5;

/// The time to compare with `storage.stall_timeout`, for a sync or a shard that has waited for
/// `waited` while the device finished its last sync `since_progress` ago.
pub fn stall_time(waited: Duration, since_progress: Duration) -> Duration {
    waited.min(since_progress).max(waited / BUSY_FACTOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_counts_in_full_only_while_the_device_finishes_nothing() {
        for (case, waited, since_progress, expected) in [
            ("idle", 0, 60, 0),
            ("hung", 3, 60, 3),
            ("busy", 5, 0, 1),
            ("hung while busy", 5, 3, 3),
        ] {
            let time = stall_time(Duration::from_secs(waited), Duration::from_secs(since_progress));
            assert_eq!(time, Duration::from_secs(expected), "{case}");
        }
    }
}
