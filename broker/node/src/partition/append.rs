//! What a producer asks of a partition, and the answer it waits for.

use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;

use synod_log::batch::Batch;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;

use super::fence::Claim;
use super::transactions::Verified;
use crate::reply::Reply;

/// How durable a batch has to be before the producer hears of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The producer hears nothing (`acks=0`).
    None,
    /// Synced on the leader (`acks=1`); a change of leader may drop it.
    Leader,
    /// Decided: synced on a majority of the replicas (`acks=all`).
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

/// What a request's batches take of the memory for requests, held while their bytes are needed.
pub type MemoryShare = Arc<dyn Any + Send + Sync>;

/// Who hears what became of the batches of a request.
#[derive(Debug)]
pub enum AppendReply {
    /// The producer: one outcome for each item, in their order.
    Outcomes(Reply<Vec<AppendOutcome>>),
    /// Only the connection, woken upon a refusal: its producer wants no answer ([`Acks::None`]).
    Refusals(Waker),
}

/// One batch on its way into one partition: complete, its checksum verified.
#[derive(Debug)]
pub struct AppendItem {
    pub key: PartitionKey,
    pub batch: Batch,
    /// The topic wants the broker's time instead of the producer's.
    pub log_append_time: bool,
    /// For the first batch of a transaction: what its coordinator said.
    pub verified: Option<Verified>,
    /// For a topic with `fence.lock`: the producer's token.
    pub claim: Option<Box<Claim>>,
    /// The number of the client's connection.
    pub connection: u64,
    /// For a batch of a mirror, which keeps its offsets: the round in which it was fetched.
    pub mirrored_in: Option<u32>,
}

impl AppendItem {
    /// A batch that needs nothing but the append.
    pub fn new(key: PartitionKey, batch: Batch) -> AppendItem {
        AppendItem {
            key,
            batch,
            log_append_time: false,
            verified: None,
            claim: None,
            connection: 0,
            mirrored_in: None,
        }
    }
}

/// A producer's batch with the place for its outcome.
#[derive(Debug)]
pub struct Produced {
    pub item: AppendItem,
    pub acks: Acks,
    pub slot: AppendSlot,
}

pub type AppendOutcome = Result<Appended, AppendError>;

/// Where a batch stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: u64,
    /// The time given to all its records, in milliseconds since the epoch, where the topic says so.
    pub log_append_time: Option<i64>,
    pub log_start_offset: u64,
}

/// What is to be done with a batch that is not rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Append,
    /// The log has it already.
    Repeated(Stored),
}

/// The place of a batch in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) base_offset: u64,
    pub(super) end: u64,
    pub(super) log_append_time: Option<i64>,
}

/// Why a batch was not appended, or why that is not known.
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
    /// The batch is decided; only the topic's own demand is not met.
    #[error("the batch was written to fewer replicas than min.insync.replicas")]
    NotEnoughReplicasAfterAppend,
    #[error("too many batches are waiting for replication")]
    Busy,
    #[error("out-of-order sequence number: an earlier batch of this producer is missing")]
    OutOfOrderSequence,
    /// Producers take this for a success.
    #[error(
        "duplicate sequence number: the batch is already written, but its offset is no longer known"
    )]
    DuplicateSequence,
    #[error("the batch has sequence numbers from before its transaction")]
    SequenceReused,
    #[error("the producer's epoch is older than the latest one seen by the partition")]
    InvalidProducerEpoch,
    /// Or it has ended, or may not write to this partition.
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
    /// An unknown outcome always gets a code after which a producer sends the same batch again.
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

    /// The error for the producer's batches that are in flight behind the rejected one. `None` if
    /// the producer gives the rejected batch up, so that there is nothing to wait for.
    pub(super) fn for_later_batches(self) -> Option<AppendError> {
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
            // Its response may be lost, and the success of the next batch would then stand for it.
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

/// Collects the outcomes of a request and answers when the last one is there.
#[derive(Debug)]
pub struct PendingAppend {
    outcomes: Vec<Option<AppendOutcome>>,
    missing: usize,
    reply: Option<AppendReply>,
    share: Option<MemoryShare>,
}

/// One item's place in its [`PendingAppend`].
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
    /// Lets others have the request's memory: its batches are in the log, and their outcome may be
    /// long in coming.
    pub fn release_share(&self) {
        self.pending.borrow_mut().share = None;
    }

    /// Fills the slot; the last one sends the answer.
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
        assert!(answer.try_recv().is_err(), "one is missing");
        slots.pop().expect("first").fill(Err(AppendError::NotLeader));
        let outcomes = answer.try_recv().expect("complete");
        assert_eq!(outcomes, [Err(AppendError::NotLeader), Ok(appended)]);
        drop(slots);
        assert_eq!(Arc::strong_count(&share), 1);
    }

    #[test]
    fn old_producers_are_told_of_a_bad_disk_in_words_that_they_know() {
        for error in [AppendError::ResourceExhausted, AppendError::Faulty] {
            assert_eq!(error.code(3), ErrorCode::NOT_LEADER_OR_FOLLOWER);
            assert_eq!(error.code(4), ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
}
