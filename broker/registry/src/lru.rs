//! A cache that drops what was used least recently.

use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct Lru<K, V, const CAPACITY: usize> {
    /// Each value with its weight and the number of its last use.
    values: BTreeMap<K, (V, usize, u64)>,
    uses: BTreeMap<u64, K>,
    use_count: u64,
    weight: usize,
}

impl<K, V, const CAPACITY: usize> Default for Lru<K, V, CAPACITY> {
    fn default() -> Self {
        Lru { values: BTreeMap::new(), uses: BTreeMap::new(), use_count: 0, weight: 0 }
    }
}

impl<K: Clone + Ord, V, const CAPACITY: usize> Lru<K, V, CAPACITY> {
    pub(crate) fn get(&mut self, key: &K) -> Option<&mut V> {
        let (value, _, last_use) = self.values.get_mut(key)?;
        if *last_use != self.use_count {
            self.use_count += 1;
            let key = self.uses.remove(&std::mem::replace(last_use, self.use_count))?;
            self.uses.insert(self.use_count, key);
        }
        Some(value)
    }

    /// The new value stays, even if it alone exceeds the capacity.
    pub(crate) fn insert(&mut self, key: K, value: V, weight: usize) {
        self.remove(&key);
        while self.weight + weight > CAPACITY
            && let Some((_, oldest)) = self.uses.pop_first()
        {
            self.remove(&oldest);
        }
        self.use_count += 1;
        self.weight += weight;
        self.uses.insert(self.use_count, key.clone());
        self.values.insert(key, (value, weight, self.use_count));
    }

    pub(crate) fn remove(&mut self, key: &K) {
        if let Some((_, weight, last_use)) = self.values.remove(key) {
            self.weight -= weight;
            self.uses.remove(&last_use);
        }
    }
}

#[test]
fn full_cache_drops_only_as_many_of_its_oldest_values_as_needed() {
    let mut cache = Lru::<char, (), 10>::default();
    "abcd".chars().for_each(|key| cache.insert(key, (), 2));
    cache.get(&'a');
    cache.insert('d', (), 2);
    cache.insert('e', (), 5);
    assert_eq!(String::from_iter(cache.values.keys()), "ade");
    cache.insert('f', (), 11);
    assert_eq!((String::from_iter(cache.values.keys()), cache.weight), ("f".into(), 11));
}
