//! AddOffsetsToTxn (25): adds a group's offsets partition to a transaction.

use std::collections::BTreeSet;

use synod_node::groups::{OFFSETS_TOPIC, TopicPartition};
use synod_node::transactions::Producer;
use synod_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use synod_wire::security::ResourceType::{Group, TransactionalId};
use synod_wire::{ErrorCode, RequestHeader};

use super::ask_partitions;
use crate::api::groups::coordinator::partition_key;
use crate::api::topics::internal_topics::ensure;
use crate::context::Context;

/// First version whose clients know `PRODUCER_FENCED`.
const FENCED_FROM: i16 = 2;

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
    added.map(drop).map_err(|error| error.code(header.api_version >= FENCED_FROM))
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
