//! Append requests to a partition, and their outcomes.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;

use synod_cluster::reply::Reply;
use synod_log::batch::Batch;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;

use super::fence::Claim;

/// How durable a batch must be before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// No acknowledgement (`acks=0`).
    None,
    /// Decided: synced on a majority of the replicas (`acks=1`). Only `leader.acks.enable` lowers
    /// that to the leader's own sync, which a change of leader may drop.
    One,
    /// Decided, and held by at least `min.insync.replicas` replicas (`acks=all`).
    All,
}

/// Batches of one Produce request for partitions of one shard.
#[derive(Debug)]
pub struct AppendRequest {
    pub items: Vec<AppendItem>,
    pub acks: Acks,
    pub reply: AppendReply,
    pub share: MemoryShare,
}

/// A request's reservation of request memory, held until its batches are both decided and synced
/// on the leader. That limits producers to the speed of the disks, whatever their `acks`.
pub type MemoryShare = Arc<dyn Any + Send + Sync>;

/// A request's part of what the leader's disk may have in flight. It is held until the request's
/// batches are synced there, however long the followers take.
pub trait DiskShare: Debug + Send + Sync {
    /// A batch is in the log. Rejected and repeated ones say nothing about the speed of disks.
    fn note_written(&self, size: u64);
}

/// Destination for the outcomes of a request's batches.
#[derive(Debug)]
pub enum AppendReply {
    /// The producer: one outcome for each item, in their order.
    Outcomes(Reply<Vec<AppendOutcome>>),
    /// Only wakes the connection if a batch is rejected: [`Acks::None`] has no response.
    Refusals(Waker),
}

/// A batch to append to one partition. It is complete, and its checksum is verified.
#[derive(Debug)]
pub struct AppendItem {
    pub key: PartitionKey,
    pub batch: Batch,
    /// The topic uses the broker's timestamp (`LogAppendTime`) instead of the producer's.
    pub log_append_time: bool,
    /// For the first batch of a transaction: the coordinator's verification.
    pub verified: Option<Verified>,
    /// For a topic with `fence.lock`: the producer's token.
    pub claim: Option<Box<Claim>>,
    /// The number of the client's connection.
    pub connection: u64,
    /// For a batch of a mirror or a backup, which keeps its offsets: the round that fetched it.
    pub mirrored_in: Option<u32>,
    /// For a batch that rests on what a service has read in this round. The batch may wait on the
    /// shard until a later round, whose service has read the log without it.
    pub only_in: Option<u32>,
    /// For a batch of a Produce request.
    pub disk_share: Option<Arc<dyn DiskShare>>,
}

impl AppendItem {
    /// Creates a plain item: no broker timestamp, verification, fencing token or round.
    pub fn new(key: PartitionKey, batch: Batch) -> AppendItem {
        AppendItem {
            key,
            batch,
            log_append_time: false,
            verified: None,
            claim: None,
            connection: 0,
            mirrored_in: None,
            only_in: None,
            disk_share: None,
        }
    }
}

/// A producer's batch and the slot for its outcome.
#[derive(Debug)]
pub struct Produced {
    pub item: AppendItem,
    pub acks: Acks,
    pub slot: AppendSlot,
}

pub type AppendOutcome = Result<Appended, AppendError>;

/// The result of a successful append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: u64,
    /// The timestamp of all its records, in Unix milliseconds, if the topic uses `LogAppendTime`.
    pub log_append_time: Option<i64>,
    pub log_start_offset: u64,
}

/// How to handle a batch that is not rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Append,
    /// A duplicate: acknowledge it without appending it.
    Repeated(Stored),
}

/// The offsets and append time of a batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) base_offset: u64,
    pub(crate) end: u64,
    pub(crate) log_append_time: Option<i64>,
}

