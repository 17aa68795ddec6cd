//! Settings of one partition's log, all of which may change while the log is open.

use std::num::NonZeroU32;

/// Settings for rolling, indexing, retention and preallocation of one partition's log.
///
/// The defaults are Kafka's. A change by [`crate::Log::set_config`] applies to the next append or
/// retention run; segments that exist already are not rewritten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// A segment is rolled before an append would make it larger than this many bytes
    /// (`segment.bytes`). A single batch larger than this still gets a segment of its own.
    pub segment_size: NonZeroU32,
    /// A segment is rolled when the appended batch's greatest timestamp lies this many milliseconds
    /// or more after that of the segment's first batch (`segment.ms`); if either has no timestamp,
    /// the segment's age is used. `None`: never.
    pub segment_ms: Option<u64>,
    /// Segments whose newest record is older than this many milliseconds are deleted
    /// (`retention.ms`). `None`: never.
    pub retention_ms: Option<u64>,
    /// A segment also stays until its file was last written `retention_ms` ago, however old the
    /// timestamps of its records are.
    pub retains_from_append: bool,
    /// The oldest segments are deleted while the rest still holds at least this many bytes
    /// (`retention.bytes`): with 0, all. `None`: never.
    pub retention_size: Option<u64>,
    /// Bytes of batches between two entries of the sparse index (`index.interval.bytes`).
    pub index_interval_size: NonZeroU32,
    /// A producer that appended nothing for this many milliseconds is forgotten
    /// (`producer.id.expiration.ms`).
    pub producer_expiration_ms: u64,
    /// Maximum bytes that are zero-filled ahead of the writer. The amount doubles up to this limit
    /// while the partition is written fast, and shrinks again while it is not.
    pub prepare_max_size: u32,
    /// Maximum bytes of batches that one sync may append to the [WAL](crate::wal). 0 disables that.
    /// It is also the [operation size](crate::MIN_OPERATION_SIZE) that decides about zero-filling.
    pub carry_max_size: u32,
}

impl Default for LogConfig {
    fn default() -> Self {
        const DAY_MS: u64 = 24 * 60 * 60 * 1000;
        Self {
            segment_size: NonZeroU32::MIN.saturating_add((1 << 30) - 1),
            segment_ms: Some(7 * DAY_MS),
            retention_ms: Some(7 * DAY_MS),
            retains_from_append: false,
            retention_size: None,
            index_interval_size: NonZeroU32::MIN.saturating_add(4095),
            producer_expiration_ms: DAY_MS,
            prepare_max_size: 256 << 10,
            carry_max_size: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_match_kafka() {
        let config = LogConfig::default();
        assert_eq!(config.segment_size.get(), 1_073_741_824);
        assert_eq!(config.segment_ms, Some(604_800_000));
        assert_eq!(config.retention_ms, Some(604_800_000));
        assert_eq!(config.retention_size, None);
        assert_eq!(config.index_interval_size.get(), 4096);
        assert_eq!(config.producer_expiration_ms, 86_400_000);
    }
}
