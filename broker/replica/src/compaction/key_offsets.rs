//! The last offset of each key, in bounded memory.

use std::hash::{BuildHasher, RandomState};

/// Bytes per key.
const SLOT_SIZE: usize = 2 * size_of::<u64>();

/// Minimum number of slots.
const SLOTS_MIN: usize = 1 << 10;

/// A hash table with 16 bytes per key, at most three quarters full. It stores 96 bits of a randomly
/// keyed hash instead of the key, and the slot's position adds about 20 more. Collisions are
/// therefore negligible, even for keys that an attacker chooses.
#[derive(Debug)]
pub struct KeyOffsets {
    hashers: [RandomState; 2],
    /// Each slot is `[second hash, (first hash << 32) | (offset - base + 1)]`, or zeros if free.
    slots: Vec<[u64; 2]>,
    count: usize,
    base: u64,
}

impl KeyOffsets {
    /// Creates a table for `offset_count` records from `base` on, in at most `max_size` bytes.
    #[must_use]
    pub fn new(base: u64, offset_count: u64, max_size: usize) -> KeyOffsets {
        let wanted = usize::try_from(offset_count.saturating_add(offset_count / 3 + 1));
        let slot_count = wanted.unwrap_or(usize::MAX).min(max_size / SLOT_SIZE).max(SLOTS_MIN);
        KeyOffsets {
            hashers: [RandomState::new(), RandomState::new()],
            slots: vec![[0; 2]; slot_count],
            count: 0,
            base,
        }
    }

    /// The lowest offset that the table can store.
    #[must_use]
    pub fn base(&self) -> u64 {
        self.base
    }

    /// Bytes that the table takes when it is full.
    #[must_use]
    pub fn size(&self) -> usize {
        self.slots.len() * SLOT_SIZE
    }

    /// Sets a key's latest offset. Returns false if the table is full or the offset out of range.
    pub fn insert(&mut self, key: &[u8], offset: u64) -> bool {
        let distance = offset.checked_sub(self.base).and_then(|it| u32::try_from(it + 1).ok());
        let Some(distance) = distance else { return false };
        let (at, hashes) = self.find(key);
        if self.slots[at] == [0; 2] {
            if self.count >= self.slots.len() / 4 * 3 {
                return false;
            }
            self.count += 1;
        }
        self.slots[at] = [hashes[1], (hashes[0] << 32) | u64::from(distance)];
        true
    }

    /// The offset that was last inserted for the key.
    #[must_use]
    pub fn last(&self, key: &[u8]) -> Option<u64> {
        let [_, held] = self.slots[self.find(key).0];
        (held != 0).then(|| self.base + (held & u64::from(u32::MAX)) - 1)
    }

    /// The key's slot, or the free one that it would get, and its hashes.
    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let hashes = [&self.hashers[0], &self.hashers[1]].map(|hasher| hasher.hash_one(key));
        let count = self.slots.len();
        let mut at = ((u128::from(hashes[0]) * count as u128) >> 64) as usize;
        loop {
            let [second, held] = self.slots[at];
            let is_same = second == hashes[1] && held >> 32 == hashes[0] & u64::from(u32::MAX);
            if is_same || held == 0 {
                return (at, hashes);
            }
            at = (at + 1) % count;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_returns_the_last_offset_of_each_key() {
        let mut keys = KeyOffsets::new(100, 6000, 1 << 20);
        for offset in 100..6100u64 {
            assert!(keys.insert(&(offset % 3000).to_le_bytes(), offset));
        }
        for key in 0..3000u64 {
            let last = (100..6100u64).rev().find(|offset| offset % 3000 == key);
            assert_eq!(keys.last(&key.to_le_bytes()), last);
        }
        assert_eq!(keys.last(b"other"), None);
    }

    #[test]
    fn full_table_accepts_only_existing_keys() {
        let mut keys = KeyOffsets::new(0, u64::MAX, 1 << 14);
        assert_eq!(keys.size(), 1 << 14);
        let count = (0..).take_while(|key: &u64| keys.insert(&key.to_le_bytes(), *key)).count();
        assert_eq!(count, 768);
        assert!(keys.insert(&5u64.to_le_bytes(), 1000));
        assert_eq!(keys.last(&5u64.to_le_bytes()), Some(1000));
        assert!(!keys.insert(&5u64.to_le_bytes(), 1 << 32), "too far from the first offset");
    }
}
