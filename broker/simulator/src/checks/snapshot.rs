//! The replica state that the invariants check after a turn. Most turns change one replica or none,
//! and the others need no second check.

use synod_log::key::PartitionKey;
use synod_paxos::{Ballot, ReplicaSet, Role};
use synod_replica::partition::Partition;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Snapshot {
    pub(crate) key: PartitionKey,
    pub(crate) role: Role,
    pub(crate) ballot: Ballot,
    pub(crate) promised: Ballot,
    pub(crate) start: u64,
    /// Includes a faulty tail, which a repair may bring back.
    pub(crate) end: u64,
    pub(crate) decided_end: u64,
    pub(crate) mark: u64,
    /// The round and the last stable offset, if it serves as the leader.
    pub(crate) served: Option<(u32, u64)>,
}

impl Snapshot {
    fn of(partition: &Partition) -> Snapshot {
        let (log, view) = (partition.log(), partition.view());
        Snapshot {
            key: partition.key(),
            role: partition.role(),
            ballot: partition.ballot(),
            promised: partition.replica().promised(),
            start: log.start(),
            end: log.faulty().map_or(log.end(), |faulty| faulty.end),
            decided_end: partition.decided_end(),
            mark: partition.mark(),
            served: view.leading_round().map(|round| (round, view.last_stable_offset())),
        }
    }
}

/// The last snapshot and replica set of each replica of a process, in the order of its shard.
#[derive(Debug, Default)]
pub(crate) struct Snapshots(Vec<Option<(Snapshot, Option<ReplicaSet>)>>);

impl Snapshots {
    /// The snapshots that differ from the last ones.
    pub(crate) fn update<'a>(
        &mut self,
        replicas: impl Iterator<Item = &'a Partition>,
    ) -> Vec<Snapshot> {
        let (mut changed, mut count) = (Vec::new(), 0);
        replicas.for_each(|partition| {
            let (snapshot, set) = (Snapshot::of(partition), partition.replica().replica_set());
            if count == self.0.len() {
                self.0.push(None);
            }
            let last = &mut self.0[count];
            if last.as_ref().is_none_or(|it| it.0 != snapshot || it.1.as_ref() != set) {
                *last = Some((snapshot, set.cloned()));
                changed.push(snapshot);
            }
            count += 1;
        });
        self.0.truncate(count);
        changed
    }

    /// Has a replica checked after the next turn, whether or not it changes.
    pub(crate) fn forget(&mut self, key: PartitionKey) {
        self.0.iter_mut().for_each(|last| drop(last.take_if(|it| it.0.key == key)));
    }
}
