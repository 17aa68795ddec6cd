//! The permits that a share partition needs for its deliveries while its group has limits.
//!
//! It asks the group coordinator only while a fetch waits and a record could be delivered, and
//! gives back what these fetches do not use. Without a rate, the permit of a finished record may go
//! straight to a fetch that waits: one write then holds the acknowledgement and the next lock.

use synod_cluster::kafka_config::DeliveryLimits;
use synod_groups::groups::partition_state::{Demand, Grant};

use super::context::Step;

/// How often a permit is reused before the coordinator may give it to another partition.
const REUSES: u64 = 3;

#[derive(Debug, Default)]
pub(super) struct Permits {
    /// Granted, and neither used nor given back. The stored state counts them as in flight.
    count: u64,
    demand: Demand,
    /// After a denial, nothing is requested before this time.
    retry_ms: u64,
    /// The locks and permits of the last step. No write has stored fewer since they were granted.
    covered_count: u64,
    /// How many more permits may be reused, and the limits under which they were requested.
    reuse_count: u64,
    limits: DeliveryLimits,
}

impl Permits {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// If it is true, a step follows when another request may succeed.
    pub(super) fn is_denied(&self, step: &mut Step<'_>) -> bool {
        let is_denied = step.now.mono_ms < self.retry_ms;
        if is_denied {
            step.wake_at(self.retry_ms);
        }
        is_denied
    }

    /// Adds a fetch to this step's demand, which never exceeds the backlog.
    pub(super) fn want(&mut self, count: u64, backlog: u64) {
        self.demand.wanted = self.demand.wanted.saturating_add(count).min(backlog);
    }

    /// Fetches that still wait in the next step state their demand again.
    pub(super) fn take_demand(&mut self) -> Option<Demand> {
        let demand = self.demand;
        self.demand.wanted = 0;
        (demand.wanted > 0).then_some(demand)
    }

    /// `None`: the request has failed.
    pub(super) fn handle_response(&mut self, grant: Option<Grant>, now_ms: u64) {
        self.demand = Demand::default();
        match grant {
            Some(Grant { count: 0, retry_ms }) => self.retry_ms = now_ms + retry_ms,
            Some(Grant { count, .. }) => {
                self.count += count;
                self.covered_count += count;
                self.reuse_count = REUSES * count;
            }
            None => {}
        }
    }

    /// Turns the locks that have ended since the last step into permits.
    pub(super) fn reuse(&mut self, locked_count: u64, limits: DeliveryLimits) {
        if std::mem::replace(&mut self.limits, limits) != limits || limits.rate.is_some() {
            self.reuse_count = 0;
        }
        let freed_count = self.covered_count.saturating_sub(locked_count + self.count);
        let count = freed_count.min(self.reuse_count);
        self.reuse_count -= count;
        self.count += count;
    }

    /// Returns the count that a write of this step stores as in flight.
    pub(super) fn cover(&mut self, locked_count: u64) -> u64 {
        self.covered_count = locked_count + self.count;
        self.covered_count
    }

    pub(super) fn spend(&mut self, count: u64) {
        self.count = self.count.saturating_sub(count);
    }

    /// Returns whether any were left.
    pub(super) fn give_back(&mut self) -> bool {
        self.demand.unused += self.count;
        std::mem::take(&mut self.count) > 0
    }
}
