//! ShareFetch (78) and ShareAcknowledge (79).
//!
//! This file handles the protocol and the share session. `partitions` talks to the share
//! partitions, which [`synod_queues::queues`] implements.

mod partitions;

use std::collections::BTreeMap;
use std::iter;
use std::time::Duration;

use partitions::Partitions;
use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::security::QuotaKey;
use synod_groups::groups::partition_state::is_reserved;
use synod_queues::queues::FetchLimits;
use synod_wire::messages::share_acknowledge::{
    self, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use synod_wire::messages::share_fetch::{
    FetchTopic, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest,
    ShareFetchResponse, ShareFetchableTopicResponse,
};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::current_leaders::CurrentLeaders;
use super::fetch::max_wait;
use crate::context::Context;
use crate::fetch_sessions::TopicKey;
use crate::share_sessions::{FINAL_EPOCH, INITIAL_EPOCH, Member, PartitionId};

/// The longest member id in bytes: a UUID as text.
const MEMBER_ID_SIZE: usize = 36;

pub(crate) async fn fetch(
    context: &Context,
    _: &RequestHeader,
    request: ShareFetchRequest,
) -> ShareFetchResponse {
    let (wait, epoch) = (max_wait(request.max_wait_ms), request.share_session_epoch);
    let (member, settings) = match begin_fetch(context, &request) {
        Ok(begun) => begun,
        Err(error_code) => {
            // As in Kafka: clients retry at once.
            if error_code == ErrorCode::SHARE_SESSION_LIMIT_REACHED {
                wait_or_stop(context, wait).await;
            }
            let sender = (request.group_id, request.member_id);
            save_acknowledgements(context, error_code, sender, &request.topics).await;
            return ShareFetchResponse { error_code, ..Default::default() };
        }
    };
    let mut partitions = Partitions::new(context, &member);
    // The fetch does not wait until the acknowledgements are durable; only the response does.
    partitions.acknowledge(&request.topics, request.is_renew_ack).await;
    if epoch == FINAL_EPOCH {
        partitions.release(context.broker().share_sessions().close(&member), true).await;
    } else if let Some(limits) = limits(context, &request, wait) {
        partitions.acquire(limits, wait).await;
    }
    let results = partitions.finish().await;
    context.charge(QuotaKey::ConsumerByteRate, results.values().map(|it| it.records.size()).sum());
    respond(context, results, &settings)
}

pub(crate) async fn acknowledge(
    context: &Context,
    _: &RequestHeader,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let (sessions, epoch) = (context.broker().share_sessions(), request.share_session_epoch);
    let sender = (request.group_id.clone(), request.member_id.clone());
    let begun = member(context, request.group_id, request.member_id).and_then(|member| {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        if context.is_redirected() {
            return Err(ErrorCode::SHARE_SESSION_NOT_FOUND);
        }
        sessions.advance(&member, epoch, iter::empty(), iter::empty()).map(|()| member)
    });
    let member = match begun {
        Ok(member) => member,
        Err(error_code) => {
            save_acknowledgements(context, error_code, sender, &request.topics).await;
            return ShareAcknowledgeResponse { error_code, ..Default::default() };
        }
    };
    let mut partitions = Partitions::new(context, &member);
    partitions.acknowledge(&request.topics, request.is_renew_ack).await;
    if epoch == FINAL_EPOCH {
        partitions.release(sessions.close(&member), true).await;
    }
    let response = respond(context, partitions.finish().await, &settings(context, &member));
    let partition = |it: PartitionData| share_acknowledge::PartitionData {
        partition_index: it.partition_index,
        error_code: it.acknowledge_error_code,
        error_message: it.acknowledge_error_message,
        current_leader: it.current_leader,
    };
    let topic = |it: ShareFetchableTopicResponse| ShareAcknowledgeTopicResponse {
        topic_id: it.topic_id,
        partitions: it.partitions.into_iter().map(partition).collect(),
    };
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: response.responses.into_iter().map(topic).collect(),
        node_endpoints: response.node_endpoints,
        ..Default::default()
    }
}

/// Applies the acknowledgements of a session that has ended with a restart of this broker. The
/// locks have outlived it, and the client will not send the acknowledgements again.
async fn save_acknowledgements(
    context: &Context,
    error: ErrorCode,
    (group, id): (Option<Str>, Option<Str>),
    topics: &[FetchTopic],
) {
    if error == ErrorCode::SHARE_SESSION_NOT_FOUND
        && let Ok(member) = member(context, group, id)
    {
        let mut partitions = Partitions::new(context, &member);
        partitions.acknowledge(topics, true).await;
        partitions.finish().await;
    }
}

