//! Requests that pass directly to the consensus core: leadership confirmation for linearizable
//! reads, copying to an adding replica, and reads from followers.

use synod_cluster::limits::READERS_TICKS;
use synod_paxos::NodeId;

use crate::partition::{Effects, Partition, PartitionError};

impl Partition {
    /// Requests a quorum's confirmation that this replica still leads, and returns the request's
    /// number; `None` if that is not possible now. Once [`Partition::confirmed`] reaches that
    /// number, this replica knows everything that was decided before the call.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn confirm(&mut self, effects: &mut Effects) -> Result<Option<u64>, PartitionError> {
        let number = if self.is_ready() { self.replica.handle_confirm().ok() } else { None };
        if number.is_some() {
            self.step(effects)?;
        }
        Ok(number)
    }

    /// The number of the latest confirmation request that a quorum has acknowledged.
    pub fn confirmed(&self) -> u64 {
        self.replica.confirmed()
    }

    /// See [`Replica::set_check_quorum`](synod_paxos::Replica::set_check_quorum).
    pub(crate) fn set_check_quorum(&mut self, ticks: u32) {
        self.replica.set_check_quorum(ticks);
    }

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

    /// Returns how far each follower has replicated the log, to choose a read replica for a
    /// consumer. For the next `READERS_TICKS`, decisions are sent to the followers immediately.
    pub fn handle_reader(&mut self) -> Vec<(NodeId, u64)> {
        self.replica.handle_readers(READERS_TICKS);
        let followers = self.replica.followers().into_iter();
        followers.filter_map(|(node, status)| Some((node, status.match_end?))).collect()
    }
}
