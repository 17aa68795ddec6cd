//! A partition's place in a backup's cut.

use serde::{Deserialize, Serialize};
use synod_log::producers::is_scheduler;

use super::Partition;

/// A leader's log at one moment. Backups store this type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub round: u32,
    pub start: u64,
    /// Where the oldest open transaction begins, or else `end`.
    pub stable_end: u64,
    pub end: u64,
    /// Bytes on the leader's disk.
    pub local_size: u64,
    /// In the order of their offsets. A scheduler may send these batches again after a restore.
    pub deliveries: Vec<LastDelivery>,
}

/// The last batch of a scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LastDelivery {
    pub offset: u64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub sequence: i32,
}

impl Partition {
    /// `None` unless this replica leads. Its end may not be decided yet.
    pub(crate) fn position(&self) -> Option<Position> {
        let (round, log) = (self.view.leading_round()?, self.view.log());
        let (start, end, local_size) = (self.view.start(), log.end(), log.size());
        let stable_end = log.open_transactions().into_iter().fold(end, |end, it| end.min(it.1));
        let producers = self.log.is_loaded().then(|| self.log.producers().iter());
        let schedulers = producers.into_iter().flatten().filter(|(id, _)| is_scheduler(*id));
        let mut deliveries = Vec::from_iter(schedulers.filter_map(|(producer_id, state)| {
            let (last, producer_epoch) = (state.batches().next_back()?, state.producer_epoch);
            let (offset, sequence) = (last.base_offset, last.first_sequence);
            Some(LastDelivery { offset, producer_id, producer_epoch, sequence })
        }));
        deliveries.sort_unstable();
        let position = Position { round, start, stable_end, end, local_size, deliveries };
        (end >= self.view.tiered_end()).then_some(position)
    }
}
