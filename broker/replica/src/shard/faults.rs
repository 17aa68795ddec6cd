//! Collects the faults of a shard's replicas, for reporting to operators.

use super::Shard;
use crate::metadata_quorum::Control;
use crate::partition::Partition;
use crate::partition::ReplicaFaults;

impl Shard {
    /// This shard's faulty replicas.
    pub(super) fn faults(&mut self) -> ReplicaFaults {
        // Clear stale disk-full faults: there may have been no append since space was freed.
        let metadata = self.control.as_mut().filter(|it| it.partition().is_short());
        let short = self.partitions.active_mut().filter(|it| it.is_short());
        let short: Vec<_> = short.chain(metadata.map(Control::partition_mut)).collect();
        if !short.is_empty() && super::reopen::has_space(&self.data_dir) {
            let relieved = short.into_iter().filter(|partition| partition.has_spare_space());
            relieved.for_each(Partition::note_space);
        }
        let open = self.control.iter().map(Control::partition).chain(self.partitions.active());
        let open = open.filter_map(|partition| Some((partition.key(), partition.fault()?)));
        open.chain(self.reconciler.faults()).collect()
    }
}
