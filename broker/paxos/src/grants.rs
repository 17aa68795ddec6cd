//! Flow control by the runtime, for a limit that many replicas share.
//!
//! By default a leader sends each follower all that fits into its own window. With grants, it sends
//! one message of batches each time that the runtime allows it. Other messages need no grant.

use crate::proposer::Proposer;
use crate::{NodeId, Replica};

/// How far a leader has come in sending its log to one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedStatus {
    /// The follower.
    pub node: NodeId,
    /// Next offset to send. It goes back if batches were lost.
    pub next: u64,
    /// End of the oldest batch that was sent and is not acknowledged.
    pub awaited_end: Option<u64>,
    /// The batches from `next` on wait for [`Replica::handle_grant`].
    pub awaits_grant: bool,
}

impl Replica {
    /// From now on, batches are sent to followers only by [`Replica::handle_grant`].
    pub fn require_grants(&mut self) {
        self.core.requires_grants = true;
    }

    /// One status for each follower of a leader; none in other roles.
    pub fn feeds(&self) -> impl Iterator<Item = FeedStatus> {
        let phase = match &self.proposer {
            Proposer::Phase2(phase) => Some(phase),
            Proposer::Idle | Proposer::Phase1(_) => None,
        };
        phase.into_iter().flat_map(|phase| phase.feeds())
    }

    /// Allows one message to a follower, of at least one batch and otherwise at most `max_size`
    /// bytes. A grant that cannot be used now is not kept.
    pub fn handle_grant(&mut self, follower: NodeId, max_size: u64) {
        if let Proposer::Phase2(phase) = &mut self.proposer {
            phase.pump_granted(&mut self.core, follower, Some(max_size.max(1)));
        }
    }
}
