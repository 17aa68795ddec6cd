//! Finds the watches that a key may concern, without looking at the others.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_etcd::KeyRange;

/// Ranges by the bytes that all their keys begin with, and these by their length.
#[derive(Debug, Default)]
pub(super) struct Index<T>(BTreeMap<usize, BTreeMap<Bytes, BTreeSet<T>>>);

impl<T: Ord + Copy> Index<T> {
    pub(super) fn insert(&mut self, range: &KeyRange, id: T) {
        let stem = range.stem();
        self.0.entry(stem.len()).or_default().entry(stem).or_default().insert(id);
    }

    pub(super) fn remove(&mut self, range: &KeyRange, id: &T) {
        self.remove_at(&range.stem(), id);
    }

    /// Takes those out whose range has the key, as `contains` tells.
    pub(super) fn take(&mut self, key: &[u8], contains: impl Fn(&T) -> bool) -> Vec<T> {
        let mut found = Vec::new();
        for (length, stems) in self.0.range(..=key.len()) {
            let ids = stems.get(&key[..*length]).into_iter().flatten();
            found.extend(ids.filter(|id| contains(id)).map(|id| (*length, *id)));
        }
        found.iter().for_each(|(length, id)| self.remove_at(&key[..*length], id));
        found.into_iter().map(|(_, id)| id).collect()
    }

    pub(super) fn take_all(&mut self) -> Vec<T> {
        std::mem::take(&mut self.0)
            .into_values()
            .flat_map(BTreeMap::into_values)
            .flatten()
            .collect()
    }

    fn remove_at(&mut self, stem: &[u8], id: &T) {
        let Some(stems) = self.0.get_mut(&stem.len()) else { return };
        if stems.get_mut(stem).is_some_and(|ids| ids.remove(id) && ids.is_empty()) {
            stems.remove(stem);
        }
        if stems.is_empty() {
            self.0.remove(&stem.len());
        }
    }
}
