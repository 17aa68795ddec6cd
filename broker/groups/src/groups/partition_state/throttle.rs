//! Divides the [permits](super::permits) of a group among its partitions: no faster than its rate,
//! and so that no partition starves.
//!
//! A partition that gets nothing joins a line and asks again. Each partition in the line holds one
//! permit back from those behind it, until it is served or has stopped asking.

use std::collections::BTreeMap;

use synod_log::key::PartitionKey;
use synod_wire::Str;

use super::permits::{Demand, Grant, TakePermits};

/// Credit counts thousandths of a permit, so that each millisecond earns the rate.
const PERMIT: u64 = 1000;

/// Credit is saved for at most this long, besides one permit. It makes up for late requests.
const BURST_MS: u64 = 250;

/// A partition asks again after this time for each place in the line, up to the maximum.
const RETRY_MS: u64 = 20;
const MAX_RETRY_MS: u64 = 250;

/// How long permits are held back for partitions that do not ask. It covers the longest retry and
/// the longest round trip.
const TURN_MS: u64 = 1000;

/// A group is forgotten after this time without a request.
const IDLE_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(in crate::groups) struct Throttles {
    /// When this coordinator began. Its predecessor may have spent all credit until then.
    began_ms: u64,
    groups: BTreeMap<Str, Throttle>,
}

#[derive(Debug, Default)]
struct Throttle {
    credit: u64,
    credited_ms: u64,
    line: Vec<Place>,
    /// Since when the line has held back permits without its head being served.
    withheld_ms: Option<u64>,
}

#[derive(Debug)]
struct Place {
    partition: PartitionKey,
    asked_ms: u64,
}

impl Throttles {
    pub(in crate::groups) fn new(now_ms: u64) -> Throttles {
        Throttles { began_ms: now_ms, groups: BTreeMap::new() }
    }

    /// Grants at most `free_count` permits.
    pub(super) fn grant(&mut self, request: &TakePermits, free_count: u64, now_ms: u64) -> Grant {
        let new = || Throttle { credited_ms: self.began_ms, ..Throttle::default() };
        let throttle = self.groups.entry(request.key.group.clone()).or_insert_with(new);
        let Demand { wanted, unused } = request.demand;
        let earned_count = throttle.earn(request.limits.rate, unused, now_ms);
        let available = free_count.min(earned_count);
        let grant = throttle.serve(request.key.partition_key(), wanted, available, now_ms);
        throttle.credit = throttle.credit.saturating_sub(grant.count.saturating_mul(PERMIT));
        grant
    }

    pub(in crate::groups) fn forget_idle(&mut self, now_ms: u64) {
        self.groups.retain(|_, throttle| now_ms < throttle.credited_ms + IDLE_MS);
    }
}

impl Throttle {
    /// Returns how many permits the rate allows now.
    fn earn(&mut self, rate: Option<u64>, unused: u64, now_ms: u64) -> u64 {
        let elapsed_ms = now_ms.saturating_sub(std::mem::replace(&mut self.credited_ms, now_ms));
        let Some(rate) = rate else { return u64::MAX };
        let earned = rate.saturating_mul(elapsed_ms).saturating_add(unused.saturating_mul(PERMIT));
        self.credit = self.credit.saturating_add(earned).min(PERMIT + rate * BURST_MS);
        self.credit / PERMIT
    }

    fn serve(
        &mut self,
        partition: PartitionKey,
        wanted: u64,
        available: u64,
        now_ms: u64,
    ) -> Grant {
        if let Some(since_ms) = self.withheld_ms.take_if(|since_ms| now_ms >= *since_ms + TURN_MS) {
            self.line.retain(|place| place.asked_ms >= since_ms);
        }
        let known = self.line.iter().position(|place| place.partition == partition);
        let ahead = known.unwrap_or(self.line.len()) as u64;
        let count = wanted.min(available.saturating_sub(ahead));
        if count < wanted.min(available) {
            self.withheld_ms.get_or_insert(now_ms);
        } else if ahead == 0 && count > 0 {
            self.withheld_ms = None;
        }
        match known {
            Some(index) if count > 0 => drop(self.line.remove(index)),
            Some(index) => self.line[index].asked_ms = now_ms,
            None if count == 0 => self.line.push(Place { partition, asked_ms: now_ms }),
            None => {}
        }
        Grant { count, retry_ms: MAX_RETRY_MS.min((ahead + 1) * RETRY_MS) }
    }
}

