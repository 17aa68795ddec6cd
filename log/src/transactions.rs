//! The transaction state of one log: its open and aborted transactions.
//!
//! A pure function of the log's batches, like the [states of producers](crate::producers), whose
//! snapshots carry it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::batch::{BatchHeader, Marker};
use crate::fields::Fields;

/// A transaction that has a marker in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ended {
    producer_id: i64,
    /// Offset of its first batch.
    first: u64,
    /// Offset of its marker.
    marker: u64,
    /// Every transaction with a later marker starts at or after this offset.
    open_from: u64,
}

const ENDED_SIZE: usize = 32;
const OPEN_SIZE: usize = 16;
pub(crate) const MARKER_SIZE: usize = 24;

/// An aborted transaction, as reported to `read_committed` consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer's id.
    pub producer_id: i64,
    /// Offset of its first record. The producer's records from here to the marker are aborted.
    pub first_offset: u64,
}

/// The last marker of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastMarker {
    /// Its transaction number. A marker with an equal or lower number is a duplicate.
    pub number: u64,
    /// First offset after it.
    pub end: u64,
}

/// A marker that becomes its producer's last one again if the next one is truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Superseded {
    producer_id: i64,
    marker: LastMarker,
    /// First offset after the producer's next marker.
    next_end: u64,
}

/// The transactions of one log up to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    /// First offset of the open transaction of each producer.
    open: BTreeMap<i64, u64>,
    /// The same offsets, in order.
    open_offsets: BTreeSet<u64>,
    /// Ended transactions whose marker may be undecided, ordered by marker offset.
    undecided: VecDeque<Ended>,
    /// Aborted transactions, ordered by marker offset.
    aborted: VecDeque<Ended>,
    markers: BTreeMap<i64, LastMarker>,
    /// Markers whose successor may be undecided, ordered by the successor's offset.
    superseded: VecDeque<Superseded>,
}

impl Transactions {
    /// Whether nothing is known of any transaction.
    pub fn is_empty(&self) -> bool {
        let ended = self.undecided.is_empty() && self.aborted.is_empty();
        self.open.is_empty() && ended && self.markers.is_empty()
    }

    /// The last marker of a producer that is remembered.
    pub fn last_marker(&self, producer_id: i64) -> Option<LastMarker> {
        self.markers.get(&producer_id).copied()
    }

    /// Forgets the markers of producers that are not known any more.
    pub(crate) fn retain_markers(&mut self, is_known: impl Fn(i64) -> bool) {
        self.markers.retain(|producer_id, _| is_known(*producer_id));
        self.superseded.retain(|old| is_known(old.producer_id));
    }

    /// A copy with only each producer's last marker before an offset. It may be missing if the
    /// producer has a later marker that is decided.
    pub(crate) fn markers_before(&self, offset: u64) -> Transactions {
        let mut markers = BTreeMap::new();
        markers.extend(self.all_markers().filter(|(_, marker)| marker.end <= offset));
        Transactions { markers, ..Transactions::default() }
    }

    /// All remembered markers with their producer ids. Those of one producer ascend.
    fn all_markers(&self) -> impl Iterator<Item = (i64, LastMarker)> {
        let superseded = self.superseded.iter().map(|old| (old.producer_id, old.marker));
        superseded.chain(self.markers.iter().map(|(id, marker)| (*id, *marker)))
    }

    fn push_marker(&mut self, producer_id: i64, next: LastMarker) {
        if let Some(marker) = self.markers.insert(producer_id, next) {
            self.superseded.push_back(Superseded { producer_id, marker, next_end: next.end });
        }
    }

    /// Forgets the markers before an offset.
    pub(crate) fn forget_markers_before(&mut self, offset: u64) {
        self.markers.retain(|_, marker| marker.end > offset);
        self.superseded.retain(|old| old.marker.end > offset);
    }

    /// Where the open transaction of a producer begins.
    pub fn first_offset(&self, producer_id: i64) -> Option<u64> {
        self.open.get(&producer_id).copied()
    }

    /// Producers with an open transaction, and where it begins.
    pub fn open(&self) -> impl Iterator<Item = (i64, u64)> {
        self.open.iter().map(|(id, first)| (*id, *first))
    }

