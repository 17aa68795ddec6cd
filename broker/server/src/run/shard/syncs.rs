//! Runs a shard's syncs, in the thread pool or inline.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use synod_log::os::written_size;
use synod_log::sync::JobReport;
use synod_node::partition::PartitionError;
use synod_node::shard::{Bottleneck, Sync};

use super::event_loop::EventLoop;
use super::events::Event;
use super::write_policy::{SyncThread, SyncTimes};

/// The syncs of one shard.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    times: SyncTimes,
    /// The turn's only sync, if it may run inline.
    lone: Option<Sync>,
    /// Number of syncs in flight. A further sync would queue behind them on the disk.
    out: usize,
    /// Bytes of the groups that began since the last sync ended.
    group_size: usize,
}

impl EventLoop {
    /// Handles the end of a sync, and updates the shard's view of the device.
    pub(super) fn note_sync(&mut self, took: Duration, is_of_wal: bool) {
        let Syncs { times, out, group_size, .. } = &mut self.syncs;
        *out = out.saturating_sub(1);
        times.note(took);
        let mut bandwidth = self.storage.bandwidth.lock().unwrap_or_else(PoisonError::into_inner);
        bandwidth.note_group(std::mem::take(group_size));
        bandwidth.note_sync(took, is_of_wal);

        let is_slow = bandwidth.is_remote().unwrap_or(times.are_slow());
        let is_queued = times.recent.is_some_and(|it| bandwidth.is_queued(it));
        let bottleneck = match bandwidth.operation_size(Instant::now(), written_size()) {
            Some(operation_size) => Bottleneck::Bandwidth { operation_size },
            None if is_slow && !is_queued => Bottleneck::Latency,
            None => Bottleneck::None,
        };
        self.shard.set_bottleneck(bottleneck, is_slow);
    }

    /// Starts the turn's syncs, or keeps a single one for [`EventLoop::sync_here`].
    pub(super) fn start_syncs(&mut self) {
        let (bottleneck, syncs) = (self.shard.bottleneck(), &mut self.shard.outputs().syncs);
        if syncs.is_empty() {
            return;
        }
        let size: usize = syncs.iter().map(Sync::size).sum();
        let groups = syncs.iter().filter(|it| matches!(it, Sync::Group(_)));
        self.syncs.group_size += groups.map(Sync::size).sum::<usize>();
        let is_alone = syncs.len() == 1 && self.syncs.out == 0;
        if self.syncs.times.choose(is_alone, bottleneck.is_small(size as u64), Instant::now())
            == SyncThread::Shard
        {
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
