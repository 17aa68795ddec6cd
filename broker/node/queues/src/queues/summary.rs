//! What the stored state of a share partition says, also while no leader has loaded it.

use std::iter::successors;
use std::ops::Range;

use synod_cluster::state_log::Now;
use synod_groups::groups::partition_state::PartitionState;

use super::records::Records;

#[derive(Debug)]
pub struct Summary {
    records: Records,
    now_ms: u64,
}

impl Summary {
    /// For a partition that has the offsets `log`. `None` if the state is malformed.
    pub fn new(state: &PartitionState, log: Range<u64>, now: Now) -> Option<Summary> {
        let (mut records, _) = Records::decode(state.start_offset, &state.data, now)?;
        records.expired_count += records.skip(&(0..log.start));
        records.extend(log.end.max(records.end));
        Some(Summary { records, now_ms: now.mono_ms })
    }

    /// The records that were deleted or too old before they were finished, since the last reset.
    pub fn expired_count(&self) -> u64 {
        self.records.expired_count
    }

    /// The records that are locked or in their backoff.
    pub fn hidden_count(&self) -> u64 {
        let locks = self.records.acquired.iter().map(|(offsets, it)| (offsets, it.expiry_ms));
        let retries = self.records.retrying.iter().map(|(offsets, it)| (offsets, it.due_ms));
        let hidden = locks.chain(retries).filter(|(_, end_ms)| *end_ms > self.now_ms);
        hidden.map(|(offsets, _)| offsets.end - offsets.start).sum()
    }

    /// The records that wait for a worker.
    pub fn waiting_count(&self) -> u64 {
        self.records.unfinished_count()
            - self.records.archiving.offset_count()
            - self.hidden_count()
    }

    /// The offsets that may still be delivered, ascending.
    pub fn unfinished(&self) -> Vec<Range<u64>> {
        successors(self.records.next_open(0), |last| self.records.next_open(last.end)).collect()
    }
}
