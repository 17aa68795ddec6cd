//! A replica's configuration and its recovered durable state.

use crate::planted::PlantedBug;
use crate::{Ballot, NodeId, RoundStart};

/// Maximum number of voters. In a joint set it applies to the old and the new voters separately.
pub const MAX_VOTERS: usize = 15;

/// Fixed settings of one replica. All times are in ticks, whose length the runtime chooses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaConfig {
    /// This replica's node.
    pub node: NodeId,
    /// A leader that has not heard from a quorum for this long stops taking proposals; ≥ 2.
    pub check_quorum_ticks: u32,
    /// Interval at which an unacknowledged message is resent; ≥ 1.
    pub resend_ticks: u32,
    /// How often a leader probes followers even when it is idle. 0 = never: then the runtime has to
    /// report contact itself, by [`Replica::handle_contact`].
    ///
    /// [`Replica::handle_contact`]: crate::Replica::handle_contact
    pub heartbeat_ticks: u32,
    /// Send the decided end with the next `Accept` or at the next tick instead of immediately. This
    /// halves the number of messages when proposals arrive one by one. [`Replica::handle_readers`]
    /// suspends it while clients read from followers. The decision of the adopted log is always
    /// sent immediately.
    ///
    /// [`Replica::handle_readers`]: crate::Replica::handle_readers
    pub decide_lazily: bool,
    /// Maximum number of unacknowledged batches in flight to one follower; ≥ 1.
    pub window_batch_count: u32,
    /// Maximum unacknowledged bytes in flight to one follower, exceeded by at most one batch.
    pub window_size: u64,
    /// Maximum bytes in one message, exceeded by at most one batch.
    pub message_size: u64,
    /// Maximum number of undecided batches on a leader; ≥ 1.
    pub undecided_batch_count: u32,
    /// Maximum undecided bytes on a leader, exceeded by at most one proposal.
    pub undecided_size: u64,
    /// Maximum number of decided batch descriptors that a leader caches for lagging followers.
    /// Older batches are read from the log.
    pub cached_batch_count: u32,
    /// A bug to plant. Only the simulators' builds have this.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<PlantedBug>,
}

impl ReplicaConfig {
    /// Sensible settings for `node`: a tick of 50–100 ms, 64 MiB windows.
    pub fn new(node: NodeId) -> ReplicaConfig {
        ReplicaConfig {
            node,
            check_quorum_ticks: 20,
            resend_ticks: 2,
            heartbeat_ticks: 5,
            decide_lazily: false,
            window_batch_count: 4096,
            window_size: 64 << 20,
            message_size: 4 << 20,
            undecided_batch_count: 65_536,
            undecided_size: 256 << 20,
            cached_batch_count: 4096,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    #[cfg(feature = "planted-bugs")]
    pub(crate) fn planted(&self, bug: PlantedBug) -> bool {
        self.bug == Some(bug)
    }

    #[cfg(feature = "planted-bugs")]
    pub(crate) fn has_planted(&self) -> bool {
        self.bug.is_some()
    }

    #[cfg(not(feature = "planted-bugs"))]
    pub(crate) fn has_planted(&self) -> bool {
        false
    }

    #[cfg(not(feature = "planted-bugs"))]
    pub(crate) fn planted(&self, _bug: PlantedBug) -> bool {
        false
    }
}

/// The durable state that recovery found at the start of an incarnation.
///
/// The default is a replica that never ran.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Durable {
    /// The highest promised ballot, from the journal.
    pub promised: Ballot,
    /// The ballot under which the log is accepted, from the journal.
    pub accepted_ballot: Ballot,
    /// First offset of the log.
    pub log_start: u64,
    /// End of the contiguous readable range that starts at `log_start`. The range is synced.
    pub log_end: u64,
    /// The durability mark, if it lies beyond `log_end`: the range between the two was durable once
    /// and is corrupt now.
    pub faulty_end: Option<u64>,
    /// The greatest end of an [`Output::Delete`] that was made durable, or the first offset that
    /// users may still read, if that is more.
    ///
    /// [`Output::Delete`]: crate::Output::Delete
    pub deleted_end: u64,
    /// An end known to be decided, if the runtime kept one (0 if not). Taken as no less than
    /// `log_start` and no more than `log_end`.
    pub decided_end: u64,
    /// An end that an earlier incarnation knew to be decided (0 if none was kept). Unlike
    /// `decided_end`, it only protects the log: the replica reports
    /// [`Diverged`](crate::InputError::Diverged) rather than truncate below it.
    pub protected_end: u64,
    /// Round history of the log, oldest first: at which offset each round begins. The first entry
    /// covers `log_start`, or the offset before it if that is still known.
    pub rounds: Vec<RoundStart>,
}
