//! Outputs: the actions that the core requests from its runtime.

use std::fmt;

use crate::{Ballot, Batch, Message, NodeId};

/// A write in a replica's one ordered stream. Numbered from 1 in each incarnation, without gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteId(pub u64);

impl fmt::Display for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "w{}", self.0)
    }
}

/// A read of the replica's own log, answered by
/// [`Replica::handle_read`](crate::Replica::handle_read).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

impl fmt::Display for ReadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "r{}", self.0)
    }
}

/// A replica's role as a proposer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// Follows the current leader.
    Follower,
    /// It runs phase 1 of its ballot.
    Candidate,
    /// It leads its ballot.
    Leader {
        /// The adopted log is decided under this ballot: produce, latest-offset reads and
        /// coordinator work may be served.
        ready: bool,
        /// It has heard from a quorum within the check-quorum time.
        quorum: bool,
    },
}

/// An action for the runtime. Outputs are executed in polling order where a variant requires it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Ordered write: make the promise durable in the journal.
    Promise {
        /// Place in the write stream.
        write: WriteId,
        /// The ballot promised.
        promised: Ballot,
        /// The ballot under which the whole log is accepted.
        accepted_ballot: Ballot,
    },
    /// Ordered write: append to the log. The payload is that of the message (on a follower) or the
    /// proposal (on a leader) that was just handled.
    Append {
        /// Place in the write stream.
        write: WriteId,
        /// Contiguous batches, the first of them at the end of the log.
        batches: Vec<Batch>,
    },
    /// Ordered write: truncate the log at `end`, zero and sync the removed range, and lower the
    /// durability mark to `end`. The only output that lowers a mark.
    Truncate {
        /// Place in the write stream.
        write: WriteId,
        /// The new end; a batch boundary.
        end: u64,
    },
    /// Ordered write: drop the whole log and begin an empty one at `at`.
    RestartLog {
        /// Place in the write stream.
        write: WriteId,
        /// The start and end of the empty log.
        at: u64,
    },
    /// Send a message, not before the write `after` is synced.
    Send {
        /// The receiver; never this replica itself.
        to: NodeId,
        /// The message. The runtime sends the payload alongside it.
        message: Message,
        /// The write the message waits for. All earlier writes are synced then, too.
        after: Option<WriteId>,
    },
    /// Read batch descriptors (not payload) of whole batches from the local log, beginning with the
    /// one at `from`, ending at or before `end`; at least one, then as many as fit `max_size`
    /// bytes. Sees every earlier `Append`, synced or not.
    Read {
        /// The id to pass back with the result.
        read: ReadId,
        /// Base of the first batch.
        from: u64,
        /// Exclusive end of the range wanted; a batch boundary.
        end: u64,
        /// Sum of batch sizes not to exceed, except by the first batch.
        max_size: u64,
    },
    /// The log is decided up to `end`, which only ever grows.
    Decided {
        /// The decided end.
        end: u64,
    },
    /// Everything before `end` is permanently deleted. Persist that, in any order relative to the
    /// writes, and report it by [`Replica::handle_deleted`](crate::Replica::handle_deleted).
    Delete {
        /// Greater with each output. It may lie inside a batch, or beyond this replica's log.
        end: u64,
    },
    /// The replica's role or ballot changed.
    RoleChanged {
        /// The new role.
        role: Role,
        /// The own ballot of a candidate or leader, or the promised ballot of a follower.
        ballot: Ballot,
    },
}
