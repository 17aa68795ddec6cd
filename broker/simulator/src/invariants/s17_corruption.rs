//! S17: corruption never spreads, and a replica that lost data never promises as if it had not
//! accepted that data. An intact replica does not report itself as faulty. Truncated data does not
//! reappear after a restart.

use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;
use synod_paxos::{Ballot, Durable, NodeId};

use crate::checks::violation::{Checked, demand};
use crate::faults::corruption::Target;

pub(crate) const NAME: &str = "S17 faulty never denies";
const NAME_INTACT: &str = "S17 intact is not faulty";
const NAME_CUT: &str = "S17 cut stays cut";

#[derive(Clone, Copy, Debug)]
struct CorruptRange {
    /// First corrupt offset.
    from: u64,
    /// The durability mark when the corruption happened, less what was overruled since.
    mark: u64,
    accepted: Ballot,
}

/// What was corrupted on whose disk, and when.
#[derive(Debug, Default)]
pub(crate) struct Corruption {
    corrupted: BTreeMap<(NodeId, PartitionKey), CorruptRange>,
    /// Where each replica's log ended when it was last looked at.
    ends: BTreeMap<(NodeId, PartitionKey), u64>,
    /// The end of the faulty tail that each replica has reported at its last startup.
    faulty_ends: BTreeMap<(NodeId, PartitionKey), Option<u64>>,
    /// Whose device refused a read that it could have answered.
    refused: BTreeSet<NodeId>,
    /// Replicas that stopped for want of space, perhaps between two steps of a cut.
    unfinished: BTreeSet<(NodeId, PartitionKey)>,
    /// The rarer faults that found something to corrupt.
    pub(crate) struck: Vec<Target>,
}

impl Corruption {
    pub(crate) fn note(
        &mut self,
        node: NodeId,
        key: PartitionKey,
        from: u64,
        mark: u64,
        accepted: Ballot,
    ) {
        let known = self.corrupted.get(&(node, key)).copied();
        let from = known.map_or(from, |known| known.from.min(from));
        self.corrupted.insert((node, key), CorruptRange { from, mark, accepted });
    }

    /// A replica's data was removed by decision.
    pub(crate) fn forget(&mut self, node: NodeId, key: PartitionKey) {
        self.corrupted.remove(&(node, key));
        self.unfinished.remove(&(node, key));
    }

    /// A broker has another disk, under another id.
    pub(crate) fn forget_all(&mut self, node: NodeId) {
        self.corrupted.retain(|it, _| it.0 != node);
    }

    pub(crate) fn is_corrupt(&self, node: NodeId, key: PartitionKey) -> bool {
        self.corrupted.contains_key(&(node, key))
    }

    /// Whether any replica of a broker is corrupt.
    pub(crate) fn has_struck(&self, node: NodeId) -> bool {
        self.corrupted.keys().any(|it| it.0 == node)
    }

    /// How many replicas of a partition are corrupt.
    pub(crate) fn count(&self, key: PartitionKey) -> usize {
        self.corrupted.keys().filter(|(_, other)| *other == key).count()
    }

    /// A replica's log ends at `end`. Nobody knows how much is written after a turn that failed.
    pub(crate) fn note_end(&mut self, node: NodeId, key: PartitionKey, end: u64, failed: bool) {
        // Nothing was cut there, so a repair also reveals the replica's own batches after it.
        if failed || self.faulty_ends.get(&(node, key)) != Some(&Some(end)) {
            self.faulty_ends.remove(&(node, key));
            self.ends.insert((node, key), if failed { u64::MAX } else { end });
        } else {
            self.ends.entry((node, key)).and_modify(|it| *it = end.max(*it)).or_insert(end);
        }
    }

    /// A replica's durability mark after a turn. One that cuts what it lost, or what stood on that,
    /// as a later leader's log tells it to, lowers the mark: then it owes only the rest.
    pub(crate) fn note_mark(
        &mut self,
        node: NodeId,
        key: PartitionKey,
        promised: Ballot,
        mark: u64,
    ) {
        let Some(corrupted) = self.corrupted.get_mut(&(node, key)) else { return };
        if promised > corrupted.accepted {
            corrupted.mark = corrupted.mark.min(mark);
        }
    }

