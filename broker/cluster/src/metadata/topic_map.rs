//! A map by topic id whose copies are cheap to make, to change and to compare.

use std::sync::Arc;

use super::TopicId;

/// Bits of an id that choose a child of a branch.
const BRANCH_BITS: u32 = 2;
const BRANCH_SIZE: usize = 1 << BRANCH_BITS;

/// Most entries in a leaf.
const LEAF_SIZE: usize = 8;

/// Values in the order of their ids, in a trie. Copies share the nodes that neither has changed, so
/// [`TopicMap::changes_since`] can skip them, which it could not with a balanced tree. Ids are
/// random, so the trie is shallow. Nodes are small, because a change copies those on its path.
#[derive(Clone, Debug)]
pub struct TopicMap<T>(Option<Arc<Node<T>>>);

#[derive(Clone, Debug)]
enum Node<T> {
    /// Sorted by id.
    Leaf(Vec<(TopicId, Arc<T>)>),
    Branch([TopicMap<T>; BRANCH_SIZE]),
}

impl<T> Default for TopicMap<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Clone + PartialEq> PartialEq for TopicMap<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Clone + Eq> Eq for TopicMap<T> {}

impl<T: Clone> TopicMap<T> {
    pub fn get(&self, id: TopicId) -> Option<&Arc<T>> {
        let (mut map, mut depth) = (self, 0);
        loop {
            match map.0.as_deref()? {
                Node::Leaf(entries) => return entries.iter().find(|it| it.0 == id).map(|it| &it.1),
                Node::Branch(children) => (map, depth) = (&children[child(id, depth)], depth + 1),
            }
        }
    }

    pub fn contains(&self, id: TopicId) -> bool {
        self.get(id).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = (TopicId, &Arc<T>)> + Clone {
        self.unshared_entries(None)
    }

    pub fn values(&self) -> impl Iterator<Item = &Arc<T>> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// The value counts as changed from now on.
    pub fn edit(&mut self, id: TopicId) -> Option<&mut T> {
        self.get(id)?;
        let entry = self.leaf_mut(id, 0).iter_mut().find(|it| it.0 == id);
        entry.map(|it| Arc::make_mut(&mut it.1))
    }

    /// Edits each value that `picks` is true of, in one pass.
    pub fn edit_each(&mut self, picks: &impl Fn(&T) -> bool, edit: &impl Fn(&mut T)) {
        match self.0.as_mut().map(Arc::make_mut) {
            Some(Node::Leaf(entries)) => {
                let picked = entries.iter_mut().filter(|it| picks(&it.1));
                picked.for_each(|it| edit(Arc::make_mut(&mut it.1)));
            }
            Some(Node::Branch(children)) => {
                children.iter_mut().for_each(|it| it.edit_each(picks, edit));
            }
            None => {}
        }
    }

    pub fn insert(&mut self, id: TopicId, value: T) {
        let entries = self.leaf_mut(id, 0);
        match entries.binary_search_by_key(&id, |it| it.0) {
            Ok(at) => entries[at].1 = Arc::new(value),
            Err(at) => entries.insert(at, (id, Arc::new(value))),
        }
    }

    pub fn remove(&mut self, id: TopicId) -> Option<Arc<T>> {
        let value = self.get(id)?.clone();
        self.remove_at(id, 0);
        Some(value)
    }

    /// The values that `other` does not share: it has none for their ids, or another one.
    pub fn changes_since<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Arc<T>> {
        let entries = self.unshared_entries(other.0.as_ref());
        entries.filter(|(id, value)| !is_shared(value, other.get(*id))).map(|(_, value)| value)
    }

    /// The entries of the leaves that the trie with the root `other` does not share.
    fn unshared_entries<'a>(
        &'a self,
        other: Option<&'a Arc<Node<T>>>,
    ) -> impl Iterator<Item = (TopicId, &'a Arc<T>)> + Clone {
        let mut stack = vec![(self, other)];
        let leaves = std::iter::from_fn(move || {
            loop {
                let (map, other) = stack.pop()?;
                match map.0.as_ref().filter(|node| !is_shared(node, other)).map(|node| &**node) {
                    Some(Node::Leaf(entries)) => return Some(entries),
                    Some(Node::Branch(children)) => {
                        let pair = |at: usize| match other.map(|node| &**node) {
                            Some(Node::Branch(others)) => (&children[at], others[at].0.as_ref()),
                            _ => (&children[at], None),
                        };
                        stack.extend((0..BRANCH_SIZE).rev().map(pair));
                    }
                    None => {}
                }
            }
        });
        leaves.flat_map(|entries| entries.iter().map(|(id, value)| (*id, value)))
    }

