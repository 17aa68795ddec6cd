//! ConsumerGroupHeartbeat (68) and ShareGroupHeartbeat (76): joins a consumer group (KIP-848) or a
//! share group (KIP-932), stays in it or leaves it.

use synod_groups::groups::request::ModernHeartbeat;
use synod_groups::groups::{ASSIGNORS, GroupError, GroupRequest, GroupType};
use synod_wire::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use synod_wire::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use synod_wire::security::ResourceType::{Group, Topic};
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};

use super::coordinator::ask;
use super::topic_regex;
use crate::api::error_codes::of_group_error;
use crate::context::Context;
use crate::random::random_id;

/// First version of ConsumerGroupHeartbeat in which the client must choose its member id.
const CLIENT_MADE_ID_FROM: i16 = 1;

/// The longest member id in a share group: the text of a UUID.
const SHARE_MEMBER_ID_SIZE: usize = 36;

/// An error code, and a message if there is more to say.
type Rejection = (ErrorCode, Option<String>);

pub(crate) async fn consumer(
    context: &Context,
    header: &RequestHeader,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if header.api_version < CLIENT_MADE_ID_FROM
        && request.member_id.is_empty()
        && request.member_epoch == ModernHeartbeat::JOIN
        && let Ok(id) = random_id()
    {
        request.member_id = Uuid(id).to_string().into();
    }
    respond(context, header, GroupType::Consumer, &request).await
}

/// A share group's heartbeat has a subset of the fields of a consumer group's.
pub(crate) async fn share(
    context: &Context,
    header: &RequestHeader,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: request.group_id,
        member_id: request.member_id,
        member_epoch: request.member_epoch,
        rack_id: request.rack_id,
        subscribed_topic_names: request.subscribed_topic_names,
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let response = respond(context, header, GroupType::Share, &request).await;
    ShareGroupHeartbeatResponse {
        throttle_time_ms: response.throttle_time_ms,
        error_code: response.error_code,
        error_message: response.error_message,
        member_id: response.member_id,
        member_epoch: response.member_epoch,
        heartbeat_interval_ms: response.heartbeat_interval_ms,
        assignment: response.assignment,
    }
}

async fn respond(
    context: &Context,
    header: &RequestHeader,
    group_type: GroupType,
    request: &ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let beat = heartbeat(context, header, group_type, request);
    send(context, beat).await.unwrap_or_else(|(error_code, message)| {
        let error_message = message.map(Str::from);
        ConsumerGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
    })
}

async fn send(
    context: &Context,
    beat: ModernHeartbeat,
) -> Result<ConsumerGroupHeartbeatResponse, Rejection> {
    check(context, &beat)?;
    let (group, member, group_type) = (beat.group.clone(), beat.member.clone(), beat.group_type);
    let asked = ask(context, &group, |reply| GroupRequest::ModernHeartbeat(Box::new(beat), reply));
    let reconciled = asked.await.flatten().map_err(|error| {
        let message = match error {
            GroupError::GroupNotFound => not_found(&group, group_type),
            error => error.to_string(),
        };
        (of_group_error(error), Some(message))
    })?;
    if let Some(regex) = reconciled.stale_regex {
        topic_regex::resolve(context, group, regex).await;
    }
    let assignment = reconciled.assignment.map(|topics| {
        let topics = topics.into_iter();
        let topics =
            topics.map(|it| TopicPartitions { topic_id: it.topic_id, partitions: it.partitions });
        Assignment { topic_partitions: topics.collect() }
    });
    Ok(ConsumerGroupHeartbeatResponse {
        member_id: Some(member),
        member_epoch: reconciled.epoch,
        heartbeat_interval_ms: reconciled.interval_ms.try_into().unwrap_or(i32::MAX),
        assignment,
        ..ConsumerGroupHeartbeatResponse::default()
    })
}

/// Begins with Kafka's sentence, which its tools print and scripts look for.
pub(crate) fn not_found(group: &str, group_type: GroupType) -> String {
    format!("Group {group} not found. It does not exist or is not a {} group.", group_type.name())
}

