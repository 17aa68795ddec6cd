//! Decides whether a sync runs in the thread pool or inline, on the shard's thread.
//!
//! Using the pool costs two wake-ups of idle cores, about as long as the sync itself takes on a
//! fast disk. So a turn's only sync runs inline if it is small, recent syncs were fast and
//! infrequent, and no other work is pending. If requests arrive as fast as syncs complete, an
//! inline sync would delay them. The pool then lets their validation and copying overlap with the
//! sync.

use std::time::{Duration, Instant};

use synod_log::sync::JobReport;

use super::event_loop::EventLoop;
use super::events::Event;
use crate::limits::{QUICK_SYNC, QUICK_SYNC_SIZE, SLOW_SYNC};
use synod_node::partition::PartitionError;
use synod_node::shard::Sync;

/// The syncs of one shard.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    /// Moving average of the sync duration; `None` before the first sync.
    recent: Option<Duration>,
    /// Duration of the fastest recent syncs, which depends little on load.
    quickest: Option<Duration>,
    /// When a sync was last requested.
    asked: Option<Instant>,
    /// The turn's only sync, if it may run inline.
    lone: Option<Sync>,
    /// Number of syncs in flight. A further sync would queue behind them on the disk.
    out: usize,
}

impl Syncs {
    /// Records a sync's duration. One slow sync disables inline syncs, and several fast ones enable
    /// them again.
    pub(super) fn note(&mut self, took: Duration) {
        self.out = self.out.saturating_sub(1);
        self.recent = Some(self.recent.map_or(took, |recent| (recent * 3 + took) / 4));
        self.quickest = Some(self.quickest.map_or(took, |it| took.min(it + it / 64)));
    }

    /// Whether even the fastest recent syncs took at least [`SLOW_SYNC`].
    pub(super) fn are_slow(&self) -> bool {
        self.quickest.is_some_and(|quickest| quickest >= SLOW_SYNC)
    }

    fn are_quick(&self) -> bool {
        self.recent.is_some_and(|recent| recent <= QUICK_SYNC)
    }

    /// Records a sync request. Returns whether requests are so infrequent that usually no sync is
    /// in flight.
    fn are_rare(&mut self, now: Instant) -> bool {
        let since = self.asked.replace(now).map(|asked| now - asked);
        since.zip(self.recent).is_none_or(|(since, recent)| since > recent * 2)
    }
}

impl EventLoop {
    /// Starts the turn's syncs, or keeps a single one for [`EventLoop::sync_here`].
    pub(super) fn start_syncs(&mut self) {
        let syncs = &mut self.shard.outputs().syncs;
        if syncs.is_empty() {
            return;
        }
        let rare = self.syncs.are_rare(Instant::now());
        let size: usize = syncs.iter().map(Sync::size).sum();
        let is_alone = syncs.len() == 1 && self.syncs.out == 0;
        if rare && is_alone && self.syncs.are_quick() && size <= QUICK_SYNC_SIZE {
            self.syncs.lone = syncs.pop();
        }
        if !syncs.is_empty() {
            std::mem::take(syncs).into_iter().for_each(|sync| self.submit_sync(sync));
        }
    }

    /// Runs the turn's only sync inline, if no other work is pending after the turn's output was
    /// sent. Otherwise submits it to the pool. Returns whether a sync ran inline.
    ///
    /// `only_follows`: the turn took a single message of a peer and nothing else. It then has
    /// nothing to send before the sync.
    ///
    /// # Errors
    /// The sync failed, so it is no longer known which data is durable.
    pub(super) async fn sync_here(&mut self, only_follows: bool) -> Result<bool, PartitionError> {
        let Some(sync) = self.syncs.lone.take() else { return Ok(false) };
        if !only_follows {
            // Let connections and links send their output first.
            tokio::task::yield_now().await;
        }
        if !(self.inbox.is_empty() && self.events.is_empty()) || self.shard.has_more() {
            self.submit_sync(sync);
            return Ok(false);
        }
        self.syncs.out += 1;
        let began = Instant::now();
        let result = Ok(sync.run());
        let report = JobReport { result, waited: Duration::ZERO, took: began.elapsed() };
        self.handle_event(Event::Synced(report))?;
        Ok(true)
    }

    fn submit_sync(&mut self, sync: Sync) {
        self.syncs.out += 1;
        let events = self.events.clone();
        let done = move |report| events.push(Event::Synced(report));
        let progress = self.progress.clone();
        let run = move || {
            let _watched = progress.begin_sync();
            sync.run()
        };
        self.storage.pool.submit(run, done);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_to_back_syncs_do_not_count_as_rare() {
        let mut syncs = Syncs::default();
        let (took, begun) = (QUICK_SYNC / 3, Instant::now());
        syncs.note(took);
        assert!(syncs.are_rare(begun), "the first one");
        assert!(!syncs.are_rare(begun + took * 2));
        assert!(syncs.are_rare(begun + took * 5));
    }

    #[test]
    fn syncs_count_as_slow_only_after_many_slow_ones_in_a_row() {
        let mut syncs = Syncs::default();
        syncs.note(SLOW_SYNC / 4);
        (0..20).for_each(|_| syncs.note(SLOW_SYNC * 10));
        assert!(!syncs.are_slow());
        (0..200).for_each(|_| syncs.note(SLOW_SYNC * 2));
        assert!(syncs.are_slow());
        syncs.note(SLOW_SYNC / 2);
        assert!(!syncs.are_slow());
    }

    #[test]
    fn one_slow_sync_disables_inline_syncs_until_several_are_fast() {
        let mut syncs = Syncs::default();
        assert!(!syncs.are_quick(), "nothing is known yet");
        syncs.note(QUICK_SYNC / 3);
        assert!(syncs.are_quick());
        syncs.note(QUICK_SYNC * 10);
        assert!(!syncs.are_quick());
        for _ in 0..20 {
            syncs.note(QUICK_SYNC / 3);
        }
        assert!(syncs.are_quick());
    }
}