#[cfg(test)]
mod tests {
    use synod_cluster::kafka_config::DeliveryLimits;
    use synod_cluster::metadata::TopicId;

    use super::super::StateKey;
    use super::*;

    fn request(partition: u32, rate: Option<u64>, wanted: u64) -> TakePermits {
        TakePermits {
            held_count: 0,
            key: StateKey { group: "g".into(), topic: TopicId::from_bytes([7; 16]), partition },
            round: 1,
            epoch: 1,
            sequence: 1,
            limits: DeliveryLimits { rate, in_flight: None },
            demand: Demand { wanted, unused: 0 },
        }
    }

    #[test]
    fn greedy_partitions_share_the_rate_and_none_starves() {
        for (rate, partition_count) in [(1, 1), (1, 5), (7, 3), (200, 12), (50_000, 40)] {
            let mut throttles = Throttles::new(0);
            let mut due_ms = vec![0; partition_count];
            let mut counts = vec![0; partition_count];
            for now_ms in 0..60_000 {
                for index in 0..partition_count {
                    if due_ms[index] <= now_ms {
                        let request = request(index as u32, Some(rate), 500);
                        let grant = throttles.grant(&request, u64::MAX, now_ms);
                        counts[index] += grant.count;
                        due_ms[index] = now_ms + if grant.count > 0 { 2 } else { grant.retry_ms };
                    }
                }
            }
            let total: u64 = counts.iter().sum();
            assert!((58 * rate..=60 * rate).contains(&total), "{total} at {rate} a second");
            assert!(counts.iter().all(|count| *count >= 10), "{counts:?} at {rate} a second");
        }
    }

    #[test]
    fn new_coordinator_has_no_credit_and_an_idle_group_saves_little() {
        let mut throttles = Throttles::new(5000);
        let request = request(0, Some(100), 500);
        assert_eq!(throttles.grant(&request, u64::MAX, 5000).count, 0);
        assert_eq!(throttles.grant(&request, u64::MAX, 5100).count, 10);
        assert_eq!(throttles.grant(&request, u64::MAX, 60_000).count, 26);
    }

    #[test]
    fn unused_permits_are_granted_again() {
        let mut throttles = Throttles::new(0);
        let mut request = request(0, Some(100), 500);
        assert_eq!(throttles.grant(&request, u64::MAX, 100).count, 10);
        request.demand.unused = 9;
        assert_eq!(throttles.grant(&request, u64::MAX, 100).count, 9);
    }

    #[test]
    fn waiting_partition_goes_first_even_after_a_long_job() {
        let mut throttles = Throttles::new(0);
        let mut ask = |partition, free_count, now_ms| {
            throttles.grant(&request(partition, None, 1), free_count, now_ms).count
        };
        assert_eq!([ask(0, 1, 0), ask(1, 0, 1)], [1, 0]);
        assert_eq!([ask(0, 1, 60_000), ask(1, 1, 60_001)], [0, 1]);
        assert_eq!([ask(1, 1, 120_000), ask(0, 1, 120_001)], [0, 1]);
    }

    #[test]
    fn partitions_that_stop_asking_all_lose_their_places_after_one_turn() {
        let mut throttles = Throttles::new(0);
        let mut ask = |partition, free_count, now_ms| {
            throttles.grant(&request(partition, None, 1), free_count, now_ms).count
        };
        assert_eq!([ask(1, 0, 0), ask(2, 0, 0), ask(3, 0, 0)], [0; 3]);
        assert_eq!([10, 9 + TURN_MS, 10 + TURN_MS].map(|now_ms| ask(0, 1, now_ms)), [0, 0, 1]);
    }
}
