//! The choices and thresholds of the log's write path, as pure functions.
//! docs/internals/storage.md has one table of them all.

/// A snapshot of the producer states is taken after this many bytes of batches, so that a restart
/// scans little more than this.
pub(crate) const SNAPSHOT_INTERVAL_SIZE: u64 = 4 << 20;

/// The snapshot interval is at least this many times the estimated snapshot size.
const SNAPSHOT_COST_FACTOR: u64 = 32;

/// Approximate snapshot size per producer, in bytes.
const SNAPSHOT_PRODUCER_SIZE: u64 = 160;

/// Unit in bytes in which a log without readers is evicted from the page cache; less for small
/// segments. The newest unit stays cached for a reader that is slightly behind.
const EVICTION_SIZE: u64 = 8 << 20;

/// Idle ticks after which a partition's segments are synced even if the WAL has free space.
pub(crate) const QUIET_TICKS: u64 = 5;

/// A partition's segments are synced when this many of its bytes are only in the WAL. A device
/// flushes in order, so WAL syncs would wait behind a larger sync.
pub(crate) const SEGMENT_SYNC_SIZE: u64 = 1 << 20;

/// How many logs of one WAL may sync their segments at once.
pub(crate) const SEGMENT_SYNC_COUNT: usize = 2;

/// Maximum number of syncs in flight for one file: one for each request of a Java producer.
pub(crate) const MOST_SYNCS: usize = 5;

/// Ticks after which a huge page that got no frame is given back to the system. To get a new one
/// can take the shard a millisecond or more.
pub(crate) const UNUSED_TICKS: u32 = 60;

/// Size of a WAL frame's parity, and of the aligned blocks of the file that it can repair: what a
/// file system or a device loses at once.
pub(crate) const BLOCK_SIZE: usize = 4096;

/// The *operation size* is the most bytes that are worth writing twice to save one operation of the
/// device. It is at least this, because a segment's sync also writes its last block again, and its
/// inode.
pub const MIN_OPERATION_SIZE: u64 = 2 * BLOCK_SIZE as u64;

/// The protection of a WAL frame. Without any, corruption of the last frame looks like a torn
/// write, which is harmless only if other brokers have its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Redundancy {
    None,
    SecondCopy,
    Parity,
}

pub(crate) fn redundancy(is_only_copy: bool, batches_size: usize) -> Redundancy {
    // From one block on, parity is smaller than a second copy, and no block has both summaries.
    match (is_only_copy, batches_size < BLOCK_SIZE) {
        (false, _) => Redundancy::None,
        (true, true) => Redundancy::SecondCopy,
        (true, false) => Redundancy::Parity,
    }
}

/// How a WAL frame reaches the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameWrite {
    Buffered,
    /// With `O_DIRECT`, from a huge page if there is one.
    Direct,
}

/// Frames are padded to whole blocks unless their batches take less than one.
pub(crate) fn frame_write(end: u64) -> FrameWrite {
    if end.is_multiple_of(BLOCK_SIZE as u64) { FrameWrite::Direct } else { FrameWrite::Buffered }
}

/// How the active segment gets the space ahead of its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preallocation {
    /// The file grows with each append.
    None,
    /// A background job writes zeros, so that a sync has no file size to record.
    ZeroFill,
    /// Appends reserve the space, and their batches wait in the segment's buffer.
    Reserve,
}

/// `sync_size` is the average size of the log's recent syncs, and `shares_syncs` is about the last
/// one.
pub(crate) fn preallocation(
    shares_syncs: bool,
    sync_size: u64,
    operation_size: u64,
) -> Preallocation {
    match (shares_syncs, sync_size <= operation_size.max(MIN_OPERATION_SIZE)) {
        (true, _) => Preallocation::Reserve,
        (false, true) => Preallocation::ZeroFill,
        (false, false) => Preallocation::None,
    }
}

/// Reserving writes no zeros, so a busy log reaches further ahead than it would zero-fill.
pub(crate) fn max_preallocation(max_zero_fill: u32, shares_syncs: bool) -> u32 {
    if shares_syncs { max_zero_fill.saturating_mul(4) } else { max_zero_fill }
}

/// The number of appended bytes that justifies a snapshot with this content.
pub(crate) fn snapshot_cost(producer_count: usize, transactions_size: usize) -> u64 {
    (producer_count as u64 * SNAPSHOT_PRODUCER_SIZE + transactions_size as u64)
        * SNAPSHOT_COST_FACTOR
}

/// The position up to which a segment without readers leaves the page cache.
pub(crate) fn eviction_end(synced_size: u64, segment_size: u64) -> u64 {
    let unit = EVICTION_SIZE.min(segment_size / 8).max(1);
    synced_size.saturating_sub(unit) / unit * unit
}
