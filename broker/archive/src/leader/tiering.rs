//! Decides when the tiered partitions that this broker leads take a step.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::FutureExt;
use futures_util::future::Shared;
use synod_log::PartitionKey;
use synod_node::metadata::named;
use tokio::sync::Semaphore;

use super::Leader;
use crate::context::{Archive, Task, millis};
use crate::fault::Result;

/// Steps that run at one time. Each holds a manifest.
const STEP_COUNT: usize = 64;

/// The longest delay before a retry, in periods.
const MAX_BACKOFF: u64 = 15;

#[derive(Default)]
struct Schedule {
    step: Option<Shared<Task<Result>>>,
    /// An offset that is not uploaded yet, and the time when the log had reached it.
    pending: Option<(u64, u64)>,
    /// When the last step began. Each step applies retention.
    stepped_ms: u64,
    failure_count: u64,
}

pub(crate) struct Tiering {
    partitions: BTreeMap<PartitionKey, Schedule>,
    turns: Rc<Semaphore>,
}

impl Tiering {
    pub(crate) fn new() -> Tiering {
        Tiering { partitions: BTreeMap::new(), turns: Rc::new(Semaphore::new(STEP_COUNT)) }
    }

    /// Runs once in each period.
    pub(crate) fn check(&mut self, archive: &Rc<Archive>) {
        let (topics, now_ms) = (archive.calls.directory().all(), archive.now().mono_ms);
        let views = topics.values().flat_map(|it| it.iter()).map(|(_, view)| view);
        let tiered = views.filter(|it| {
            it.leading_round().is_some() && it.uses_tiering() && !it.config().is_restoring
        });
        let (mut known, mut lag_size, mut lag_ms) = (std::mem::take(&mut self.partitions), 0, 0);
        for leader in tiered.flat_map(|view| Leader::of(archive, view.key())) {
            let mut schedule = known.remove(&leader.view.key()).unwrap_or_default();
            schedule.poll_step(&leader);
            if let Some(end) = schedule.next_step(&leader, now_ms) {
                let turns = self.turns.clone();
                schedule.stepped_ms = now_ms;
                schedule.step = Some(leader.start(async move |leader| {
                    let _turn = turns.acquire().await;
                    leader.upload(0, end).await
                }));
            }
            if let Some((_, since_ms)) = schedule.pending {
                lag_size += leader.view.log().size_from(leader.view.tiered_end());
                lag_ms = lag_ms.max(now_ms - since_ms);
            }
            self.partitions.insert(leader.view.key(), schedule);
        }
        let mut stats = archive.hub.stats();
        (stats.lag_size, stats.lag_ms) = (lag_size, lag_ms);
    }
}

impl Schedule {
    fn poll_step(&mut self, leader: &Leader) {
        let Some(result) = self.step.clone().and_then(FutureExt::now_or_never) else { return };
        let partition = named(leader.view.key());
        match (&result, self.failure_count) {
            (Err(reason), 1) => tracing::warn!(
                %partition, %reason,
                "cannot upload a tiered partition; keeping its records on the disk and retrying"
            ),
            (Ok(()), 2..) => tracing::info!(%partition, "uploading the tiered partition again"),
            _ => {}
        }
        (self.step, self.failure_count) = (None, result.map_or(self.failure_count + 1, |()| 0));
    }

    /// If a step is due, returns the offset up to which it uploads.
    fn next_step(&mut self, leader: &Leader, now_ms: u64) -> Option<u64> {
        let Leader { archive, view, .. } = leader;
        let (log, from, end, limits) =
            (view.log(), view.tiered_end(), view.last_stable_offset(), archive.limits);
        let tiering = view.config().tiering.filter(|it| it.is_copying);
        let pending = [self.pending, Some((view.high_watermark(), now_ms))].into_iter().flatten();
        self.pending = tiering.and(pending.into_iter().find(|it| it.0 > from));
        let idle_ms = now_ms - self.stepped_ms;
        if self.step.is_some() || idle_ms < self.failure_count.min(MAX_BACKOFF) * limits.period_ms {
            return None;
        }
        let (known, interval) = (leader.archived(), archive.config.object_store.upload_interval);
        let interval =
            tiering.and_then(|it| it.local_retention).map_or(interval, |it| it.min(interval));
        let is_upload_due = self.pending.is_some_and(|(_, since_ms)| {
            now_ms - since_ms >= millis(interval)
                || from < log.active_start()
                || log.size_from(from) >= (limits.transfer_count * limits.object_size) as u64
        });
        let next = leader.reconciled(&known);
        if is_upload_due && next.end() < end {
            return Some(end);
        }
        let is_due = next != known
            || log.start() < view.reader().local_start()
            || idle_ms >= millis(archive.config.storage.retention_check_interval);
        is_due.then_some(0)
    }
}
