//! Errors of the core's entry points. None of them changes the replica's state.

use std::error::Error;
use std::fmt;

use crate::{Ballot, NodeId};

/// Why a proposal was rejected. In every case, nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// This replica does not lead.
    NotLeader {
        /// The most likely leader, if one is known.
        hint: Option<NodeId>,
    },
    /// This replica leads, but the log it adopted is not decided under its ballot yet. Retry.
    NotReady,
    /// The leader has not heard from a quorum for the check-quorum time. Retry.
    QuorumLost,
    /// The limit on undecided batches or bytes is reached. Retry when some are decided.
    WindowFull,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProposeError::NotLeader { hint: Some(node) } => {
                write!(f, "not the leader; try {node}")
            }
            ProposeError::NotLeader { hint: None } => f.write_str("not the leader"),
            ProposeError::NotReady => f.write_str("the adopted log is not decided yet"),
            ProposeError::QuorumLost => f.write_str("no contact with a quorum"),
            ProposeError::WindowFull => f.write_str("too many proposals are in flight"),
        }
    }
}

impl Error for ProposeError {}

/// Why a leader assignment was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderAssignmentError {
    /// The round is not above what this replica promised: perhaps it led that very ballot before a
    /// restart, and a ballot is never resumed. The controller has to assign a higher round.
    Stale {
        /// What this replica has promised.
        promised: Ballot,
    },
    /// The ballot names another node, or the replica set has no such voter.
    NotMine,
}

impl fmt::Display for LeaderAssignmentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LeaderAssignmentError::Stale { promised } => {
                write!(f, "the assigned round is not above the promised ballot {promised}")
            }
            LeaderAssignmentError::NotMine => {
                f.write_str("the assigned leader is another node, or is not a voter")
            }
        }
    }
}

impl Error for LeaderAssignmentError {}

/// Why an input was dropped. Unless the replica has diverged, the sender is buggy or malicious. The
/// replica's log and promises did not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputError {
    /// The message's ballot belongs to another node than its sender.
    WrongSender,
    /// Batches are empty, overlap, leave gaps, or their rounds fall or exceed the ballot.
    MalformedBatches,
    /// The offsets or ballots in a promise are inconsistent.
    MalformedPromise,
    /// The message does not fit the replica's decided batches, and may be stale. The replica
    /// rejects the message and keeps its log.
    ContradictsDecided,
    /// A quorum continues with a log that lacks batches which this replica holds as decided. That
    /// is possible only if a replica has forgotten what it accepted, as after a rollback of its
    /// disk. The runtime must stop this replica and keep its log, which may be the only copy.
    Diverged,
}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            InputError::WrongSender => "sender does not own the ballot",
            InputError::MalformedBatches => "batches are not contiguous",
            InputError::MalformedPromise => "the promise contradicts itself",
            InputError::ContradictsDecided => "the message contradicts decided records",
            InputError::Diverged => "the other replicas lack records that are decided here",
        })
    }
}

impl Error for InputError {}