    /// How many transactions are open.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Each producer's last marker, and those that a truncation could make its last one again.
    pub fn last_markers(&self) -> impl Iterator<Item = LastMarker> {
        self.all_markers().map(|(_, marker)| marker)
    }

    /// Aborted transactions by producer and first offset, each with the offset of its marker.
    pub fn aborted(&self) -> impl Iterator<Item = ((i64, u64), u64)> {
        self.aborted.iter().map(|ended| ((ended.producer_id, ended.first), ended.marker))
    }

    /// How many aborted transactions are remembered.
    pub fn aborted_count(&self) -> usize {
        self.aborted.len()
    }

    /// Applies a transactional batch of the log. `marker` is its content if it is a marker.
    pub(crate) fn note(&mut self, header: &BatchHeader, marker: Option<Marker>) {
        let (Some(producer_id), offset) = (header.producer_id(), header.base_offset()) else {
            return;
        };
        let Some(marker) = marker else {
            if !header.is_control() && !self.open.contains_key(&producer_id) {
                self.open.insert(producer_id, offset);
                self.open_offsets.insert(offset);
            }
            return;
        };
        let last = LastMarker { number: marker.number, end: header.end_offset() };
        self.push_marker(producer_id, last);
        // The transaction may have no records in this partition.
        let Some(first) = self.open.remove(&producer_id) else { return };
        self.open_offsets.remove(&first);
        let open_from = self.open_offsets.first().copied().unwrap_or(header.end_offset());
        let ended = Ended { producer_id, first, marker: offset, open_from };
        self.undecided.push_back(ended);
        if !marker.is_commit {
            self.aborted.push_back(ended);
        }
        self.check();
    }

    /// Whether every transaction has a decided marker.
    pub(crate) fn are_decided(&self) -> bool {
        self.open.is_empty() && self.undecided.is_empty() && self.superseded.is_empty()
    }

    /// The last stable offset: the first offset of the oldest transaction without a decided marker,
    /// or `decided_end` if that is lower.
    pub(crate) fn stable_end(&mut self, decided_end: u64) -> u64 {
        while self.undecided.front().is_some_and(|ended| ended.marker < decided_end) {
            self.undecided.pop_front();
        }
        while self.superseded.front().is_some_and(|old| old.next_end <= decided_end) {
            self.superseded.pop_front();
        }
        let open = self.open_offsets.first().copied();
        let undecided = self.undecided.iter().map(|ended| ended.first);
        undecided.chain(open).fold(decided_end, u64::min)
    }

