//! Partitioning of records without an explicit partition.

use std::collections::BTreeMap;
use std::sync::Arc;

pub use synod_wire::partition_for_key;

use crate::backoff::random_below;
use crate::cluster::Topic;

/// The sticky partitioner for records without a key. It switches partitions after about one batch,
/// which gives fewer and fuller batches than round-robin, and an even distribution over time.
#[derive(Debug)]
pub(super) struct Sticky {
    switch_after: usize,
    topics: BTreeMap<Arc<str>, Choice>,
}

#[derive(Debug)]
struct Choice {
    /// The topic's metadata at the time of the choice, which is checked again if it changes.
    topic: Arc<Topic>,
    partition: i32,
    size: usize,
}

impl Sticky {
    /// Creates a partitioner that switches partitions after `switch_after` bytes.
    pub(super) fn new(switch_after: usize) -> Self {
        Self { switch_after, topics: BTreeMap::new() }
    }

    /// The partition for a record of this size; one with a leader if there is any. `None` for a
    /// topic without partitions.
    pub(super) fn choose(&mut self, topic: &Arc<Topic>, size: usize) -> Option<i32> {
        let choice = self.topics.get_mut(&topic.name);
        if let Some(choice) = choice
            && choice.size < self.switch_after
            && (Arc::ptr_eq(&choice.topic, topic) || has_leader(topic, choice.partition))
        {
            choice.size += size;
            return Some(choice.partition);
        }
        let previous = self.topics.get(&topic.name).map(|choice| choice.partition);
        let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
        let mut others = led.clone().filter(|partition| Some(partition.index) != previous);
        let partition = match others.clone().count() {
            0 => led.chain(&topic.partitions).next()?.index,
            count => others.nth(random_below(count))?.index,
        };
        let choice = Choice { topic: topic.clone(), partition, size };
        self.topics.insert(topic.name.clone(), choice);
        Some(partition)
    }
}

fn has_leader(topic: &Topic, partition: i32) -> bool {
    topic.partition(partition).is_some_and(|partition| partition.leader.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Partition;

    /// A topic with `count` partitions, of which those in `led` have a leader.
    fn topic(led: &[i32], count: i32) -> Arc<Topic> {
        let partition = |index| Partition {
            index,
            leader: led.contains(&index).then_some(1),
            leader_epoch: 0,
            replicas: vec![1],
            in_sync: vec![1],
            offline: Vec::new(),
            error: synod_wire::ErrorCode::NONE,
        };
        let partitions = (0..count).map(partition).collect();
        let id = synod_wire::Uuid::ZERO;
        Arc::new(Topic { name: "t".into(), id, is_internal: false, partitions })
    }

    #[test]
    fn sticky_switches_after_each_batch_and_uses_all_partitions() {
        let topic = topic(&[0, 1, 2, 3], 4);
        let mut sticky = Sticky::new(100);
        let mut seen = std::collections::BTreeSet::new();
        let mut previous = None;
        for _ in 0..200 {
            let partition = sticky.choose(&topic, 50).unwrap();
            assert_ne!(Some(partition), previous, "moves on after its share");
            assert_eq!(sticky.choose(&topic, 50), Some(partition), "stays before");
            seen.insert(partition);
            previous = Some(partition);
        }
        assert_eq!(seen.len(), 4);
    }

    #[test]
    fn sticky_leaves_a_partition_that_lost_its_leader() {
        let mut sticky = Sticky::new(1000);
        assert_eq!(sticky.choose(&topic(&[], 0), 1), None);
        assert_eq!(sticky.choose(&topic(&[1], 3), 1), Some(1));
        assert_eq!(sticky.choose(&topic(&[1, 2], 3), 1), Some(1), "no reason to move");
        assert_eq!(sticky.choose(&topic(&[2], 3), 1), Some(2));
        assert_eq!(sticky.choose(&topic(&[2], 3), 2000), Some(2));
        assert_eq!(sticky.choose(&topic(&[2], 3), 1), Some(2), "the only one there is");
        assert!(sticky.choose(&topic(&[], 3), 1).is_some(), "waits for a leader somewhere");
    }
}
