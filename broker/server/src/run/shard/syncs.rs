//! Where syncs run: on threads of their own, or here when nobody would have to wait.
//!
//! Handing a sync to another thread and hearing of its end costs two wake-ups of idle cores, about
//! as much as a quick device needs for the sync itself. So the only sync of a turn is done on the
//! shard's own thread if it is small, and if syncs are quick lately, asked for rarely, and nothing
//! else is due. What comes at their own pace would wait for them: checks and copies then better go
//! on beside them.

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
    /// How long they take lately; `None` before the first one.
    recent: Option<Duration>,
    /// How long the quickest ones take lately, which load changes little.
    quickest: Option<Duration>,
    /// When one was asked for last.
    asked: Option<Instant>,
    /// The only one of the turn, which may be done here.
    lone: Option<Sync>,
    /// How many are in flight: the device would have another one wait for them.
    out: usize,
}

impl Syncs {
    /// Takes in how long a sync took. One slow sync ends quick times, several quick ones bring
    /// them back.
    pub(super) fn note(&mut self, took: Duration) {
        self.out = self.out.saturating_sub(1);
        self.recent = Some(self.recent.map_or(took, |recent| (recent * 3 + took) / 4));
        self.quickest = Some(self.quickest.map_or(took, |it| took.min(it + it / 64)));
    }

    /// Whether the device needs long even for its quickest syncs.
    pub(super) fn are_slow(&self) -> bool {
        self.quickest.is_some_and(|quickest| quickest >= SLOW_SYNC)
    }

    fn are_quick(&self) -> bool {
        self.recent.is_some_and(|recent| recent <= QUICK_SYNC)
    }

    /// Notes that syncs are asked for. Whether they are asked for so rarely that most of the time
    /// none is in flight.
    fn are_rare(&mut self, now: Instant) -> bool {
        let since = self.asked.replace(now).map(|asked| now - asked);
        since.zip(self.recent).is_none_or(|(since, recent)| since > recent * 2)
    }
}

impl EventLoop {
    /// Starts the syncs that the turn asked for, or keeps its only one for
    /// [`EventLoop::sync_here`].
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

    /// Does the turn's only sync on this thread, if it is still alone when everything that was to
    /// be sent is sent. Returns whether it did.
    ///
    /// `only_follows`: the turn took a single message of a peer and nothing else. It then has
    /// nothing to send before the sync.
    ///
    /// # Errors
    /// The sync failed: nothing is known of what is durable any more.
    pub(super) async fn sync_here(&mut self, only_follows: bool) -> Result<bool, PartitionError> {
        let Some(sync) = self.syncs.lone.take() else { return Ok(false) };
        if !only_follows {
            // Connections and links have their turn meanwhile.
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
    fn what_comes_at_the_pace_of_syncs_is_not_rare() {
        let mut syncs = Syncs::default();
        let (took, begun) = (QUICK_SYNC / 3, Instant::now());
        syncs.note(took);
        assert!(syncs.are_rare(begun), "the first one");
        assert!(!syncs.are_rare(begun + took * 2));
        assert!(syncs.are_rare(begun + took * 5));
    }

    #[test]
    fn syncs_are_slow_only_if_none_was_quick_for_long() {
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
    fn a_stall_ends_quick_times_until_it_is_forgotten() {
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
