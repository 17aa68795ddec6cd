//! The job that makes or restores a backup, on the controller's broker. The next controller starts
//! it again, and finds most of the work done.

mod backup;
pub(crate) mod cut;
mod restore;
mod schedule;

use std::cell::{Cell, RefCell};
use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_log::PartitionKey;
use synod_node::controller::archive::{ArchiveRequest, JobStep};
use synod_node::metadata::TopicId;
use synod_node::metadata::archive::Task;
use synod_wire::backup::{JobState, JobStatus};

use crate::context::{Archive, unless};
use crate::fault::{Fault, Result};
use crate::format::SavedPartition;
use crate::peers::{Progress, Request};

/// Partitions that are transferred at one time, for each broker.
const PARTITIONS_PER_BROKER: usize = 32;

/// A backup holds back retention and compaction, so it fails after this many periods without
/// progress. The next one continues from its uploads.
const STALL_PERIODS: u64 = 600;

/// How often a backup takes a new cut because records of the last one were deleted.
const MAX_CUTS: usize = 10;

pub(crate) async fn run(archive: &Archive) {
    let current = || {
        let job = archive.image().catalog().state.job.clone();
        archive.controller_round().zip(job)
    };
    let mut schedule = schedule::Schedule::default();
    loop {
        if let Some((round, job)) = current() {
            let id = job.status.id;
            let run = Run {
                archive,
                round,
                status: RefCell::new(job.status),
                progress_ms: archive.now().mono_ms.into(),
            };
            let has_ended =
                archive.until(|| current().is_none_or(|it| (it.0, it.1.status.id) != (round, id)));
            unless(has_ended, Box::pin(run.carry_out(&job.task))).await;
        } else if archive.controller_round().is_some() {
            schedule.check(archive).await;
        }
        archive.sleep(0).await;
    }
}

/// A job in one round of the controller.
struct Run<'a> {
    archive: &'a Archive,
    round: u32,
    status: RefCell<JobStatus>,
    /// When a partition last made progress.
    progress_ms: Cell<u64>,
}

/// The upload or download of one partition.
struct Transfer {
    key: PartitionKey,
    request: Request,
    offsets: Range<u64>,
    size: u64,
}

