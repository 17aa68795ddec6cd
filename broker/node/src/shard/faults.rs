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
        let short = self.partitions.active_mut().filter(|it| it.is_short());
        let short: Vec<_> = short.chain(metadata.map(Control::partition_mut)).collect();
        if !short.is_empty() && super::reopen::has_space(&self.data_dir) {
            short.into_iter().for_each(Partition::note_space);
        }
        let open = self.control.iter().map(Control::partition).chain(self.partitions.active());
        let open = open.filter_map(|partition| Some((partition.key(), partition.fault()?)));
        open.chain(self.reconciler.faults()).collect()
    }
}
