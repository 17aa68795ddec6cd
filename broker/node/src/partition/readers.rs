//! Consumers that read from followers.

use synod_paxos::NodeId;

use super::Partition;
use crate::limits::READERS_TICKS;

impl Partition {
    /// Returns how far each follower has replicated the log, to choose a read replica for a
    /// consumer. For the next `READERS_TICKS`, decisions are sent to the followers immediately.
    pub fn handle_reader(&mut self) -> Vec<(NodeId, u64)> {
        self.replica.handle_readers(READERS_TICKS);
        let followers = self.replica.followers().into_iter();
        followers.filter_map(|(node, status)| Some((node, status.match_end?))).collect()
    }
}
