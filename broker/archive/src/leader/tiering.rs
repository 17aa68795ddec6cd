//! Decides when the tiered partitions that this broker leads take a step.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use futures_util::FutureExt;
use futures_util::future::Shared;
use synod_cluster::config::StoreAccess;
use synod_cluster::metadata::named;
use synod_log::PartitionKey;
use synod_replica::partition::PartitionView;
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
        if archive.access == StoreAccess::ReadOnly {
            return;
        }
        let topics = archive.calls.directory().all();
        let now_ms = archive.now().mono_ms;
        let views = topics.values().flat_map(|partitions| partitions.iter()).map(|(_, view)| view);
        let tiered = views.filter(|view| {
            view.leading_round().is_some() && view.uses_tiering() && !view.config().is_restoring
        });
        let mut known = std::mem::take(&mut self.partitions);
        let mut lag_size = 0;
        let mut lag_ms = 0;
        for leader in tiered.flat_map(|view| Leader::of(archive, view.key())) {
            let mut schedule = known.remove(&leader.view.key()).unwrap_or_default();
            schedule.poll_step(&leader);
            schedule.update_pending(&leader.view, now_ms);
            if let Some(step) = schedule.next_step(&Facts::of(&leader), now_ms) {
                let turns = self.turns.clone();
                schedule.stepped_ms = now_ms;
                schedule.step = Some(leader.start(async move |leader| {
                    let _turn = turns.acquire().await;
                    match step {
                        Step::UploadTo(end) => leader.clone().upload(0, end).await?,
                        Step::WithoutUpload => leader.clone().upload(0, 0).await?,
                    }
                    leader.report_old_objects().await
                }));
            }
            if let Some((_, since_ms)) = schedule.pending {
                lag_size += leader.view.log().size_from(leader.view.tiered_end());
                lag_ms = lag_ms.max(now_ms - since_ms);
            }
            self.partitions.insert(leader.view.key(), schedule);
        }
        archive.oldest.borrow_mut().retain(|key, _| self.partitions.contains_key(key));
        let mut stats = archive.hub.stats();
        stats.lag_size = lag_size;
        stats.lag_ms = lag_ms;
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
        self.step = None;
        self.failure_count = if result.is_ok() { 0 } else { self.failure_count + 1 };
    }

    /// Notes since when records have waited for their upload.
    fn update_pending(&mut self, view: &PartitionView, now_ms: u64) {
        let is_copying = view.config().tiering.is_some_and(|tiering| tiering.is_copying);
        let mut marks = self.pending.into_iter().chain([(view.high_watermark(), now_ms)]);
        self.pending = marks.find(|(offset, _)| is_copying && *offset > view.tiered_end());
    }

    fn next_step(&self, facts: &Facts, now_ms: u64) -> Option<Step> {
        let idle_ms = now_ms - self.stepped_ms;
        if self.step.is_some() || idle_ms < self.failure_count.min(MAX_BACKOFF) * facts.period_ms {
            return None;
        }
        if let Some((_, since_ms)) = self.pending
            && (facts.has_enough || now_ms - since_ms >= facts.upload_interval_ms)
            && !facts.uploadable.is_empty()
        {
            return Some(Step::UploadTo(facts.uploadable.end));
        }
        let is_retention_due = facts.has_expired && idle_ms >= facts.retention_interval_ms;
        (facts.has_other_work || is_retention_due).then_some(Step::WithoutUpload)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    UploadTo(u64),
    WithoutUpload,
}

/// What a leader knows about its partition without a request to the store.
#[derive(Clone, Debug, Default)]
struct Facts {
    period_ms: u64,
    upload_interval_ms: u64,
    retention_interval_ms: u64,
    uploadable: Range<u64>,
    /// A segment is full, or the new records would use all transfers.
    has_enough: bool,
    /// Retention would drop or report the oldest object.
    has_expired: bool,
    /// The settings have changed, a repair is due, or this leader has yet to read the root.
    has_other_work: bool,
}

impl Facts {
    fn of(leader: &Leader) -> Facts {
        let Leader { archive, view, .. } = leader;
        let known = leader.archived();
        let next = leader.reconciled(&known);
        let log = view.log();
        let interval = archive.config.object_store.upload_interval;
        let local_retention = view.config().tiering.and_then(|tiering| tiering.local_retention);
        let step_size = archive.limits.transfer_count * archive.limits.object_size;
        let all_oldest = archive.oldest.borrow();
        let oldest =
            all_oldest.get(&view.key()).filter(|oldest| Some(&oldest.root) == known.root.as_ref());
        let retention = leader.retention(&known, 0, known.end());
        Facts {
            period_ms: archive.limits.period_ms,
            upload_interval_ms: millis(
                local_retention.map_or(interval, |retention| retention.min(interval)),
            ),
            retention_interval_ms: millis(archive.config.storage.retention_check_interval),
            uploadable: next.end()..view.last_stable_offset(),
            has_enough: view.tiered_end() < log.active_start()
                || log.size_from(view.tiered_end()) >= step_size as u64,
            has_expired: oldest.is_some_and(|oldest| {
                retention.has_expired(&oldest.extent, oldest.later_size)
                    || retention.is_reported(&oldest.extent)
            }),
            has_other_work: next != known
                || !known.repair.unchecked.is_empty()
                || log.start() < view.reader().local_start()
                || (known.root.is_some() && oldest.is_none()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_is_taken_only_when_there_is_work() {
        let idle = || Facts {
            period_ms: 1,
            upload_interval_ms: 100,
            retention_interval_ms: 50,
            ..Facts::default()
        };
        let appended = || Facts { uploadable: 0..7, ..idle() };
        let upload = Some(Step::UploadTo(7));
        let other = Some(Step::WithoutUpload);
        for (case, facts, failure_count, first_due) in [
            ("nothing but an open transaction", idle(), 0, None),
            ("a few records", appended(), 0, Some((100, upload))),
            ("a full segment", Facts { has_enough: true, ..appended() }, 0, Some((0, upload))),
            ("after failures", Facts { has_enough: true, ..appended() }, 3, Some((3, upload))),
            ("after many", Facts { has_enough: true, ..appended() }, 99, Some((15, upload))),
            ("an expired object", Facts { has_expired: true, ..idle() }, 0, Some((50, other))),
            ("a repair", Facts { has_other_work: true, ..appended() }, 0, Some((0, other))),
        ] {
            let schedule = Schedule { pending: Some((7, 0)), failure_count, ..Schedule::default() };
            let mut steps = (0..1000).map(|now_ms| (now_ms, schedule.next_step(&facts, now_ms)));
            assert_eq!(steps.find(|(_, step)| step.is_some()), first_due, "{case}");
        }
    }
}
