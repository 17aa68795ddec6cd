//! The state that results from replaying a journal's records.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::record::{Ballot, JournalRecord, PersistedPromise};
use crate::key::PartitionKey;

/// The journal's state of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PartitionDurable {
    /// The last promise, if the replica ever made one.
    pub promise: Option<PersistedPromise>,
    /// The last durability mark: first offset that is not known to be synced. 0 without a mark.
    pub mark: u64,
    /// Everything before this offset is deleted, whether or not the log was trimmed so far.
    pub start: u64,
    /// The last decided end that the replica recorded; 0 if there is none.
    pub decided_end: u64,
}

impl PartitionDurable {
    /// The minimal records that reproduce this state.
    fn records(&self, key: PartitionKey) -> impl Iterator<Item = JournalRecord> {
        let is_kept = |promise: PersistedPromise| promise.accepted <= promise.promised;
        assert!(self.promise.is_none_or(is_kept), "accepted ballot above the promised one");
        let promise = self.promise.map(|promise| JournalRecord::Promise { key, promise });
        let start = (self.start > 0).then_some(JournalRecord::Start { key, offset: self.start });
        let end = self.decided_end;
        let decided = (end > 0).then_some(JournalRecord::Decided { key, end });
        // Always a mark, so that a partition with nothing else stays known.
        let mark = JournalRecord::Mark { key, durable_end: self.mark };
        promise.into_iter().chain(start).chain(decided).chain([mark])
    }
}

/// A record that would revert an earlier one: a bug in the caller, or a corrupt file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Regression(pub(super) JournalRecord);

/// The partitions as they were before each change.
type Undo = Vec<(PartitionKey, Option<PartitionDurable>)>;

/// The result of applying all records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) partitions: BTreeMap<PartitionKey, PartitionDurable>,
    pub(super) incarnation: u64,
    /// Whether the last record is `Closed`.
    pub(super) closed: bool,
}

impl State {
    /// Applies all records, or none if one of them would lower a promise or the incarnation.
    pub(super) fn apply(&mut self, records: &[JournalRecord]) -> Result<(), Regression> {
        let mut undo = Vec::new();
        let (incarnation, closed) = (self.incarnation, self.closed);
        for record in records {
            if !self.apply_one(record, &mut undo) {
                for (key, before) in undo.into_iter().rev() {
                    match before {
                        Some(before) => self.partitions.insert(key, before),
                        None => self.partitions.remove(&key),
                    };
                }
                self.incarnation = incarnation;
                self.closed = closed;
                return Err(Regression(*record));
            }
        }
        Ok(())
    }

    fn apply_one(&mut self, record: &JournalRecord, undo: &mut Undo) -> bool {
        self.closed = false;
        match *record {
            JournalRecord::Promise { key, promise } => {
                let known = self.edit(key, undo).promise.replace(promise).unwrap_or_default();
                let forward =
                    promise.promised >= known.promised && promise.accepted >= known.accepted;
                if !forward || promise.accepted > promise.promised {
                    return false;
                }
            }
            JournalRecord::Mark { key, durable_end } => self.edit(key, undo).mark = durable_end,
            JournalRecord::Start { key, offset } => {
                let start = &mut self.edit(key, undo).start;
                *start = offset.max(*start);
            }
            JournalRecord::Decided { key, end } => self.edit(key, undo).decided_end = end,
            JournalRecord::Forget { key } => undo.push((key, self.partitions.remove(&key))),
            JournalRecord::Incarnation(number) => {
                if number <= self.incarnation {
                    return false;
                }
                self.incarnation = number;
            }
            JournalRecord::Closed => self.closed = true,
        }
        true
    }

    fn edit(&mut self, key: PartitionKey, undo: &mut Undo) -> &mut PartitionDurable {
        let entry = self.partitions.entry(key);
        undo.push((key, if let Entry::Occupied(it) = &entry { Some(*it.get()) } else { None }));
        entry.or_default()
    }

    /// Records that reproduce this state, for a rewrite.
    pub(super) fn records(&self) -> impl Iterator<Item = JournalRecord> {
        let incarnation =
            (self.incarnation > 0).then_some(JournalRecord::Incarnation(self.incarnation));
        let partitions = self.partitions.iter().flat_map(|(key, durable)| durable.records(*key));
        incarnation.into_iter().chain(partitions)
    }

    /// Bytes that [`State::records`] take at most, for deciding about a rewrite.
    pub(super) fn live_size(&self) -> u64 {
        const PER_PARTITION: u64 = 37 + 29 + 29 + 29;
        9 + self.partitions.len() as u64 * PER_PARTITION
    }
}

/// The ballot that no replica ever led.
impl Ballot {
    /// Before the first ballot.
    pub const ZERO: Self = Self { round: 0, node: 0 };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(partition: u32) -> PartitionKey {
        PartitionKey { topic: [1; 16], partition }
    }

    fn promise(promised: u32, accepted: u32) -> JournalRecord {
        let ballot = |round| Ballot { round, node: 1 };
        let promise = PersistedPromise { promised: ballot(promised), accepted: ballot(accepted) };
        JournalRecord::Promise { key: key(0), promise }
    }

    #[test]
    fn group_that_lowers_a_promise_is_rejected_atomically() {
        let mut state = State::default();
        state.apply(&[JournalRecord::Incarnation(1), promise(3, 2)]).expect("no regression");
        let before = state.clone();
        let mark = JournalRecord::Mark { key: key(1), durable_end: 9 };
        let forget = JournalRecord::Forget { key: key(2) };
        for wrong in [promise(2, 2), promise(3, 1), promise(3, 4), JournalRecord::Incarnation(1)] {
            assert_eq!(state.apply(&[mark, promise(5, 5), forget, wrong]), Err(Regression(wrong)));
            assert_eq!(state, before);
        }
        state.apply(&[promise(3, 3), promise(4, 3)]).expect("no regression");
        state
            .apply(&[JournalRecord::Forget { key: key(0) }, promise(1, 0)])
            .expect("forgetting resets the promise");
    }

    #[test]
    fn replaying_a_states_records_reproduces_it() {
        let mut state = State::default();
        let records = [
            JournalRecord::Incarnation(7),
            promise(3, 2),
            JournalRecord::Mark { key: key(0), durable_end: 10 },
            JournalRecord::Start { key: key(0), offset: 4 },
            JournalRecord::Decided { key: key(0), end: 8 },
            JournalRecord::Start { key: key(1), offset: 5 },
            JournalRecord::Mark { key: key(2), durable_end: 0 },
            JournalRecord::Forget { key: key(1) },
        ];
        state.apply(&records).expect("no regression");
        let mut copy = State::default();
        let records: Vec<_> = state.records().collect();
        copy.apply(&records).expect("no regression");
        assert_eq!(copy, state);
        let size: usize = records.iter().map(JournalRecord::encoded_size).sum();
        assert!(size as u64 <= state.live_size());
    }
}
