//! The key range of a request.

use bytes::Bytes;

/// As an end: there is none. As a key: the least there can be.
const OPEN: &[u8] = b"\0";

crate::messages! {
    /// The keys from `key` to before `end`. Without an end: that key alone; with `\0`: no end.
    KeyRange { 1 key: Bytes, 2 end: Bytes }
}

impl KeyRange {
    pub const ALL: KeyRange =
        KeyRange { key: Bytes::from_static(OPEN), end: Bytes::from_static(OPEN) };

    pub fn new(key: &Bytes, end: &Bytes) -> KeyRange {
        KeyRange { key: key.clone(), end: end.clone() }
    }

    /// The keys that begin with `prefix`.
    pub fn prefixed(prefix: &[u8]) -> KeyRange {
        let key = Bytes::copy_from_slice(prefix);
        match prefix.iter().rposition(|byte| *byte != u8::MAX) {
            Some(last) => {
                KeyRange { key, end: [&prefix[..last], &[prefix[last] + 1]].concat().into() }
            }
            None if prefix.is_empty() => KeyRange::ALL,
            None => KeyRange { key, end: Bytes::from_static(OPEN) },
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match &*self.end {
            [] => *key == *self.key,
            end => *key >= *self.key && (end == OPEN || key < end),
        }
    }

    pub fn is_empty(&self) -> bool {
        !self.contains(&self.key)
    }

    /// Bytes that all its keys begin with.
    pub fn stem(&self) -> Bytes {
        if self.end == OPEN {
            return Bytes::new();
        }
        if self.end.is_empty() || *self == KeyRange::prefixed(&self.key) {
            return self.key.clone();
        }
        self.key.slice(..self.key.iter().zip(&self.end).take_while(|(a, b)| a == b).count())
    }
}