/// Why an append failed, or why its outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    #[error("this broker has no replica of the partition")]
    NotHosted,
    #[error("this broker is not the partition's leader")]
    NotLeader,
    #[error("the partition's leader is not ready yet")]
    NotReady,
    #[error("fewer replicas are in sync than min.insync.replicas")]
    NotEnoughReplicas,
    /// The batch is decided, but the topic's `min.insync.replicas` is not met.
    #[error("the batch was written to fewer replicas than min.insync.replicas")]
    NotEnoughReplicasAfterAppend,
    #[error("too many batches are waiting for replication")]
    Busy,
    #[error("out-of-order sequence number: an earlier batch of this producer is missing")]
    OutOfOrderSequence,
    /// Producers treat this error as a success.
    #[error(
        "duplicate sequence number: the batch is already written, but its offset is no longer known"
    )]
    DuplicateSequence,
    #[error("the batch has sequence numbers from before its transaction")]
    SequenceReused,
    #[error("the producer's epoch is older than the latest one seen by the partition")]
    InvalidProducerEpoch,
    /// Also returned if the transaction has ended or does not include this partition.
    #[error("the producer has no open transaction on this partition")]
    NoTransaction,
    #[error(
        "the batch is not transactional, but its producer has an open transaction on this partition"
    )]
    OpenTransaction,
    #[error("the producer does not hold the topic's lock")]
    Fenced,
    #[error("the topic is a read-only mirror; run `synod mirror promote` to make it writable")]
    Mirrored,
    #[error("the topic is a mirror that is being promoted; it will be writable soon")]
    BeingPromoted,
    #[error("out of disk space or file descriptors")]
    ResourceExhausted,
    #[error("cannot add a producer to this partition: memory limit reached (memory.producers)")]
    TooManyProducers,
    #[error("cannot schedule more records: memory limit reached (memory.schedules)")]
    TooManySchedules,
    #[error("acknowledged records of the partition cannot be read")]
    Faulty,
    /// The batch may or may not be decided later.
    #[error("leadership was lost before the outcome was known")]
    Unknown,
}

/// First Produce version whose clients know `KAFKA_STORAGE_ERROR`.
const STORAGE_ERROR_FROM: i16 = 4;

impl AppendError {
    /// The code for this error in a version of Produce.
    ///
    /// An unknown outcome always maps to a code that makes the producer retry the same batch.
    pub fn code(self, version: i16) -> ErrorCode {
        match self {
            Self::NotHosted | Self::NotLeader | Self::NotReady => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::Unknown => ErrorCode::REQUEST_TIMED_OUT,
            Self::NotEnoughReplicas | Self::BeingPromoted => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::Mirrored => ErrorCode::POLICY_VIOLATION,
            Self::NotEnoughReplicasAfterAppend => ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
            Self::Busy => ErrorCode::REQUEST_TIMED_OUT,
            Self::OutOfOrderSequence => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            Self::DuplicateSequence => ErrorCode::DUPLICATE_SEQUENCE_NUMBER,
            // After this code librdkafka aborts the transaction and goes on with a new epoch.
            Self::SequenceReused => ErrorCode::UNKNOWN_PRODUCER_ID,
            Self::InvalidProducerEpoch => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::Fenced => ErrorCode::PRODUCER_FENCED,
            Self::NoTransaction | Self::OpenTransaction => ErrorCode::INVALID_TXN_STATE,
            Self::ResourceExhausted
            | Self::TooManyProducers
            | Self::TooManySchedules
            | Self::Faulty
                if version < STORAGE_ERROR_FROM =>
            {
                ErrorCode::NOT_LEADER_OR_FOLLOWER
            }
            Self::ResourceExhausted
            | Self::TooManyProducers
            | Self::TooManySchedules
            | Self::Faulty => ErrorCode::KAFKA_STORAGE_ERROR,
        }
    }

    /// The error for the producer's in-flight batches after the rejected one. `None` if the
    /// producer will not retry the rejected batch, so that later ones need not wait for it.
    pub(crate) fn for_later_batches(self) -> Option<AppendError> {
        match self {
            Self::NotHosted
            | Self::NotLeader
            | Self::NotReady
            | Self::NotEnoughReplicas
            | Self::NotEnoughReplicasAfterAppend
            | Self::Busy
            | Self::ResourceExhausted
            | Self::TooManyProducers
            | Self::TooManySchedules
            | Self::Faulty
            | Self::BeingPromoted
            | Self::Unknown => Some(self),
            // The error response may be lost, and the next batch's success would then imply that
            // this one was written.
            Self::SequenceReused => Some(Self::NotReady),
            Self::OutOfOrderSequence
            | Self::DuplicateSequence
            | Self::InvalidProducerEpoch
            | Self::NoTransaction
            | Self::OpenTransaction
            | Self::Mirrored
            | Self::Fenced => None,
        }
    }
}

