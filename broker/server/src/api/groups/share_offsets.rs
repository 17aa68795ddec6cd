//! DescribeShareGroupOffsets (90), AlterShareGroupOffsets (91) and DeleteShareGroupOffsets (92).

use std::collections::BTreeMap;

use describing::{
    DescribeShareGroupOffsetsRequestGroup as AskedGroup,
    DescribeShareGroupOffsetsRequestTopic as AskedTopic,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use futures_util::stream::{self, StreamExt};
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_groups::groups::partition_state::{
    PartitionState, ReadOffsets, StateChange, StateCounts, StateRequest, States,
};
use synod_groups::groups::request::Reply;
use synod_groups::groups::{GroupError, GroupRequest};
use synod_log::key::PartitionKey;
use synod_wire::messages::{
    alter_share_group_offsets as altering, delete_share_group_offsets as deleting,
    describe_share_group_offsets as describing,
};
use synod_wire::security::ResourceType::{Group, Topic};
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};

use super::coordinator::{GROUPS_AT_ONCE, ask_group};
use crate::api::deletion_log::Requester;
use crate::api::once::each_once;
use crate::api::records::produce::wire_offset;
use crate::api::security::topic_rights::TopicRights;
use crate::context::Context;
use crate::handles::response::answer;

/// Leaders of one group's partitions that are asked for their end offsets at once.
const LEADERS_AT_ONCE: usize = 64;

/// First version of DescribeShareGroupOffsets with the lag.
const LAG_FROM: i16 = 1;

