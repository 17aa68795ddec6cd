//! The offset of the latest record of each schedule id, in 14 bytes for each.
//!
//! Ids are compared by a 76-bit hash. Among ten million pending ids, a new one collides with a
//! probability of about 10^-16.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

const BUCKET_COUNT: u16 = 1 << 12;

/// Entries of a full page, and the steps in which the last page of a bucket grows.
const PAGE_COUNT: usize = 64;
const GROWTH_COUNT: usize = 4;

/// Memory of a bucket and of a page besides their entries.
const BUCKET_SIZE: usize = 64;
const PAGE_SIZE: usize = 40;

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

    fn key(&self) -> u64 {
        u64::from_le_bytes(self.hash)
    }

    fn offset(&self) -> u64 {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.offset);
        u64::from_le_bytes(bytes)
    }
}

/// Entries in the order of their hashes. All pages but the last are full, and none is empty.
///
/// All buckets grow at the same rate. If each were one allocation, the blocks that they free would
/// be too small for any of them, and a third of the heap would stay unused.
#[derive(Debug, Default)]
struct Bucket(Vec<Vec<Entry>>);

impl Bucket {
    fn count(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * PAGE_COUNT + last.len())
    }

    /// The page and the place in it where an entry is, or else where it belongs.
    fn find(&self, key: u64) -> (usize, Result<usize, usize>) {
        let is_before = |it: &Vec<Entry>| it.get(PAGE_COUNT - 1).is_some_and(|it| it.key() < key);
        let page = self.0.partition_point(is_before);
        (page, self.0.get(page).map_or(Err(0), |it| it.binary_search_by_key(&key, Entry::key)))
    }

    fn insert(&mut self, first_page: usize, mut at: usize, mut entry: Entry) {
        if self.count().is_multiple_of(PAGE_COUNT) {
            self.0.reserve_exact(1);
            self.0.push(Vec::new());
        }
        for page in &mut self.0[first_page..] {
            let displaced = if page.len() == PAGE_COUNT { page.pop() } else { None };
            if page.len() == page.capacity() {
                page.reserve_exact(GROWTH_COUNT.min(PAGE_COUNT - page.len()));
            }
            page.insert(at, entry);
            (at, entry) = (0, displaced.unwrap_or(entry));
        }
    }

    fn remove(&mut self, first_page: usize, at: usize) -> Entry {
        let removed = self.0[first_page].remove(at);
        for page in first_page + 1..self.0.len() {
            let moved = self.0[page].remove(0);
            self.0[page - 1].push(moved);
        }
        self.0.pop_if(|last| last.is_empty());
        removed
    }
}

/// Sorted buckets that grow in small steps: a hash table would need up to twice the memory, and
/// stall the shard when it grows.
#[derive(Debug, Default)]
pub(super) struct Ids {
    buckets: BTreeMap<u16, Bucket>,
    count: usize,
    size: usize,
    /// Where the next sweep begins.
    next_bucket: u16,
}

impl Ids {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn size(&self) -> usize {
        self.size + self.buckets.len() * BUCKET_SIZE
    }

    pub(super) fn get(&self, id: IdHash) -> Option<u64> {
        let bucket = self.buckets.get(&id.bucket)?;
        let (page, found) = bucket.find(u64::from_le_bytes(id.rest));
        found.ok().map(|at| bucket.0[page][at].offset())
    }

    /// Sets or removes an id's offset, and returns the previous one.
    pub(super) fn replace(&mut self, id: IdHash, offset: Option<u64>) -> Option<u64> {
        self.edit(id.bucket, |bucket| {
            let (page, found) = bucket.find(u64::from_le_bytes(id.rest));
            match (found, offset.map(|offset| Entry::new(id.rest, offset))) {
                (Ok(at), Some(new)) => {
                    Some(std::mem::replace(&mut bucket.0[page][at], new).offset())
                }
                (Ok(at), None) => Some(bucket.remove(page, at).offset()),
                (Err(at), Some(new)) => {
                    bucket.insert(page, at, new);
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
        let Some((&number, _)) = next.or(self.buckets.first_key_value()) else { return 0 };
        self.next_bucket = number + 1;
        self.edit(number, |bucket| {
            let (count, mut entries) = (bucket.count(), std::mem::take(&mut bucket.0).concat());
            entries.retain(|entry| is_pending(entry.offset()));
            bucket.0 = entries.chunks(PAGE_COUNT).map(<[Entry]>::to_vec).collect();
            count
        })
    }

    fn edit<T>(&mut self, number: u16, change: impl FnOnce(&mut Bucket) -> T) -> T {
        let size_of = |bucket: &Bucket| -> usize {
            bucket.0.iter().map(|page| PAGE_SIZE + page.capacity() * size_of::<Entry>()).sum()
        };
        let bucket = self.buckets.entry(number).or_default();
        let (count, size) = (bucket.count(), size_of(bucket));
        let result = change(bucket);
        self.count = self.count + bucket.count() - count;
        self.size = self.size + size_of(bucket) - size;
        if bucket.0.is_empty() {
            self.buckets.remove(&number);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use synod_log::random::Random;

    use super::*;

    #[test]
    fn bucket_of_many_pages_behaves_like_a_map() {
        let (mut ids, mut model, mut random) = (Ids::default(), BTreeMap::new(), Random::of(1, 0));
        for offset in 0..20_000 {
            let key = random.below(500);
            let id = IdHash { bucket: 0, rest: key.to_le_bytes() };
            let (found, expected) = match random.chance(if offset < 15_000 { 70 } else { 0 }) {
                true => (ids.replace(id, Some(offset)), model.insert(key, offset)),
                false => (ids.replace(id, None), model.remove(&key)),
            };
            if offset % 1000 == 0 {
                ids.sweep(|offset| offset % 3 != 0);
                model.retain(|_, offset| *offset % 3 != 0);
            }
            assert_eq!((found, ids.count()), (expected, model.len()), "at offset {offset}");
        }
        assert_eq!(ids.size(), 0);
    }
}
