//! The proposer: phase 1 makes a candidate, phase 2 a leader.

mod confirm;
mod deletion;
mod feed;
mod phase1;
mod phase2;
mod progress;
mod tail;

pub(crate) use phase1::{Outcome, Phase1};
pub(crate) use phase2::Phase2;
pub use progress::FollowerStatus;

use crate::{Ballot, Role};

/// The proposer's state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Proposer {
    /// Not proposing: the replica is a follower.
    Idle,
    /// Candidate: gathers promises and adopts the best log.
    Phase1(Phase1),
    /// Leader.
    Phase2(Phase2),
}

impl Proposer {
    pub(crate) fn role(&self) -> Role {
        match self {
            Proposer::Idle => Role::Follower,
            Proposer::Phase1(_) => Role::Candidate,
            Proposer::Phase2(phase) => {
                Role::Leader { ready: phase.is_ready(), quorum: phase.has_quorum() }
            }
        }
    }

    /// The ballot it proposes under, if any.
    pub(crate) fn ballot(&self) -> Option<Ballot> {
        match self {
            Proposer::Idle => None,
            Proposer::Phase1(phase) => Some(phase.ballot()),
            Proposer::Phase2(phase) => Some(phase.ballot()),
        }
    }
}
