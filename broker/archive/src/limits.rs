//! The sizes and times of transfers.

/// A restore skips far more leader epochs than the old cluster has used since the backup.
pub(crate) const SKIPPED_ROUNDS: u32 = 100_000;

/// Sizes that only tests change. Transfers and cache together take at most 256 MiB.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes of batches in a data object, unless one batch is larger.
    pub object_size: usize,
    /// Data objects that backups, restores and tiering have in memory together.
    pub transfer_count: usize,
    /// This many extents of one level get a manifest of their own.
    pub manifest_length: usize,
    /// Bytes of the objects that are cached for consumers.
    pub cache_size: u64,
    /// Time between two checks for work, and before a retry.
    pub period_ms: u64,
    /// Time after which a cleanup lists even the partitions that have not changed.
    pub rescan_ms: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            object_size: 4 << 20,
            transfer_count: 16,
            manifest_length: 128,
            cache_size: 96 << 20,
            period_ms: 1000,
            rescan_ms: 7 * 86_400_000,
        }
    }
}
