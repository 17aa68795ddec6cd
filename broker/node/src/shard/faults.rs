//! What is wrong with a shard's replicas, for whoever looks after the broker.

use super::Shard;
use crate::metadata_quorum::Control;
use crate::partition::Partition;
use crate::partition::ReplicaFaults;

impl Shard {
    /// The replicas of this shard that do not do their part.
    pub(super) fn faults(&mut self) -> ReplicaFaults {
        // Producers, or the controller, may not have tried again since there is space.
        let metadata = self.control.as_mut().filter(|it| it.partition().is_short());
        let short = self.partitions.values_mut().filter(|it| it.is_short());
        let mut short = short.chain(metadata.map(Control::partition_mut)).peekable();
        if short.peek().is_some() && super::reopen::has_space(&self.data_dir) {
            short.for_each(Partition::note_space);
        }
        let open = self.replicas();
        let open = open.filter_map(|partition| Some((partition.key(), partition.fault()?)));
        open.chain(self.reconciler.faults()).collect()
    }
}
