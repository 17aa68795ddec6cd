//! The leader's cache of batch descriptors: all undecided batches and the latest decided ones.

use std::collections::VecDeque;

use crate::Batch;

/// Descriptors of `[base, end of the log)`. Its length is bounded by the undecided limits plus
/// the cache limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Tail {
    batches: VecDeque<Batch>,
    base: u64,
    /// Number of batches at the front that are decided.
    decided_count: usize,
    undecided_size: u64,
}

impl Tail {
    pub(crate) fn new(base: u64) -> Tail {
        Tail { batches: VecDeque::new(), base, decided_count: 0, undecided_size: 0 }
    }

    /// First cached offset, or the log end if the cache is empty.
    pub(crate) fn base(&self) -> u64 {
        self.base
    }

    fn end(&self) -> u64 {
        self.batches.back().map_or(self.base, |batch| batch.end)
    }

    pub(crate) fn undecided_count(&self) -> usize {
        self.batches.len() - self.decided_count
    }

    pub(crate) fn undecided_size(&self) -> u64 {
        self.undecided_size
    }

    pub(crate) fn push(&mut self, batch: Batch) {
        assert_eq!(batch.base, self.end(), "gap in the tail");
        self.undecided_size += u64::from(batch.size);
        self.batches.push_back(batch);
    }

    pub(crate) fn decide(&mut self, decided_end: u64) {
        while let Some(batch) = self.batches.get(self.decided_count) {
            if batch.end > decided_end {
                break;
            }
            self.undecided_size -= u64::from(batch.size);
            self.decided_count += 1;
        }
    }

    /// Evicts decided batches before `needed`, and any decided ones beyond `cached_count`.
    pub(crate) fn forget(&mut self, needed: u64, cached_count: usize) {
        while self.decided_count > 0 {
            let Some(first) = self.batches.front() else { break };
            if first.end > needed && self.decided_count <= cached_count {
                break;
            }
            self.base = first.end;
            self.batches.pop_front();
            self.decided_count -= 1;
        }
    }

    /// The batches starting at `from`, which must be the base of a cached batch.
    pub(crate) fn from(&self, from: u64) -> impl Iterator<Item = &Batch> {
        assert!(from >= self.base, "these batches were evicted");
        let at = self.batches.partition_point(|batch| batch.base < from);
        self.batches.range(at..)
    }

    pub(crate) fn check(&self, log_end: u64, decided_end: u64) {
        assert_eq!(self.end(), log_end, "the tail misses batches");
        let first = self.batches.front();
        assert!(first.is_none_or(|batch| batch.base == self.base), "the tail begins at its base");
        assert!(self.decided_count <= self.batches.len(), "decided count exceeds the batch count");
        let decided = self.decided_count.checked_sub(1).and_then(|last| self.batches.get(last));
        assert!(decided.is_none_or(|batch| batch.end <= decided_end), "decided count is too high");
        let undecided = self.batches.get(self.decided_count);
        assert!(undecided.is_none_or(|batch| batch.end > decided_end), "decided count is too low");
        assert!(undecided.is_some() || self.undecided_size == 0, "undecided size without batches");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail() -> Tail {
        let mut tail = Tail::new(10);
        for base in 10..15 {
            tail.push(Batch { base, end: base + 1, round: 1, size: 100, checksum: 0 });
        }
        tail
    }

    fn bases(tail: &Tail, from: u64) -> Vec<u64> {
        tail.from(from).map(|batch| batch.base).collect()
    }

    #[test]
    fn tracks_the_count_and_size_of_undecided_batches() {
        let mut tail = tail();
        assert_eq!((tail.undecided_count(), tail.undecided_size()), (5, 500));
        tail.decide(12);
        assert_eq!((tail.undecided_count(), tail.undecided_size()), (3, 300));
        tail.decide(11);
        assert_eq!(tail.undecided_count(), 3, "never goes back");
        tail.check(15, 12);
    }

    #[test]
    fn evicts_only_decided_batches_that_are_unneeded_or_over_the_limit() {
        let mut tail = tail();
        tail.forget(15, 0);
        assert_eq!(tail.base(), 10, "undecided batches stay");
        tail.decide(13);
        tail.forget(11, 8);
        assert_eq!((tail.base(), bases(&tail, 11)), (11, vec![11, 12, 13, 14]));
        tail.forget(0, 1);
        assert_eq!(tail.base(), 12, "a lagging follower cannot exceed the cache limit");
        assert_eq!(bases(&tail, 14), vec![14]);
        assert_eq!(bases(&tail, 15), Vec::<u64>::new());
        tail.check(15, 13);
    }
}