/// Closes the share sessions of a connection that has ended, and releases their records.
pub(crate) async fn close_sessions(context: &Context) {
    let closed = context.broker().share_sessions().close_connection(context.number());
    // The broker has closed the connection itself, so the worker is probably still running.
    if *context.broker().stopping().borrow() || context.is_redirected() {
        return;
    }
    for (member, ids) in closed {
        Partitions::new(context, &member).release(ids, false).await;
    }
}

/// Validates a ShareFetch and applies it to its session.
fn begin_fetch(
    context: &Context,
    request: &ShareFetchRequest,
) -> Result<(Member, ShareSettings), ErrorCode> {
    let member = member(context, request.group_id.clone(), request.member_id.clone())?;
    let ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, .. } = *request;
    let is_initial = request.share_session_epoch == INITIAL_EPOCH;
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if !matches!(request.share_acquire_mode, 0 | 1)
        || (request.is_renew_ack && [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4])
        || (is_initial && partitions.any(|it| !it.acknowledgement_batches.is_empty()))
    {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let (sessions, settings) = (context.broker().share_sessions(), settings(context, &member));
    if is_initial {
        sessions.open(&member, context.number(), settings.max_sessions)?;
    }
    let forgotten = (request.forgotten_topics_data.iter())
        .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
    sessions.advance(&member, request.share_session_epoch, named(&request.topics), forgotten)?;
    Ok((member, settings))
}

/// The sender of a request, if it may read the group.
fn member(context: &Context, group: Option<Str>, id: Option<Str>) -> Result<Member, ErrorCode> {
    let group = group.ok_or(ErrorCode::INVALID_REQUEST)?;
    context.check(Group, &group)?;
    if is_reserved(&group) {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    let id = id.filter(|id| (1..=MEMBER_ID_SIZE).contains(&id.len()));
    Ok(Member { group: (*group).into(), id: (*id.ok_or(ErrorCode::INVALID_REQUEST)?).into() })
}

fn settings(context: &Context, member: &Member) -> ShareSettings {
    ShareSettings::new(&member.group, &context.config_view(&context.image()))
}

fn named(topics: &[FetchTopic]) -> impl Iterator<Item = PartitionId> {
    let topics = topics.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index)))
}

/// `None` if the request acquires nothing: it only acknowledges, or its client is over quota.
fn limits(context: &Context, request: &ShareFetchRequest, wait: Duration) -> Option<FetchLimits> {
    let allowance = context.allowance(QuotaKey::ConsumerByteRate);
    let limit = context.config().limits.fetch_size.bytes().min(allowance);
    let limits = FetchLimits {
        max_records: u64::try_from(request.max_records).ok()?,
        max_bytes: usize::try_from(request.max_bytes).ok()?.min(limit),
        min_bytes: usize::try_from(request.min_bytes.min(request.max_bytes))
            .unwrap_or(0)
            .min(limit),
        is_exact: request.share_acquire_mode == 1,
        may_wait: !wait.is_zero(),
    };
    (limits.max_records > 0 && limits.max_bytes > 0).then_some(limits)
}

async fn wait_or_stop(context: &Context, wait: Duration) {
    let mut stopping = context.broker().stopping();
    drop(tokio::time::timeout(wait, stopping.wait_for(|stopping| *stopping)).await);
}

/// Groups the results by topic, and names the leaders of partitions that are led elsewhere.
fn respond(
    context: &Context,
    results: BTreeMap<PartitionId, PartitionData>,
    settings: &ShareSettings,
) -> ShareFetchResponse {
    let (mut leaders, own_id) = (CurrentLeaders::new(context), context.broker().id().as_wire());
    let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
    for ((topic_id, index), mut partition) in results {
        let codes = [partition.error_code, partition.acknowledge_error_code];
        if codes.contains(&ErrorCode::NOT_LEADER_OR_FOLLOWER) {
            // Stale metadata can still name this broker. franz-go would follow that hint even
            // after it has learned of the new leader, and never leave.
            let leader = Some(leaders.of(&TopicKey::Id(topic_id), index))
                .filter(|it| it.leader_id != own_id)
                .unwrap_or_default();
            partition.current_leader =
                LeaderIdAndEpoch { leader_id: leader.leader_id, leader_epoch: leader.leader_epoch };
        }
        match responses.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(partition),
            _ => responses
                .push(ShareFetchableTopicResponse { topic_id, partitions: vec![partition] }),
        }
    }
    let endpoints = leaders.endpoints().into_iter().filter(|it| it.node_id != own_id);
    let endpoints = endpoints.map(|it| NodeEndpoint {
        node_id: it.node_id,
        host: it.host,
        port: it.port,
        rack: it.rack,
    });
    ShareFetchResponse {
        acquisition_lock_timeout_ms: settings.lock_duration_ms.try_into().unwrap_or(i32::MAX),
        responses,
        node_endpoints: endpoints.collect(),
        ..Default::default()
    }
}
