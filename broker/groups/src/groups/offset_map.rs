//! A group's offsets by partition.
//!
//! The state is copied for each proposal, so a change copies its path through the tree. Adjacent
//! partitions share a leaf: a commit of many then copies few paths, and lookups compare few names.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync as Map;

use super::record::{CommittedOffset, TopicPartition};

/// A leaf has the partitions of a topic whose numbers differ only in these low bits.
const LEAF_BITS: u32 = 5;

/// Sorted by partition, and never empty.
type Leaf = Vec<(TopicPartition, Arc<CommittedOffset>)>;

/// Ordered by topic and partition. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OffsetMap(Map<TopicPartition, Leaf>);

impl OffsetMap {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn get(&self, at: &TopicPartition) -> Option<&Arc<CommittedOffset>> {
        self.entry(at).map(|(_, offset)| offset)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &Arc<CommittedOffset>)> {
        self.0.values().flatten().map(|(at, offset)| (at, offset))
    }

    pub(super) fn contains_key(&self, at: &TopicPartition) -> bool {
        self.get(at).is_some()
    }

    pub(super) fn entry(
        &self,
        at: &TopicPartition,
    ) -> Option<(&TopicPartition, &Arc<CommittedOffset>)> {
        let leaf = self.0.get(&leaf_key(at))?;
        let (key, offset) = &leaf[place(leaf, at).ok()?];
        Some((key, offset))
    }

    /// Inserts or removes an offset, and returns the previous one.
    pub(super) fn set(
        &mut self,
        at: &TopicPartition,
        offset: Option<Arc<CommittedOffset>>,
    ) -> Option<Arc<CommittedOffset>> {
        let key = leaf_key(at);
        let Some(leaf) = self.0.get_mut(&key) else {
            self.0.insert_mut(key, vec![(at.clone(), offset?)]);
            return None;
        };
        match (place(leaf, at), offset) {
            (Ok(index), Some(offset)) => Some(std::mem::replace(&mut leaf[index].1, offset)),
            (Ok(index), None) => {
                let (_, old) = leaf.remove(index);
                if leaf.is_empty() {
                    self.0.remove_mut(&key);
                }
                Some(old)
            }
            (Err(index), offset) => {
                leaf.insert(index, (at.clone(), offset?));
                None
            }
        }
    }
}

fn leaf_key(at: &TopicPartition) -> TopicPartition {
    TopicPartition { topic: at.topic.clone(), partition: at.partition >> LEAF_BITS }
}

fn place(leaf: &Leaf, at: &TopicPartition) -> Result<usize, usize> {
    leaf.binary_search_by_key(&at.partition, |(key, _)| key.partition)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use synod_log::random::Random;

    use super::*;

    #[test]
    fn behaves_as_an_ordered_map_and_leaves_its_copies_unchanged() {
        let mut random = Random::new(1);
        let mut map = OffsetMap::default();
        let mut model = BTreeMap::new();
        for offset in 0..3000 {
            let topic = random.pick(&["a", "ab", "b"]).into();
            let at = TopicPartition { topic, partition: random.below(140) as i32 - 40 };
            let new = Arc::new(CommittedOffset { offset, ..CommittedOffset::default() });
            let new = random.chance(if offset < 1000 { 70 } else { 5 }).then_some(new);
            let copy = map.clone();
            let old = match new.clone() {
                Some(new) => model.insert(at.clone(), new),
                None => model.remove(&at),
            };
            assert_eq!(map.set(&at, new.clone()), old);
            assert_eq!((map.get(&at), copy.get(&at)), (new.as_ref(), old.as_ref()));
            assert!(map.iter().eq(model.iter()));
        }
        model.keys().for_each(|at| drop(map.set(at, None)));
        assert!(map.is_empty());
    }
}
