//! Starts the replicas' log changes, cold reads and scrubs. Jobs that no client waits for run one
//! at a time, so that thousands of them cannot fill the threads' queues.

use std::collections::VecDeque;

use synod_log::jobs::BackgroundJob;
use synod_log::key::PartitionKey;

use super::{Shard, Sync, Work};
use crate::device_budget::{DeviceBudget, MAX_STEP_MS};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{ChangeDone, Partition, PartitionError, ReadJob};

#[derive(Debug, Default)]
pub(super) struct DiskJobs {
    last_read: Option<LastRead>,
    /// At most one for each replica.
    catch_up: Paced<CatchUp>,
    pub(super) scrubs: Paced<BackgroundJob>,
    changes_in_flight: usize,
}

/// The last step of a catch-up.
#[derive(Clone, Copy, Debug)]
struct LastRead {
    key: PartitionKey,
    size: u64,
    /// The log's end when it began.
    end: u64,
}

/// Jobs that run one at a time, within the [`DeviceBudget`].
#[derive(Debug)]
pub(super) struct Paced<J> {
    waiting: VecDeque<(PartitionKey, J)>,
    running: Option<PartitionKey>,
    /// When the last job began, until it is charged.
    began_ms: Option<u64>,
    due_ms: u64,
}

impl<J> Default for Paced<J> {
    fn default() -> Self {
        Paced { waiting: VecDeque::new(), running: None, began_ms: None, due_ms: 0 }
    }
}

impl<J> Paced<J> {
    /// A job that `is_urgent` ends the pause, and is not charged. While the last job `is_in_use`,
    /// its step goes on.
    fn poll(
        &mut self,
        budget: &DeviceBudget,
        now_ms: u64,
        is_in_use: impl FnOnce() -> bool,
        is_urgent: impl Fn(&(PartitionKey, J)) -> bool,
    ) -> Option<(PartitionKey, J)> {
        if self.running.is_some() {
            return None;
        }
        if let Some(began_ms) = self.began_ms {
            self.due_ms = began_ms + MAX_STEP_MS;
            if now_ms >= self.due_ms || !is_in_use() {
                (self.due_ms, self.began_ms) = (budget.charge(began_ms, now_ms), None);
            }
        }
        let is_due = now_ms >= self.due_ms;
        let next =
            self.waiting.remove(self.waiting.iter().position(|it| is_due || is_urgent(it))?)?;
        (self.running, self.began_ms) = (Some(next.0), is_due.then_some(now_ms).or(self.began_ms));
        Some(next)
    }

    pub(super) fn note_end(&mut self, key: PartitionKey) {
        self.running.take_if(|it| *it == key);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_none() && self.waiting.is_empty()
    }

    fn next_timer_ms(&self) -> Option<u64> {
        (self.running.is_none() && !self.waiting.is_empty()).then_some(self.due_ms)
    }
}

/// A read for a lagging follower, with the time and the log's end when it was requested.
#[derive(Debug)]
struct CatchUp {
    job: ReadJob,
    since_ms: u64,
    end: u64,
    /// The log's end when the previous step began, if known. The log grows during a read, too.
    previous_end: u64,
}

impl CatchUp {
    /// Whether a longer pause would delay clients, or keep a follower from ever catching up. The
    /// followers of a replica take turns, and each must get twice as much as the log grows.
    fn is_urgent(&self, partition: &Partition, now_ms: u64) -> bool {
        let view = partition.view();
        partition.awaits_read()
            || now_ms >= self.since_ms + MAX_STEP_MS && view.high_watermark() < self.end
            || view.log_end() > self.previous_end
                && 2 * partition.reader_count() * view.log().size_from(self.previous_end)
                    >= self.job.size as u64
    }
}

impl DiskJobs {
    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.catch_up.next_timer_ms().into_iter().chain(self.scrubs.next_timer_ms()).min()
    }
}

impl Shard {
    pub(super) fn start_changes(&mut self) {
        while self.disk_jobs.changes_in_flight + self.effects.changes.len() == 0
            && let Some(key) = self.effects.rolls.pop_first()
        {
            if let Some((partition, effects)) = self.partition(key) {
                partition.roll_if_due(effects);
            }
        }
        for (key, job) in self.effects.changes.drain(..) {
            self.disk_jobs.changes_in_flight += 1;
            self.outputs.syncs.push(Sync::Change(key, job));
        }
    }

    pub(super) fn start_reads(&mut self, now_ms: u64) {
        let DiskJobs { catch_up, scrubs, last_read, .. } = &mut self.disk_jobs;
        let (budget, work) = (self.inbox.calls().device_budget(), &mut self.outputs.work);
        for (key, job) in self.effects.reads.drain(..) {
            if job.is_catch_up && key != METADATA_KEY {
                let (since_ms, end) = (now_ms, job.log.end());
                let previous_end =
                    last_read.filter(|it| it.key == key).map_or(end, |it| it.end.min(end));
                catch_up.waiting.push_back((key, CatchUp { job, since_ms, end, previous_end }));
            } else {
                work.push(Work::Read(key, job));
            }
        }
        let is_urgent = |(key, read): &(_, CatchUp)| {
            self.partitions.get(key).is_none_or(|it| read.is_urgent(it, now_ms))
        };
        self.effects.paced_size = budget.is_slow().then_some(self.configs.replica.message_size / 4);
        let is_unsynced = |LastRead { key, size, .. }| {
            self.partitions.get(&key).is_some_and(|it| it.unacknowledged_size() > size / 4)
        };
        let is_in_use = || budget.is_slow() && last_read.is_some_and(is_unsynced);
        if let Some((key, CatchUp { job, .. })) =
            catch_up.poll(budget, now_ms, is_in_use, is_urgent)
        {
            *last_read = Some(LastRead { key, size: job.size as u64, end: job.log.end() });
            work.push(Work::Read(key, ReadJob { is_catch_up: budget.is_busy(now_ms), ..job }));
        }
        scrubs.waiting.extend(self.effects.background.extract_if(.., |it| it.1.is_scrub()));
        // A replica is reopened only after all its jobs.
        let has_ended = |(key, _): &_| self.partitions.get(key).is_none_or(Partition::has_ended);
        work.extend(
            scrubs
                .poll(budget, now_ms, || false, has_ended)
                .map(|it| Work::Maintenance(it.0, it.1)),
        );
    }

    pub(super) fn handle_changed(
        &mut self,
        key: PartitionKey,
        done: ChangeDone,
    ) -> Result<(), PartitionError> {
        self.disk_jobs.changes_in_flight -= 1;
        self.partition(key).map_or(Ok(()), |(it, effects)| it.handle_changed(done, effects))
    }

    pub(super) fn handle_read_done(&mut self, key: PartitionKey) -> Result<(), PartitionError> {
        self.disk_jobs.catch_up.note_end(key);
        self.partition(key).map_or(Ok(()), |(it, effects)| it.handle_read_done(effects))
    }
}
