//! The result of a periodic scan of all partitions, kept while its inputs stay the same.

use std::sync::{Mutex, PoisonError};

/// The last value, with the key of the inputs that it was computed from.
#[derive(Debug)]
pub(crate) struct Memo<K, V>(Mutex<Option<(K, V)>>);

impl<K, V> Default for Memo<K, V> {
    fn default() -> Self {
        Memo(Mutex::new(None))
    }
}

impl<K: PartialEq, V: Clone> Memo<K, V> {
    /// The value for `key`, which must be read before the inputs are.
    pub(crate) fn get(&self, key: K, compute: impl FnOnce() -> V) -> V {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(known, _)| *known != key);
        last.get_or_insert_with(|| (key, compute())).1.clone()
    }
}
