//! Metrics of a broker's group coordinators.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::cause::Cause;

/// Rebalances that are kept for the console's timeline.
const RECENT: usize = 20;

/// Counters of all group coordinators of a broker.
#[derive(Debug, Default)]
pub struct GroupCounters {
    rebalances: [RebalanceCounter; Cause::ALL.len()],
    recent: Mutex<VecDeque<CompletedRebalance>>,
}

/// One rebalance of a group.
#[derive(Clone, Debug)]
pub struct CompletedRebalance {
    pub group: String,
    pub cause: Cause,
    /// How long the group was without assignments. Only the classic protocol stops a whole group.
    pub paused_ms: Option<u64>,
    /// When it ended, since 1970.
    pub time_ms: i64,
}

/// Rebalances of one cause.
#[derive(Debug, Default)]
pub struct RebalanceCounter {
    count: AtomicU64,
    paused_ms: AtomicU64,
}

impl RebalanceCounter {
    /// How many ended.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// How long the groups were without assignments, all together.
    #[must_use]
    pub fn paused_ms(&self) -> u64 {
        self.paused_ms.load(Ordering::Relaxed)
    }
}

impl GroupCounters {
    /// A rebalance came to its end.
    pub(super) fn rebalanced(&self, rebalance: CompletedRebalance) {
        if let Some(paused_ms) = rebalance.paused_ms {
            let counter = self.rebalances(rebalance.cause);
            counter.count.fetch_add(1, Ordering::Relaxed);
            counter.paused_ms.fetch_add(paused_ms, Ordering::Relaxed);
        }
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.truncate(RECENT - 1);
        recent.push_front(rebalance);
    }

    /// The last rebalances, the newest first.
    #[must_use]
    pub fn recent(&self) -> Vec<CompletedRebalance> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// The rebalances of one cause.
    #[must_use]
    pub fn rebalances(&self, cause: Cause) -> &RebalanceCounter {
        &self.rebalances[cause as usize]
    }
}
