//! The requests to a share partition, and their responses.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Request, Unserved};
use synod_groups::groups::partition_state::ResumeDeadLetters;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};
use synod_wire::ErrorCode;

use super::Fetch;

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
    /// Apply all of these acknowledgements or none. The response waits until they are durable.
    Acknowledge { member: Arc<str>, acks: Vec<Ack>, reply: Reply<Result<(), QueueError>> },
    /// Release all records that a member holds, because its session has ended.
    Release { member: Arc<str> },
    /// Load the share partition without a fetch, because it has unwritten dead letters.
    Resume,
    /// Report the counts; `None` if the share partition is not loaded.
    Describe { reply: Reply<Result<Option<Description>, QueueError>> },
}

impl Request for QueueRequest {
    fn refuse(self: Box<Self>, _: Unserved) {
        const ERROR: QueueError = QueueError::NotLeader;
        match self.action {
            Action::Acquire { fetch, .. } => fetch.fail(self.key, ERROR),
            Action::Acknowledge { reply, .. } => reply.send(Err(ERROR)),
            Action::Describe { reply } => reply.send(Err(ERROR)),
            Action::Release { .. } | Action::Resume => {}
        }
    }
}

/// The call that serves a group coordinator's reminder.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Resume(ResumeDeadLetters);

impl Call for Resume {
    const KIND: i16 = ResumeDeadLetters::KIND;
    type Response = ();

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<()>) {
        calls.serve(key, QueueRequest { key, group: self.0.group.into(), action: Action::Resume });
        reply.send(());
    }
}

/// One acknowledgement for consecutive offsets. Those of a request ascend and do not overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ack {
    pub offsets: Range<u64>,
    pub kind: AckKind,
}

/// Kafka's acknowledge types, with their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckKind {
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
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
        use AckKind::{Accept, Gap, Reject, Release, Renew};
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
            let mut kinds = [Gap, Accept, Release, Reject, Renew].into_iter();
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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
    #[error("the group coordinator has not stored the acknowledgement in time")]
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
