//! The cache's memory: what it holds, and what is evicted for a download.

use std::collections::BTreeMap;

/// The memory of an item's key and bookkeeping.
pub(super) const ITEM_SIZE: u64 = 256;

/// An item that is unused for this many periods yields its memory to any download for a consumer.
pub(super) const STALE_PERIODS: u64 = 30;

/// Kafka's consumers may pause for five minutes between two polls.
pub(super) const PAUSE_PERIODS: u64 = 300;

/// In the order of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// Batches that a reader has passed. Their memory counts as free.
    Consumed,
    /// The index of an object that a reader has passed.
    PassedIndex,
    /// Batches that a reader is expected to request.
    Unread,
    /// A manifest, or the index of an object that is being read.
    Index,
}

/// What a download may take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance {
    /// The most memory that may be in use with it, without consumed batches.
    pub(super) limit: u64,
    /// It may evict the items that are unused for this many periods.
    pub(super) idle_periods: u64,
}

#[derive(Debug)]
struct Item<V> {
    value: V,
    size: u64,
    /// Its key in `order`.
    place: (Rank, u64),
    used_period: u64,
}

#[derive(Debug)]
pub(super) struct Pool<K, V> {
    items: BTreeMap<K, Item<V>>,
    /// By rank, and then the least recently used first.
    order: BTreeMap<(Rank, u64), K>,
    max_size: u64,
    items_size: u64,
    consumed_size: u64,
    reserved_size: u64,
    use_count: u64,
    period: u64,
}

impl<K: Clone + Ord, V> Pool<K, V> {
    pub(super) fn new(max_size: u64) -> Self {
        Pool {
            items: BTreeMap::new(),
            order: BTreeMap::new(),
            max_size,
            items_size: 0,
            consumed_size: 0,
            reserved_size: 0,
            use_count: 0,
            period: 0,
        }
    }

    pub(super) fn period(&self) -> u64 {
        self.period
    }

    /// Of all items and reservations.
    pub(super) fn size(&self) -> u64 {
        self.items_size + self.reserved_size
    }

    pub(super) fn reserved_size(&self) -> u64 {
        self.reserved_size
    }

    /// Without consumed batches.
    pub(super) fn used_size(&self) -> u64 {
        self.size() - self.consumed_size
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.items.get(key).map(|item| &item.value)
    }

    /// The caller has reserved the memory, and has just released it.
    pub(super) fn insert(&mut self, key: K, value: V, size: u64, rank: Rank) {
        self.remove(&key);
        self.use_count += 1;
        let place = (rank, self.use_count);
        self.items_size += size + ITEM_SIZE;
        if rank == Rank::Consumed {
            self.consumed_size += size + ITEM_SIZE;
        }
        self.order.insert(place, key.clone());
        self.items.insert(key, Item { value, size, place, used_period: self.period });
    }

    /// Notes a use of an item, if it is still there.
    pub(super) fn touch(&mut self, key: K, rank: Rank) {
        if let Some(item) = self.take(&key) {
            self.insert(key, item.value, item.size, rank);
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        self.take(key);
    }

    /// Reserves memory for a download. If that is not possible, it evicts nothing.
    pub(super) fn reserve(&mut self, size: u64, allowance: Allowance) -> bool {
        let mut excess = (self.used_size() + size).saturating_sub(allowance.limit);
        let mut victims = Vec::new();
        for rank in [Rank::PassedIndex, Rank::Unread, Rank::Index] {
            for key in self.idle(rank, allowance.idle_periods) {
                if excess == 0 {
                    break;
                }
                excess = excess.saturating_sub(self.items[key].size + ITEM_SIZE);
                victims.push(key.clone());
            }
        }
        if excess > 0 {
            return false;
        }
        victims.iter().for_each(|key| self.remove(key));
        self.reserved_size += size;
        while self.size() > self.max_size
            && let Some(((Rank::Consumed, _), oldest)) = self.order.first_key_value()
        {
            self.remove(&oldest.clone());
        }
        true
    }

    pub(super) fn release(&mut self, size: u64) {
        self.reserved_size -= size;
    }

    /// Drops the items that no reader is likely to need.
    pub(super) fn end_period(&mut self) {
        self.period += 1;
        for (rank, periods) in [
            (Rank::Consumed, STALE_PERIODS),
            (Rank::PassedIndex, STALE_PERIODS),
            (Rank::Unread, PAUSE_PERIODS),
            (Rank::Index, PAUSE_PERIODS),
        ] {
            let expired = Vec::from_iter(self.idle(rank, periods).cloned());
            expired.iter().for_each(|key| self.remove(key));
        }
    }

    /// The items of a rank that are unused for this many periods.
    fn idle(&self, rank: Rank, periods: u64) -> impl Iterator<Item = &K> {
        let keys = self.order.range((rank, 0)..=(rank, u64::MAX)).map(|(_, key)| key);
        keys.take_while(move |key| self.period - self.items[*key].used_period >= periods)
    }

    fn take(&mut self, key: &K) -> Option<Item<V>> {
        let item = self.items.remove(key)?;
        self.order.remove(&item.place);
        self.items_size -= item.size + ITEM_SIZE;
        if let (Rank::Consumed, _) = item.place {
            self.consumed_size -= item.size + ITEM_SIZE;
        }
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_evicts_by_rank_and_age_or_not_at_all() {
        for (size, limit, idle_periods, is_granted, left) in [
            (1000, 5000, 9, true, "cinu"),
            (2000, 5000, 9, true, "inu"),
            (3000, 5000, 9, false, "cinu"),
            (3000, 5000, 1, true, "in"),
            (4000, 5000, 1, true, "n"),
            (5000, 5000, 1, false, "cinu"),
            (1000, 3000, 9, false, "cinu"),
            (1000, 3000, 1, true, "cin"),
        ] {
            let mut pool = Pool::new(5000);
            for (key, rank) in [('i', Rank::Index), ('u', Rank::Unread), ('c', Rank::Consumed)] {
                pool.insert(key, (), 1000 - ITEM_SIZE, rank);
            }
            pool.end_period();
            pool.insert('n', (), 1000 - ITEM_SIZE, Rank::Unread);
            let allowance = Allowance { limit, idle_periods };
            assert_eq!(pool.reserve(size, allowance), is_granted, "{size} {allowance:?}");
            assert_eq!(String::from_iter(pool.items.keys()), left, "{size} {allowance:?}");
        }
    }
}
