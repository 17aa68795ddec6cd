//! The record types of the transaction coordinator's log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::state_log::{EncodedRecord, StateError};
use synod_wire::transactions_topic::{
    RENEWED_VALUE_VERSION, TRANSACTION_VALUE_VERSION, TransactionKey, TransactionPartitions,
    TransactionValue,
};
use synod_wire::{EncodeError, Str};

use super::state::{Outcome, Phase, Producer, Transaction};
use crate::groups::TopicPartition;

/// One decided fact about transactions.
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionRecord {
    /// How the last transaction of an id stands from now on.
    Known {
        /// The transactional id.
        id: Str,
        /// The transaction.
        transaction: Arc<Transaction>,
    },
    /// An id was not used for so long that it is forgotten.
    Forgotten {
        /// The transactional id.
        id: Str,
    },
    /// A record of a kind that this version does not know, passed over as every reader does.
    Unknown,
}

impl TransactionRecord {
    /// The record's key and value.
    ///
    /// # Errors
    /// A name in it is too long.
    pub fn encode(&self) -> Result<EncodedRecord, EncodeError> {
        let key = |id: &Str| TransactionKey { transactional_id: id.clone() }.encode().map(Some);
        match self {
            Self::Known { id, transaction } => {
                let Transaction { previous_id, next_id, is_renewed, client_version, .. } =
                    **transaction;
                let needs_tags =
                    is_renewed || client_version != 0 || previous_id.or(next_id).is_some();
                let version =
                    if needs_tags { RENEWED_VALUE_VERSION } else { TRANSACTION_VALUE_VERSION };
                let value = value(transaction).encode(version)?;
                Ok(EncodedRecord { key: key(id)?, value: Some(value) })
            }
            Self::Forgotten { id } => Ok(EncodedRecord { key: key(id)?, value: None }),
            Self::Unknown => Ok(EncodedRecord::default()),
        }
    }

    /// The inverse of [`TransactionRecord::encode`]. What it returns shares no memory with the
    /// bytes.
    ///
    /// # Errors
    /// The bytes are no record, or a value of a newer version.
    pub fn decode(record: &EncodedRecord) -> Result<Self, StateError> {
        let Some(key) = record.key.clone() else { return Ok(Self::Unknown) };
        let Some(key) = TransactionKey::decode(key)? else { return Ok(Self::Unknown) };
        let id = key.transactional_id.clone();
        Ok(match record.value.clone() {
            Some(value) => {
                let transaction = Arc::new(transaction(&TransactionValue::decode(value)?)?);
                Self::Known { id, transaction }
            }
            None => Self::Forgotten { id },
        })
    }
}

fn value(transaction: &Transaction) -> TransactionValue {
    let mut topics: BTreeMap<&Str, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in &transaction.partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let topics = topics.into_iter().map(|(topic, partition_ids)| TransactionPartitions {
        topic: topic.clone(),
        partition_ids,
    });
    TransactionValue {
        producer_id: transaction.producer.id,
        previous_producer_id: transaction.previous_id.unwrap_or(-1),
        next_producer_id: transaction.next_id.unwrap_or(-1),
        producer_epoch: transaction.producer.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: number(transaction.phase),
        transaction_partitions: (transaction.phase != Phase::Empty).then(|| topics.collect()),
        transaction_last_update_timestamp_ms: transaction.changed_ms,
        transaction_start_timestamp_ms: transaction.started_ms.unwrap_or(-1),
        client_transaction_version: transaction.client_version,
        synod_renewed: transaction.is_renewed,
    }
}

fn transaction(value: &TransactionValue) -> Result<Transaction, StateError> {
    let topics = value.transaction_partitions.iter().flatten();
    let partitions: BTreeSet<_> = topics
        .flat_map(|topic| {
            let name = topic.topic.clone();
            let one = move |id: &i32| TopicPartition { topic: name.clone(), partition: *id };
            topic.partition_ids.iter().map(one)
        })
        .collect();
    Ok(Transaction {
        producer: Producer { id: value.producer_id, epoch: value.producer_epoch },
        previous_id: Some(value.previous_producer_id).filter(|id| *id >= 0),
        next_id: Some(value.next_producer_id).filter(|id| *id >= 0),
        is_renewed: value.synod_renewed,
        client_version: value.client_transaction_version,
        timeout_ms: value.transaction_timeout_ms,
        phase: phase(value.transaction_status)?,
        partitions,
        changed_ms: value.transaction_last_update_timestamp_ms,
        started_ms: Some(value.transaction_start_timestamp_ms).filter(|time| *time >= 0),
    })
}

/// Kafka's number of a state.
fn number(phase: Phase) -> i8 {
    match phase {
        Phase::Empty => 0,
        Phase::Ongoing => 1,
        Phase::Prepared(Outcome::Commit) => 2,
        Phase::Prepared(Outcome::Abort) => 3,
        Phase::Complete(Outcome::Commit) => 4,
        Phase::Complete(Outcome::Abort) => 5,
    }
}

fn phase(number: i8) -> Result<Phase, StateError> {
    Ok(match number {
        0 => Phase::Empty,
        1 => Phase::Ongoing,
        2 => Phase::Prepared(Outcome::Commit),
        3 => Phase::Prepared(Outcome::Abort),
        4 => Phase::Complete(Outcome::Commit),
        5 => Phase::Complete(Outcome::Abort),
        other => return Err(format!("unknown transaction state {other}").into()),
    })
}
