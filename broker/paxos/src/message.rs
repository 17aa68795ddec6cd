//! Messages between replicas: one struct for each kind, and the enum of all kinds.
//!
//! Messages carry batch descriptors only. The runtime sends the payload of `[first.base, last.end)`
//! beside every `Entries`, `Adopt` and `Accept`, and on receipt passes the message to the core and
//! keeps the payload for the [`Append`](crate::Output::Append) outputs that follow.

use crate::batch::MAX_OFFSET;
use crate::{Ballot, Batch, RoundStart};

/// A message between replicas of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Message {
    /// Candidate → all: requests a promise for a ballot.
    Prepare(Prepare),
    /// Replica → candidate: promises the ballot and describes the replica's log.
    Promise(Promise),
    /// Candidate → best promiser: requests the missing log suffix.
    Read(Read),
    /// Best promiser → candidate: a part of the requested suffix.
    Entries(Entries),
    /// Leader → follower: makes the follower's log match the leader's up to the adopted end.
    Adopt(Adopt),
    /// Follower → leader: acknowledges one part of an adoption.
    Copied(Copied),
    /// Leader → follower: phase 2, pipelined.
    Accept(Accept),
    /// Follower → leader: synced here up to this end, under this ballot.
    Accepted(Accepted),
    /// Leader → follower: the decided end, when there is no `Accept` to include it in.
    Decide(Decide),
    /// Rejection: a higher ballot was promised, or this one was not promised yet.
    Nack(Nack),
    /// Leader → voter: checks that the ballot is still the highest one promised.
    Confirm(Confirm),
    /// Voter → leader: the ballot is still the highest one promised.
    Confirmed(Confirmed),
    /// Leader → replica: everything before this offset is deleted.
    Delete(Delete),
    /// Replica → leader: the deleted end is durable on the sender.
    Deleted(Deleted),
    /// Adding replica → any replica: requests decided batches after the sender's log end.
    Learn(Learn),
    /// Replica → adding replica: a part of the requested batches.
    Learned(Learned),
}

impl Message {
    /// The ballot the message belongs to.
    pub fn ballot(&self) -> Ballot {
        match self {
            Message::Prepare(m) => m.ballot,
            Message::Promise(m) => m.ballot,
            Message::Read(m) => m.ballot,
            Message::Entries(m) => m.ballot,
            Message::Adopt(m) => m.ballot,
            Message::Copied(m) => m.ballot,
            Message::Accept(m) => m.ballot,
            Message::Accepted(m) => m.ballot,
            Message::Decide(m) => m.ballot,
            Message::Nack(m) => m.ballot,
            Message::Confirm(m) => m.ballot,
            Message::Confirmed(m) => m.ballot,
            Message::Delete(m) => m.ballot,
            Message::Deleted(m) => m.ballot,
            Message::Learn(m) => m.ballot,
            Message::Learned(m) => m.ballot,
        }
    }

    /// The batches whose payload travels beside the message.
    pub fn batches(&self) -> &[Batch] {
        match self {
            Message::Entries(m) => &m.batches,
            Message::Adopt(m) => &m.batches,
            Message::Accept(m) => &m.batches,
            Message::Learned(m) => &m.batches,
            _ => &[],
        }
    }
}

/// Phase 1a.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Prepare {
    /// The ballot to promise; its node is the sender.
    pub ballot: Ballot,
    /// The candidate's own accepted ballot.
    pub accepted_ballot: Ballot,
    /// The end of the candidate's own log.
    pub accepted_end: u64,
    /// The candidate's decided end. The promise leaves out round history that both sides know to be
    /// decided.
    pub decided_end: u64,
}

/// Phase 1b. Sent only after the persisted promise *and* every earlier write are synced.
///
/// It classifies every offset of the log: `[log_start, durable_end)` is *accepted* (or decided);
/// `[durable_end, faulty_end)` is *faulty*, maybe accepted; everything at and after the greater of
/// the two was *surely never accepted*.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Promise {
    /// The promised ballot.
    pub ballot: Ballot,
    /// The ballot under which the sender accepted its whole log.
    pub accepted_ballot: Ballot,
    /// First offset in the sender's log.
    pub log_start: u64,
    /// First offset not accepted and readable here.
    pub durable_end: u64,
    /// End of the range that was durable on the sender and is now unreadable, if there is one.
    pub faulty_end: Option<u64>,
    /// The sender's decided end.
    pub decided_end: u64,
    /// The sender's durable deleted end.
    pub deleted_end: u64,
    /// Round history from the last batch that both sides know to be decided, oldest first.
    pub rounds: Vec<RoundStart>,
}

impl Promise {
    /// The round of the sender's batch at `offset`, if the promise shows it.
    pub(crate) fn round_at(&self, offset: u64) -> Option<u32> {
        let start = self.rounds.iter().rfind(|start| start.base <= offset)?;
        (self.log_start..self.durable_end).contains(&offset).then_some(start.round)
    }

