//! OffsetCommit (8): commits offsets of a group.

use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_groups::groups::request::{Claim, Commit};
use synod_groups::groups::{CommittedOffset, GroupRequest, TopicPartition};
use synod_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};

use super::coordinator::{ask_group, code_of};
use crate::api::faults;
use crate::api::security::topic_rights::TopicRights;
use crate::context::Context;

/// First version with member epochs, and with a code for a group that does not exist.
const MEMBER_EPOCH_FROM: i16 = 9;

/// First version of OffsetCommit and OffsetFetch that names topics by id.
pub(crate) const TOPIC_IDS_FROM: i16 = 10;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    mut request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let mut claim = Claim {
        group: request.group_id.clone(),
        member: request.member_id.clone(),
        instance: request.group_instance_id.clone(),
        generation: request.generation_id_or_member_epoch,
    };
    let image = context.image();
    let by_id = header.api_version >= TOPIC_IDS_FROM;
    for topic in request.topics.iter_mut().filter(|_| by_id) {
        topic.name = name_of(&image, topic.topic_id);
    }
    let allowed = context.check(Group, &request.group_id);
    let rights = TopicRights::new(context, request.topics.iter().map(|topic| &topic.name));
    let offsets = offsets(&rights, &request.topics);
    let retention_ms = Some(request.retention_time_ms).filter(|retention| *retention != -1);
    let has_member_epoch = header.api_version >= MEMBER_EPOCH_FROM;
    let mut outcomes = if offsets.is_empty() || allowed.is_err() {
        Ok(Vec::new())
    } else {
        faults::reject_commit(context, &mut claim).await;
        let commit = Commit { claim, has_member_epoch, retention_ms, producer_id: None, offsets };
        ask_group(context, &request.group_id, |reply| GroupRequest::Commit(commit, reply)).await
    }
    .map(Vec::into_iter);
    if matches!(outcomes, Err(ErrorCode::ILLEGAL_GENERATION))
        && has_member_epoch
        && is_unknown(context, &request.group_id).await
    {
        outcomes = Err(ErrorCode::GROUP_ID_NOT_FOUND);
    }
    let topics = request.topics.into_iter().filter(|topic| !topic.partitions.is_empty());
    let topics = topics.map(|topic| {
        let check = rights.checker(&topic.name);
        let partitions = topic.partitions.iter().map(|partition| {
            let checked = match by_id && topic.name.is_empty() {
                true => Err(ErrorCode::UNKNOWN_TOPIC_ID),
                false => check(partition.partition_index),
            };
            let error_code = match (allowed.and(checked), &mut outcomes) {
                (Err(code), _) | (_, &mut Err(code)) => code,
                (_, Ok(outcomes)) => {
                    outcomes.next().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, code_of)
                }
            };
            let partition_index = partition.partition_index;
            OffsetCommitResponsePartition { partition_index, error_code }
        });
        let partitions = partitions.collect();
        OffsetCommitResponseTopic { name: topic.name, partitions, topic_id: topic.topic_id }
    });
    OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
}

/// The offsets of partitions that pass.
fn offsets(
    rights: &TopicRights,
    topics: &[OffsetCommitRequestTopic],
) -> Vec<(TopicPartition, CommittedOffset)> {
    let mut offsets = Vec::new();
    for topic in topics {
        let name = topic.name.clone();
        let topic_id = rights.image.topic_id(&name).map_or(Uuid::default(), |id| Uuid(id.bytes()));
        let check = rights.checker(&name);
        offsets.reserve(topic.partitions.len());
        for partition in &topic.partitions {
            if check(partition.partition_index).is_err() {
                continue;
            }
            let key = TopicPartition { topic: name.clone(), partition: partition.partition_index };
            let offset = CommittedOffset {
                offset: partition.committed_offset,
                leader_epoch: Some(partition.committed_leader_epoch).filter(|epoch| *epoch >= 0),
                metadata: partition.committed_metadata.clone().unwrap_or_default(),
                topic_id,
                ..CommittedOffset::default()
            };
            offsets.push((key, offset));
        }
    }
    offsets
}

/// Whether the group's coordinator says that there is no such group.
async fn is_unknown(context: &Context, group: &Str) -> bool {
    let names = vec![group.clone()];
    let asked = ask_group(context, group, |reply| GroupRequest::Describe(names, reply)).await;
    asked.is_ok_and(|described| described.iter().all(Option::is_none))
}

/// The name of the topic with an id; empty if there is none.
pub(crate) fn name_of(image: &MetadataImage, id: Uuid) -> Str {
    let topic = image.topic_by_id(TopicId::from_bytes(id.0));
    topic.map_or(Str::EMPTY, |topic| Str::from(&*topic.name))
}
