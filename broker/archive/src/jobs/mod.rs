//! The job that makes or restores a backup, on the controller's broker. The next controller starts
//! it again, and finds most of the work done.

mod backup;
mod contents;
pub(crate) mod cut;
mod losses;
mod restore;
mod schedule;
mod transfer;

use std::cell::{Cell, RefCell};

use synod_cluster::controller::archive::{ArchiveRequest, JobStep};
use synod_cluster::metadata::archive::{Job, Task};
use synod_wire::backup::{JobState, JobStatus};

use crate::context::{Archive, unless};
use crate::fault::{Fault, Result, unavailable};

/// After this many periods without progress a backup reports a problem, even if no request has
/// failed. While it has a problem, it holds back neither retention nor compaction.
const SLOW_PERIODS: u64 = 60;

/// After this many it fails. The next one continues from its uploads.
const STALL_PERIODS: u64 = 600;

/// Most notes of one kind in a job's status, which is in the metadata.
const MAX_LISTED_COUNT: usize = 20;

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
            let is_same = |(now_round, job): (u32, Job)| now_round == round && job.status.id == id;
            let has_ended = archive.until(|| !current().is_some_and(is_same));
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

    /// Logs all lines about records that the result lacks, and adds the first ones to the notes.
    fn note_missing(&self, lines: &[String]) {
        let title = self.status.borrow().title.clone();
        for line in lines {
            tracing::warn!("the {title} lacks records of {line}");
        }
        for line in lines.iter().take(MAX_LISTED_COUNT) {
            self.note(format!("it lacks records of {line}"));
        }
        if lines.len() > MAX_LISTED_COUNT {
            self.note("it lacks more records; `synod backup verify` names them all".into());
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
        status.problem = match result {
            Some(result) => result.err().map(|fault| fault.to_string()),
            None => {
                Some(format!("it has made no progress: {}", status.problem.unwrap_or_default()))
            }
        };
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
        let mut failure_count = 0;
        loop {
            let result = match task {
                Task::Backup { name, is_scheduled, .. } => self.back_up(name, *is_scheduled).await,
                // Half a cluster is of no use, so it waits until the operator removes the cause.
                Task::RestoreCluster(backup) => {
                    self.restore_cluster(backup).await.map_err(unavailable)
                }
                Task::RestoreTopic { backup, topic, name, id, skips_corrupt } => {
                    self.restore_topic(backup, topic, (name, *id), *skips_corrupt).await
                }
            };
            let Err(fault @ Fault::Unavailable(_)) = result else { return result };
            self.back_off(fault, failure_count).await;
            failure_count += 1;
        }
    }

    /// The controller decides at each report whether the job must yield, so it reports even if
    /// nothing has changed.
    async fn report_until_stalled(&self, task: &Task) {
        let period_ms = self.archive.limits.period_ms;
        let has_waited = |periods| {
            let waited_ms = self.archive.now().mono_ms - self.progress_ms.get();
            matches!(task, Task::Backup { .. }) && waited_ms > periods * period_ms
        };
        while !has_waited(STALL_PERIODS) {
            self.archive.sleep(period_ms).await;
            if has_waited(SLOW_PERIODS) {
                self.status.borrow_mut().problem.get_or_insert("the store is too slow".into());
            }
            let status = self.status.borrow().clone();
            drop(self.step(JobStep::Report(status)).await);
        }
    }
}
