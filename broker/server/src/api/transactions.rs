//! The way from a transactional id to its coordinator, here or on another broker.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_log::batch::BatchHeader;
use synod_paxos::NodeId;
use synod_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use synod_wire::{ErrorCode, Str};

use super::coordinator::{ask_service, partition_key};
use super::error_codes::of_transaction_error;
use super::succession::taken_over;
use crate::context::Context;
use synod_node::groups::TopicPartition;
use synod_node::metadata::TopicId;
use synod_node::partition::{PartitionView, Verified};
use synod_node::reply::Reply;
use synod_node::transactions::{
    Producer, TRANSACTIONS_TOPIC, TransactionError, TransactionRequest, check_adding,
};

/// Version in which brokers ask about partitions of a transaction.
const VERIFY_VERSION: i16 = 4;

/// First version of Produce whose clients know `TRANSACTION_ABORTABLE`.
const ABORTABLE_FROM: i16 = 11;
/// First version of Produce that adds a partition to its transaction by itself. Before, clients do.
const ADDS_FROM: i16 = 12;

/// Asks the coordinator of a transactional id, if it is on this broker.
pub(super) async fn ask<T: Send + 'static>(
    context: &Context,
    id: &Str,
    request: impl FnOnce(Str, Reply<Result<T, TransactionError>>) -> TransactionRequest,
) -> Result<T, TransactionError> {
    let view = coordinating(context, id).await?;
    ask_at(context, &view, |reply| request(id.detached(), reply)).await
}

/// The log of a transactional id's coordinator, once this broker leads it, if it is about to.
async fn coordinating(context: &Context, id: &str) -> Result<Arc<PartitionView>, TransactionError> {
    let key = partition_key(&context.image(), TRANSACTIONS_TOPIC, id);
    let view = key.and_then(|at| context.partitions().partition(TopicId::of(at), at.partition));
    let view = view.ok_or(TransactionError::NotCoordinator)?;
    taken_over(context, &view, 0).await;
    Ok(view)
}

async fn ask_at<T: Send + 'static>(
    context: &Context,
    log: &PartitionView,
    request: impl FnOnce(Reply<Result<T, TransactionError>>) -> TransactionRequest,
) -> Result<T, TransactionError> {
    // Without an answer the shard has stopped: another broker will know the id.
    ask_service(context, log, request).await.unwrap_or(Err(TransactionError::NotCoordinator))
}

/// For a batch that is the first of a transaction in its partition: what the coordinator says.
/// `version` is that of Produce.
pub(super) async fn verified(
    context: &Context,
    view: &PartitionView,
    id: Option<&Str>,
    (header, partition): (&BatchHeader, TopicPartition),
    version: i16,
) -> Result<Option<Verified>, ErrorCode> {
    let id =
        id.filter(|id| !id.is_empty()).ok_or(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)?;
    let producer_id = header.producer_id().ok_or(ErrorCode::INVALID_RECORD)?;
    let has_own_epoch = version >= ADDS_FROM;
    let needed = view.verification(header, has_own_epoch);
    let Some(verified) = needed.map_err(|error| error.code(version))? else {
        return Ok(None);
    };
    let who = Producer { id: producer_id, epoch: header.producer_epoch() };
    let answer = ask_wherever(context, id, who, partition, !has_own_epoch).await;
    answer.map_err(|code| match code {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        ErrorCode::INVALID_TXN_STATE if version >= ABORTABLE_FROM => {
            ErrorCode::TRANSACTION_ABORTABLE
        }
        // What keeps the coordinator busy is no concern of whoever writes: it tries again.
        code if code.is_retriable() => ErrorCode::NOT_ENOUGH_REPLICAS,
        code => code,
    })?;
    Ok(Some(verified))
}

/// Asks the coordinator whether a transaction is open and may write to a partition, or else to let
/// it. After a retriable code that is not known. The answer is a number that the transaction's
/// markers will exceed, and those of earlier ones do not.
pub(super) async fn ask_wherever(
    context: &Context,
    id: &Str,
    who: Producer,
    partition: TopicPartition,
    verify_only: bool,
) -> Result<u64, ErrorCode> {
    let image = context.image();
    let key = partition_key(&image, TRANSACTIONS_TOPIC, id);
    let found = key.and_then(|at| image.partition(TopicId::of(at), at.partition));
    // Without a coordinator there is no transaction.
    let leader = found.ok_or(ErrorCode::INVALID_TXN_STATE)?.leader;
    if leader != context.broker().id() {
        return ask_other(context, NodeId(leader.0), id, (who, partition), verify_only).await;
    }
    let partitions = BTreeSet::from([partition]);
    let answer = ask_partitions(context, id, who, partitions, verify_only).await;
    answer.map_err(|error| of_transaction_error(error, true))
}

/// As [`ask_wherever`], if the coordinator is on this broker.
pub(super) async fn ask_partitions(
    context: &Context,
    id: &Str,
    who: Producer,
    partitions: BTreeSet<TopicPartition>,
    verify_only: bool,
) -> Result<u64, TransactionError> {
    if verify_only {
        return ask(context, id, |id, reply| {
            TransactionRequest::Verify(id, who, partitions, reply)
        })
        .await;
    }
    let log = coordinating(context, id).await?;
    check_adding(&context.image(), (log.key(), log.leading_round()), &partitions)?;
    ask_at(context, &log, |reply| {
        TransactionRequest::Add(id.detached(), who, partitions, context.number(), reply)
    })
    .await
}

async fn ask_other(
    context: &Context,
    broker: NodeId,
    id: &Str,
    (who, partition): (Producer, TopicPartition),
    verify_only: bool,
) -> Result<u64, ErrorCode> {
    let TopicPartition { topic: name, partition } = partition;
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: id.clone(),
        producer_id: who.id,
        producer_epoch: who.epoch,
        verify_only,
        topics: vec![AddPartitionsToTxnTopic { name, partitions: vec![partition] }],
    };
    let request =
        AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    let answer = context.broker().encoded_calls().call(broker, VERIFY_VERSION, &request).await;
    let results = answer.map(|it| it.results_by_transaction).unwrap_or_default();
    let result = results.first().ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    let partition = result.topic_results.iter().flat_map(|it| &it.results_by_partition).next();
    match partition.map(|it| it.partition_error_code) {
        Some(ErrorCode::NONE) => Ok(result.synod.cast_unsigned()),
        code => Err(code.unwrap_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)),
    }
}
