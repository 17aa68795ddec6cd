//! Runs a shard's syncs, in the thread pool or inline.

use std::time::{Duration, Instant};

use synod_log::os::written_size;
use synod_log::sync::JobReport;
use synod_replica::device::{SyncKind, SyncSample};
use synod_replica::partition::PartitionError;
use synod_replica::shard::Sync;

use super::event_loop::EventLoop;
use super::events::Event;
use super::group_commit::{GroupCommit, Jobs};
use super::write_policy::{SyncThread, SyncTimes};
use crate::clock::STARTED;

/// The syncs of one shard.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    pub(super) times: SyncTimes,
    /// The turn's only sync, if it may run inline.
    lone: Option<Sync>,
    /// Number of syncs in flight. A further sync would queue behind them on the disk.
    out: usize,
    /// The group that waits for its commit.
    group: Jobs,
}

impl EventLoop {
    /// Handles the end of a sync, and updates the shard's view of the device.
    pub(super) fn note_sync(&mut self, kind: SyncKind, took: Duration) {
        self.syncs.out = self.syncs.out.saturating_sub(1);
        self.syncs.times.note(took);
        let now_ms = STARTED.elapsed().as_millis() as u64;
        self.shard.note_sync(SyncSample { kind, took, now_ms, written_size: written_size() });
    }

    /// Starts the turn's syncs, or keeps a single one for [`EventLoop::sync_here`].
    pub(super) fn start_syncs(&mut self) {
        let sends_heartbeats = self.shard.control().is_some();
        let (bottleneck, syncs) = (self.shard.bottleneck(), &mut self.shard.outputs().syncs);
        if syncs.is_empty() {
            return;
        }
        let size: usize = syncs.iter().map(Sync::size).sum();
        let is_alone = syncs.len() == 1 && self.syncs.out == 0;
        if self.syncs.times.choose(is_alone, bottleneck.is_small(size as u64), Instant::now())
            == SyncThread::Shard
            && !sends_heartbeats
        {
            self.syncs.lone = syncs.pop_if(|it| !matches!(it, Sync::Group(_)));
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
        let kind = sync.kind();
        let result = Ok(sync.run());
        let report = JobReport { result, waited: Duration::ZERO, took: began.elapsed() };
        self.handle_event(Event::Synced { report, kind })?;
        Ok(true)
    }

    pub(super) fn join_commit(&mut self, commit: &GroupCommit) {
        let mut jobs = std::mem::take(&mut self.syncs.group);
        self.shard.extend_group(&mut jobs);
        let size: usize = jobs.iter().map(|it| it.1.size()).sum();
        self.broker.metrics().grouped_size.add(size as u64);
        commit.add(self.events.clone(), jobs, self.progress.clone().begin_sync());
    }

    fn submit_sync(&mut self, sync: Sync) {
        self.syncs.out += 1;
        let events = self.events.clone();
        let kind = sync.kind();
        if let Sync::Group(jobs) = sync {
            assert!(self.syncs.group.is_empty(), "a shard has one group at a time");
            self.syncs.group = jobs;
            return self.storage.group_commits.request(events);
        }
        let done = move |report| events.push(Event::Synced { report, kind });
        let progress = self.progress.clone();
        let run = move || {
            let _watched = progress.begin_sync();
            sync.run()
        };
        self.storage.pool.submit(run, done);
    }
}
