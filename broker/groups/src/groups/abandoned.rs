//! The groups whose old offsets stay only because they have unread records.
//!
//! All coordinators of a broker share one memory budget. They also share one list of these groups,
//! so that the oldest go first whichever coordinator has them.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError};

use synod_replica::memory::{Budget, Budgets, Evictable};
use synod_wire::Str;

/// One coordinator's entries in the broker's list. Dropping it removes them.
#[derive(Debug)]
pub(super) struct Abandoned {
    budget: Arc<Budget>,
    all: Arc<Evictable>,
    /// When each group was last used.
    own: BTreeMap<Str, i64>,
}

impl Abandoned {
    pub(super) fn new(budgets: &Budgets) -> Abandoned {
        let all = budgets.abandoned_groups.clone();
        Abandoned { budget: budgets.offsets.clone(), all, own: BTreeMap::new() }
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &Str> {
        self.own.keys()
    }

    pub(super) fn insert(&mut self, group: &Str, used_ms: i64, size: u64) {
        self.remove(group);
        self.own.insert(group.clone(), used_ms);
        lock(&self.all).insert((used_ms, group.clone()), size);
    }

    pub(super) fn remove(&mut self, group: &Str) {
        if let Some(used_ms) = self.own.remove(group) {
            lock(&self.all).remove(&(used_ms, group.clone()));
        }
    }

    /// This coordinator's share of the oldest groups that must go, with the time of their last use.
    /// They go before the budget rejects new groups, which it does at three quarters.
    pub(super) fn surplus(&self, max_count: usize) -> Vec<(i64, Str)> {
        let mut excess = self.budget.used().saturating_sub(self.budget.limit / 3 * 2);
        let all = lock(&self.all);
        let oldest = all.iter().take_while(|(_, size)| {
            let is_needed = excess > 0;
            excess = excess.saturating_sub(**size);
            is_needed
        });
        let own = oldest.filter(|((used_ms, group), _)| self.own.get(group) == Some(used_ms));
        own.map(|(entry, _)| entry.clone()).take(max_count).collect()
    }
}

impl Drop for Abandoned {
    fn drop(&mut self) {
        let mut all = lock(&self.all);
        for (group, used_ms) in std::mem::take(&mut self.own) {
            all.remove(&(used_ms, group));
        }
    }
}

fn lock(all: &Evictable) -> MutexGuard<'_, BTreeMap<(i64, Str), u64>> {
    all.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use synod_cluster::config::{ByteSize, MemoryConfig};
    use synod_replica::memory::Charge;

    use super::*;

    #[test]
    fn oldest_groups_of_all_coordinators_go_until_the_excess_is_freed() {
        let budgets = Budgets::new(&MemoryConfig { offsets: ByteSize(900), ..Default::default() });
        let mut first = Abandoned::new(&budgets);
        let mut second = Abandoned::new(&budgets);
        first.insert(&"newest".into(), 3, 100);
        second.insert(&"middle".into(), 2, 100);
        second.insert(&"oldest".into(), 1, 100);
        let charge = Charge::new(&budgets.offsets);
        let times = |of: &Abandoned| Vec::from_iter(of.surplus(9).iter().map(|entry| entry.0));
        for (used, of_first, of_second) in
            [(600, vec![], vec![]), (700, vec![], vec![1]), (801, vec![3], vec![1, 2])]
        {
            charge.set(used);
            assert_eq!((times(&first), times(&second)), (of_first, of_second), "{used}");
        }
        charge.set(601);
        drop(second);
        assert_eq!(times(&first), [3]);
    }
}
