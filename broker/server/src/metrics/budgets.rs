//! Memory budgets for state that clients create.

use synod_replica::memory::Budget;

use super::encode::{Encoder, Kind, label};

/// One budget.
#[derive(Clone, Copy, Debug)]
pub struct BudgetSnapshot {
    /// Its key in the `memory` section of the settings.
    pub name: &'static str,
    /// Bytes in use, estimated.
    pub used: u64,
    /// The setting, in bytes.
    pub limit: u64,
    /// Requests rejected since startup.
    pub rejections: u64,
}

impl From<&Budget> for BudgetSnapshot {
    fn from(budget: &Budget) -> BudgetSnapshot {
        let Budget { name, limit, .. } = *budget;
        BudgetSnapshot { name, used: budget.used(), limit, rejections: budget.rejections.value() }
    }
}

pub(super) fn budgets(out: &mut Encoder, budgets: &[BudgetSnapshot]) {
    let mut family = |name, kind, help, pick: fn(&BudgetSnapshot) -> u64| {
        out.family(name, kind, help);
        budgets.iter().for_each(|it| out.sample(&label("budget", it.name), pick(it)));
    };
    let help = "Estimated memory of state that clients created.";
    family("synod_memory_used_bytes", Kind::Gauge, help, |it| it.used);
    let help = "Limit of a memory budget, as set in the memory section.";
    family("synod_memory_limit_bytes", Kind::Gauge, help, |it| it.limit);
    let help = "Requests rejected because of a memory budget.";
    family("synod_memory_rejections_total", Kind::Counter, help, |it| it.rejections);
}
