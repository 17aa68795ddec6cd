//! Memory budgets for state that clients create.
//!
//! Each partition or coordinator holds a [`Charge`] on a [`Budget`] of its broker. A budget only
//! decides whether a leader proposes new state. Decided records are always applied, so replicated
//! state stays a function of its log, and a budget can be exceeded after a failover.
//!
//! Sizes are estimates of heap use, the same on every broker.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_wire::Str;

use crate::topic_metrics::Counter;

/// Rejections 1, 2, 4, 8, … are logged, and at least one in this many.
const LOG_INTERVAL: u64 = 1 << 16;

/// The budgets of one broker.
#[derive(Clone, Debug)]
pub struct Budgets {
    pub producers: Arc<Budget>,
    pub schedules: Arc<Budget>,
    pub offsets: Arc<Budget>,
    pub members: Arc<Budget>,
    pub transactional_ids: Arc<Budget>,
    pub open_transactions: Arc<Budget>,
    pub queues: Arc<Budget>,
    pub schemas: Arc<Budget>,
    /// The groups that are deleted when `offsets` runs short.
    pub abandoned_groups: Arc<Evictable>,
}

/// The sizes of owners, by the time of their last use and their name.
pub type Evictable = Mutex<BTreeMap<(i64, Str), u64>>;

impl Budgets {
    pub fn new(config: &MemoryConfig) -> Budgets {
        let budget = |name, ByteSize(limit), remedy| {
            let (used, rejections) = Default::default();
            Arc::new(Budget { name, remedy, limit, used, rejections })
        };
        Budgets {
            producers: budget(
                "producers",
                config.producers,
                "reuse producers, lower producer.id.expiration.ms",
            ),
            schedules: budget("schedules", config.schedules, "schedule fewer records"),
            offsets: budget(
                "offsets",
                config.offsets,
                "delete unused groups, lower groups.offsets_retention",
            ),
            members: budget("members", config.members, "stop unused consumers"),
            transactional_ids: budget(
                "transactional_ids",
                config.transactional_ids,
                "reuse transactional ids, lower transactions.id_expiration",
            ),
            open_transactions: budget(
                "open_transactions",
                config.open_transactions,
                "end transactions sooner",
            ),
            queues: budget("queues", config.queues, "stop unused share groups"),
            schemas: budget("schemas", config.schemas, "delete unused schemas permanently"),
            abandoned_groups: Arc::default(),
        }
    }

    pub fn all(&self) -> [&Budget; 8] {
        [
            &self.producers,
            &self.offsets,
            &self.members,
            &self.transactional_ids,
            &self.open_transactions,
            &self.queues,
            &self.schedules,
            &self.schemas,
        ]
    }
}

impl Default for Budgets {
    fn default() -> Budgets {
        Budgets::new(&MemoryConfig::default())
    }
}

/// The limit on one kind of state, shared by all shards.
#[derive(Debug)]
pub struct Budget {
    /// Its key in the `memory` section of the settings.
    pub name: &'static str,
    pub limit: u64,
    pub rejections: Counter,
    remedy: &'static str,
    used: AtomicU64,
}

impl Budget {
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Whether an owner that holds `held` bytes may take `growth` more. None may hold more than
    /// would be free afterwards, so one that floods the broker stops at half and the others go on.
    /// A rejection is counted and logged.
    pub fn admits(&self, owner: impl Display, held: u64, growth: u64) -> bool {
        if growth == 0 || self.used() + held + 2 * growth <= self.limit {
            return true;
        }
        self.rejections.add(1);
        let rejections = self.rejections.value();
        if rejections.is_power_of_two() || rejections.is_multiple_of(LOG_INTERVAL) {
            let Budget { name, remedy, limit, .. } = self;
            tracing::warn!(
                %owner,
                used = self.used(),
                limit,
                rejections,
                "memory limit reached; rejecting new state: {remedy}, or raise memory.{name}"
            );
        }
        false
    }

    /// As [`Budget::admits`] for a new owner. A quarter of the budget is kept for existing ones.
    pub fn admits_new(&self, owner: impl Display, size: u64) -> bool {
        self.admits(owner, self.limit / 4, size)
    }
}

/// The part of a budget that one partition or coordinator uses. Dropping it frees that part.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<Budget>,
    size: AtomicU64,
}

impl Charge {
    pub fn new(budget: &Arc<Budget>) -> Charge {
        Charge { budget: budget.clone(), size: AtomicU64::new(0) }
    }

    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    pub fn size(&self) -> u64 {
        self.size.load(Relaxed)
    }

    pub fn set(&self, size: u64) {
        let before = self.size.swap(size, Relaxed);
        if before != size {
            self.budget.used.fetch_add(size.wrapping_sub(before), Relaxed);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Grows a new charge by 10 bytes at a time until it is rejected.
    fn flood(budget: &Arc<Budget>, admits: impl Fn(u64) -> bool) -> Charge {
        let charge = Charge::new(budget);
        while admits(charge.size()) {
            charge.set(charge.size() + 10);
        }
        charge
    }

    #[test]
    fn floods_leave_memory_for_others_and_dropped_charges_free_it() {
        let config = MemoryConfig { producers: ByteSize(1600), ..MemoryConfig::default() };
        let budget = &Budgets::new(&config).producers;
        let owners = [(); 3].map(|()| flood(budget, |held| budget.admits("owner", held, 10)));
        assert_eq!(owners.each_ref().map(Charge::size), [800, 400, 200]);
        assert!(budget.admits("owner", 800, 0), "what does not grow is always admitted");
        drop(owners);
        let _many = flood(budget, |_| budget.admits_new("owner", 10));
        assert_eq!((budget.used(), budget.rejections.value()), (1190, 4));
    }
}
