//! Transaction coordinator request and response types.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Request, Unserved};
use synod_wire::Str;

use super::error::TransactionError;
use super::rules::LAST_EPOCH;
use super::state::{Outcome, Producer, Transaction, TransactionsState};
use crate::groups::TopicPartition;

type Answer<T> = Reply<Result<T, TransactionError>>;

/// A request with the place for its answer. Each names a transactional id first.
#[derive(Debug)]
pub enum TransactionRequest {
    /// A producer begins, or begins again: it gets an epoch that fences all others.
    Init(Str, Init, Answer<Producer>),
    /// The transaction is about to write to these partitions. The answer is a number that its
    /// markers will exceed, and those of earlier ones do not. The connection is as in [`End`].
    Add(Str, Producer, BTreeSet<TopicPartition>, u64, Answer<u64>),
    /// Whether the transaction is open and may write to these partitions. The answer is as for
    /// [`TransactionRequest::Add`].
    Verify(Str, Producer, BTreeSet<TopicPartition>, Answer<u64>),
    /// Ends the transaction. The answer is what the producer goes on as.
    End(Str, End, Answer<Producer>),
    /// An operator aborts the open transaction and fences its producer, if the transaction began at
    /// this time. Otherwise nothing changes.
    Abort(Str, i64, Answer<()>),
    /// These partitions have the marker that ends the transaction, by [`Ended::number`].
    Marked(Str, u64, BTreeSet<TopicPartition>),
    /// How the transaction stands; `None` for an id that is not known.
    Describe(Str, Answer<Option<Arc<Transaction>>>),
    /// Whether the open transaction has added a group, and its producer has sent no offsets since.
    AwaitsOffsets(Str, Answer<bool>),
    /// All transactions that are coordinated here.
    List(Answer<TransactionsState>),
}

impl Request for TransactionRequest {
    fn refuse(self: Box<Self>, reason: Unserved) {
        let error = reason.into();
        match *self {
            Self::Init(_, _, reply) => reply.send(Err(error)),
            Self::Add(.., reply) => reply.send(Err(error)),
            Self::Verify(.., reply) => reply.send(Err(error)),
            Self::End(.., reply) => reply.send(Err(error)),
            Self::Abort(.., reply) => reply.send(Err(error)),
            // Whoever coordinates next has it marked again.
            Self::Marked(..) => {}
            Self::Describe(_, reply) => reply.send(Err(error)),
            Self::AwaitsOffsets(_, reply) => reply.send(Err(error)),
            Self::List(reply) => reply.send(Err(error)),
        }
    }
}

/// What a producer begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Init {
    /// How long its transactions may stay open.
    pub timeout_ms: i32,
    /// Who it says it was so far.
    pub was: Option<Producer>,
    /// An id that no producer ever had, for one that needs it.
    pub fresh_id: i64,
}

/// How a producer ends its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    /// The producer.
    pub who: Producer,
    /// How it wants it to end.
    pub outcome: Outcome,
    /// The client's connection: the newest one counts, since what comes late over an older one may
    /// be meant for the transaction before.
    pub connection: u64,
    /// What its next transaction begins with.
    pub next: Next,
}

/// What a producer's next transaction begins with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// The same epoch.
    SameEpoch,
    /// The epoch after this one, so that nothing late can be taken for a part of it: Kafka's
    /// `transaction.version` 2.
    NewEpoch,
    /// An id that no producer ever had, since this one's epochs are used up.
    NewId(i64),
}

impl Next {
    /// What follows the last epoch that a producer gets.
    #[must_use]
    pub fn is_new_id(epoch: i16) -> bool {
        epoch >= LAST_EPOCH
    }
}

/// A transaction whose outcome is decided and that its partitions have to hear of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    /// The transactional id.
    pub id: Str,
    /// Tells it from others of the same producer.
    pub number: u64,
    /// The producer as its markers name it.
    pub producer: Producer,
    /// The outcome.
    pub outcome: Outcome,
    /// The round in which the coordinator leads: partitions refuse older ones.
    pub coordinator_round: u32,
    /// The partitions.
    pub partitions: BTreeSet<TopicPartition>,
}
