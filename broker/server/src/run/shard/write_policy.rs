//! Decides whether a sync runs in the thread pool or inline, on the shard's thread.
//!
//! Using the pool costs two wake-ups of idle cores, about as long as the sync itself takes on a
//! fast disk. So a turn's only sync runs inline if it is small, recent syncs were fast, and no
//! other work is pending or likely to arrive. That is so if syncs are infrequent, or if a single
//! client waits for each. Otherwise an inline sync would delay the next requests, while the pool
//! lets their validation and copying overlap with the sync.

use std::time::{Duration, Instant};

use synod_replica::device::SLOW_SYNC;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncThread {
    Shard,
    Pool,
}

/// The duration and frequency of a shard's recent syncs.
#[derive(Debug, Default)]
pub(super) struct SyncTimes {
    /// Moving average of the sync duration; `None` before the first sync.
    recent: Option<Duration>,
    /// When a sync was last requested.
    asked: Option<Instant>,
    /// Requests of clients since then, and between the two syncs before.
    request_counts: [u32; 2],
}

impl SyncTimes {
    /// Chooses the thread for a turn's syncs. `is_alone`: there is one, and none is in flight.
    pub(super) fn choose(&mut self, is_alone: bool, is_small: bool, now: Instant) -> SyncThread {
        let has_one_client = self.request_counts == [1, 1];
        self.request_counts = [0, self.request_counts[0]];
        match (self.are_rare(now) || has_one_client) && is_alone && self.are_quick() && is_small {
            true => SyncThread::Shard,
            false => SyncThread::Pool,
        }
    }

    pub(super) fn note_request(&mut self) {
        self.request_counts[0] = self.request_counts[0].saturating_add(1);
    }

    /// Records a sync's duration. One slow sync disables inline syncs, and several fast ones enable
    /// them again.
    pub(super) fn note(&mut self, took: Duration) {
        self.recent = Some(self.recent.map_or(took, |recent| (recent * 3 + took) / 4));
    }

    fn are_quick(&self) -> bool {
        self.recent.is_some_and(|recent| recent < SLOW_SYNC)
    }

    /// Records a sync request. Returns whether requests are so infrequent that usually no sync is
    /// in flight.
    fn are_rare(&mut self, now: Instant) -> bool {
        let since = self.asked.replace(now).map(|asked| now - asked);
        since.zip(self.recent).is_none_or(|(since, recent)| since > recent * 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_to_back_syncs_do_not_count_as_rare() {
        let mut syncs = SyncTimes::default();
        let (took, begun) = (SLOW_SYNC / 3, Instant::now());
        syncs.note(took);
        assert!(syncs.are_rare(begun), "the first one");
        assert!(!syncs.are_rare(begun + took * 2));
        assert!(syncs.are_rare(begun + took * 5));
    }

    #[test]
    fn back_to_back_syncs_run_inline_only_while_each_has_one_request() {
        let mut syncs = SyncTimes::default();
        let now = Instant::now();
        syncs.note(SLOW_SYNC / 3);
        syncs.choose(true, true, now);
        let threads = [1, 1, 1, 3, 1, 1, 0].map(|request_count| {
            (0..request_count).for_each(|_| syncs.note_request());
            syncs.choose(true, true, now) == SyncThread::Shard
        });
        assert_eq!(threads, [false, true, true, false, false, true, false]);
    }

    #[test]
    fn one_slow_sync_disables_inline_syncs_until_several_are_fast() {
        let mut syncs = SyncTimes::default();
        assert!(!syncs.are_quick(), "nothing is known yet");
        syncs.note(SLOW_SYNC / 3);
        assert!(syncs.are_quick());
        syncs.note(SLOW_SYNC * 10);
        assert!(!syncs.are_quick());
        for _ in 0..20 {
            syncs.note(SLOW_SYNC / 3);
        }
        assert!(syncs.are_quick());
    }
}
