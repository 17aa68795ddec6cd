//! The requests to a share partition, and their responses.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Request, Unserved};
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;
use synod_wire::jobs::ACKNOWLEDGE_UNUSED;

use super::{Change, Fetch, Updated};

/// A request of one group to the leader of a partition.
#[derive(Debug)]
pub struct QueueRequest {
    pub key: PartitionKey,
    pub group: Arc<str>,
    pub action: Action,
}

#[derive(Debug)]
pub enum Action {
    /// Acquire records for a fetch, now or when some become available.
    Acquire {
        fetch: Arc<Fetch>,
        /// The share session has just added this partition. The stored state is checked first,
        /// because it may have been reset while the group was empty.
        is_new: bool,
    },
    /// See [`Watch`](super::Watch).
    Watch { reply: Reply<Result<bool, QueueError>> },
    /// The response waits until the change is durable.
    Update { change: Change, reply: Reply<Result<Updated, QueueError>> },
    /// Release all records that a member holds, because its session has ended.
    Release {
        member: Arc<str>,
        /// The member has closed the session, and has not just lost its connection.
        is_clean: bool,
    },
    /// Load the share partition without a fetch, because it has locks or unwritten dead letters.
    Resume,
    /// Report the counts; `None` if the share partition is not loaded.
    Describe { reply: Reply<Result<Option<Description>, QueueError>> },
}

impl Action {
    /// The acknowledgements of a share session.
    pub fn acknowledge(
        member: Arc<str>,
        acks: Vec<Ack>,
        reply: Reply<Result<(), QueueError>>,
    ) -> Action {
        let change = Change::Acknowledge { member, acks, is_in_session: true };
        Action::Update { change, reply: reply.map(|result: Result<Updated, _>| result.map(drop)) }
    }

    pub(super) fn fail(self, key: PartitionKey, error: QueueError) {
        match self {
            Action::Acquire { fetch, .. } => fetch.fail(key, error),
            Action::Watch { reply } => reply.send(Err(error)),
            Action::Update { reply, .. } => reply.send(Err(error)),
            Action::Describe { reply } => reply.send(Err(error)),
            Action::Release { .. } | Action::Resume => {}
        }
    }
}

impl Request for QueueRequest {
    fn refuse(self: Box<Self>, _: Unserved) {
        self.action.fail(self.key, QueueError::NotLeader);
    }
}

/// One acknowledgement for consecutive offsets. Those of a request ascend and do not overlap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    pub offsets: Range<u64>,
    pub kind: AckKind,
}

/// Kafka's acknowledge types, with their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AckKind {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
    /// Synod's own: a release that does not count as a delivery.
    Unused = ACKNOWLEDGE_UNUSED as isize,
}

impl Ack {
    /// Appends an acknowledgement batch of a request, which has one type or one for each offset.
    ///
    /// # Errors
    /// [`QueueError::InvalidRequest`] if it is malformed, or does not follow those in `acks`.
    pub fn push_batch(
        acks: &mut Vec<Ack>,
        first: i64,
        last: i64,
        types: &[i8],
    ) -> Result<(), QueueError> {
        use AckKind::{Accept, Gap, Reject, Release, Renew, Unused};
        if first < 0 || last < first {
            return Err(QueueError::InvalidRequest);
        }
        let (mut start, end) = (first.cast_unsigned(), last.cast_unsigned() + 1);
        let is_for_each = types.len() as u64 == end - start;
        let follows = acks.last().is_none_or(|it| it.offsets.end <= start);
        if !follows || (types.len() != 1 && !is_for_each) {
            return Err(QueueError::InvalidRequest);
        }
        for same in types.chunk_by(|a, b| a == b) {
            let mut kinds = [Gap, Accept, Release, Reject, Renew, Unused].into_iter();
            let kind = kinds.find(|it| *it as i8 == same[0]).ok_or(QueueError::InvalidRequest)?;
            let next = if is_for_each { start + same.len() as u64 } else { end };
            acks.push(Ack { offsets: start..next, kind });
            start = next;
        }
        Ok(())
    }
}

/// The records of a share partition by state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// All records before this offset are finished.
    pub start_offset: u64,
    /// Offsets up to the high watermark that are not finished, in any of the states below or
    /// waiting for delivery.
    pub lag: u64,
    pub in_flight: u64,
    /// Released records that wait for their next delivery.
    pub retrying: u64,
    /// Records that are not yet written to the dead-letter topic.
    pub archiving: u64,
    /// Records that were rejected or reached the delivery limit, since the last reset.
    pub dead: u64,
    /// Why the dead-letter topic cannot be written.
    pub dead_letter_error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum QueueError {
    /// An acknowledgement that gets this error may or may not have been stored.
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the record is not acquired by this member; its lock may have expired")]
    InvalidRecordState,
    #[error("the acknowledgements are malformed, or name records that were never delivered")]
    InvalidRequest,
    #[error("the group's offsets were reset or deleted")]
    Reset,
    /// The acknowledgement may still become durable.
    #[error("the group coordinator has not stored the queue's state in time")]
    TimedOut,
    #[error("the broker has reached its memory limit for share groups; raise memory.queues")]
    MemoryLimit,
    #[error("the group is not a share group")]
    WrongGroupType,
    #[error("the partition's log cannot be read")]
    Storage,
}

impl QueueError {
    pub fn code(self) -> ErrorCode {
        match self {
            // Kafka also reports a fenced state epoch like this, and clients fetch again.
            QueueError::NotLeader | QueueError::Reset => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            QueueError::InvalidRecordState => ErrorCode::INVALID_RECORD_STATE,
            QueueError::InvalidRequest => ErrorCode::INVALID_REQUEST,
            QueueError::TimedOut => ErrorCode::REQUEST_TIMED_OUT,
            QueueError::MemoryLimit => ErrorCode::UNKNOWN_SERVER_ERROR,
            QueueError::WrongGroupType => ErrorCode::GROUP_ID_NOT_FOUND,
            QueueError::Storage => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }
}
