//! Limits and intervals for which Kafka accepts a wider range than Synod does.
//!
//! Such values mostly stand for "unlimited" or "never", so the nearest supported value replaces
//! them. No setting that shortens the life of data belongs here.

use synod_cluster::limits::FRAME_SIZE_CEILING;

const KIB: i64 = 1 << 10;
const GIB: i64 = 1 << 30;
const YEAR_MS: i64 = 365 * 86_400_000;
const INT_MAX: i64 = i32::MAX as i64;

/// The replacement for a value that is valid in Kafka, if Synod does not support the value itself.
pub(super) fn nearest_supported(key: &str, value: &str) -> Option<String> {
    let value: i64 = value.trim().parse().ok()?;
    let nearest = match (key, value) {
        ("connections.max.idle.ms", ..0) => YEAR_MS,
        ("connections.max.idle.ms", _) => value.clamp(1000, YEAR_MS),
        ("log.retention.check.interval.ms" | "offsets.retention.check.interval.ms", _) => {
            value.min(YEAR_MS)
        }
        ("max.connections" | "max.connections.per.ip", ..INT_MAX) => value.min(1_000_000),
        ("socket.request.max.bytes", 1..=INT_MAX) => value.clamp(KIB, FRAME_SIZE_CEILING as i64),
        ("queued.max.request.bytes", ..=0) => -1,
        ("queued.max.request.bytes", _) => value.clamp(KIB, 1024 * GIB),
        ("fetch.max.bytes", ..=INT_MAX) => value.min(GIB),
        ("offset.metadata.max.bytes", ..=INT_MAX) => value.min(16 * KIB),
        _ => value,
    };
    (nearest != value).then(|| nearest.to_string())
}
