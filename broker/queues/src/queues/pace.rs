//! The size of deliveries to clients that have left their limit at its default.
//!
//! Such a client requests 500 records, and all their locks start at once. With slow jobs the locks
//! would expire, and other workers would be idle.

use synod_cluster::kafka_config::ShareSettings;

/// The default of `max.poll.records`.
pub(super) const DEFAULT_RECORDS: u64 = 500;

/// A delivery should take a third of the lock duration, and at most this long.
const MAX_TARGET_MS: u64 = 10_000;

/// The limit grows to at most this multiple of a delivery that was finished.
const GROWTH: u64 = 8;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace(u64);

impl Pace {
    pub(super) fn max_records(self) -> u64 {
        self.0.max(1)
    }

    /// A worker has acknowledged a delivery of `size` records after `took_ms`.
    pub(super) fn note(&mut self, size: u64, took_ms: u64, settings: &ShareSettings) {
        let target_ms = MAX_TARGET_MS.min(settings.lock_duration_ms / 3);
        self.0 = (size * target_ms / took_ms.max(1)).min(self.0.max(GROWTH * size));
    }
}
