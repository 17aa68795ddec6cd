//! S15: what brokers serve from memory equals the result of replaying a log.
//!
//! The metadata image of every broker equals the replay of the decided metadata log, up to that
//! broker's offset; at the end the producers that a replica knows equal the replay of its log.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_log::key::PartitionKey;
use synod_paxos::{Ballot, NodeId};
use synod_wire::batch::Batches;

use crate::checks::assignments::Chosen;
use crate::checks::violation::{Checked, Violation, demand};
use synod_cluster::metadata::{LEVEL, MetadataImage, MetadataRecord};
use synod_cluster::state_log::{StateError, StateMachine};
use synod_replica::metadata_quorum::decode;

pub(crate) const NAME: &str = "S15 state matches its log";

/// The metadata as it was after each decided batch.
#[derive(Debug, Default)]
pub(crate) struct ExpectedState {
    newest: MetadataImage,
    images: BTreeMap<u64, MetadataImage>,
    deleted: BTreeSet<[u8; 16]>,
    /// Replicas whose data may go, since others are there instead, and by which record.
    released: BTreeMap<(NodeId, PartitionKey), u64>,
    /// How many rounds of each partition its reassignments, deletions and restores took.
    steps: BTreeMap<PartitionKey, u32>,
    /// Where the snapshot begins that the log is in the middle of.
    begun: Option<u64>,
    /// Where whole snapshots begin.
    snapshots: BTreeSet<u64>,
    /// Up to where the log is decided at least, if that could not be read.
    unseen_end: u64,
    pub(crate) undeleted_count: usize,
    pub(crate) chosen: Chosen,
}

impl ExpectedState {
    /// First offset that was not applied.
    pub(crate) fn end(&self) -> u64 {
        self.newest.end()
    }

    /// Applies batches of which some may be known. Returns the leaders that they assign.
    pub(crate) fn decided(
        &mut self,
        batches: &Bytes,
    ) -> Result<Vec<(PartitionKey, Ballot)>, Violation> {
        let failed = |error: StateError| Violation::new(NAME, error.to_string());
        let mut news = false;
        for batch in Batches::new(batches.clone()) {
            let batch = batch.map_err(|error| failed(error.into()))?;
            let (base, records) = decode(&batch).map_err(failed)?;
            if base < self.newest.end() {
                continue;
            }
            for (offset, record) in (base..).zip(&records) {
                let record = MetadataImage::decode(record).map_err(failed)?;
                self.count_inherited_rounds(&record);
                let before = self.hosts_of(&record);
                StateMachine::apply(&mut self.newest, offset, &record).map_err(failed)?;
                self.chosen.apply(&record, &self.newest);
                let after = self.hosts_of(&record);
                self.released.extend(before.difference(&after).map(|it| (*it, offset)));
                match record {
                    MetadataRecord::ReplicasChanged { topic, partition, .. } => {
                        *self.steps.entry(topic.partition(partition)).or_default() += 1;
                    }
                    MetadataRecord::TopicSoftDeleted { topic, .. }
                    | MetadataRecord::TopicUndeleted { topic } => {
                        self.undeleted_count +=
                            usize::from(self.newest.topic_by_id(topic).is_some());
                        for (key, _) in
                            self.newest.partitions().filter(|it| it.0.topic == topic.bytes())
                        {
                            *self.steps.entry(key).or_default() += 1;
                        }
                    }
                    MetadataRecord::TopicDeleted { topic } => {
                        self.deleted.insert(topic.bytes());
                    }
                    MetadataRecord::SnapshotBegun { .. } => self.begun = Some(offset),
                    MetadataRecord::SnapshotEnded => self.snapshots.extend(self.begun.take()),
                    _ => {}
                }
            }
            self.chosen.check(&self.newest)?;
            news = true;
            self.images.insert(self.newest.end(), self.newest.clone());
        }
        Ok(if news { self.assignments() } else { Vec::new() })
    }

    /// Counts the rounds that a record skips because a deleted topic of the same name used them.
    fn count_inherited_rounds(&mut self, record: &MetadataRecord) {
        let (MetadataRecord::PartitionCreated { topic, .. }
        | MetadataRecord::TopicUndeleted { topic }) = record
        else {
            return;
        };
        let Some(known) = self.newest.stored_topic(*topic) else { return };
        let first_round = self.newest.first_round(&known.name);
        if let MetadataRecord::PartitionCreated { partition, .. } = record {
            self.steps.insert(topic.partition(*partition), first_round - 1);
            return;
        }
        for (index, partition) in (0..).zip(&known.partitions) {
            let skipped = first_round.saturating_sub(partition.round);
            *self.steps.entry(topic.partition(index)).or_default() += skipped;
        }
    }

