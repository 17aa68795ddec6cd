//! A map by topic id whose copies are cheap to make, to change and to compare.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::TopicId;

type Bucket<T> = BTreeMap<TopicId, Arc<T>>;

/// Values in the order of their ids, in one bucket for each first byte. Copies share the buckets
/// that neither has changed, so [`TopicMap::changes_since`] can skip them, which it could not with
/// a persistent tree. Ids are random, so a bucket holds about 1/256 of the topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMap<T>(Arc<BTreeMap<u8, Arc<Bucket<T>>>>);

impl<T> Default for TopicMap<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: Clone> TopicMap<T> {
    pub fn get(&self, id: TopicId) -> Option<&Arc<T>> {
        self.0.get(&id.bytes()[0])?.get(&id)
    }

    pub fn contains(&self, id: TopicId) -> bool {
        self.get(id).is_some()
    }

    pub fn iter(&self) -> impl Iterator<Item = (TopicId, &Arc<T>)> + Clone {
        self.0.values().flat_map(|bucket| bucket.iter().map(|(id, value)| (*id, value)))
    }

    pub fn values(&self) -> impl Iterator<Item = &Arc<T>> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// The value counts as changed from now on.
    pub fn edit(&mut self, id: TopicId) -> Option<&mut T> {
        self.get(id)?;
        self.bucket_mut(id).get_mut(&id).map(Arc::make_mut)
    }

    pub fn insert(&mut self, id: TopicId, value: T) {
        self.bucket_mut(id).insert(id, Arc::new(value));
    }

    pub fn remove(&mut self, id: TopicId) -> Option<Arc<T>> {
        self.get(id)?;
        let bucket = self.bucket_mut(id);
        let value = bucket.remove(&id);
        if bucket.is_empty() {
            Arc::make_mut(&mut self.0).remove(&id.bytes()[0]);
        }
        value
    }

    /// The values that `other` does not share: it has none for their ids, or another one.
    pub fn changes_since<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Arc<T>> {
        self.0.iter().flat_map(|(byte, bucket)| {
            let theirs = other.0.get(byte);
            let changed = (!is_shared(bucket, theirs)).then_some(&**bucket).into_iter().flatten();
            let changed =
                changed.filter(move |(id, it)| !is_shared(it, theirs.and_then(|all| all.get(id))));
            changed.map(|(_, value)| value)
        })
    }

    fn bucket_mut(&mut self, id: TopicId) -> &mut Bucket<T> {
        Arc::make_mut(Arc::make_mut(&mut self.0).entry(id.bytes()[0]).or_default())
    }
}

fn is_shared<T>(one: &Arc<T>, other: Option<&Arc<T>>) -> bool {
    other.is_some_and(|other| Arc::ptr_eq(one, other))
}

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;

    #[test]
    fn copies_are_independent_and_report_exactly_their_changes() {
        let mut random = Random::new(1);
        let (mut map, mut model) = (TopicMap::default(), BTreeMap::new());
        let mut values = 0..;
        for _ in 0..300 {
            let (old, old_model) = (map.clone(), model.clone());
            for value in values.by_ref().take(random.index(4)) {
                let mut bytes = [random.below(4) as u8; 16];
                bytes[1] = random.below(3) as u8;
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
            for (one, one_model, other, other_model) in
                [(&map, &model, &old, &old_model), (&old, &old_model, &map, &model)]
            {
                assert!(one.iter().map(|(id, it)| (id, **it)).eq(one_model.clone()));
                let changed = one_model.iter().filter(|(id, it)| other_model.get(id) != Some(it));
                assert!(one.changes_since(other).map(|it| &**it).eq(changed.map(|(_, it)| it)));
            }
        }
        model.keys().for_each(|id| drop(map.remove(*id)));
        assert_eq!(map, TopicMap::default(), "no empty bucket remains");
    }
}
