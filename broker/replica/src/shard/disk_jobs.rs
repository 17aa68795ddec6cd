//! Starts the replicas' log changes, cold reads and scrubs. Jobs that no client waits for run one
//! at a time, so that thousands of them cannot fill the threads' queues.

use std::collections::VecDeque;

use synod_log::jobs::BackgroundJob;
use synod_log::key::PartitionKey;

use super::{Shard, Sync, Work};
use crate::device::MAX_STEP_MS;
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{ChangeDone, Partition, PartitionError, ReadJob};

#[derive(Debug, Default)]
pub(super) struct DiskJobs {
    last_read: Option<LastRead>,
    /// At most one for each replica.
    catch_up: Paced<CatchUp>,
    pub(super) scrubs: Paced<BackgroundJob>,
    changes_in_flight: usize,
    /// Bytes of the clients' batches since the last tick.
    pub(super) client_size: usize,
    /// Whether clients write to any shard, as of the last tick.
    pub(super) is_device_busy: bool,
}

/// The last step of a catch-up.
#[derive(Clone, Copy, Debug)]
struct LastRead {
    key: PartitionKey,
    size: u64,
    /// The log's end when it began.
    end: u64,
}

/// Jobs that run one at a time, within the [`DeviceBudget`](crate::device::DeviceBudget).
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
    /// A job that `is_urgent` ends the pause, and is not charged. `charge` takes the time at
    /// which the last job began, and returns the end of its pause.
    fn poll(
        &mut self,
        now_ms: u64,
        charge: impl FnOnce(u64) -> u64,
        is_urgent: impl Fn(&(PartitionKey, J)) -> bool,
    ) -> Option<(PartitionKey, J)> {
        if self.running.is_some() {
            return None;
        }
        if let Some(began_ms) = self.began_ms.take() {
            self.due_ms = charge(began_ms);
        }
        let is_due = now_ms >= self.due_ms;
        let next =
            self.waiting.remove(self.waiting.iter().position(|it| is_due || is_urgent(it))?)?;
        self.running = Some(next.0);
        self.began_ms = is_due.then_some(now_ms);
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
    /// Whether a longer pause would delay clients, or keep a follower from ever catching up.
    fn is_urgent(&self, partition: &Partition, now_ms: u64) -> bool {
        let view = partition.view();
        let delays_clients =
            now_ms >= self.since_ms + MAX_STEP_MS && view.high_watermark() < self.end;
        let has_grown = view.log_end() > self.previous_end;
        let growth = if has_grown { view.log().size_from(self.previous_end) } else { 0 };
        partition.awaits_read()
            || delays_clients
            || falls_behind(self.job.size as u64, growth, partition.reader_count())
    }
}

/// The followers of a replica take turns, and each must get twice as much as the log grows.
/// `growth` is in bytes since the previous step began.
fn falls_behind(step_size: u64, growth: u64, reader_count: u64) -> bool {
    2 * reader_count * growth >= step_size
}

impl DiskJobs {
    pub(super) fn next_timer_ms(&self) -> Option<u64> {
        self.catch_up.next_timer_ms().into_iter().chain(self.scrubs.next_timer_ms()).min()
    }
}

impl Shard {
    /// Called at each tick, so that the turns between them take no lock that all shards share.
    pub(super) fn report_client_writes(&mut self, now_ms: u64) {
        let budget = self.inbox.calls().device_budget();
        budget.note_client_writes(std::mem::take(&mut self.disk_jobs.client_size) as u64, now_ms);
        self.disk_jobs.is_device_busy = budget.is_busy(now_ms);
    }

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
        let last_size = last_read.map_or(0, |read| read.size);
        let charge = |began_ms| budget.charge_step(last_size, began_ms, now_ms);
        if let Some((key, CatchUp { job, .. })) = catch_up.poll(now_ms, charge, is_urgent) {
            *last_read = Some(LastRead { key, size: job.size as u64, end: job.log.end() });
            work.push(Work::Read(key, ReadJob { is_catch_up: budget.is_busy(now_ms), ..job }));
        }
        scrubs.waiting.extend(self.effects.background.extract_if(.., |it| it.1.is_scrub()));
        // A replica is reopened only after all its jobs.
        let has_ended = |(key, _): &_| self.partitions.get(key).is_none_or(Partition::has_ended);
        let scrub = scrubs.poll(now_ms, |began_ms| budget.charge(began_ms, now_ms), has_ended);
        work.extend(scrub.map(|(key, job)| Work::Maintenance(key, job)));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::device::DeviceBudget;

    const STEP_SIZE: u64 = 1_000_000;
    const STEP_MS: u64 = 100;

    /// The bytes per millisecond that each follower gets from a device that reads 10,000, while the
    /// log grows by `growth` and other partitions keep the device busy.
    fn catch_up_speed(growth: u64, reader_count: u64) -> u64 {
        const DURATION_MS: u64 = 60_000;
        let budget = DeviceBudget::default();
        let mut reads = Paced::default();
        reads.waiting.push_back((METADATA_KEY, ()));
        let mut began_ms = 0;
        let mut size = 0;
        for now_ms in 0..=DURATION_MS {
            budget.note_client_writes(STEP_SIZE, now_ms);
            if now_ms == began_ms + STEP_MS {
                reads.note_end(METADATA_KEY);
                reads.waiting.push_back((METADATA_KEY, ()));
                size += STEP_SIZE;
            }
            let charge = |began_ms| budget.charge_step(STEP_SIZE, began_ms, now_ms);
            let is_urgent = falls_behind(STEP_SIZE, growth * (now_ms - began_ms), reader_count);
            if reads.poll(now_ms, charge, |_| is_urgent).is_some() {
                began_ms = now_ms;
            }
        }
        size / reader_count / DURATION_MS
    }

    #[test]
    fn followers_catch_up_if_the_device_is_faster_than_the_producers() {
        for reader_count in 1..=3 {
            for growth in [100, 1_900, 2_100, 5_000, 9_500].map(|total| total / reader_count) {
                assert!(catch_up_speed(growth, reader_count) > growth, "{reader_count}, {growth}");
            }
        }
    }

    #[test]
    fn catch_up_of_a_quiet_log_takes_a_fifth_of_a_busy_device() {
        assert_eq!(catch_up_speed(0, 1), 2_000);
    }
}
