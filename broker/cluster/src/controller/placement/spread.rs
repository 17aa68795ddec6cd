//! How the leaders of one topic are spread over the brokers.

use std::collections::BTreeMap;

use super::BrokerId;

/// How many partitions of one topic each broker leads while some are added, such that in the end no
/// broker could give one to another and both were better off.
#[derive(Debug)]
pub(super) struct Spread {
    counts: BTreeMap<BrokerId, usize>,
    /// Every broker that leads fewer comes to lead this many.
    level: usize,
    /// So many brokers of that level lead one more.
    spare: usize,
}

impl Spread {
    /// Begins with the leaders that the topic has, for `added` partitions more. Those of brokers
    /// that are not there count for nothing.
    pub(super) fn new(
        brokers: impl Iterator<Item = BrokerId>,
        leaders: &[BrokerId],
        added: usize,
    ) -> Spread {
        let mut counts: BTreeMap<BrokerId, usize> = brokers.map(|broker| (broker, 0)).collect();
        for leader in leaders {
            if let Some(count) = counts.get_mut(leader) {
                *count += 1;
            }
        }
        let mut sorted: Vec<usize> = counts.values().copied().collect();
        sorted.sort_unstable();
        // What the least loaded brokers lead in the end, were the others left out.
        let mut sum = added;
        let levels = sorted.iter().zip(1..).map(|(count, brokers)| {
            sum += count;
            sum / brokers
        });
        let level = levels.min().unwrap_or_default();
        let missing: usize = sorted.iter().map(|count| level.saturating_sub(*count)).sum();
        Spread { counts, level, spare: added - missing }
    }

    /// Whether the broker may lead one partition more.
    pub(super) fn may_lead(&self, broker: BrokerId) -> bool {
        self.counts
            .get(&broker)
            .is_some_and(|count| *count < self.level || *count == self.level && self.spare > 0)
    }

    /// The broker leads one partition more.
    pub(super) fn count(&mut self, leader: BrokerId) {
        assert!(self.may_lead(leader), "a leader is chosen among those that may");
        if let Some(count) = self.counts.get_mut(&leader) {
            self.spare -= usize::from(*count == self.level);
            *count += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// There is always somebody left to lead, and the least loaded lead the new ones.
        #[test]
        fn new_leaders_go_to_the_brokers_with_the_fewest(
            present in prop::collection::vec(0..9usize, 1..8),
            added in 0..40usize
        ) {
            let ids = (0..).map(BrokerId);
            let leaders: Vec<BrokerId> = ids
                .zip(&present)
                .flat_map(|(broker, count)| std::iter::repeat_n(broker, *count))
                .collect();
            let brokers = || (0u32..).take(present.len()).map(BrokerId);
            let mut spread = Spread::new(brokers(), &leaders, added);
            for _ in 0..added {
                let open = brokers().filter(|broker| spread.may_lead(*broker)).last();
                spread.count(open.expect("somebody may lead"));
            }
            prop_assert!(brokers().all(|broker| !spread.may_lead(broker)));
            let grown = spread.counts.values().zip(&present).filter(|(now, then)| now > then);
            let highest = grown.map(|(now, _)| *now).max().unwrap_or_default();
            let lowest = spread.counts.values().copied().min().unwrap_or_default();
            prop_assert!(highest <= lowest + 1, "{:?} of {:?}", spread, present);
        }
    }
}
