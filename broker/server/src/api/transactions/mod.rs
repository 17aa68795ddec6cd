//! Routes a request to a transaction coordinator, on this broker or another.

pub(crate) mod add_offsets_to_txn;
pub(super) mod add_partitions_to_txn;
pub(super) mod describe_producers;
pub(super) mod describe_transactions;
pub(super) mod end_txn;
pub(super) mod init_producer_id;
pub(super) mod list_transactions;
pub(super) mod txn_offset_commit;
pub(super) mod write_txn_markers;

use std::collections::BTreeSet;

use synod_cluster::reply::Reply;
use synod_groups::groups::TopicPartition;
use synod_groups::transactions::{
    Producer, TRANSACTIONS_TOPIC, TransactionError, TransactionRequest, Verification,
};
use synod_log::batch::BatchHeader;
use synod_replica::partition::{PartitionView, Verified};
use synod_wire::{ErrorCode, Str};

use super::groups::coordinator::{ask_service, partition_key};
use super::records::succession::taken_over;
use crate::context::Context;
use crate::handles::response::answer;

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
    let key = partition_key(&context.image(), TRANSACTIONS_TOPIC, id);
    let view = key.and_then(|key| context.broker().calls().view(key));
    let view = view.filter(|_| !context.is_redirected()).ok_or(TransactionError::NotCoordinator)?;
    taken_over(context, &view, 0).await;
    let response = ask_service(context, &view, |reply| request(id.clone(), reply)).await;
    // Without a response the shard has stopped: another broker will know the id.
    response.unwrap_or(Err(TransactionError::NotCoordinator))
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
    let (reply, result) = answer();
    Verification { id: id.clone(), who, partition, verify_only }
        .send(context.broker().calls(), reply);
    result.await.unwrap_or(Err(TransactionError::NotAvailable)).map_err(|error| error.code(true))
}

/// As [`ask_wherever`], if the coordinator is on this broker.
pub(super) async fn ask_partitions(
    context: &Context,
    id: &Str,
    who: Producer,
    partitions: BTreeSet<TopicPartition>,
    verify_only: bool,
) -> Result<u64, TransactionError> {
    ask(context, id, |id, reply| match verify_only {
        true => TransactionRequest::Verify(id, who, partitions, reply),
        false => TransactionRequest::Add(id, who, partitions, context.number(), reply),
    })
    .await
}
