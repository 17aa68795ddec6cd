//! Removes duplicate entries from a request, as Kafka does.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;

/// Each item once, by its key: where it stood first, with what was said of it last.
pub(super) fn each_once<K: Eq + Hash, T>(items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    if items.len() < 2 {
        return items;
    }
    let (mut once, mut places) = (Vec::with_capacity(items.len()), HashMap::new());
    for item in items {
        match places.entry(key(&item)) {
            Entry::Occupied(place) => once[*place.get()] = item,
            Entry::Vacant(place) => {
                place.insert(once.len());
                once.push(item);
            }
        }
    }
    once
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_keeps_the_first_index_and_the_last_value() {
        let items = vec![("a", 1), ("b", 2), ("a", 3), ("c", 4), ("a", 5)];
        assert_eq!(each_once(items, |item| item.0), [("a", 5), ("b", 2), ("c", 4)]);
        assert_eq!(each_once(vec![("a", 1)], |item| item.0), [("a", 1)]);
        assert_eq!(each_once(Vec::new(), |item: &(&str, i32)| item.0), []);
    }
}
