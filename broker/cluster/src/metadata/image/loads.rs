//! How many replicas each broker has, kept current so that placing a partition scans no others.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{BrokerId, MetadataImage, PartitionImage, TopicImage};

/// The replicas of one broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub replica_count: u64,
    /// Partitions that it is the preferred leader of.
    pub leader_count: u64,
}

/// The loads of all brokers that have replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Loads {
    brokers: Arc<BTreeMap<BrokerId, Load>>,
    partition_count: usize,
    /// Partitions of soft-deleted topics, which the other fields leave out.
    deleted_count: usize,
}

impl Loads {
    pub(super) fn add(&mut self, partition: &PartitionImage) {
        self.partition_count += 1;
        self.count(&partition.replicas, 1);
    }

    pub(super) fn add_topic(&mut self, topic: &TopicImage) {
        match topic.is_deleted() {
            true => self.deleted_count += topic.partitions.len(),
            false => topic.partitions.iter().for_each(|it| self.add(it)),
        }
    }

    pub(super) fn remove_topic(&mut self, topic: &TopicImage) {
        if topic.is_deleted() {
            self.deleted_count -= topic.partitions.len();
        } else {
            self.partition_count -= topic.partitions.len();
            topic.partitions.iter().for_each(|it| self.count(&it.replicas, -1));
        }
    }

    /// A partition's replicas may have changed.
    pub(super) fn replace(&mut self, old: &[BrokerId], new: &[BrokerId]) {
        if old != new {
            self.count(old, -1);
            self.count(new, 1);
        }
    }

    fn count(&mut self, replicas: &[BrokerId], step: i64) {
        let brokers = Arc::make_mut(&mut self.brokers);
        for (index, broker) in replicas.iter().enumerate() {
            let load = brokers.entry(*broker).or_default();
            load.replica_count = load.replica_count.wrapping_add_signed(step);
            if index == 0 {
                load.leader_count = load.leader_count.wrapping_add_signed(step);
            }
            if load.replica_count == 0 {
                brokers.remove(broker);
            }
        }
    }
}

impl MetadataImage {
    /// How many partitions all topics have together.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.loads.partition_count
    }

    /// The same, with those of soft-deleted topics.
    #[must_use]
    pub fn stored_partition_count(&self) -> usize {
        self.loads.partition_count + self.loads.deleted_count
    }

    /// How many replicas a broker has.
    #[must_use]
    pub fn load(&self, broker: BrokerId) -> Load {
        self.loads.brokers.get(&broker).copied().unwrap_or_default()
    }

    /// The loads as counted from the partitions.
    pub(super) fn count_loads(&self) -> Loads {
        let mut loads = Loads::default();
        self.topics.values().for_each(|topic| loads.add_topic(topic));
        loads
    }
}
