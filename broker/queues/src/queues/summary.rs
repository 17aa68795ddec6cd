//! What the stored state of a share partition says, also while no leader has loaded it.

use std::iter::successors;
use std::ops::Range;

use synod_cluster::state_log::Now;
use synod_groups::groups::partition_state::PartitionState;
use synod_wire::jobs::{JobProgress, JobState};

use super::records::{Holder, Records};

#[derive(Debug)]
pub struct Summary {
    records: Records,
    now: Now,
}

impl Summary {
    /// For a partition that has the offsets `log`. `None` if the state is malformed.
    pub fn new(state: &PartitionState, log: Range<u64>, now: Now) -> Option<Summary> {
        let (mut records, _) = Records::decode(state.start_offset, &state.data, now)?;
        records.expired_count += records.skip(&(0..log.start));
        records.extend(log.end.max(records.end));
        Some(Summary { records, now })
    }

    /// Where the record at this offset stands.
    pub fn progress(&self, offset: u64) -> JobProgress {
        let records = &self.records;
        let mut worker = None;
        let (state, count, until_ms) = if let Some(lock) = records.acquired.get(offset) {
            if let Holder::Member(member, _) = &lock.holder {
                worker = Some(member.to_string());
            }
            (JobState::Running, lock.attempts.count, Some(lock.expiry_ms))
        } else if let Some(retry) = records.retrying.get(offset) {
            (JobState::Retrying, retry.attempts.count, Some(retry.due_ms))
        } else if let Some(attempts) = records.available.get(offset) {
            (JobState::Waiting, attempts.count, None)
        } else if let Some(failure) = records.archiving.get(offset) {
            (JobState::Dead, failure.delivery_count, None)
        } else {
            return JobProgress::default();
        };
        let (attempts, error) = (Some(count), records.errors.get(&offset).map(ToString::to_string));
        match until_ms.map(|until_ms| until_ms.saturating_sub(self.now.mono_ms)) {
            // No leader has noticed yet.
            Some(0) => {
                JobProgress { state: JobState::Waiting, attempts, error, ..JobProgress::default() }
            }
            left_ms => {
                let until_ms = left_ms.map(|ms| self.now.wall_ms.saturating_add_unsigned(ms));
                JobProgress { state, attempts, until_ms, worker, error }
            }
        }
    }

    /// The records that were deleted or too old before they were finished, since the last reset.
    pub fn expired_count(&self) -> u64 {
        self.records.expired_count
    }

    /// The records that are locked or in their backoff.
    pub fn hidden_count(&self) -> u64 {
        let locks = self.records.acquired.iter().map(|(offsets, it)| (offsets, it.expiry_ms));
        let retries = self.records.retrying.iter().map(|(offsets, it)| (offsets, it.due_ms));
        let hidden = locks.chain(retries).filter(|(_, end_ms)| *end_ms > self.now.mono_ms);
        hidden.map(|(offsets, _)| offsets.end - offsets.start).sum()
    }

    /// The records that a worker holds.
    pub fn locked_count(&self) -> u64 {
        let locks =
            self.records.acquired.iter().filter(|(_, lock)| lock.expiry_ms > self.now.mono_ms);
        locks.map(|(offsets, _)| offsets.end - offsets.start).sum()
    }

    /// The offsets that need neither a delivery nor a dead letter, ascending.
    pub fn finished(&self) -> Vec<Range<u64>> {
        let mut open = self.unfinished();
        open.extend(self.records.archiving.iter().map(|(offsets, _)| offsets));
        open.sort_by_key(|offsets| offsets.start);
        let starts = [0].into_iter().chain(open.iter().map(|it| it.end));
        let ends = open.iter().map(|it| it.start).chain([self.end()]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|it| !it.is_empty()).collect()
    }

    /// The end of the partition.
    pub fn end(&self) -> u64 {
        self.records.end
    }

    /// The records that wait for a worker.
    pub fn waiting_count(&self) -> u64 {
        self.records.unfinished_count()
            - self.records.archiving.offset_count()
            - self.hidden_count()
    }

    /// The records from this offset on that were never delivered.
    pub fn undelivered_count(&self, from: u64) -> u64 {
        let undelivered =
            self.records.available.within(from..u64::MAX).filter(|it| it.1.count == 0);
        undelivered.map(|(offsets, _)| offsets.end - offsets.start).sum()
    }

    /// The offsets that may still be delivered, ascending.
    pub fn unfinished(&self) -> Vec<Range<u64>> {
        successors(self.records.next_open(0), |last| self.records.next_open(last.end)).collect()
    }
}
