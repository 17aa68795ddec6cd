//! A group's offsets by partition.
//!
//! The state is copied for each proposal, so a change copies its path through the tree. Adjacent
//! partitions share a leaf, which holds their offsets in place: a commit of many then copies few
//! paths, and allocates nothing for each.

use rpds::RedBlackTreeMapSync as Map;
use synod_wire::Str;

use super::record::{CommittedOffset, TopicPartition};

/// A leaf has the partitions of a topic whose numbers differ only in these low bits.
const LEAF_BITS: u32 = 4;

/// Sorted by partition, and never empty.
type Leaf = Vec<(TopicPartition, CommittedOffset)>;

/// Ordered by topic and partition. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OffsetMap(Map<Str, Map<i32, Leaf>>);

impl OffsetMap {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn get(&self, at: &TopicPartition) -> Option<&CommittedOffset> {
        self.entry(at).map(|(_, offset)| offset)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        self.0.values().flat_map(Map::values).flatten().map(|(at, offset)| (at, offset))
    }

    pub(super) fn contains_key(&self, at: &TopicPartition) -> bool {
        self.get(at).is_some()
    }

    pub(super) fn entry(&self, at: &TopicPartition) -> Option<(&TopicPartition, &CommittedOffset)> {
        let leaf = self.0.get(&at.topic)?.get(&leaf_key(at))?;
        let (key, offset) = &leaf[place(leaf, at).ok()?];
        Some((key, offset))
    }

    /// Inserts or removes an offset, and returns the previous one.
    pub(super) fn set(
        &mut self,
        at: &TopicPartition,
        offset: Option<CommittedOffset>,
    ) -> Option<CommittedOffset> {
        match offset {
            Some(offset) => self.insert(at, offset),
            None => self.remove(at),
        }
    }

    fn insert(&mut self, at: &TopicPartition, offset: CommittedOffset) -> Option<CommittedOffset> {
        let Some(leaves) = self.0.get_mut(&at.topic) else {
            self.0.insert_mut(at.topic.clone(), Map::default());
            return self.insert(at, offset);
        };
        let Some(leaf) = leaves.get_mut(&leaf_key(at)) else {
            leaves.insert_mut(leaf_key(at), vec![(at.clone(), offset)]);
            return None;
        };
        match place(leaf, at) {
            Ok(index) => Some(std::mem::replace(&mut leaf[index].1, offset)),
            Err(index) => {
                // Spare capacity would exceed what the memory budget counts for an offset.
                leaf.reserve_exact(1);
                leaf.insert(index, (at.clone(), offset));
                None
            }
        }
    }

    fn remove(&mut self, at: &TopicPartition) -> Option<CommittedOffset> {
        let leaves = self.0.get_mut(&at.topic)?;
        let leaf = leaves.get_mut(&leaf_key(at))?;
        let (_, old) = leaf.remove(place(leaf, at).ok()?);
        if leaf.is_empty() {
            leaves.remove_mut(&leaf_key(at));
        }
        if leaves.is_empty() {
            self.0.remove_mut(&at.topic);
        }
        Some(old)
    }
}

fn leaf_key(at: &TopicPartition) -> i32 {
    at.partition >> LEAF_BITS
}

fn place(leaf: &Leaf, at: &TopicPartition) -> Result<usize, usize> {
    // A group usually has all partitions, and each step of a search would miss the CPU's cache.
    let usual = at.partition.rem_euclid(1 << LEAF_BITS) as usize;
    match leaf.get(usual) {
        Some((key, _)) if key.partition == at.partition => Ok(usual),
        _ => leaf.binary_search_by_key(&at.partition, |(key, _)| key.partition),
    }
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
            let new = CommittedOffset { offset, ..CommittedOffset::default() };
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