fn heartbeat(
    context: &Context,
    header: &RequestHeader,
    group_type: GroupType,
    request: &ConsumerGroupHeartbeatRequest,
) -> ModernHeartbeat {
    let topics = request.subscribed_topic_names.as_ref();
    let owned = request.topic_partitions.as_ref().map(|topics| {
        topics
            .iter()
            .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)))
            .collect()
    });
    ModernHeartbeat {
        group: request.group_id.clone(),
        group_type,
        member: request.member_id.clone(),
        epoch: request.member_epoch,
        client_id: header.client_id.clone().unwrap_or_default(),
        // As Java writes an address.
        client_host: format!("/{}", context.peer().ip()).into(),
        instance: request.instance_id.clone(),
        rack: request.rack_id.clone(),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|timeout| *timeout != -1),
        topics: topics.cloned(),
        regex: request.subscribed_topic_regex.clone(),
        assignor: request.server_assignor.clone(),
        owned,
    }
}

fn check(context: &Context, beat: &ModernHeartbeat) -> Result<(), Rejection> {
    context.check(Group, &beat.group).map_err(|code| (code, None))?;
    let mut topics = beat.topics.iter().flatten();
    topics.try_for_each(|topic| context.check(Topic, topic)).map_err(|code| (code, None))?;
    if let Some(message) = invalid_field(beat) {
        return Err((ErrorCode::INVALID_REQUEST, Some(message.to_owned())));
    }
    if let Some(name) = beat.assignor.as_deref().filter(|name| !ASSIGNORS.contains(name)) {
        let known = ASSIGNORS.join(", ");
        let message =
            format!("ServerAssignor {name} is not supported. Supported assignors: {known}.");
        return Err((ErrorCode::UNSUPPORTED_ASSIGNOR, Some(message)));
    }
    if let Some(Err(error)) = beat.regex.as_deref().map(topic_regex::compile_for_topics) {
        let message = format!("SubscribedTopicRegex is not a valid regular expression: {error}.");
        return Err((ErrorCode::INVALID_REGULAR_EXPRESSION, Some(message)));
    }
    Ok(())
}

/// What is wrong with a heartbeat, whatever the state of its group.
fn invalid_field(beat: &ModernHeartbeat) -> Option<&'static str> {
    let is_blank = |text: &Str| text.trim().is_empty();
    let is_share = beat.group_type == GroupType::Share;
    let joins = beat.epoch == ModernHeartbeat::JOIN;
    let lowest_epoch =
        if is_share { ModernHeartbeat::LEAVE } else { ModernHeartbeat::LEAVE_STATIC };
    let checks = [
        (is_blank(&beat.member), "MemberId can't be empty."),
        (is_share && beat.member.len() > SHARE_MEMBER_ID_SIZE, "MemberId is too long."),
        (is_blank(&beat.group), "GroupId can't be empty."),
        (beat.instance.as_ref().is_some_and(is_blank), "InstanceId can't be empty."),
        (beat.rack.as_ref().is_some_and(is_blank), "RackId can't be empty."),
        (beat.epoch < lowest_epoch, "MemberEpoch is invalid."),
        (
            beat.epoch == ModernHeartbeat::LEAVE_STATIC && beat.instance.is_none(),
            "InstanceId can't be null.",
        ),
        (
            joins && is_share && beat.topics.as_ref().is_none_or(Vec::is_empty),
            "SubscribedTopicNames must be set in first request.",
        ),
        (
            joins && !is_share && beat.rebalance_timeout_ms.is_none(),
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            joins && !is_share && beat.owned.as_ref().is_none_or(|owned| !owned.is_empty()),
            "TopicPartitions must be empty when (re-)joining.",
        ),
        (
            joins && beat.topics.is_none() && beat.regex.is_none(),
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
        ),
    ];
    checks.into_iter().find(|(is_invalid, _)| *is_invalid).map(|(_, message)| message)
}