impl Run<'_> {
    async fn step(&self, step: JobStep) -> Result {
        let job = self.status.borrow().id;
        self.archive
            .decide(ArchiveRequest::Step { job, round: self.round, step: Box::new(step) })
            .await
    }

    fn note(&self, note: String) {
        let notes = &mut self.status.borrow_mut().notes;
        if !notes.contains(&note) {
            notes.push(note);
        }
    }

    /// Shows the cause of a retry, and waits. The first retries follow quickly.
    async fn back_off(&self, fault: Fault, failure_count: u64) {
        if failure_count >= 3 {
            self.status.borrow_mut().problem = Some(fault.to_string());
        }
        self.archive.sleep(failure_count.min(7).pow(2) * self.archive.limits.period_ms / 10).await;
    }

    /// Runs until it is dropped.
    async fn carry_out(&self, task: &Task) {
        let result = unless(self.report_until_stalled(task), self.repeat(task)).await;
        let mut status = self.status.borrow().clone();
        let stalled = || {
            Some(format!(
                "it has made no progress: {}",
                status.problem.as_deref().unwrap_or("the store is too slow")
            ))
        };
        status.problem = result.map_or_else(stalled, |it| it.err().map(|fault| fault.to_string()));
        if let Some(reason) = &status.problem {
            tracing::error!(reason, "the {} has failed", status.title);
            status.state = JobState::Failed;
        } else {
            tracing::info!(bytes = status.total_bytes, "the {} is complete", status.title);
            status.state = JobState::Succeeded;
        }
        loop {
            drop(self.step(JobStep::Report(status.clone())).await);
            self.archive.sleep(self.archive.limits.period_ms).await;
        }
    }

    async fn repeat(&self, task: &Task) -> Result {
        let (mut failure_count, mut cut_count) = (0, 0);
        loop {
            let result = match task {
                Task::Backup { name, is_scheduled, .. } => self.back_up(name, *is_scheduled).await,
                // Half a cluster is of no use, so it waits until the operator removes the cause.
                Task::RestoreCluster(backup) => {
                    self.restore_cluster(backup).await.map_err(crate::fault::unavailable)
                }
                Task::RestoreTopic { backup, topic, name, id } => {
                    self.restore_topic(backup, topic, name, *id).await
                }
            };
            match result {
                Err(fault @ Fault::Unavailable(_)) => {
                    self.back_off(fault, failure_count).await;
                    failure_count += 1;
                }
                Err(Fault::Outdated(reason)) if cut_count < MAX_CUTS => {
                    self.note(format!("{reason}, so the backup has a later state of the cluster"));
                    cut_count += 1;
                }
                result => return result,
            }
        }
    }

    async fn report_until_stalled(&self, task: &Task) {
        let (period_ms, mut reported) =
            (self.archive.limits.period_ms, self.status.borrow().clone());
        let is_stalled =
            || self.archive.now().mono_ms > self.progress_ms.get() + STALL_PERIODS * period_ms;
        while !(matches!(task, Task::Backup { .. }) && is_stalled()) {
            self.archive.sleep(period_ms).await;
            let status = self.status.borrow().clone();
            if status != reported && self.step(JobStep::Report(status.clone())).await.is_ok() {
                reported = status;
            }
        }
    }

    fn plan(&self, transfers: &[Transfer]) {
        let mut status = self.status.borrow_mut();
        (status.done_bytes, status.total_bytes) = (0, transfers.iter().map(|it| it.size).sum());
    }

    async fn transfer_all(
        &self,
        transfers: &[Transfer],
    ) -> Result<Vec<(PartitionKey, SavedPartition)>> {
        let count = PARTITIONS_PER_BROKER * self.archive.live_brokers().len().max(1);
        stream::iter(transfers)
            .map(|it| self.transfer(it))
            .buffer_unordered(count)
            .try_collect()
            .await
    }

    /// Repeats the request to the partition's current leader until that has finished.
    async fn transfer(
        &self,
        Transfer { key, request, offsets, size }: &Transfer,
    ) -> Result<(PartitionKey, SavedPartition)> {
        let (mut done_size, mut failure_count, mut name) =
            (0, 0, synod_node::metadata::named(*key).to_string());
        loop {
            let image = self.archive.image();
            let topic = image
                .stored_topic(TopicId::of(*key))
                .inspect(|it| name = format!("{}-{}", it.name, key.partition));
            let response = match topic.and_then(|it| it.partition(key.partition)) {
                Some(partition) => self.archive.call(partition.leader, request).await,
                None => Err(Fault::Outdated("the topic was purged".into())),
            };
            let (offset, saved) = match response.map_err(|it| it.of(&name)) {
                Ok(Progress::At(offset)) => (offset, None),
                Ok(Progress::Done(saved)) => (offsets.end, Some(saved)),
                Err(fault @ Fault::Unavailable(_)) => {
                    self.back_off(fault, failure_count).await;
                    failure_count += 1;
                    continue;
                }
                Err(fault) => return Err(fault),
            };
            let reached = share(*size, offsets.start..offset, offsets);
            if reached > done_size || saved.is_some() {
                let mut status = self.status.borrow_mut();
                status.done_bytes += reached.saturating_sub(done_size);
                (status.problem, done_size, failure_count) = (None, reached, 0);
                self.progress_ms.set(self.archive.now().mono_ms);
            }
            if let Some(saved) = saved {
                return Ok((*key, saved));
            }
        }
    }
}

/// An estimate of the bytes in a part of some offsets.
fn share(size: u64, part: Range<u64>, all: &Range<u64>) -> u64 {
    let count = part.end.min(all.end).saturating_sub(part.start.max(all.start));
    (u128::from(size) * u128::from(count) / u128::from(all.end.saturating_sub(all.start).max(1)))
        as u64
}