    /// Who has the data of the partition whose replicas a record changes.
    fn hosts_of(&self, record: &MetadataRecord) -> BTreeSet<(NodeId, PartitionKey)> {
        let (MetadataRecord::ReplicasChanged { topic, partition, .. }
        | MetadataRecord::ReplicasSettled { topic, partition }) = record
        else {
            return BTreeSet::new();
        };
        let hosts = self.newest.partition(*topic, *partition).into_iter().flat_map(|it| it.hosts());
        hosts.map(|host| (NodeId(host.0), topic.partition(*partition))).collect()
    }

    /// A replica begins with nothing. Returns whether its data may be gone by decision. That ends
    /// if the metadata by which it is back, up to `back_at`, has its last release.
    pub(crate) fn restarts(&mut self, replica: (NodeId, PartitionKey), back_at: u64) -> bool {
        let released_at = self.released.get(&replica).copied();
        if released_at.is_some_and(|offset| offset < back_at) {
            self.released.remove(&replica);
        }
        released_at.is_some()
    }

    /// How many rounds of a partition its replicas' changes took.
    pub(crate) fn step_count(&self, key: PartitionKey) -> u32 {
        self.steps.get(&key).copied().unwrap_or_default()
    }

    pub(crate) fn is_released(&self, node: NodeId, key: PartitionKey) -> bool {
        self.released.contains_key(&(node, key))
    }

    fn assignments(&self) -> Vec<(PartitionKey, Ballot)> {
        let mut all = Vec::new();
        for topic in self.newest.stored_topics() {
            for (partition, entry) in (0u32..).zip(&topic.partitions) {
                let key = topic.id.partition(partition);
                all.push((key, Ballot::new(entry.round, NodeId(entry.leader.0))));
            }
        }
        all
    }

    /// The topics that were deleted since anybody asked.
    pub(crate) fn take_deleted(&mut self) -> BTreeSet<[u8; 16]> {
        std::mem::take(&mut self.deleted)
    }

    /// The log is decided up to `end`, on a broker where it cannot be read.
    pub(crate) fn note_unseen(&mut self, end: u64) {
        self.unseen_end = self.unseen_end.max(end);
    }

    /// Something is written or sent that the version before may not know.
    pub(crate) fn check_version(&self, is_new: bool, what: &impl std::fmt::Debug) -> Checked {
        let may_be_raised = self.newest.version() >= LEVEL || self.end() < self.unseen_end;
        demand("nothing new before its version", !is_new || may_be_raised, || format!("{what:?}"))
    }

    /// A broker's log begins here.
    pub(crate) fn check_start(&self, who: impl std::fmt::Display, start: u64) -> Checked {
        demand(NAME, start == 0 || self.snapshots.contains(&start), || {
            format!("the log of {who} begins at {start}, where no whole snapshot does")
        })
    }

    /// A broker publishes this image.
    pub(crate) fn check(&self, who: impl std::fmt::Display, image: &MetadataImage) -> Checked {
        if image.end() == 0 {
            return Ok(());
        }
        let expected = self.images.get(&image.end());
        demand(NAME, expected == Some(image), || {
            format!("{who} holds {image:?}, the log says {expected:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::clients::key_of;

    #[test]
    fn removed_replica_may_start_empty_until_metadata_after_its_removal_adds_it_again() {
        let replica = (NodeId(1), key_of(0));
        let mut state = ExpectedState::default();
        state.released.insert(replica, 10);
        assert!(state.restarts(replica, 0), "it is still faulty");
        assert!(state.restarts(replica, 10), "its broker has not seen the removal");
        assert!(state.restarts(replica, 11), "it is added again");
        assert!(!state.restarts(replica, 11));
    }

    #[test]
    fn decided_metadata_that_cannot_be_read_may_have_raised_the_version() {
        let mut state = ExpectedState::default();
        assert!(state.check_version(true, &"a new message").is_err());
        state.note_unseen(1);
        assert_eq!(state.check_version(true, &"a new message"), Ok(()));
    }
}
