//! ConsumerGroupDescribe (69) and ShareGroupDescribe (77): groups with their members.

use futures_util::stream::{self, StreamExt};
use synod_groups::groups::{GroupRequest, GroupType, ModernGroup};
use synod_wire::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup,
    Member, TopicPartitions,
};
use synod_wire::messages::share_group_describe::{
    self, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use synod_wire::security::ResourceType::{Group, Topic};
use synod_wire::{ErrorCode, RequestHeader, Str, modern_groups};

use super::coordinator::{GROUPS_AT_ONCE, ask_group};
use super::group_heartbeat::not_found;
use super::offset_commit::name_of;
use crate::api::once::each_once;
use crate::api::security::operations;
use crate::context::Context;

pub(crate) async fn consumer(
    context: &Context,
    _: &RequestHeader,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let groups = describe_all(context, request.group_ids, GroupType::Consumer, with_operations);
    ConsumerGroupDescribeResponse { groups: groups.await, ..Default::default() }
}

/// The description of a share group has a subset of the fields of a consumer group's.
pub(crate) async fn share(
    context: &Context,
    _: &RequestHeader,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let groups = describe_all(context, request.group_ids, GroupType::Share, with_operations).await;
    let member = |member: Member| share_group_describe::Member {
        member_id: member.member_id,
        rack_id: member.rack_id,
        member_epoch: member.member_epoch,
        client_id: member.client_id,
        client_host: member.client_host,
        subscribed_topic_names: member.subscribed_topic_names,
        assignment: member.assignment,
    };
    let groups = groups.into_iter().map(|group| share_group_describe::DescribedGroup {
        error_code: group.error_code,
        error_message: group.error_message,
        group_id: group.group_id,
        group_state: group.group_state,
        group_epoch: group.group_epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: group.assignor_name,
        members: group.members.into_iter().map(member).collect(),
        authorized_operations: group.authorized_operations,
    });
    ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
}

async fn describe_all(
    context: &Context,
    ids: Vec<Str>,
    group_type: GroupType,
    with_operations: bool,
) -> Vec<DescribedGroup> {
    let groups = stream::iter(each_once(ids, Str::clone)).map(|group_id| async move {
        match describe(context, &group_id, group_type).await {
            Ok(group) if with_operations => {
                let authorized_operations = operations::of_group(context, &group_id);
                DescribedGroup { group_id, authorized_operations, ..group }
            }
            Ok(group) => DescribedGroup { group_id, ..group },
            Err(error_code) => {
                let error_message = match error_code {
                    ErrorCode::GROUP_ID_NOT_FOUND => Some(not_found(&group_id, group_type).into()),
                    ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                        Some("The group has topics that the client may not describe.".into())
                    }
                    _ => None,
                };
                DescribedGroup { group_id, error_code, error_message, ..Default::default() }
            }
        }
    });
    groups.buffered(GROUPS_AT_ONCE).collect().await
}

async fn describe(
    context: &Context,
    id: &Str,
    group_type: GroupType,
) -> Result<DescribedGroup, ErrorCode> {
    context.check(Group, id)?;
    if id.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    let request = |reply| GroupRequest::DescribeModern(id.clone(), group_type, reply);
    let group = ask_group(context, id, request).await?;
    let members = members(context, &group);
    let assignments = members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
    for topic in assignments.flat_map(|it| &it.topic_partitions) {
        context.check(Topic, &topic.topic_name)?;
    }
    Ok(DescribedGroup {
        group_state: Str::from_static(group.state_name()),
        group_epoch: group.epoch(),
        assignment_epoch: group.assignment_epoch(),
        assignor_name: Str::from_static(match group_type {
            GroupType::Share => "simple",
            _ => group.assignor(),
        }),
        members,
        ..DescribedGroup::default()
    })
}

fn members(context: &Context, group: &ModernGroup) -> Vec<Member> {
    let image = context.image();
    let named = |topics: &[modern_groups::TopicPartitions]| {
        let topics = topics.iter().map(|it| TopicPartitions {
            topic_id: it.topic_id,
            topic_name: name_of(&image, it.topic_id),
            partitions: it.partitions.clone(),
        });
        Assignment { topic_partitions: topics.filter(|it| !it.topic_name.is_empty()).collect() }
    };
    let members = group.members().map(|(id, member)| {
        let current = group.current(id);
        Member {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: current.epoch,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            subscribed_topic_names: member.topics.clone(),
            subscribed_topic_regex: Some(member.regex.clone().unwrap_or_default()),
            assignment: named(&group.held_by(id)),
            target_assignment: named(group.target(id)),
            member_type: member.classic.is_none().into(),
        }
    });
    members.collect()
}
