//! Finds out whether a leader is much slower than its followers.
//!
//! Clients are admitted at the speed of the leader's disk and links. If either is far slower than
//! the followers', another leader would serve them better. Each leader times one batch at a time.

use crate::partition::{Effects, Partition};

/// A leader's disk is slow if its syncs take this long, and so many times as long as the followers
/// need to decide the same batches without it.
const SLOW_SYNC_MS: u64 = 100;
const SLOW_FACTOR: u64 = 3;

/// A verdict holds for this many periods without samples, as a very slow disk gives few.
const VERDICT_PERIODS: u32 = 3;

/// The batch that a leader is timing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedBatch {
    end: u64,
    began_ms: u64,
    decided_ms: Option<u64>,
    synced_ms: Option<u64>,
}

/// Compares the disk of a shard's leaders with their followers, period by period.
#[derive(Debug, Default)]
pub(crate) struct DiskSpeed {
    /// The samples of this period: their number, and the sums of their times.
    count: u64,
    sync_ms: u64,
    decision_ms: u64,
    slow_periods_left: u32,
}

impl DiskSpeed {
    fn add(&mut self, sync_ms: u64, decision_ms: u64) {
        self.count += 1;
        self.sync_ms += sync_ms;
        self.decision_ms += decision_ms;
    }

    /// Returns whether the disk is slow.
    pub(crate) fn end_period(&mut self) -> bool {
        let DiskSpeed { count, sync_ms, decision_ms, slow_periods_left } = std::mem::take(self);
        let is_slow = sync_ms >= count * SLOW_SYNC_MS && sync_ms >= SLOW_FACTOR * decision_ms;
        self.slow_periods_left = match count {
            0 => slow_periods_left.saturating_sub(1),
            _ if is_slow => VERDICT_PERIODS,
            _ => 0,
        };
        self.slow_periods_left > 0
    }
}

impl Partition {
    /// Times the batches that were just proposed, unless earlier ones are being timed.
    pub(crate) fn begin_timing(&mut self, effects: &Effects) {
        if self.is_timed() {
            let batch = TimedBatch {
                end: self.log.end(),
                began_ms: effects.windows.now_ms,
                decided_ms: None,
                synced_ms: None,
            };
            self.transit.feeds.timed.get_or_insert(batch);
        }
    }

    pub(crate) fn continue_timing(&mut self, effects: &mut Effects) {
        let Some(mut batch) = self.timed_batch() else { return };
        let took_ms = effects.windows.now_ms.saturating_sub(batch.began_ms);
        let reached = |end| (end >= batch.end).then_some(took_ms);
        batch.decided_ms = batch.decided_ms.or(reached(self.replica.decided_end()));
        batch.synced_ms = batch.synced_ms.or(reached(self.replica.durable_end()));
        self.transit.feeds.timed = Some(batch);
        if let Some((sync_ms, decision_ms)) = batch.synced_ms.zip(batch.decided_ms) {
            effects.disk_speed.add(sync_ms, decision_ms);
            self.transit.feeds.timed = None;
        }
    }

    /// Ends a period. Returns whether a batch from two periods ago is undecided, because it is
    /// still on its way to the followers.
    pub(crate) fn check_links(&mut self, effects: &Effects) -> bool {
        if !self.is_timed() {
            return false;
        }
        let [older_end, newer_end] = self.transit.feeds.period_ends;
        self.transit.feeds.period_ends = [newer_end, self.log.end()];
        self.replica.decided_end() < older_end
            && self.followers().iter().any(|node| effects.windows.is_transferring(*node))
    }

    /// With fewer than two followers, every decision waits for the leader.
    fn is_timed(&self) -> bool {
        self.has_flow_control() && self.followers().len() > 1
    }

    fn timed_batch(&self) -> Option<TimedBatch> {
        self.is_timed().then(|| self.transit.feeds.timed)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_slow_only_if_its_syncs_are_long_and_the_followers_are_much_quicker() {
        for (case, samples, is_slow) in [
            ("idle", &[][..], false),
            ("throttled", &[(200, 5), (150, 5)], true),
            ("throttled, across regions", &[(400, 75)], true),
            ("slower, but quick", &[(20, 1)], false),
            ("equally busy", &[(300, 150), (150, 150)], false),
            ("one slow sync", &[(250, 2), (2, 2), (2, 2)], false),
        ] {
            let mut speed = DiskSpeed::default();
            samples.iter().for_each(|(sync_ms, decision_ms)| speed.add(*sync_ms, *decision_ms));
            assert_eq!(speed.end_period(), is_slow, "{case}");
        }
    }

    #[test]
    fn verdict_ends_with_a_quick_period_or_after_a_few_without_samples() {
        let mut speed = DiskSpeed::default();
        speed.add(900, 1);
        assert_eq!([(); 4].map(|()| speed.end_period()), [true, true, true, false]);
        speed.add(900, 1);
        assert!(speed.end_period());
        speed.add(1, 1);
        assert!(!speed.end_period());
    }
}
