//! Balances replica counts, bytes and leaders across brokers.
//!
//! Each reassignment lowers the sum of the brokers' squared loads, so planning terminates and no
//! later plan reverses it. A broker receives at most its share, so little more than that is copied.

use std::collections::{BTreeMap, BTreeSet};

use super::layout::{Layout, Load, Slot};
use super::traffic::swap_leader;
use crate::controller::placement::point_of;
use crate::metadata::BrokerId;

/// Partitions of a broker that are tried on either side of the size that is wanted.
const TRIED: usize = 256;

/// A broker gives from so many times the tolerance above the mean, although none is short.
const EXCESS: f64 = 4.0;

/// A partition by its size. Those of one size stand in no order, so that all topics are mixed.
type Offer = (u64, u64, usize);

fn offer(slot: &Slot<'_>, index: usize) -> Offer {
    (slot.size, point_of(crate::metadata::TopicId::of(slot.key), slot.key.partition), index)
}

impl Layout<'_> {
    /// Has `takers` come within `tolerance` of the mean.
    pub(super) fn balance(&mut self, takers: &BTreeSet<BrokerId>, tolerance: f64) {
        let mut open: Vec<BrokerId> =
            self.loads.keys().copied().filter(|it| takers.contains(it)).collect();
        if open.is_empty() {
            return;
        }
        let mut offers = BTreeMap::<BrokerId, BTreeSet<Offer>>::new();
        for (index, slot) in self.slots.iter().enumerate().filter(|(_, it)| self.is_movable(it)) {
            for broker in slot.replicas.iter().filter(|it| self.loads.contains_key(it)) {
                offers.entry(*broker).or_default().insert(offer(slot, index));
            }
        }
        let mean = self.mean();
        let mut givers: Vec<BrokerId> = offers.keys().copied().collect();
        loop {
            let weight = |id: &BrokerId| self.loads[id].weight(mean).to_bits();
            let Some(to) = open.iter().copied().min_by_key(weight) else { break };
            givers.sort_by_key(weight);
            let pick = |from: &BrokerId| {
                Some((*from, self.pick(&offers[from], (*from, to), mean, tolerance)?))
            };
            let Some((from, picked)) = givers.iter().rev().find_map(pick) else {
                open.retain(|it| *it != to);
                continue;
            };
            // One replica of a partition at a time; the next plan may move another.
            for broker in &self.slots[picked.2].replicas {
                offers.get_mut(broker).map(|offers| offers.remove(&picked));
            }
            self.shift(picked.2, from, to);
        }
        self.balance_leaders(takers, tolerance);
    }

    /// The partition that one broker should give to another, if any.
    fn pick(
        &self,
        offers: &BTreeSet<Offer>,
        (from, to): (BrokerId, BrokerId),
        mean: Load,
        tolerance: f64,
    ) -> Option<Offer> {
        let (giver, taker) = (self.loads[&from], self.loads[&to]);
        let is_uneven = |of: fn(Load) -> f64| {
            let (short, over) = (1.0 - of(taker) / of(mean), of(giver) / of(mean) - 1.0);
            short > tolerance || short > 0.0 && over > EXCESS * tolerance
        };
        if !is_uneven(|it| it.count) && !is_uneven(|it| it.size) {
            return None;
        }
        let helps = |(size, _, index): &&Offer| {
            let (slot, size) = (&self.slots[*index], *size as f64);
            let by_count = (giver.count - taker.count - 1.0) / mean.count.powi(2);
            let by_size = size * (giver.size - taker.size - size) / mean.size.powi(2);
            // A quarter of what the least even move of a replica of mean size gains.
            by_count + by_size > 0.5 / mean.count.powi(2)
                && !slot.replicas.contains(&to)
                && self.may_balance(slot, from, to)
                && self.neighbours(slot, from, to) <= self.neighbours(slot, from, from)
        };
        // What would bring the taker to the mean in both at once.
        let wanted = ((mean.size - taker.size) / (mean.count - taker.count).max(1.0)) as u64;
        let smaller = offers.range(..(wanted, 0, 0)).rev().take(TRIED).find(helps);
        let larger = offers.range((wanted, 0, 0)..).take(TRIED).find(helps);
        smaller.into_iter().chain(larger).min_by_key(|it| it.0.abs_diff(wanted)).copied()
    }

    /// Puts other replicas first: nothing is copied for that.
    fn balance_leaders(&mut self, takers: &BTreeSet<BrokerId>, tolerance: f64) {
        let mut leads = BTreeMap::<BrokerId, usize>::new();
        self.slots.iter().for_each(|slot| *leads.entry(slot.replicas[0]).or_default() += 1);
        let slack = 1 + (2.0 * tolerance * self.slots.len() as f64) as usize / self.loads.len();
        let mut order: Vec<usize> =
            (0..self.slots.len()).filter(|it| self.is_movable(&self.slots[*it])).collect();
        order.sort_by_cached_key(|index| offer(&self.slots[*index], *index).1);
        let (mut rates, limit) = self.leader_rates();
        for index in order {
            let Slot { replicas, rate, .. } = &mut self.slots[index];
            let first = replicas[0];
            let may = |it: &BrokerId| {
                rates.get(it).is_some_and(|it| *rate == 0 || it + *rate <= limit)
                    && (takers.contains(it) || takers.contains(&first))
            };
            let others = replicas.iter().enumerate().filter(|(_, it)| may(it));
            let least =
                others.map(|(place, it)| (leads.get(it).copied().unwrap_or(0), place)).min();
            if let Some((_, place)) = least.filter(|(count, _)| count + slack < leads[&first]) {
                swap_leader(replicas, place, *rate, &mut rates);
                *leads.entry(first).or_default() -= 1;
                *leads.entry(replicas[0]).or_default() += 1;
            }
        }
    }
}
