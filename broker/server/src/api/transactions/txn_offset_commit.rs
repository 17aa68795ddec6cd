//! TxnOffsetCommit (28): commits offsets of a group with a transaction.

use synod_groups::groups::request::{Claim, Commit, EndTransaction};
use synod_groups::groups::{CommittedOffset, GroupRequest, TopicPartition};
use synod_groups::transactions::Producer;
use synod_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use synod_wire::security::ResourceType::{Group, TransactionalId};
use synod_wire::{ErrorCode, RequestHeader, Uuid};

use super::add_offsets_to_txn::offsets_partition;
use super::ask_wherever;
use crate::api::faults;
use crate::api::groups::coordinator::{ask_group, code_of};
use crate::api::security::topic_rights::TopicRights;
use crate::context::Context;

/// First version whose clients know `TRANSACTION_ABORTABLE`.
const ABORTABLE_FROM: i16 = 4;

/// First version that adds the group's partition to the transaction. Before, clients do.
const ADDS_FROM: i16 = 5;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let allowed = context.check(TransactionalId, &request.transactional_id);
    let allowed = allowed.and_then(|()| context.check(Group, &request.group_id));
    let rights = TopicRights::new(context, request.topics.iter().map(|topic| &topic.name));
    let mut outcomes = match allowed {
        Ok(()) => commit(context, header, &rights, &request).await.map(Vec::into_iter),
        Err(code) => Err(code),
    };
    let topics = request.topics.into_iter().map(|topic| {
        let check = rights.checker(&topic.name);
        let partitions = topic.partitions.iter().map(|partition| {
            let partition_index = partition.partition_index;
            let checked = allowed.and(check(partition_index));
            let error_code = match (checked, &mut outcomes) {
                (Err(code), _) | (_, &mut Err(code)) => code,
                (_, Ok(outcomes)) => outcomes.next().unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR),
            };
            TxnOffsetCommitResponsePartition { partition_index, error_code }
        });
        TxnOffsetCommitResponseTopic { partitions: partitions.collect(), name: topic.name }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

/// The outcome for each partition that passes.
async fn commit(
    context: &Context,
    header: &RequestHeader,
    rights: &TopicRights,
    request: &TxnOffsetCommitRequest,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let mut offsets: Vec<_> = request.topics.iter().flat_map(|it| offsets_of(rights, it)).collect();
    if offsets.is_empty() {
        return Ok(Vec::new());
    }
    let partition = offsets_partition(context, &request.group_id)?;
    let (id, who) = (
        &request.transactional_id,
        Producer { id: request.producer_id, epoch: request.producer_epoch },
    );
    let verify = |only| ask_wherever(context, id, who, partition.clone(), only);
    let version = header.api_version;
    let last_marker = verify(version < ADDS_FROM).await.map_err(|code| to_client(code, version))?;
    offsets.iter_mut().for_each(|(_, offset)| offset.last_marker = last_marker);
    let mut claim = Claim {
        group: request.group_id.clone(),
        member: request.member_id.clone(),
        instance: request.group_instance_id.clone(),
        generation: request.generation_id,
    };
    faults::reject_commit(context, &mut claim).await;
    let commit = Commit { claim, producer_id: Some(who.id), offsets, ..Commit::default() };
    let asked = ask_group(context, &request.group_id, |reply| GroupRequest::Commit(commit, reply));
    let outcomes = asked.await?;
    // If the transaction ended meanwhile, its end may have come before these offsets: then nobody
    // would ever commit or drop them.
    if let Err(code) = verify(true).await {
        if code.is_retriable() {
            // They may belong to an open transaction, and the client repeats them.
            return Err(to_client(code, version));
        }
        let end = EndTransaction { producer_id: who.id, is_commit: false, marker: last_marker + 1 };
        let drop = |reply| GroupRequest::EndTransaction(end, reply);
        ask_group(context, &request.group_id, drop).await?;
        return Err(to_client(code, version));
    }
    Ok(outcomes.into_iter().map(code_of).collect())
}

/// The code as clients know it here: what may be over in a moment is the coordinator's.
fn to_client(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::INVALID_TXN_STATE if version >= ABORTABLE_FROM => {
            ErrorCode::TRANSACTION_ABORTABLE
        }
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH,
        code if code.is_retriable() => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        code => code,
    }
}

/// The offsets of partitions that pass.
fn offsets_of(
    rights: &TopicRights,
    topic: &TxnOffsetCommitRequestTopic,
) -> Vec<(TopicPartition, CommittedOffset)> {
    let name = topic.name.clone();
    let topic_id = rights.image.topic_id(&name).map_or(Uuid::default(), |id| Uuid(id.bytes()));
    let check = rights.checker(&name);
    let known = topic.partitions.iter().filter(|it| check(it.partition_index).is_ok());
    let offsets = known.map(|it| {
        let key = TopicPartition { topic: name.clone(), partition: it.partition_index };
        let offset = CommittedOffset {
            offset: it.committed_offset,
            leader_epoch: Some(it.committed_leader_epoch).filter(|epoch| *epoch >= 0),
            metadata: it.committed_metadata.clone().unwrap_or_default(),
            topic_id,
            ..CommittedOffset::default()
        };
        (key, offset)
    });
    offsets.collect()
}