    /// Whether the fields are consistent with each other.
    pub(crate) fn is_valid(&self) -> bool {
        self.accepted_ballot <= self.ballot
            && self.log_start <= self.decided_end
            && self.decided_end <= self.durable_end
            && self.deleted_end <= MAX_OFFSET
            && self.faulty_end.is_none_or(|faulty_end| faulty_end > self.durable_end)
    }
}

/// Asks the best promiser for `[from, end)`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Read {
    /// The candidate's ballot.
    pub ballot: Ballot,
    /// First offset wanted.
    pub from: u64,
    /// Exclusive end of the requested range.
    pub end: u64,
}

/// Response to [`Read`] with whole batches, perhaps not all of them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Entries {
    /// The candidate's ballot.
    pub ballot: Ballot,
    /// Base of the first batch.
    pub from: u64,
    /// Contiguous batches. The payload travels beside the message.
    pub batches: Vec<Batch>,
}

/// Makes a follower's log match the leader's log as adopted in phase 1, in one or more parts.
///
/// Self-validating: a follower applies it only where its own log provably equals the leader's
/// below `from`, so lost, repeated and reordered parts are harmless.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Adopt {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// First offset of the leader's log. Nothing before it can be needed again.
    pub log_start: u64,
    /// Base of the first batch, or the end of the adoption if there is none.
    pub from: u64,
    /// Round of the leader's batch that ends at `from`; if the leader has trimmed that batch, of
    /// the one that begins there. A follower whose own batch ending there is of this round holds
    /// the leader's log below `from`.
    pub prev_round: Option<u32>,
    /// The follower's log ends before, or differs at, the leader's log start: restart it there.
    pub restart: bool,
    /// Contiguous batches. The payload travels beside the message.
    pub batches: Vec<Batch>,
    /// End of the leader's adopted log. A follower that reaches it truncates any later batches and
    /// records its acceptance.
    pub adopted_end: u64,
    /// The leader's decided end.
    pub decided_end: u64,
}

/// Flow control of a long adoption; says nothing about acceptance.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Copied {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// End of the synced prefix that matches the leader's log.
    pub end: u64,
}

/// Phase 2a. Rejected unless it is contiguous with the follower's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Accept {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// Base of the first batch.
    pub base: u64,
    /// Contiguous batches. The payload travels beside the message.
    pub batches: Vec<Batch>,
    /// The leader's decided end.
    pub decided_end: u64,
}

/// Phase 2b. Everything before `durable_end` is accepted under `ballot` and synced.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Accepted {
    /// The ballot of the acceptance.
    pub ballot: Ballot,
    /// First offset not known to be synced here.
    pub durable_end: u64,
    /// The follower's log end, set if an `Accept` or `Decide` showed that batches after it were
    /// lost. The leader resends from this offset.
    pub gap: Option<u64>,
}

/// Announces the decided end. Also the leader's probe for an unresponsive follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Decide {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// End of what the leader has sent to this follower.
    pub sent_end: u64,
    /// The leader's decided end.
    pub decided_end: u64,
    /// Whether the follower must respond even if it has no gap.
    pub probe: bool,
}

/// Rejection of a message sent under `ballot`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Nack {
    /// The rejected ballot.
    pub ballot: Ballot,
    /// The ballot that the sender has promised. If it is higher than `ballot`, the receiver is
    /// superseded. If it is lower, the receiver has to send a `Prepare` first.
    pub promised: Ballot,
}

/// Asks a voter whether the sender is superseded. Says nothing about the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Confirm {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// Sequence number of this leadership check within the ballot.
    pub number: u64,
}

/// Response to [`Confirm`]: the sender had promised no higher ballot when it handled the request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Confirmed {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The number from the `Confirm`.
    pub number: u64,
}

/// Announces the deleted end. The receiver's log may end before it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Delete {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// First offset that is not deleted.
    pub end: u64,
}

/// Response to [`Delete`]: the sender has persisted the deleted end and promised no higher ballot.
/// Once a quorum has sent this, every later leader learns of the deletion from a promise.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Deleted {
    /// The leader's ballot.
    pub ballot: Ballot,
    /// The sender's durable deleted end.
    pub end: u64,
}

/// Asks for decided batches.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Learn {
    /// The sender's promised ballot. Only a replica that has promised the same ballot responds.
    pub ballot: Ballot,
    /// The end of the sender's log.
    pub from: u64,
    /// Maximum bytes to return, exceeded by at most one batch.
    pub max_size: u64,
}

/// Response to [`Learn`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Learned {
    /// The ballot from the `Learn`.
    pub ballot: Ballot,
    /// Base of the first batch.
    pub from: u64,
    /// As [`Adopt::prev_round`].
    pub prev_round: Option<u32>,
    /// The sender's log starts at `from`, which is after the requested offset.
    pub restart: bool,
    /// Contiguous decided batches. The payload travels beside the message.
    pub batches: Vec<Batch>,
    /// The sender has no more decided batches.
    pub is_all: bool,
}