    /// The aborted transactions that have records in a range of offsets, or a marker.
    pub(crate) fn aborted_in(&self, from: u64, end: u64) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        let at = self.aborted.partition_point(|ended| ended.marker < from);
        for ended in self.aborted.range(at..) {
            if ended.first < end {
                let Ended { producer_id, first: first_offset, .. } = *ended;
                found.push(AbortedTransaction { producer_id, first_offset });
            }
            if ended.open_from >= end {
                break;
            }
        }
        found
    }

    /// Drops the aborted transactions whose marker is before `start`.
    pub(crate) fn trim(&mut self, start: u64) {
        let count = self.aborted.partition_point(|ended| ended.marker < start);
        self.aborted.drain(..count);
    }

    fn check(&self) {
        assert_eq!(self.open.len(), self.open_offsets.len(), "open transactions share an offset");
        let ascend = |all: &VecDeque<Ended>| {
            let last_two = all.iter().rev().take(2).map(|ended| ended.marker);
            last_two.is_sorted_by(|later, earlier| later > earlier)
        };
        assert!(ascend(&self.undecided) && ascend(&self.aborted), "markers ascend");
    }

    /// Bytes that [`encode`](Self::encode) writes.
    pub(crate) fn encoded_size(&self) -> usize {
        let ended_count = self.undecided.len() + self.aborted.len();
        4 * size_of::<u32>()
            + self.open.len() * OPEN_SIZE
            + ended_count * ENDED_SIZE
            + (self.superseded.len() + self.markers.len()) * MARKER_SIZE
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&count(self.open.len()));
        for (id, first) in &self.open {
            out.extend_from_slice(&id.to_le_bytes());
            out.extend_from_slice(&first.to_le_bytes());
        }
        for all in [&self.undecided, &self.aborted] {
            out.extend_from_slice(&count(all.len()));
            for Ended { producer_id, first, marker, open_from } in all {
                out.extend_from_slice(&producer_id.to_le_bytes());
                for offset in [first, marker, open_from] {
                    out.extend_from_slice(&offset.to_le_bytes());
                }
            }
        }
        self.encode_markers(out);
    }

    /// Earlier releases keep only the last entry of each producer.
    fn encode_markers(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&count(self.superseded.len() + self.markers.len()));
        for (id, LastMarker { number, end }) in self.all_markers() {
            out.extend_from_slice(&id.to_le_bytes());
            out.extend_from_slice(&number.to_le_bytes());
            out.extend_from_slice(&end.to_le_bytes());
        }
    }

    /// The inverse of [`encode`](Self::encode), for a log up to `end`; `None` if the bytes are
    /// truncated or inconsistent.
    pub(crate) fn decode(fields: &mut Fields<'_>, end: u64) -> Option<Self> {
        let mut decoded = Self::default();
        for _ in 0..fields.u32()? {
            let (id, first) = (fields.i64()?, fields.u64()?);
            decoded.open.insert(id, first);
            decoded.open_offsets.insert(first);
        }
        for all in [&mut decoded.undecided, &mut decoded.aborted] {
            for _ in 0..fields.u32()? {
                let (producer_id, first) = (fields.i64()?, fields.u64()?);
                let (marker, open_from) = (fields.u64()?, fields.u64()?);
                all.push_back(Ended { producer_id, first, marker, open_from });
            }
        }
        for _ in 0..fields.u32()? {
            let (id, number, end) = (fields.i64()?, fields.u64()?, fields.u64()?);
            decoded.push_marker(id, LastMarker { number, end });
        }
        decoded.superseded.make_contiguous().sort_by_key(|old| old.next_end);
        // Offsets must be ordered and below `end`, because later batches are applied after them.
        let ascend = |all: &VecDeque<Ended>| {
            let is_before_end = all.back().is_none_or(|last| last.marker < end);
            is_before_end && all.iter().is_sorted_by(|a, b| a.marker < b.marker)
        };
        let is_intact = decoded.open.len() == decoded.open_offsets.len()
            && decoded.open_offsets.last().is_none_or(|last| *last < end)
            && ascend(&decoded.undecided)
            && ascend(&decoded.aborted);
        is_intact.then_some(decoded)
    }
}

