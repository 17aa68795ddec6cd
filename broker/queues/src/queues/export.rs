//! The state of a share partition for a copy of its log in another cluster.

use synod_cluster::state_log::Now;
use synod_groups::groups::partition_state::{PartitionState, StateCounts};

use super::records::Records;

/// Keeps the finished records, the delivery counts and the unwritten dead letters. Locks, receipts
/// and rounds mean nothing there. Without timers, an unchanged state has the same bytes each time.
/// `None` if the state is malformed.
pub fn exported(state: &PartitionState) -> Option<PartitionState> {
    let (mut records, _) = Records::decode(state.start_offset, &state.data, Now::default())?;
    for (offsets, lock) in records.acquired.extract(0..u64::MAX, |_| true) {
        records.undo_delivery(offsets, lock.attempts);
    }
    for (offsets, retry) in records.retrying.extract(0..u64::MAX, |_| true) {
        records.available.insert(offsets, retry.attempts);
    }
    // The reader needs no permission for the records, which errors may quote.
    (records.receipt_key, records.errors) = Default::default();
    let StateCounts { finished, dead, .. } = state.counts;
    Some(PartitionState {
        start_offset: records.start(),
        data: records.encode_unpaged(u32::MAX, Now::default()),
        counts: StateCounts { finished, dead, ..StateCounts::default() },
    })
}
