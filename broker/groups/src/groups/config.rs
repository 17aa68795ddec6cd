//! A group coordinator's limits and timeouts.

use std::time::Duration;

/// Ids that may be given out in one group before their members have come back with them.
pub(super) const PENDING_MEMBERS: usize = 10_000;

/// Bytes of protocols that a joining member may bring.
pub(super) const PROTOCOLS_SIZE: usize = 4 << 20;

/// Protocols that a joining member may bring.
pub(super) const PROTOCOLS: usize = 1000;

/// Bytes of the records of one request: they must fit into one batch.
pub(super) const RECORDS_SIZE: usize = 1 << 20;

/// Bytes of a classic group's record, which has the subscription and assignment of every member.
/// It is half of the largest batch that a coordinator replays. `memory.members` also applies.
pub(super) const GROUP_RECORD_SIZE: usize = 32 << 20;

/// How long a new member may wait for its first generation before it counts as silent, as in Kafka.
pub(super) const NEW_MEMBER_JOIN_TIMEOUT_MS: u64 = 5 * 60 * 1000;

/// Groups whose offsets are checked for their age in one tick.
pub(super) const RETENTION_GROUPS: usize = 64;

/// The longest step that a coordinator's time takes at once: a process that was paused does not
/// find all sessions run out, since their heartbeats were not read meanwhile.
pub(super) const STEP_MS: u64 = 1000;

/// Whole milliseconds.
pub(super) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A time-out from the wire; negative ones have passed at once.
pub(super) fn timeout_ms(timeout: i32) -> u64 {
    u64::try_from(timeout).unwrap_or_default()
}
