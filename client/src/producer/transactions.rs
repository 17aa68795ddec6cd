//! Transactions: atomic writes of records and consumer offsets.

use std::collections::{BTreeMap, BTreeSet};

use synod_wire::messages::add_offsets_to_txn::AddOffsetsToTxnRequest;
use synod_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use synod_wire::messages::end_txn::EndTxnRequest;
use synod_wire::messages::init_producer_id::InitProducerIdRequest;
use synod_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use synod_wire::{ErrorCode, Str};
use tokio::sync::Mutex;

use super::{Producer, ProducerConfig, ProducerRecord};
use crate::cluster::TopicPartition;
use crate::consumer::group::member;
use crate::consumer::{CommittedOffset, Consumer};
use crate::coordinator::Coordinator;
use crate::{Cluster, Error};

/// The outcome of a transaction that did not complete as requested.
///
/// The client has already retried every retriable error.
///
/// ```no_run
/// use synod_client::producer::{ProducerRecord, TransactionError, TransactionalProducer};
/// # async fn example(mut producer: TransactionalProducer) -> Result<(), TransactionError> {
/// loop {
///     let transaction = producer.begin().await?;
///     transaction.send(ProducerRecord::new("orders").value("paid")).await.ok();
///     match transaction.commit().await {
///         // The transaction had no effect: repeat it.
///         Err(TransactionError::Aborted(error)) => eprintln!("again, because {error}"),
///         ended => return ended,
///     }
/// }
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// The transaction was aborted. Begin a new one and repeat its work.
    #[error("the transaction is aborted: {0}")]
    Aborted(#[source] Error),
    /// The coordinator did not confirm the outcome. The transaction is still atomic, but may be
    /// either committed or aborted: check which before repeating it.
    #[error("the transaction may be committed or aborted: {0}")]
    Unknown(#[source] Error),
    /// The producer cannot continue: it was fenced by another producer with its transactional id,
    /// or the cluster does not allow it to use transactions.
    #[error("the producer cannot continue: {0}")]
    Fatal(#[source] Error),
}

/// Writes records in transactions. Creating another producer with the same transactional id fences
/// this one and aborts its open transaction.
///
/// Readers with [`Isolation::ReadCommitted`](crate::cluster::Isolation) see the records of
/// committed transactions only.
///
/// ```no_run
/// use synod_client::producer::{ProducerConfig, ProducerRecord, TransactionalProducer};
/// # async fn example(cluster: synod_client::Cluster) -> Result<(), Box<dyn std::error::Error>> {
/// let config = ProducerConfig::default();
/// let mut producer = TransactionalProducer::new(cluster, "billing-1", config).await?;
/// let transaction = producer.begin().await?;
/// transaction.send(ProducerRecord::new("payments").value("12 EUR")).await?;
/// transaction.send(ProducerRecord::new("orders").value("paid")).await?;
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TransactionalProducer {
    coordinator: Coordinator,
    config: ProducerConfig,
    producer: Producer,
    /// A transaction was begun and not ended.
    is_open: bool,
}

/// An open transaction. If it is dropped without a commit or an abort, it is aborted when the next
/// one begins, or after [`ProducerConfig::transaction_timeout`].
///
/// ```no_run
/// use synod_client::producer::{ProducerRecord, TransactionalProducer};
/// # async fn example(mut producer: TransactionalProducer)
/// # -> Result<(), Box<dyn std::error::Error>> {
/// let transaction = producer.begin().await?;
/// transaction.send(ProducerRecord::new("orders").value("paid")).await?;
/// transaction.abort().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Transaction<'a>(&'a mut TransactionalProducer);

/// The transactional state of a producer.
#[derive(Debug)]
pub(super) struct TransactionContext {
    coordinator: Coordinator,
    pub(super) id: Str,
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    /// The partitions registered with the coordinator for the current transaction.
    partitions: Mutex<BTreeSet<TopicPartition>>,
}

impl TransactionContext {
    /// Registers a partition with the coordinator before the first write to it.
    pub(super) async fn add(&self, topic: &str, partition: i32) -> Result<(), Error> {
        let added = TopicPartition::new(topic, partition);
        let mut partitions = self.partitions.lock().await;
        if partitions.contains(&added) {
            return Ok(());
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: topic.into(),
                partitions: vec![partition],
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        let asked = self.coordinator.ask(&request, |response| {
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut answers = topics.flat_map(|topic| &topic.results_by_partition);
            let code = answers.next().map_or(ErrorCode::NONE, |it| it.partition_error_code);
            Error::check(code, || added.to_string(), None)
        });
        asked.await?;
        partitions.insert(added);
        Ok(())
    }
}

impl TransactionalProducer {
    /// Starts a producer with a transactional id, which no other process may use at the same time.
    /// Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error::Config`] for invalid or non-idempotent settings, or the error of the request to the
    /// coordinator.
    pub async fn new(
        cluster: Cluster,
        transactional_id: &str,
        config: ProducerConfig,
    ) -> Result<Self, Error> {
        if transactional_id.is_empty() {
            return Err(Error::config("a transactional id must not be empty"));
        }
        if !config.idempotent {
            return Err(Error::config("transactions need an idempotent producer"));
        }
        config.validate()?;
        let coordinator = Coordinator::of_transactions(cluster, transactional_id.into());
        let producer = start(&coordinator, &config, None).await?;
        Ok(Self { coordinator, config, producer, is_open: false })
    }

    /// Begins a transaction; first aborts one that was left open.
    ///
    /// # Errors
    /// [`TransactionError::Fatal`], or [`TransactionError::Unknown`] for one that was left open.
    pub async fn begin(&mut self) -> Result<Transaction<'_>, TransactionError> {
        if self.is_open {
            self.end(false).await?;
        }
        self.is_open = true;
        Ok(Transaction(self))
    }

    fn transaction_context(&self) -> &TransactionContext {
        let transaction_context = self.producer.handle.shared.transaction_context.as_ref();
        transaction_context
            .unwrap_or_else(|| unreachable!("a transactional producer has a transaction context"))
    }

    /// Ends the open transaction. If a record failed, aborts it and bumps the producer epoch,
    /// because the old epoch's sequence numbers have gaps.
    async fn end(&mut self, commit: bool) -> Result<(), TransactionError> {
        self.producer.flush().await;
        let failure = self.producer.handle.shared.accumulator().failure.clone();
        let ended = self.send_end(commit && failure.is_none()).await;
        self.is_open = false;
        if failure.is_some() || ended.is_err() {
            let was = (self.transaction_context().producer_id, self.transaction_context().epoch);
            let producer = start(&self.coordinator, &self.config, Some(was)).await;
            self.producer = producer.map_err(TransactionError::Fatal)?;
        }
        match ended {
            // The epoch bump succeeded, so no other producer has fenced this one.
            Err(TransactionError::Fatal(error)) => return Err(TransactionError::Aborted(error)),
            ended => ended?,
        }
        match failure {
            Some(error) if commit => Err(TransactionError::Aborted(error)),
            _ => Ok(()),
        }
    }

    async fn send_end(&self, committed: bool) -> Result<(), TransactionError> {
        let transaction_context = self.transaction_context();
        // The coordinator does not know a transaction that wrote nothing.
        if std::mem::take(&mut *transaction_context.partitions.lock().await).is_empty() {
            return Ok(());
        }
        let request = EndTxnRequest {
            transactional_id: transaction_context.id.clone(),
            producer_id: transaction_context.producer_id,
            producer_epoch: transaction_context.epoch,
            committed,
            ..EndTxnRequest::default()
        };
        let context = || format!("transaction {}", transaction_context.id);
        let asked = self
            .coordinator
            .ask(&request, |response| Error::check(response.error_code, context, None));
        match asked.await {
            Ok(_) => Ok(()),
            Err(error) => Err(match error.code() {
                Some(
                    ErrorCode::PRODUCER_FENCED
                    | ErrorCode::INVALID_PRODUCER_EPOCH
                    | ErrorCode::INVALID_PRODUCER_ID_MAPPING,
                ) => TransactionError::Fatal(error),
                // The transaction timed out, and the coordinator has aborted it.
                Some(ErrorCode::INVALID_TXN_STATE | ErrorCode::TRANSACTION_ABORTABLE) => {
                    TransactionError::Aborted(error)
                }
                _ => TransactionError::Unknown(error),
            }),
        }
    }
}

impl Transaction<'_> {
    /// Sends a record, as [`Producer::send`] does. There is no delivery to await: if the record
    /// fails, the commit fails.
    ///
    /// # Errors
    /// As [`Producer::send`]; then the transaction can only be aborted.
    pub async fn send(&self, record: ProducerRecord) -> Result<(), Error> {
        self.0.producer.send(record).await.map(drop).inspect_err(|error| self.fail(error))
    }

    fn fail(&self, error: &Error) {
        let shared = &self.0.producer.handle.shared;
        shared.accumulator().fail(error);
        shared.wake.notify_one();
    }

    /// Waits until every record sent so far has succeeded or failed.
    pub async fn flush(&self) {
        self.0.producer.flush().await;
    }

    /// Adds a consumer's positions to the transaction. They become its group's committed offsets
    /// only if the transaction commits. The consumer must have automatic commits disabled.
    ///
    /// ```no_run
    /// use synod_client::consumer::Consumer;
    /// use synod_client::producer::{ProducerRecord, TransactionalProducer};
    /// # async fn example(mut consumer: Consumer, mut producer: TransactionalProducer)
    /// # -> Result<(), Box<dyn std::error::Error>> {
    /// loop {
    ///     let records = consumer.poll(std::time::Duration::from_secs(1)).await?;
    ///     let transaction = producer.begin().await?;
    ///     for record in records {
    ///         let bill = ProducerRecord::new("bills").value(record.value.unwrap_or_default());
    ///         transaction.send(bill).await?;
    ///     }
    ///     transaction.send_offsets(&consumer).await?;
    ///     transaction.commit().await?;
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`] for a consumer without a group; [`Error::Broker`] after a rebalance. The
    /// transaction can then only be aborted: resume reading from the committed offsets.
    pub async fn send_offsets(&self, consumer: &Consumer) -> Result<(), Error> {
        let offsets = consumer.uncommitted(None);
        if offsets.is_empty() {
            return Ok(());
        }
        let sent = async {
            self.try_send_offsets(consumer.coordinator()?, consumer.member(), &offsets).await
        };
        sent.await.inspect_err(|error| self.fail(error))
    }

    /// As [`Transaction::send_offsets`], for a group without members.
    pub async fn send_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let group = Coordinator::new(self.0.coordinator.cluster().clone(), group.into());
        let outsider = (member::Shared::new().identity(), None);
        self.try_send_offsets(&group, outsider, offsets).await.inspect_err(|error| self.fail(error))
    }

    async fn try_send_offsets(
        &self,
        group: &Coordinator,
        (identity, instance_id): (member::Identity, Option<std::sync::Arc<str>>),
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let transaction_context = self.0.transaction_context();
        let request = AddOffsetsToTxnRequest {
            transactional_id: transaction_context.id.clone(),
            producer_id: transaction_context.producer_id,
            producer_epoch: transaction_context.epoch,
            group_id: Str::from(&**group.group()),
            ..AddOffsetsToTxnRequest::default()
        };
        let context = || format!("group {}", group.group());
        let check = |code| Error::check(code, context, None);
        let asked = self.0.coordinator.ask(&request, |response| check(response.error_code));
        asked.await?;
        // Mark the transaction as non-empty, so that EndTxn is sent.
        let log = TopicPartition::new("__consumer_offsets", -1);
        transaction_context.partitions.lock().await.insert(log);
        let request = TxnOffsetCommitRequest {
            transactional_id: transaction_context.id.clone(),
            group_id: Str::from(&**group.group()),
            producer_id: transaction_context.producer_id,
            producer_epoch: transaction_context.epoch,
            generation_id: identity.generation,
            member_id: identity.member_id,
            group_instance_id: instance_id.as_deref().map(Str::from),
            topics: topics(offsets),
            ..TxnOffsetCommitRequest::default()
        };
        let asked = group.ask(&request, |response| {
            let answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            let refused = answers.map(|it| it.error_code).find(|code| code.is_error());
            check(refused.unwrap_or(ErrorCode::NONE))
        });
        asked.await.map(drop)
    }

    /// Waits until all records are written, then commits the transaction.
    ///
    /// # Errors
    /// See [`TransactionError`].
    pub async fn commit(self) -> Result<(), TransactionError> {
        self.0.end(true).await
    }

    /// Aborts the transaction, which discards its records and offsets.
    ///
    /// # Errors
    /// [`TransactionError::Unknown`] if the coordinator does not respond; it then aborts the
    /// transaction after the transaction timeout. Also [`TransactionError::Fatal`].
    pub async fn abort(self) -> Result<(), TransactionError> {
        match self.0.end(false).await {
            Err(TransactionError::Aborted(_)) => Ok(()),
            ended => ended,
        }
    }
}

fn topics(offsets: &BTreeMap<TopicPartition, CommittedOffset>) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: Vec<TxnOffsetCommitRequestTopic> = Vec::new();
    for (partition, offset) in offsets {
        let one = TxnOffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(offset.metadata.as_str().into()),
            ..TxnOffsetCommitRequestPartition::default()
        };
        match topics.last_mut().filter(|topic| *topic.name == *partition.topic) {
            Some(topic) => topic.partitions.push(one),
            None => topics.push(TxnOffsetCommitRequestTopic {
                name: Str::from(&*partition.topic),
                partitions: vec![one],
                ..TxnOffsetCommitRequestTopic::default()
            }),
        }
    }
    topics
}

/// Starts a producer with a new producer epoch. `was` is its previous id and epoch, if any.
async fn start(
    coordinator: &Coordinator,
    config: &ProducerConfig,
    was: Option<(i64, i16)>,
) -> Result<Producer, Error> {
    let (producer_id, producer_epoch) = was.unwrap_or((-1, -1));
    let id = Str::from(&**coordinator.group());
    let request = InitProducerIdRequest {
        transactional_id: Some(id.clone()),
        transaction_timeout_ms: i32::try_from(config.transaction_timeout.as_millis())
            .unwrap_or(i32::MAX),
        producer_id,
        producer_epoch,
        ..InitProducerIdRequest::default()
    };
    let context = || format!("transactional id {id}");
    let asked =
        coordinator.ask(&request, |response| Error::check(response.error_code, context, None));
    let begun = asked.await?;
    let transaction_context = TransactionContext {
        coordinator: coordinator.clone(),
        id: id.clone(),
        producer_id: begun.producer_id,
        epoch: begun.producer_epoch,
        partitions: Mutex::default(),
    };
    Producer::start(coordinator.cluster().clone(), config.clone(), Some(transaction_context))
}
