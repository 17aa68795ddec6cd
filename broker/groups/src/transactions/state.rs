//! The replicated state of transactions, which results from the coordinator's log.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync as Map;
use synod_cluster::state_log::{EncodedRecord, StateError, StateMachine};
use synod_wire::Str;

use super::memory::{id_size, partitions_size};
use super::record::TransactionRecord;
use crate::groups::TopicPartition;

/// A producer in one of its incarnations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// The producer's id.
    pub id: i64,
    /// Its epoch; whoever has an older one is fenced.
    pub epoch: i16,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All that it wrote counts.
    Commit,
    /// Nothing does.
    Abort,
}

/// Where a transaction stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The producer has written nothing yet.
    Empty,
    /// It writes.
    Ongoing,
    /// The outcome is decided; partitions are being told.
    Prepared(Outcome),
    /// All partitions know.
    Complete(Outcome),
}

impl Phase {
    /// Kafka's word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Phase::Empty => "Empty",
            Phase::Ongoing => "Ongoing",
            Phase::Prepared(Outcome::Commit) => "PrepareCommit",
            Phase::Prepared(Outcome::Abort) => "PrepareAbort",
            Phase::Complete(Outcome::Commit) => "CompleteCommit",
            Phase::Complete(Outcome::Abort) => "CompleteAbort",
        }
    }
}

/// The last transaction of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// Who may go on with it.
    pub producer: Producer,
    /// The id that the producer had before, if it used up that one's epochs.
    pub previous_id: Option<i64>,
    /// The id that the producer gets when the transaction is complete, if its epochs are used up.
    pub next_id: Option<i64>,
    /// Nobody took over since the epoch before this one: whoever had that goes on with this.
    pub is_renewed: bool,
    /// The level of `transaction.version` by which its producer ended the last one.
    pub client_version: i16,
    /// How long it may stay open.
    pub timeout_ms: i32,
    /// Where it stands.
    pub phase: Phase,
    /// What it has written to, or may have.
    pub partitions: BTreeSet<TopicPartition>,
    /// When this was decided, by the coordinator's wall clock.
    pub changed_ms: i64,
    /// When the open transaction began, likewise.
    pub started_ms: Option<i64>,
}

/// The transactions of one partition of the coordinators' topic. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionsState {
    transactions: Map<Str, Arc<Transaction>>,
    /// Memory of all ids, and of the partitions of all transactions, in bytes.
    pub(super) ids_size: u64,
    pub(super) partitions_size: u64,
}

impl TransactionsState {
    /// What is known of a transactional id.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Arc<Transaction>> {
        self.transactions.get(id)
    }

    /// All of them, by transactional id.
    pub fn iter(&self) -> impl Iterator<Item = (&Str, &Arc<Transaction>)> {
        self.transactions.iter()
    }
}

impl StateMachine for TransactionsState {
    type Record = TransactionRecord;

    fn apply(&mut self, _: u64, record: &TransactionRecord) -> Result<(), StateError> {
        let (id, old) = match record {
            TransactionRecord::Known { id, transaction } => {
                self.ids_size += id_size(id);
                self.partitions_size += partitions_size(transaction);
                let old = self.get(id).cloned();
                self.transactions.insert_mut(id.clone(), transaction.clone());
                (id, old)
            }
            TransactionRecord::Forgotten { id } => {
                let old = self.get(id).cloned();
                self.transactions.remove_mut(id);
                (id, old)
            }
            TransactionRecord::Unknown => return Ok(()),
        };
        if let Some(old) = old {
            self.ids_size -= id_size(id);
            self.partitions_size -= partitions_size(&old);
        }
        Ok(())
    }

    fn encode(record: &TransactionRecord) -> EncodedRecord {
        record.encode().unwrap_or_else(|error| {
            // Names come from decoded requests, whose strings are no longer than the record's.
            unreachable!("a transaction record has no form: {error}")
        })
    }

    fn decode(record: &EncodedRecord) -> Result<TransactionRecord, StateError> {
        TransactionRecord::decode(record)
    }
}
