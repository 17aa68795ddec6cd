//! AddOffsetsToTxn (25): adds a group's offsets partition to a transaction.
//!
//! librdkafka 2.16 caches its handle of the group's coordinator, and keeps it after that broker has
//! left the metadata or the client has bootstrapped again. It then waits for the closed handle
//! instead of sending the offsets, without a timeout, until any of its connections opens or closes.
//! So the transaction's coordinator closes its own connection if the offsets do not follow.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_groups::groups::{OFFSETS_TOPIC, TopicPartition};
use synod_groups::transactions::{Producer, TransactionError, TransactionRequest};
use synod_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use synod_wire::security::ResourceType::{Group, TransactionalId};
use synod_wire::{ErrorCode, RequestHeader};
use tokio::time::Instant;

use super::{ask, ask_partitions};
use crate::api::groups::coordinator::partition_key;
use crate::api::topics::internal_topics::ensure;
use crate::context::{AwaitedOffsets, Context};

/// First version whose clients know `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 2;

/// Time for librdkafka to find the group's coordinator, connect to it and send the offsets.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let error_code = add(context, header, request).await.err().unwrap_or(ErrorCode::NONE);
    AddOffsetsToTxnResponse { error_code, ..Default::default() }
}

async fn add(
    context: &Context,
    header: &RequestHeader,
    request: AddOffsetsToTxnRequest,
) -> Result<(), ErrorCode> {
    context.check(TransactionalId, &request.transactional_id)?;
    context.check(Group, &request.group_id)?;
    if request.group_id.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    ensure(context, OFFSETS_TOPIC).await;
    let partition = offsets_partition(context, &request.group_id)?;
    let who = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let partitions = BTreeSet::from([partition]);
    let added = ask_partitions(context, &request.transactional_id, who, partitions, false).await;
    added.map_err(|error| error.code(header.api_version >= FENCED_FROM))?;
    if context.is_librdkafka() {
        *context.awaited_offsets() = Some(AwaitedOffsets {
            transactional_id: request.transactional_id.clone(),
            deadline: Instant::now() + OFFSETS_TIMEOUT,
        });
    }
    Ok(())
}

/// Ends the wait for [`Context::awaited_offsets`], and returns whether they are still missing.
pub(crate) async fn are_offsets_missing(context: &Context) -> Result<bool, TransactionError> {
    let Some(awaited) = context.awaited_offsets().take() else { return Ok(false) };
    ask(context, &awaited.transactional_id, TransactionRequest::AwaitsOffsets).await
}

/// The partition that the offsets of a group go to.
pub(crate) fn offsets_partition(
    context: &Context,
    group: &str,
) -> Result<TopicPartition, ErrorCode> {
    let key = partition_key(&context.image(), OFFSETS_TOPIC, group);
    let partition = key.and_then(|key| i32::try_from(key.partition).ok());
    let partition = partition.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    Ok(TopicPartition { topic: OFFSETS_TOPIC.into(), partition })
}