    /// A read of a node's device fails although nothing is corrupt.
    pub(crate) fn note_refused(&mut self, node: NodeId) {
        self.refused.insert(node);
    }

    /// A replica stopped for want of space. If it was restarting its log, what its mark tells of is
    /// gone in part, and counts as faulty until a leader has it finish that.
    pub(crate) fn note_unfinished(&mut self, node: NodeId, key: PartitionKey) {
        self.unfinished.insert((node, key));
    }

    /// The replica starts with what it found.
    pub(crate) fn recovered(
        &mut self,
        node: NodeId,
        key: PartitionKey,
        durable: &Durable,
    ) -> Checked {
        self.faulty_ends.insert((node, key), durable.faulty_end);
        let end = self.ends.get(&(node, key)).copied().unwrap_or(0);
        demand(NAME_CUT, durable.log_end <= end, || {
            format!("{node} had {key} up to {end}, and comes back with {durable:?}")
        })?;
        let excused = self.is_corrupt(node, key)
            || self.refused.contains(&node)
            || self.unfinished.contains(&(node, key));
        demand(NAME_INTACT, durable.faulty_end.is_none() || excused, || {
            format!("{node} takes an intact {key} for corrupt: {durable:?}")
        })?;
        let Some(corrupted) = self.corrupted.get(&(node, key)) else { return Ok(()) };
        let same = durable.accepted_ballot == corrupted.accepted;
        let owned = durable.log_end >= corrupted.mark
            || durable.faulty_end.is_some_and(|end| end >= corrupted.mark);
        demand(NAME, !same || owned, || {
            format!("{node} denies what it held of {key}: {corrupted:?}, found {durable:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::clients::key_of;

    const NODE: NodeId = NodeId(1);
    const KEY: PartitionKey = key_of(0);

    #[test]
    fn corrupt_replica_need_not_claim_records_that_a_later_leader_truncated() {
        let accepted = Ballot::new(1, NODE);
        let found = Durable { accepted_ballot: accepted, log_end: 4, ..Durable::default() };
        let mut corruption = Corruption::default();
        corruption.note(NODE, KEY, 2, 10, accepted);
        // The log has grown again in the turn that truncated it.
        corruption.note_end(NODE, KEY, 12, false);
        corruption.note_mark(NODE, KEY, accepted, 4);
        assert_eq!(corruption.recovered(NODE, KEY, &found).unwrap_err().invariant, NAME);
        corruption.note_mark(NODE, KEY, Ballot::new(2, NodeId(2)), 4);
        assert_eq!(corruption.recovered(NODE, KEY, &found), Ok(()));
    }

    #[test]
    fn repair_may_reveal_a_batch_after_the_faulty_tail_unless_the_log_was_truncated() {
        for (end, is_allowed) in [(6, true), (2, false)] {
            let mut corruption = Corruption::default();
            corruption.note_refused(NODE);
            corruption.note_end(NODE, KEY, 7, false);
            let faulty = Durable { log_end: 2, faulty_end: Some(6), ..Durable::default() };
            corruption.recovered(NODE, KEY, &faulty).unwrap();
            corruption.note_end(NODE, KEY, end, false);
            let repaired = Durable { log_end: 7, ..Durable::default() };
            assert_eq!(corruption.recovered(NODE, KEY, &repaired).is_ok(), is_allowed);
        }
    }

    #[test]
    fn recovered_log_may_be_longer_only_after_a_failed_turn() {
        let found = Durable { log_end: 4, ..Durable::default() };
        for failed in [false, true] {
            let mut corruption = Corruption::default();
            corruption.note_end(NODE, KEY, 3, failed);
            assert_eq!(corruption.recovered(NODE, KEY, &found).is_ok(), failed);
        }
    }
}
