//! The offset of the latest record of each schedule id, in 14 bytes for each.
//!
//! Ids are compared by a 76-bit hash. Among ten million pending ids, a new one collides with a
//! probability of about 10^-16.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

const BUCKET_COUNT: u16 = 1 << 12;

/// Memory of a bucket besides its entries.
const BUCKET_SIZE: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IdHash {
    bucket: u16,
    rest: [u8; 8],
}

impl IdHash {
    pub(super) fn of(id: &[u8]) -> IdHash {
        let mut hasher = DefaultHasher::new();
        hasher.write(id);
        let rest = hasher.finish().to_le_bytes();
        hasher.write_u8(0);
        IdHash { bucket: hasher.finish() as u16 % BUCKET_COUNT, rest }
    }
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: [u8; 8],
    offset: [u8; 6],
}

impl Entry {
    fn new(hash: [u8; 8], offset: u64) -> Entry {
        let [offset @ .., _, _] = offset.to_le_bytes();
        Entry { hash, offset }
    }

    fn offset(&self) -> u64 {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.offset);
        u64::from_le_bytes(bytes)
    }
}

/// Sorted buckets that grow in small steps: a hash table would need up to twice the memory, and
/// stall the shard when it grows.
#[derive(Debug, Default)]
pub(super) struct Ids {
    buckets: BTreeMap<u16, Vec<Entry>>,
    count: usize,
    capacity: usize,
    /// Where the next sweep begins.
    next_bucket: u16,
}

impl Ids {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn size(&self) -> usize {
        self.capacity * size_of::<Entry>() + self.buckets.len() * BUCKET_SIZE
    }

    /// Sets or removes an id's offset, and returns the previous one.
    pub(super) fn replace(&mut self, id: IdHash, offset: Option<u64>) -> Option<u64> {
        self.edit(id.bucket, |entries| {
            let hash = u64::from_le_bytes(id.rest);
            let found = entries.binary_search_by_key(&hash, |it| u64::from_le_bytes(it.hash));
            match (found, offset.map(|offset| Entry::new(id.rest, offset))) {
                (Ok(at), Some(new)) => Some(std::mem::replace(&mut entries[at], new).offset()),
                (Ok(at), None) => Some(entries.remove(at).offset()),
                (Err(at), Some(new)) => {
                    if entries.len() == entries.capacity() {
                        entries.reserve_exact(entries.len() / 16 + 1);
                    }
                    entries.insert(at, new);
                    None
                }
                (Err(_), None) => None,
            }
        })
    }

    /// Drops the ids of the next bucket whose records are no longer pending. Returns how many it
    /// has checked.
    pub(super) fn sweep(&mut self, is_pending: impl Fn(u64) -> bool) -> usize {
        let next = self.buckets.range(self.next_bucket..).next();
        let Some((&bucket, _)) = next.or(self.buckets.first_key_value()) else { return 0 };
        self.next_bucket = bucket + 1;
        self.edit(bucket, |entries| {
            let count = entries.len();
            entries.retain(|entry| is_pending(entry.offset()));
            count
        })
    }

    fn edit<T>(&mut self, bucket: u16, change: impl FnOnce(&mut Vec<Entry>) -> T) -> T {
        let entries = self.buckets.entry(bucket).or_default();
        let (count, capacity) = (entries.len(), entries.capacity());
        let result = change(entries);
        if entries.capacity() > entries.len() + entries.len() / 4 {
            entries.shrink_to_fit();
        }
        self.count = self.count + entries.len() - count;
        self.capacity = self.capacity + entries.capacity() - capacity;
        if entries.is_empty() {
            self.buckets.remove(&bucket);
        }
        result
    }
}
