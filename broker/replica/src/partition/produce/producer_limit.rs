//! The memory limit on producer state. A leader rejects producers that it does not know yet. It
//! never evicts one: a retry of an evicted producer would be stored twice.

use std::sync::Arc;

use synod_cluster::metadata::named;
use synod_log::LazyLog;
use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;

use crate::memory::{Budget, Charge};

/// Memory of one producer with five remembered batches, its share of the hash table included.
const PRODUCER_SIZE: u64 = 400;

/// One replica's share of the budget for producer state. The default is unlimited.
#[derive(Debug, Default)]
pub(crate) struct ProducerLimit(Option<Charge>);

impl ProducerLimit {
    pub(crate) fn new(budget: &Arc<Budget>) -> ProducerLimit {
        ProducerLimit(Some(Charge::new(budget)))
    }

    /// Updates the charge: followers gain producers, too, and all replicas expire them.
    pub(crate) fn update(&self, log: &LazyLog) {
        if let Some(charge) = self.0.as_ref().filter(|_| log.is_loaded()) {
            charge.set(log.producers().len() as u64 * PRODUCER_SIZE);
        }
    }

    /// Whether there is memory for a batch's producer. Markers always pass.
    pub(crate) fn admit(&self, key: PartitionKey, log: &LazyLog, header: &BatchHeader) -> bool {
        let producers = log.producers();
        let is_new = header.producer_id().is_some_and(|id| producers.state(id).is_none());
        let charge = self.0.as_ref().filter(|_| is_new && !header.is_control());
        let Some(charge) = charge else { return true };
        self.update(log);
        let fits = charge.budget().admits(named(key), charge.size(), PRODUCER_SIZE);
        if fits {
            charge.set(charge.size() + PRODUCER_SIZE);
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use synod_cluster::config::{ByteSize, MemoryConfig};
    use synod_wire::batch::ProducerStamp;

    use super::*;
    use crate::memory::Budgets;
    use crate::partition::lone::{Harness, batch};
    use crate::partition::{Acks, AppendError};

    const REJECTED: Result<u64, AppendError> = Err(AppendError::TooManyProducers);

    /// A budget of which one partition gets two producers.
    fn budget() -> Arc<Budget> {
        let producers = ByteSize(4 * PRODUCER_SIZE);
        Budgets::new(&MemoryConfig { producers, ..MemoryConfig::default() }).producers
    }

    fn leader(budget: &Arc<Budget>) -> Harness {
        let mut leader = Harness::ready();
        leader.partition.limit_producers(budget);
        leader
    }

    fn send(to: &mut Harness, producer_id: i64, base_sequence: i32) -> Result<u64, AppendError> {
        let stamp = ProducerStamp { producer_id, producer_epoch: 0, base_sequence };
        let response = to.append(batch(&["value"], stamp), Acks::All);
        to.quiesce();
        response.try_recv().unwrap()[0].map(|it| it.base_offset)
    }

    #[test]
    fn full_partition_rejects_only_new_producers_and_still_detects_retries() {
        let budget = budget();
        let (mut full, mut other) = (leader(&budget), leader(&budget));
        assert_eq!([1, 2, 3].map(|id| send(&mut full, id, 0)), [Ok(0), Ok(1), REJECTED]);
        assert_eq!(send(&mut full, 1, 0), Ok(0), "a retry");
        assert_eq!(send(&mut full, 1, 1), Ok(2));
        assert_eq!(send(&mut full, -1, -1), Ok(3), "not idempotent");
        assert_eq!(send(&mut other, 3, 0), Ok(0));
        assert_eq!((budget.used(), budget.rejections.value()), (3 * PRODUCER_SIZE, 1));
    }

    #[test]
    fn second_batch_cannot_overtake_a_rejected_first_one() {
        let budget = budget();
        let (mut leader, others) = (leader(&budget), Charge::new(&budget));
        others.set(budget.limit);
        assert_eq!(send(&mut leader, 1, 0), REJECTED);
        drop(others);
        assert_eq!(
            [1, 0, 1].map(|sequence| send(&mut leader, 1, sequence)),
            [REJECTED, Ok(0), Ok(1)]
        );
    }

    #[test]
    fn expired_producers_free_their_memory() {
        let budget = budget();
        let mut leader = leader(&budget);
        assert_eq!([1, 2, 3].map(|id| send(&mut leader, id, 0)), [Ok(0), Ok(1), REJECTED]);
        for ticks in [0, 10_000_000] {
            leader.partition.ticks = ticks;
            leader.partition.maintain(0, false, &mut leader.effects).unwrap();
        }
        assert_eq!(budget.used(), 0);
        assert_eq!(send(&mut leader, 3, 0), Ok(2));
    }
}