fn count(count: usize) -> [u8; 4] {
    u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMIT: Option<bool> = Some(true);
    const ABORT: Option<bool> = Some(false);

    /// A batch of one record, or a marker, at an offset.
    fn header(
        producer_id: i64,
        offset: u64,
        marker: Option<bool>,
    ) -> (BatchHeader, Option<Marker>) {
        let is_commit = marker.unwrap_or(true);
        let (coordinator_epoch, number) = (0, offset);
        let it = Marker { producer_id, producer_epoch: 0, is_commit, coordinator_epoch, number };
        let mut batch = it.batch(0);
        batch.stamp(offset, 0);
        let mut bytes = *batch.header().as_bytes();
        if marker.is_none() {
            let attributes = crate::batch::TRANSACTIONAL_BIT;
            crate::batch::field::ATTRIBUTES.put(&mut bytes, attributes);
        }
        (BatchHeader::parse(&bytes).expect("a header"), marker.map(|_| it))
    }

    /// Applies one batch per offset, given as its producer id and, for a marker, the outcome.
    fn replay(batches: &[(i64, Option<bool>)]) -> Transactions {
        let mut all = Transactions::default();
        for (offset, (producer_id, marker)) in (0..).zip(batches) {
            let (header, marker) = header(*producer_id, offset, *marker);
            all.note(&header, marker);
        }
        all
    }

    fn aborted(all: &Transactions, from: u64, end: u64) -> Vec<(i64, u64)> {
        let found = all.aborted_in(from, end).into_iter();
        found.map(|it| (it.producer_id, it.first_offset)).collect()
    }

    #[test]
    fn stable_end_is_the_start_of_the_oldest_open_transaction() {
        let log = [(1, None), (2, None), (1, None), (2, COMMIT), (1, ABORT)];
        let ends = [(0, 0), (1, 0), (2, 0), (3, 0)];
        for (length, stable) in ends {
            assert_eq!(replay(&log[..length]).stable_end(length as u64), stable);
        }
        let mut all = replay(&log);
        assert_eq!(all.stable_end(4), 0, "the last marker is not decided");
        assert_eq!(all.stable_end(5), 5);
        let mut one_open = replay(&log[1..]);
        assert_eq!((one_open.stable_end(2), one_open.stable_end(4)), (0, 4));
    }

    #[test]
    fn aborted_in_returns_every_aborted_transaction_that_overlaps_the_range() {
        // Producer 1 spans the log, 2 aborts twice inside of it, 3 commits.
        let log = [(1, None), (2, None), (2, ABORT), (3, None), (2, None), (3, COMMIT), (2, ABORT)];
        let all = replay(&[&log[..], &[(1, ABORT), (4, None), (4, ABORT)]].concat());
        assert_eq!(aborted(&all, 0, 10), [(2, 1), (2, 4), (1, 0), (4, 8)]);
        assert_eq!(aborted(&all, 0, 1), [(1, 0)], "others begin later");
        assert_eq!(aborted(&all, 3, 4), [(1, 0)]);
        assert_eq!(aborted(&all, 3, 5), [(2, 4), (1, 0)]);
        assert_eq!(aborted(&all, 8, 9), [(4, 8)]);
        assert_eq!(aborted(&all, 10, 11), []);
    }

    #[test]
    fn superseded_marker_is_kept_until_its_successor_is_decided() {
        let mut all = replay(&[(2, COMMIT), (1, COMMIT), (2, ABORT), (1, ABORT), (2, COMMIT)]);
        let mut bytes = Vec::new();
        all.encode(&mut bytes);
        assert_eq!(Transactions::decode(&mut Fields(&bytes), 5).as_ref(), Some(&all));
        assert_eq!(all.markers_before(4).last_marker(2), Some(LastMarker { number: 2, end: 3 }));
        for (decided_end, count) in [(2, 5), (3, 4), (5, 2)] {
            assert!(!all.are_decided());
            all.stable_end(decided_end);
            assert_eq!(all.last_markers().count(), count);
        }
    }

    #[test]
    fn trim_drops_aborted_transactions_before_the_start() {
        let mut all = replay(&[(1, None), (1, ABORT), (2, None), (2, ABORT)]);
        all.trim(2);
        assert_eq!((all.aborted_count(), aborted(&all, 2, 4)), (1, vec![(2, 2)]));
    }

    #[test]
    fn snapshot_round_trips_and_truncation_is_detected() {
        let all = replay(&[(1, None), (2, None), (2, ABORT), (3, None), (3, COMMIT), (4, None)]);
        let mut bytes = Vec::new();
        all.encode(&mut bytes);
        assert_eq!(bytes.len(), all.encoded_size());
        let mut fields = Fields(&bytes);
        let mut decoded = Transactions::decode(&mut fields, 6).expect("valid");
        assert!(fields.0.is_empty());
        assert_eq!(decoded.open().collect::<Vec<_>>(), [(1, 0), (4, 5)]);
        assert_eq!(aborted(&decoded, 0, 6), [(2, 1)]);
        assert_eq!(decoded.stable_end(6), 0);
        assert_eq!(decoded.last_marker(3), Some(LastMarker { number: 4, end: 5 }));
        for size in 0..bytes.len() {
            let decoded = Transactions::decode(&mut Fields(&bytes[..size]), 6);
            assert!(decoded.is_none(), "{size} bytes");
        }
    }

    #[test]
    fn snapshot_with_unordered_or_too_high_offsets_is_rejected() {
        let decode = |all: &Transactions, end| {
            let mut bytes = Vec::new();
            all.encode(&mut bytes);
            Transactions::decode(&mut Fields(&bytes), end)
        };
        let all = replay(&[(1, None), (1, ABORT), (2, None), (2, ABORT), (3, None)]);
        assert_eq!(decode(&all, 5), Some(all.clone()));
        assert_eq!(decode(&all, 4), None, "a transaction starts at the end offset");
        assert_eq!(decode(&replay(&[(1, None), (1, ABORT)]), 1), None, "a marker is at the end");
        let (mut undecided, mut aborted) = (all.clone(), all);
        undecided.undecided.swap(0, 1);
        aborted.aborted.swap(0, 1);
        assert_eq!((decode(&undecided, 5), decode(&aborted, 5)), (None, None), "unordered");
    }
}
