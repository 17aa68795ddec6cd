//! The choices and thresholds of a shard's write path, as pure functions.
//! docs/internals/storage.md has one table of them all.

use synod_cluster::limits::{WAL_APPEND_MAX_SIZE, WAL_WAIT_MIN_SIZE};
use synod_log::jobs::SyncJob;
use synod_log::key::PartitionKey;

/// The file whose sync makes a log's new batches durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncTarget {
    Segment,
    Wal,
}

/// `is_one_of_several`: other logs have small syncs waiting. `is_wal_busy`: a WAL sync is running.
pub(crate) fn sync_target(job: &SyncJob, is_one_of_several: bool, is_wal_busy: bool) -> SyncTarget {
    let waits = is_wal_busy && job.size() >= WAL_WAIT_MIN_SIZE;
    match job.is_wal_eligible() && (is_one_of_several || waits || job.is_sole_copy()) {
        true => SyncTarget::Wal,
        false => SyncTarget::Segment,
    }
}

/// Whether a log may start its next sync while this one, the turn's only one, is running.
pub(crate) fn may_overlap(job: &SyncJob, has_slow_syncs: bool) -> bool {
    has_slow_syncs && job.size() <= WAL_APPEND_MAX_SIZE as usize
}

/// How a batch is written to its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchWrite {
    Whole,
    /// One piece in each turn, so that the batch does not delay other partitions.
    InPieces,
}

/// The sizes follow that of a replica's messages, which the simulator lowers. A broker writes
/// batches above 1 MiB in pieces.
pub(crate) fn batch_write(body_size: usize, message_size: u64) -> BatchWrite {
    if body_size as u64 > message_size / 4 { BatchWrite::InPieces } else { BatchWrite::Whole }
}

/// A broker's 256 KiB take under a millisecond, even if the kernel has to allocate their pages.
pub(crate) fn piece_size(message_size: u64) -> usize {
    usize::try_from(message_size / 16).unwrap_or(usize::MAX)
}

/// How many partitions of a topic each shard of one half gets before the other half is used. One
/// WAL frame holds about what a Java producer has in flight to that many.
pub const PARTITIONS_PER_SHARD: usize = 16;

/// The shard that owns a partition. A request takes a sync on every shard that it reaches, so a
/// small topic uses only half of the shards. Each topic begins at a shard of its own.
pub fn shard_of(key: PartitionKey, shard_count: usize) -> usize {
    let topic =
        key.topic.iter().fold(0usize, |sum, &byte| sum.wrapping_mul(31) + usize::from(byte));
    let (half, partition) = (shard_count.div_ceil(2), key.partition as usize);
    let first = partition / (half * PARTITIONS_PER_SHARD) * half;
    (topic % shard_count + first + partition % half) % shard_count
}
