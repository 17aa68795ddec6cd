//! Limits the rate at which a broker gives and takes copies.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use synod_cluster::kafka_config::topic_config::CopyRate;
use synod_cluster::state_log::Now;

/// Maximum bytes in one message of a copy. A rate limit lowers it to the bytes allowed in
/// [`PART_US`], so that a copy does not delay client requests for long.
pub(super) const PART_SIZE: u64 = 2 << 20;
const PART_US: u64 = 2_500;

/// A broker's copy rate limiters, shared by all its shards.
#[derive(Clone, Debug, Default)]
pub struct CopyBudgets(pub(super) Arc<Budgets>);

#[derive(Debug, Default)]
pub(super) struct Budgets {
    pub(super) giving: Budget,
    pub(super) taking: Budget,
}

/// A time (µs) and the bytes then not yet paid for, separately for throttled and other topics.
#[derive(Debug, Default)]
pub(super) struct Budget([(AtomicU64, AtomicU64); 2]);

/// A budget combined with the rate that currently applies.
pub(super) struct Pace<'a> {
    at_us: &'a AtomicU64,
    owed: &'a AtomicU64,
    rate: u64,
}

impl Budget {
    pub(super) fn pace(&self, rate: CopyRate, is_busy: bool) -> Pace<'_> {
        let (at_us, owed) = &self.0[usize::from(rate.throttled < rate.beside_clients)];
        let rate = if is_busy { rate.beside_clients.min(rate.throttled) } else { rate.throttled };
        Pace { at_us, owed, rate: rate.max(1) }
    }
}

impl Pace<'_> {
    fn free_us(&self) -> u64 {
        self.at_us.load(Relaxed) + self.owed.load(Relaxed).saturating_mul(1_000_000) / self.rate
    }

    /// When the throttle allows more, if it allows nothing now.
    pub(super) fn wait_ms(&self, now: Now) -> Option<u64> {
        Some(self.free_us() / 1_000).filter(|at| *at > now.mono_ms)
    }

    pub(super) fn charge(&self, size: usize, now: Now) {
        // Allow some slack, so that a slightly late timer does not lower the rate.
        let earliest_us = (now.mono_ms * 1_000).saturating_sub(PART_US);
        let passed_us = earliest_us.saturating_sub(self.at_us.fetch_max(earliest_us, Relaxed));
        let paid = self.rate.saturating_mul(passed_us) / 1_000_000;
        self.owed.update(Relaxed, Relaxed, |owed| owed.saturating_sub(paid) + size as u64);
    }

    pub(super) fn part_size(&self) -> u64 {
        self.window_size(0).min(PART_SIZE)
    }

    /// What the rate allows in a round trip, or for one part.
    pub(super) fn window_size(&self, round_trip_ms: u64) -> u64 {
        (self.rate.saturating_mul(PART_US.max(round_trip_ms * 1_000)) / 1_000_000).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn window_holds_what_the_rate_allows_in_a_round_trip() {
        let budget = Budget::default();
        let sizes = |throttled| {
            let pace = budget.pace(CopyRate { throttled, beside_clients: u64::MAX }, false);
            [0, 2, 70, 200].map(|round_trip_ms| pace.window_size(round_trip_ms))
        };
        assert_eq!(sizes(1_000_000), [2_500, 2_500, 70_000, 200_000]);
        assert_eq!(sizes(100_000_000), [250_000, 250_000, 7_000_000, 20_000_000]);
        assert!(sizes(u64::MAX).iter().all(|size| *size > 1 << 40));
        assert_eq!(sizes(0), [1; 4]);
    }

    #[test]
    fn lower_rate_does_not_apply_to_what_was_paid_for() {
        let budget = Budget::default();
        let pace = |throttled| budget.pace(CopyRate { throttled, beside_clients: u64::MAX }, false);
        let at = |mono_ms| Now { mono_ms, ..Now::default() };
        // Each part arrives before the last one is paid for.
        pace(1_000).charge(100, at(0));
        (0..=60).for_each(|second| pace(1_000).charge(1_000, at(second * 1_000)));
        assert_eq!(pace(100).wait_ms(at(60_000)).map(|ms| ms / 1_000), Some(71));
    }

    #[test]
    fn budget_enforces_its_rate_and_applies_a_new_rate_immediately() {
        let budgets = Budgets::default();
        let copied = |second: u64, throttled| {
            let rate = CopyRate { throttled, beside_clients: 50_000_000 };
            let is_busy = second > 3;
            let mut size = 0;
            for mono_ms in second * 1_000..(second + 1) * 1_000 {
                let now = Now { mono_ms, ..Now::default() };
                let pace = budgets.giving.pace(rate, is_busy);
                while pace.wait_ms(now).is_none() {
                    pace.charge(10_000, now);
                    size += 10_000;
                }
            }
            size / 1_000_000
        };
        assert_eq!([copied(1, 1), copied(2, 3_000_000), copied(3, 80_000_000)], [0, 3, 80]);
        assert_eq!([copied(5, u64::MAX), copied(6, 3_000_000)], [50, 3]);
    }
}
