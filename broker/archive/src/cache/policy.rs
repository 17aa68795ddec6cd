//! Decides how much is downloaded for a reader, and which memory that may take.
//!
//! A *rate* is the number of bytes that were read from an object and its predecessors. It is halved
//! in each period.

use synod_cluster::metadata::archive::Extent;
use synod_log::batch::HEADER_SIZE;

use super::index::Index;
use super::pool::{Allowance, STALE_PERIODS};

/// Unread batches stay for this many periods, even if other readers wait for their memory.
/// Otherwise many readers would evict each other's downloads unread.
const PROTECTED_PERIODS: u64 = 2;

/// One reader's part of the free memory.
const SHARE_COUNT: u64 = 64;

#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) cache_size: u64,
    pub(super) object_size: u64,
}

impl Policy {
    /// Also the smallest download.
    pub(super) fn chunk_size(self) -> u64 {
        self.object_size / 32
    }

    /// For the bytes that a reader waits for. The memory of running downloads will be free soon,
    /// so waiting for it is cheaper than evicting unread batches.
    pub(super) fn for_part(self, reserved_size: u64) -> Allowance {
        let is_busy = reserved_size > self.cache_size / 8;
        let idle_periods = if is_busy { STALE_PERIODS } else { PROTECTED_PERIODS };
        Allowance { limit: self.cache_size, idle_periods }
    }

    /// For the rest of the object that a reader waits for. The first few readers get it at any
    /// rate, so that a fast one starts without delay.
    pub(super) fn for_rest(self, rate: u64) -> Allowance {
        if self.is_fast(rate) {
            Allowance { limit: self.cache_size / 6 * 5, idle_periods: STALE_PERIODS }
        } else {
            Allowance { limit: self.cache_size / 5, idle_periods: u64::MAX }
        }
    }

    /// For bytes that no reader waits for.
    pub(super) fn for_background(self) -> Allowance {
        Allowance { limit: self.cache_size / 3 * 2, idle_periods: STALE_PERIODS }
    }

    /// Bytes of the whole objects that are downloaded ahead of a reader.
    pub(super) fn ahead_size(self, rate: u64) -> u64 {
        if self.is_fast(rate) { 4 * rate } else { rate / 2 }
    }

    /// Bytes for a reader that does not get the rest of its object.
    pub(super) fn part_size(self, fetch_size: u64, rate: u64, used_size: u64) -> u64 {
        let share = self.cache_size.saturating_sub(used_size) / SHARE_COUNT;
        fetch_size.max(rate / 2).min(share).max(self.chunk_size())
    }

    /// The end of a download that extends an index by about `size` bytes from an offset on. It
    /// assumes that the batches are alike, so that it tends to end just after a header.
    pub(super) fn part_end(self, leaf: &Extent, index: &Index, offset: u64, size: u64) -> u64 {
        let rest_size = leaf.object.size.saturating_sub(index.end());
        let next_offset = index.chunks.last().map_or(leaf.start, |chunk| chunk.offsets.end);
        let skipped_count = offset.saturating_sub(next_offset) as f64;
        let rest_count = leaf.end.saturating_sub(next_offset).max(1) as f64;
        let skipped_size = (rest_size as f64 * skipped_count / rest_count) as u64;
        let header_end = index.end() + HEADER_SIZE as u64;
        let batch_size = index.needed_end.saturating_sub(header_end).max(1);
        let batch_count = (skipped_size.saturating_add(size) / batch_size).max(1);
        let end = header_end.saturating_add(batch_count * batch_size);
        let is_near_end = leaf.object.size.saturating_sub(end) < self.chunk_size();
        if is_near_end { leaf.object.size } else { end }
    }

    fn is_fast(self, rate: u64) -> bool {
        rate >= self.object_size / 8 * 5
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Policy = Policy { cache_size: 96_000, object_size: 4000 };

    #[test]
    fn part_follows_the_fetch_size_and_the_rate_within_a_share_of_the_memory() {
        for (fetch_size, rate, used_size, size) in [
            (1000, 0, 0, 1000),
            (0, 0, 0, 125),
            (10, 800, 0, 400),
            (u64::MAX, 0, 0, 1500),
            (1000, 0, 64_000, 500),
            (1000, 0, 200_000, 125),
        ] {
            assert_eq!(POLICY.part_size(fetch_size, rate, used_size), size);
        }
    }

    #[test]
    fn part_ends_after_a_header_or_with_the_object() {
        let mut leaf = Extent { start: 100, end: 200, ..Extent::default() };
        leaf.object.size = 4000;
        for (needed_end, offset, size, end) in [
            (0, 100, 1000, 1061),
            (0, 150, 1000, 3061),
            (361, 100, 1000, 961),
            (2061, 100, 1000, 2061),
            (4000, 100, 1000, 4000),
            (0, 100, 3900, 4000),
            (361, 199, u64::MAX, 4000),
        ] {
            let index = Index { needed_end, ..Index::default() };
            assert_eq!(POLICY.part_end(&leaf, &index, offset, size), end);
        }
    }
}
