//! Copying the log to an adding replica. The shard chooses the time and the source.

use synod_paxos::NodeId;

use super::{Effects, Partition, PartitionError};

impl Partition {
    /// See [`Replica::set_learning`](synod_paxos::Replica::set_learning).
    pub fn set_copying(&mut self, is_copying: bool) {
        self.replica.set_learning(is_copying);
    }

    /// Asks another replica for the next bytes of the log.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn copy_from(
        &mut self,
        source: NodeId,
        size: u64,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.replica.handle_learn(source, size);
        self.step(effects)
    }
}
