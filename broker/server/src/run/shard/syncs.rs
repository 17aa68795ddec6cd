//! Runs a shard's syncs, in the thread pool or inline.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use synod_log::os::written_size;
use synod_log::sync::JobReport;
use synod_node::partition::PartitionError;
use synod_node::shard::{Bottleneck, Sync};

use super::event_loop::EventLoop;
use super::events::Event;
use super::group_commit::{GroupCommit, Jobs};
use super::write_policy::{SyncThread, SyncTimes};

/// The syncs of one shard.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    times: SyncTimes,
    /// The turn's only sync, if it may run inline.
    lone: Option<Sync>,
    /// Number of syncs in flight. A further sync would queue behind them on the disk.
    out: usize,
    /// The group that waits for its commit.
    group: Jobs,
    /// Bytes of the groups that began since the last sync ended.
    group_size: usize,
}

impl EventLoop {
    /// Handles the end of a sync, and updates the shard's view of the device.
    pub(super) fn note_sync(&mut self, took: Duration, is_of_wal: bool, is_written_twice: bool) {
        let Syncs { times, out, group_size, .. } = &mut self.syncs;
        *out = out.saturating_sub(1);
        times.note(took);
        let mut bandwidth = self.storage.bandwidth.lock().unwrap_or_else(PoisonError::into_inner);
        bandwidth.note_group(std::mem::take(group_size));
        bandwidth.note_sync(took, is_written_twice);
        if is_of_wal {
            bandwidth.note_wal_sync(took);
        }

        let is_slow = bandwidth.is_remote().unwrap_or(times.are_slow());
        let is_queued =
            bandwidth.is_remote().and(times.recent).is_some_and(|it| bandwidth.is_queued(it));
        let bottleneck = match bandwidth.operation_size(Instant::now(), written_size()) {
            Some(operation_size) => Bottleneck::Bandwidth { operation_size },
            None if is_slow && !is_queued => Bottleneck::Latency,
            None => Bottleneck::None,
        };
        self.shard.set_bottleneck(bottleneck, is_slow);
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
        let (is_written_twice, result) = (sync.is_written_twice(), Ok(sync.run()));
        let report = JobReport { result, waited: Duration::ZERO, took: began.elapsed() };
        self.handle_event(Event::Synced { report, is_written_twice })?;
        Ok(true)
    }

    pub(super) fn join_commit(&mut self, commit: &GroupCommit) {
        let mut jobs = std::mem::take(&mut self.syncs.group);
        self.shard.extend_group(&mut jobs);
        let size: usize = jobs.iter().map(|it| it.1.size()).sum();
        self.syncs.group_size += size;
        self.broker.metrics().grouped_size.add(size as u64);
        commit.add(self.events.clone(), jobs, self.progress.clone().begin_sync());
    }

    fn submit_sync(&mut self, sync: Sync) {
        self.syncs.out += 1;
        let (events, is_written_twice) = (self.events.clone(), sync.is_written_twice());
        if let Sync::Group(jobs) = sync {
            assert!(self.syncs.group.is_empty(), "a shard has one group at a time");
            self.syncs.group = jobs;
            return self.storage.group_commits.request(events);
        }
        let done = move |report| events.push(Event::Synced { report, is_written_twice });
        let progress = self.progress.clone();
        let run = move || {
            let _watched = progress.begin_sync();
            sync.run()
        };
        self.storage.pool.submit(run, done);
    }
}