/// Collects the outcomes of a request's batches, and responds once all are known.
#[derive(Debug)]
pub struct PendingAppend {
    outcomes: Vec<Option<AppendOutcome>>,
    missing: usize,
    reply: Option<AppendReply>,
    share: Option<MemoryShare>,
}

/// The slot for one item's outcome in its [`PendingAppend`].
#[derive(Debug)]
pub struct AppendSlot {
    pending: Rc<RefCell<PendingAppend>>,
    index: usize,
}

impl PendingAppend {
    /// One slot for each of `count` items.
    pub fn slots(
        count: usize,
        reply: AppendReply,
        share: MemoryShare,
    ) -> impl Iterator<Item = AppendSlot> {
        let told = if matches!(reply, AppendReply::Outcomes(_)) { count } else { 0 };
        let pending = PendingAppend {
            outcomes: vec![None; told],
            missing: count,
            reply: Some(reply),
            share: Some(share),
        };
        let pending = Rc::new(RefCell::new(pending));
        (0..count).map(move |index| AppendSlot { pending: pending.clone(), index })
    }
}

impl AppendSlot {
    pub(crate) fn share(&self) -> Option<MemoryShare> {
        self.pending.borrow().share.clone()
    }

    /// Releases the request's memory early: its batches are in the log, and their outcome may take
    /// a long time.
    pub fn release_share(&self) {
        self.pending.borrow_mut().share = None;
    }

    /// Stores the outcome. Filling the last slot sends the response.
    pub fn fill(self, outcome: AppendOutcome) {
        let mut pending = self.pending.borrow_mut();
        if let (Err(_), Some(AppendReply::Refusals(connection))) = (&outcome, &pending.reply) {
            connection.wake_by_ref();
        }
        if let Some(place) = pending.outcomes.get_mut(self.index) {
            *place = Some(outcome);
        }
        pending.missing -= 1;
        if pending.missing == 0
            && let Some(AppendReply::Outcomes(reply)) = pending.reply.take()
        {
            let outcomes = std::mem::take(&mut pending.outcomes);
            // Unlike `flatten`, this reuses the allocation.
            reply.send(outcomes.into_iter().map_while(|outcome| outcome).collect());
        }
    }
}

/// The coordinator's confirmation that a transaction is open and includes this partition, with the
/// partition leader's state from just before the request to the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The leader's round.
    pub round: u32,
    /// The leader's log end offset.
    pub end: u64,
    /// The producer has a newer epoch with each transaction, Kafka's `transaction.version` 2.
    pub has_own_epoch: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_slot_sends_all_outcomes_in_order() {
        let share: MemoryShare = Arc::new(());
        let (reply, answer) = Reply::channel();
        let reply = AppendReply::Outcomes(reply);
        let mut slots: Vec<_> = PendingAppend::slots(2, reply, share.clone()).collect();
        let appended = Appended { base_offset: 5, log_append_time: None, log_start_offset: 0 };
        slots.pop().expect("second").fill(Ok(appended));
        assert!(answer.try_recv().is_err(), "one outcome is still missing");
        slots.pop().expect("first").fill(Err(AppendError::NotLeader));
        let outcomes = answer.try_recv().expect("complete");
        assert_eq!(outcomes, [Err(AppendError::NotLeader), Ok(appended)]);
        drop(slots);
        assert_eq!(Arc::strong_count(&share), 1);
    }

    #[test]
    fn storage_errors_map_to_not_leader_before_produce_v4() {
        for error in [AppendError::ResourceExhausted, AppendError::Faulty] {
            assert_eq!(error.code(3), ErrorCode::NOT_LEADER_OR_FOLLOWER);
            assert_eq!(error.code(4), ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
}
