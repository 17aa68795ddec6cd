//! Disk space that user topics must leave free, so that a full broker can still change its
//! metadata, coordinate groups and delete records.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::storage::Storage;

const MIN_RESERVED_SIZE: u64 = 16 << 20;
const MAX_RESERVED_SIZE: u64 = 256 << 20;

/// The most that one append makes its segment preallocate.
const PREALLOCATED_SIZE: u64 = 1 << 20;

/// Determines how much of the reserve an append may use. The metadata log and the journal may use
/// all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpacePriority {
    /// New records of a user topic: none.
    Records,
    /// Replication and transaction markers of a user topic: half. Leaders thus stop before their
    /// followers, which must stay online to delete records.
    Replication,
    /// Internal topics: three quarters.
    Internal,
}

impl SpacePriority {
    /// The bytes that such appends leave free on a file system of `total_size` bytes.
    #[must_use]
    pub fn reserved_size(self, total_size: u64) -> u64 {
        let wanted = (total_size / 32).clamp(MIN_RESERVED_SIZE, MAX_RESERVED_SIZE);
        let reserve = wanted.min(total_size / 4);
        match self {
            SpacePriority::Records => reserve,
            SpacePriority::Replication => reserve / 2,
            SpacePriority::Internal => reserve / 4,
        }
    }
}

/// Admits the appends of one data directory. The less space is free, the more often it measures.
#[derive(Debug)]
pub struct SpaceReserve {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    /// Bytes that may be used before the next measurement.
    credit: AtomicU64,
}

impl SpaceReserve {
    pub(super) fn new(storage: Arc<dyn Storage>, path: PathBuf) -> SpaceReserve {
        SpaceReserve { storage, path, credit: AtomicU64::new(0) }
    }

    /// Whether `size` bytes may be appended. If the file system does not report its size, only the
    /// write itself can fail.
    pub fn admits(&self, priority: SpacePriority, size: u64) -> bool {
        // The WAL may grow by as much as the segment.
        let cost = size.saturating_mul(2).saturating_add(PREALLOCATED_SIZE);
        if self.credit.try_update(Relaxed, Relaxed, |credit| credit.checked_sub(cost)).is_ok() {
            return true;
        }
        let total_size = self.storage.total_size(&self.path);
        let free_size = total_size.and_then(|_| self.storage.free_size(&self.path).ok());
        let Some((total_size, free_size)) = total_size.zip(free_size) else {
            self.credit.store(u64::MAX, Relaxed);
            return true;
        };
        let spare_size = free_size.saturating_sub(SpacePriority::Records.reserved_size(total_size));
        // The other half is for writers that are not counted, such as compaction.
        self.credit.store(spare_size.saturating_sub(cost) / 2, Relaxed);
        free_size >= priority.reserved_size(total_size).saturating_add(size)
    }

    /// Makes the next append measure again. Call it periodically: other programs use space too.
    pub fn expire(&self) {
        self.credit.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::SpacePriority::{Internal, Records, Replication};

    #[test]
    fn reserve_is_bounded_and_every_priority_leaves_space_for_the_next() {
        for (total_mib, expected_mib) in [
            (0, [0, 0, 0]),
            (32, [8, 4, 2]),
            (256, [16, 8, 4]),
            (2048, [64, 32, 16]),
            (1 << 30, [256, 128, 64]),
        ] {
            let sizes = [Records, Replication, Internal]
                .map(|priority| priority.reserved_size(total_mib << 20) >> 20);
            assert_eq!(sizes, expected_mib);
        }
    }
}