    /// The leaf for an id, copied if it is shared, with space for one more entry.
    fn leaf_mut(&mut self, id: TopicId, depth: u32) -> &mut Vec<(TopicId, Arc<T>)> {
        let node = Arc::make_mut(self.0.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new()))));
        if let Node::Leaf(entries) = node
            && entries.len() == LEAF_SIZE
        {
            let mut children: [Self; BRANCH_SIZE] = Default::default();
            for (id, value) in entries.drain(..) {
                children[child(id, depth)].leaf_mut(id, depth + 1).push((id, value));
            }
            *node = Node::Branch(children);
        }
        match node {
            Node::Leaf(entries) => entries,
            Node::Branch(children) => children[child(id, depth)].leaf_mut(id, depth + 1),
        }
    }

    /// Removes an entry, and the nodes that this leaves empty.
    fn remove_at(&mut self, id: TopicId, depth: u32) {
        self.0.take_if(|node| match Arc::make_mut(node) {
            Node::Leaf(entries) => {
                entries.retain(|it| it.0 != id);
                entries.is_empty()
            }
            Node::Branch(children) => {
                children[child(id, depth)].remove_at(id, depth + 1);
                children.iter().all(|it| it.0.is_none())
            }
        });
    }
}

/// The child of a branch at this depth that holds an id.
fn child(id: TopicId, depth: u32) -> usize {
    let rest = u128::from_be_bytes(id.bytes()) << (depth * BRANCH_BITS);
    (rest >> (u128::BITS - BRANCH_BITS)) as usize
}

fn is_shared<T>(one: &Arc<T>, other: Option<&Arc<T>>) -> bool {
    other.is_some_and(|other| Arc::ptr_eq(one, other))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use synod_log::random::Random;

    use super::*;

    #[test]
    fn copies_are_independent_and_report_exactly_their_changes() {
        let mut random = Random::new(1);
        let (mut map, mut model) = (TopicMap::default(), BTreeMap::new());
        let mut values = 0..;
        for _ in 0..1000 {
            let (old, old_model) = (map.clone(), model.clone());
            for value in values.by_ref().take(random.index(4)) {
                let mut bytes = [random.below(4) as u8; 16];
                // Long common prefixes, so that leaves are split down to the last bits.
                bytes[15] = random.below(40) as u8;
                let id = TopicId::from_bytes(bytes);
                if random.chance(40) {
                    assert_eq!(map.remove(id).map(|it| *it), model.remove(&id));
                } else {
                    match map.edit(id) {
                        Some(known) => *known = value,
                        None => map.insert(id, value),
                    }
                    model.insert(id, value);
                }
            }
            if random.chance(10) {
                let picks = |value: &i32| value % 3 == 0;
                map.edit_each(&picks, &|value| *value = -*value - 1);
                model.values_mut().filter(|it| picks(it)).for_each(|it| *it = -*it - 1);
            }
            for (one, one_model, other, other_model) in
                [(&map, &model, &old, &old_model), (&old, &old_model, &map, &model)]
            {
                assert!(one.iter().map(|(id, it)| (id, **it)).eq(one_model.clone()));
                assert!(one_model.iter().all(|(id, it)| one.get(*id).map(|it| &**it) == Some(it)));
                assert_eq!(one == other, one_model == other_model);
                let changed = one_model.iter().filter(|(id, it)| other_model.get(id) != Some(it));
                assert!(one.changes_since(other).map(|it| &**it).eq(changed.map(|(_, it)| it)));
            }
        }
        model.keys().for_each(|id| drop(map.remove(*id)));
        assert!(map.0.is_none(), "no empty node remains");
    }
}