pub(crate) async fn describe(
    context: &Context,
    header: &RequestHeader,
    request: describing::DescribeShareGroupOffsetsRequest,
) -> describing::DescribeShareGroupOffsetsResponse {
    let groups = each_once(request.groups, |group| group.group_id.clone());
    let groups = stream::iter(groups).map(|asked| async move {
        let group_id = asked.group_id.clone();
        let (topics, error_code) = match describe_group(context, header.api_version, asked).await {
            Ok(topics) => (topics, ErrorCode::NONE),
            Err(error_code) => (Vec::new(), error_code),
        };
        let error_message = message(error_code);
        describing::DescribeShareGroupOffsetsResponseGroup {
            group_id,
            topics,
            error_code,
            error_message,
        }
    });
    let groups = groups.buffered(GROUPS_AT_ONCE).collect().await;
    describing::DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

async fn describe_group(
    context: &Context,
    version: i16,
    AskedGroup { group_id, topics }: AskedGroup,
) -> Result<Vec<DescribedTopic>, ErrorCode> {
    let states = ask(context, &group_id, StateRequest::Describe).await?;
    let image = context.image();
    let mut described = Vec::new();
    for asked in topics.unwrap_or_else(|| visible_topics(context, &image, &states)) {
        let allowed = context.check(Topic, &asked.topic_name);
        let id = image.topic_id(&asked.topic_name).filter(|_| allowed.is_ok());
        let error_code = allowed.err().unwrap_or_default();
        described.push(DescribedTopic {
            partitions: Vec::from_iter(asked.partitions.into_iter().map(|partition_index| {
                DescribedPartition {
                    partition_index,
                    start_offset: -1,
                    error_code,
                    error_message: message(error_code),
                    ..Default::default()
                }
            })),
            topic_name: asked.topic_name,
            topic_id: wire_id(id),
        });
    }
    let with_state = described.iter_mut().flat_map(|topic| {
        let (id, states) = (TopicId::from_bytes(topic.topic_id.0), &states);
        topic.partitions.iter_mut().filter_map(move |partition| {
            let key = id.partition(partition.partition_index.try_into().ok()?);
            let stored = states.get(&key)?;
            partition.leader_epoch = stored.round.cast_signed();
            Some((key, stored.state.as_ref()?, partition))
        })
    });
    let fill = |(key, state, partition)| fill(context, version, key, state, partition);
    stream::iter(with_state).for_each_concurrent(LEADERS_AT_ONCE, fill).await;
    Ok(described)
}

/// The partitions with a state, without the topics that the client may not describe.
fn visible_topics(context: &Context, image: &MetadataImage, states: &States) -> Vec<AskedTopic> {
    let mut by_name: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (key, _) in states.iter().filter(|(_, stored)| !stored.is_placeholder()) {
        if let Some(topic) = image.topic_by_id(TopicId::of(*key)) {
            by_name.entry(&topic.name).or_default().push(key.partition.cast_signed());
        }
    }
    let visible = by_name.into_iter().filter(|(name, _)| context.may(Topic, name));
    visible.map(|(name, partitions)| AskedTopic { topic_name: name.into(), partitions }).collect()
}

/// Fills in a partition that has a state. Its lag stays unknown while it has no leader.
async fn fill(
    context: &Context,
    version: i16,
    key: PartitionKey,
    state: &PartitionState,
    partition: &mut DescribedPartition,
) {
    partition.start_offset = wire_offset(state.start_offset);
    if version < LAG_FROM {
        return;
    }
    let (reply, offsets) = answer();
    context.broker().calls().call(key, ReadOffsets, reply);
    if let Ok(Ok(Some(offsets))) = offsets.await {
        partition.lag = wire_offset(state.lag(offsets));
    }
    if context.is_synod() {
        let StateCounts { in_flight, retrying, archiving, dead, dead_letter_error, .. } =
            state.counts;
        partition.synod = [in_flight, retrying, archiving, dead].map(wire_offset).into();
        partition.synod.push(dead_letter_error.into());
    }
}

pub(crate) async fn alter(
    context: &Context,
    _: &RequestHeader,
    request: altering::AlterShareGroupOffsetsRequest,
) -> altering::AlterShareGroupOffsetsResponse {
    let rights = TopicRights::new(context, request.topics.iter().map(|topic| &topic.topic_name));
    let (mut starts, mut responses) = (Vec::new(), Vec::new());
    for topic in request.topics {
        let id = rights.topic_id(&topic.topic_name);
        let partitions = topic.partitions.iter().map(|asked| {
            let partition_index = asked.partition_index;
            let start = rights.check(&topic.topic_name, partition_index).and_then(|()| {
                let offset = asked.start_offset.try_into().or(Err(ErrorCode::INVALID_REQUEST))?;
                Ok((id?.partition(partition_index.cast_unsigned()), offset))
            });
            let error_code = start.map(|start| starts.push(start)).err().unwrap_or_default();
            let error_message = message(error_code);
            altering::AlterShareGroupOffsetsResponsePartition {
                partition_index,
                error_code,
                error_message,
            }
        });
        responses.push(altering::AlterShareGroupOffsetsResponseTopic {
            partitions: partitions.collect(),
            topic_name: topic.topic_name,
            topic_id: wire_id(id.ok()),
        });
    }
    let reset = |group, reply| StateRequest::Change(group, StateChange::Reset(starts), reply);
    match ask(context, &request.group_id, reset).await {
        Ok(_) => altering::AlterShareGroupOffsetsResponse { responses, ..Default::default() },
        Err(error_code) => altering::AlterShareGroupOffsetsResponse {
            error_code,
            error_message: message(error_code),
            ..Default::default()
        },
    }
}

pub(crate) async fn delete(
    context: &Context,
    header: &RequestHeader,
    request: deleting::DeleteShareGroupOffsetsRequest,
) -> deleting::DeleteShareGroupOffsetsResponse {
    let names = Vec::from_iter(request.topics.into_iter().map(|topic| topic.topic_name));
    let rights = TopicRights::new(context, names.iter());
    let ids = names.iter().filter_map(|name| rights.topic_id(name).ok()).collect();
    let delete = |group, reply| StateRequest::Change(group, StateChange::Delete(ids), reply);
    let allowed = names.iter().map(|name| &**name).filter(|name| rights.topic_id(name).is_ok());
    let deletion = Requester(context, header).begin("offset deletion", &request.group_id);
    let deletion = deletion.of(Vec::from_iter(allowed).join(", "));
    let before = ask(context, &request.group_id, delete).await;
    deletion.finish(before.as_ref().err().copied().unwrap_or_default());
    let before = match before {
        Ok(before) => before,
        Err(error_code) => {
            return deleting::DeleteShareGroupOffsetsResponse {
                error_code,
                error_message: message(error_code),
                ..Default::default()
            };
        }
    };
    let responses = names.into_iter().map(|topic_name| {
        let id = rights.topic_id(&topic_name);
        let had_state =
            |id: TopicId| before.range(id.partition(0)..=id.partition(u32::MAX)).next().is_some();
        let (error_code, error_message) = match id.map(had_state) {
            Ok(true) => (ErrorCode::NONE, None),
            Ok(false) => (
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                Some("There is no offset information to delete.".into()),
            ),
            Err(error_code) => (error_code, message(error_code)),
        };
        let topic_id = wire_id(id.ok().filter(|_| error_code.is_none()));
        deleting::DeleteShareGroupOffsetsResponseTopic {
            topic_name,
            topic_id,
            error_code,
            error_message,
        }
    });
    let responses = responses.collect();
    deleting::DeleteShareGroupOffsetsResponse { responses, ..Default::default() }
}

/// Asks a group's coordinator, if the client may.
async fn ask(
    context: &Context,
    group: &Str,
    request: impl FnOnce(Str, Reply<Result<States, GroupError>>) -> StateRequest,
) -> Result<States, ErrorCode> {
    context.check(Group, group)?;
    if group.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    ask_group(context, group, |reply| GroupRequest::State(request(group.clone(), reply))).await
}

fn message(code: ErrorCode) -> Option<Str> {
    code.is_error().then(|| Str::from_static(code.message()))
}

fn wire_id(id: Option<TopicId>) -> Uuid {
    id.map_or_else(Uuid::default, |id| Uuid(id.bytes()))
}
