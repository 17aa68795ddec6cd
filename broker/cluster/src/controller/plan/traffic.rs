//! Balances preferred leaders by the bytes that they receive and send. No data is copied for it.
//!
//! Three rules prevent oscillation: only traffic that lasts for two windows counts, each move
//! narrows the gap between its two brokers, and a partition that has moved stays for a while.

use std::collections::BTreeMap;

use synod_log::key::PartitionKey;

use super::layout::Layout;
use super::{Move, SKEWED, Survey};
use crate::metadata::{BrokerId, MetadataImage, TopicId};

/// A broker may always exceed the mean by this many bytes per second.
const NEGLIGIBLE_RATE: u64 = 1_000_000;

/// Windows for which a partition keeps its new leader.
const HELD_WINDOWS: u32 = 10;

/// Most moves after one window. Each interrupts its partition briefly.
const MOVE_COUNT: usize = 32;

type Rates = BTreeMap<BrokerId, u64>;

/// The leaders' reports, which a new controller collects again.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The bytes of this window, and of the one before.
    current: BTreeMap<PartitionKey, u64>,
    previous: BTreeMap<PartitionKey, u64>,
    /// The windows since each recent move.
    moved: BTreeMap<PartitionKey, u32>,
}

impl Traffic {
    pub const WINDOW_MS: u64 = 60_000;

    pub fn note(&mut self, sizes: &[(TopicId, u32, u64)]) {
        for (topic, index, size) in sizes {
            *self.current.entry(topic.partition(*index)).or_default() += size;
        }
    }

    /// Returns the new [`Survey::rates`].
    pub fn end_window(&mut self) -> BTreeMap<PartitionKey, u64> {
        self.moved.values_mut().for_each(|it| *it += 1);
        self.moved.retain(|_, it| *it < HELD_WINDOWS);
        let before = std::mem::replace(&mut self.previous, std::mem::take(&mut self.current));
        let lasting = before
            .into_iter()
            .filter_map(|(key, it)| Some((key, it.min(*self.previous.get(&key)?))));
        lasting.map(|(key, size)| (key, size / (Self::WINDOW_MS / 1000))).collect()
    }

    /// Moves leaders off the brokers whose traffic is well above the mean.
    pub fn plan(&mut self, image: &MetadataImage, survey: &Survey) -> Vec<Move> {
        if survey.rates.is_empty() {
            return Vec::new();
        }
        let mut layout = Layout::of(image, survey);
        let (mut rates, limit) = layout.leader_rates();
        // They give until the traffic is even, so that noise cannot take them over the limit again.
        let givers = Vec::from_iter(rates.iter().filter(|it| *it.1 > limit).map(|it| *it.0));
        let slots = layout.slots.iter().enumerate().filter(|(_, it)| {
            it.rate > 0
                && givers.contains(&it.replicas[0])
                && !self.moved.contains_key(&it.key)
                && layout.is_movable(it)
        });
        let mut candidates = Vec::from_iter(slots.map(|(index, it)| (it.rate, index)));
        candidates.sort_unstable();
        let moved = candidates.into_iter().rev().filter_map(|(rate, index)| {
            let slot = &mut layout.slots[index];
            let others =
                slot.replicas.iter().zip(0..).filter_map(|(it, at)| Some((*rates.get(it)?, at)));
            let (least, place) = others.min()?;
            let gap = rates[&slot.replicas[0]] - least;
            (gap > NEGLIGIBLE_RATE && 5 * rate <= 3 * gap).then(|| {
                swap_leader(&mut slot.replicas, place, rate, &mut rates);
                (slot.key, 0)
            })
        });
        self.moved.extend(moved.take(MOVE_COUNT));
        layout.into_moves()
    }
}

impl Layout<'_> {
    /// The traffic of the brokers that may get leaders, and the most that counts as balanced.
    pub(super) fn leader_rates(&self) -> (Rates, u64) {
        let mut rates = Rates::from_iter(self.loads.keys().map(|it| (*it, 0)));
        for slot in &self.slots {
            rates.entry(slot.replicas[0]).and_modify(|it| *it += slot.rate);
        }
        let mean = rates.values().sum::<u64>() / rates.len().max(1) as u64;
        (rates, mean + NEGLIGIBLE_RATE.max((mean as f64 * SKEWED) as u64))
    }
}

/// Makes the replica at `place` the preferred leader.
pub(super) fn swap_leader(replicas: &mut [BrokerId], place: usize, rate: u64, rates: &mut Rates) {
    rates.entry(replicas[0]).and_modify(|it| *it -= rate);
    rates.entry(replicas[place]).and_modify(|it| *it += rate);
    replicas.swap(0, place);
}
