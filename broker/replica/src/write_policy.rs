//! The choices and thresholds of a shard's write path, as pure functions.
//! docs/internals/storage.md has one table of them all.

use synod_cluster::limits::WAL_APPEND_MAX_SIZE;
use synod_log::jobs::SyncJob;
use synod_log::key::PartitionKey;

/// What a shard's driver has measured of the device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bottleneck {
    #[default]
    None,
    /// Even small syncs are slow, but they do not delay each other.
    Latency,
    /// It cannot take every byte twice. One operation costs as much as this many bytes in the WAL.
    Bandwidth { operation_size: u64 },
}

impl Bottleneck {
    /// The rule for the size of a sync: whether its bytes cost no more than one operation.
    pub fn is_small(self, size: u64) -> bool {
        let operation_size = match self {
            Bottleneck::Bandwidth { operation_size } => operation_size,
            Bottleneck::None | Bottleneck::Latency => u64::MAX,
        };
        size <= operation_size.min(WAL_APPEND_MAX_SIZE.into())
    }
}

/// The most bytes of one sync that use the WAL. Without the WAL, the only copy of a partition waits
/// for three operations in a row: those of its batches, its file's size and its durability mark.
pub(crate) fn wal_append_size(operation_size: u32, is_sole_copy: bool) -> u32 {
    if is_sole_copy { 3 * operation_size } else { operation_size }
}

/// How a log's new batches become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncTarget {
    Segment,
    Wal,
    /// Its segment is synced together with those of other logs.
    Group,
}

/// `usual_size` is that of the log's recent syncs. `is_one_of_several`: other small syncs are
/// waiting or in the WAL.
pub(crate) fn sync_target(
    job: &SyncJob,
    usual_size: impl FnOnce() -> u64,
    is_one_of_several: bool,
    bottleneck: Bottleneck,
) -> SyncTarget {
    if matches!(bottleneck, Bottleneck::Bandwidth { .. }) && !bottleneck.is_small(usual_size()) {
        SyncTarget::Group
    } else if job.is_wal_eligible() && (is_one_of_several || job.is_sole_copy()) {
        SyncTarget::Wal
    } else {
        SyncTarget::Segment
    }
}

/// Half of the busy logs are synced at a time. Meanwhile the others collect all that their
/// producers can have in flight, which halves the number of writes.
pub(crate) fn group_size(busy_count: usize) -> usize {
    busy_count.div_ceil(2)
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
