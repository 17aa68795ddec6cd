//! Replica status, as reported to operators.

use std::ops::Range;

use serde::Serialize;
use synod_paxos::{Ballot, Role};

use super::{EndReason, Partition, ReplicaFault};

/// A summary of one replica's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicaStatus {
    role: RoleStatus,
    promised: BallotStatus,
    accepted: BallotStatus,
    log_start: u64,
    decided_end: u64,
    durable_end: u64,
    log_end: u64,
    /// End of the offsets that the replica may have accepted but cannot read.
    #[serde(skip_serializing_if = "Option::is_none")]
    faulty_end: Option<u64>,
    /// Acknowledged offsets that are known to be unreadable.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unreadable: Vec<Range<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "trouble")]
    fault: Option<ReplicaFault>,
    /// Only for compacted topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    compaction: Option<CompactionStatus>,
    /// On the leader of a topic with `schedule.target`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<super::ScheduleStatus>,
    #[serde(skip)]
    has_waiting_clients: bool,
}

/// How far a replica's log is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct CompactionStatus {
    /// Before this offset only the last record of each key is left.
    pub(super) end: u64,
    /// Start time of the last completed pass, in Unix milliseconds.
    pub(super) time_ms: Option<i64>,
    /// Percentage of the sealed segments' data that is not compacted yet.
    pub(super) dirty_percent: u8,
}

impl ReplicaStatus {
    pub fn fault(&self) -> Option<ReplicaFault> {
        self.fault
    }

    /// Whether a leadership handover no longer needs this replica: it has accepted the new leader's
    /// log and responded to its own producers, or it is stopped.
    pub fn is_superseded(&self) -> bool {
        match self.role {
            RoleStatus::Follower => self.promised == self.accepted && !self.has_waiting_clients,
            RoleStatus::Stopped => true,
            RoleStatus::Candidate | RoleStatus::Unready | RoleStatus::Leader => false,
        }
    }
}

/// A replica's role in a status report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum RoleStatus {
    Follower,
    Candidate,
    /// A leader whose adopted batches are not decided yet, or that has no contact with a majority.
    Unready,
    Leader,
    /// Stopped by a disk fault until it is reopened.
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct BallotStatus {
    round: u32,
    node: u32,
}

impl From<Ballot> for BallotStatus {
    fn from(ballot: Ballot) -> BallotStatus {
        BallotStatus { round: ballot.round, node: ballot.node.0 }
    }
}

impl Partition {
    /// The replica's current status.
    pub fn status(&self) -> ReplicaStatus {
        let role = match self.role() {
            _ if self.has_ended() => RoleStatus::Stopped,
            Role::Follower => RoleStatus::Follower,
            Role::Candidate => RoleStatus::Candidate,
            Role::Leader { quorum: true, .. } if self.is_ready() => RoleStatus::Leader,
            Role::Leader { .. } => RoleStatus::Unready,
        };
        ReplicaStatus {
            role,
            promised: self.replica.promised().into(),
            accepted: self.replica.accepted_ballot().into(),
            log_start: self.replica.log_start(),
            decided_end: self.replica.decided_end(),
            durable_end: self.replica.durable_end(),
            log_end: self.replica.log_end(),
            faulty_end: self.replica.faulty_end(),
            unreadable: self.unreadable(),
            fault: self.fault(),
            compaction: self.compaction_status(),
            schedule: self.view.schedule().as_ref().and_then(|it| it.status.clone()),
            has_waiting_clients: !self.answers.is_empty(),
        }
    }

    /// The replica's current fault, if any.
    pub fn fault(&self) -> Option<ReplicaFault> {
        match self.ended {
            Some(EndReason::Left) => None,
            Some(EndReason::ResourceExhausted) => Some(ReplicaFault::ResourceExhausted),
            Some(EndReason::Corrupt | EndReason::Misled) => Some(ReplicaFault::Corrupt),
            Some(EndReason::Diverged) => Some(ReplicaFault::Diverged),
            None if self.replica.faulty_end().is_some() || !self.log.corrupt().is_empty() => {
                Some(ReplicaFault::Corrupt)
            }
            None => self.is_short.then_some(ReplicaFault::ResourceExhausted),
        }
    }
}
