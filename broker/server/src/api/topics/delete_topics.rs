//! DeleteTopics: by name, and from version 6 by name or id.

use std::collections::BTreeMap;

use synod_cluster::controller::request::{DeletedTopic, TopicRef};
use synod_cluster::metadata::{AdminError, TopicId};
use synod_wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use synod_wire::security::Operation::Describe;
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};

use super::internal_topics::check_deletable;
use super::mutations;
use super::mutations::{in_parts, sift};
use crate::api::deletion_log::Requester;
use crate::api::error_codes::of_admin_error;
use crate::api::timeout::within;
use crate::context::Context;

/// First version whose topics may be named by id.
const BY_ID_VERSION: i16 = 6;

/// First version whose clients know `THROTTLING_QUOTA_EXCEEDED`.
const QUOTA_FROM: i16 = 5;

/// First version whose clients know `TOPIC_DELETION_DISABLED`.
const DISABLED_FROM: i16 = 3;

pub(crate) const DISABLED: &str = "Topic deletion is disabled by delete.topic.enable=false.";

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let named = named(&request, header.api_version);
    if !context.may_delete_topics() {
        return disabled(named, header.api_version);
    }
    let (refs, mut responses) = once_each(&named);
    let (image, judge) =
        (context.image(), mutations::judge(context, header.api_version >= QUOTA_FROM));
    let find = |topic: &TopicRef| match topic {
        TopicRef::Name(name) => image.topic(name),
        TopicRef::Id(id) => image.topic_by_id(*id),
    };
    let may_all = context.may_cluster();
    let seeing = context.with_rights(&[(Describe, Topic)]);
    let (refs, denied) = sift(refs, |(state, topic)| match (&state.name, find(topic)) {
        (Some(name), found) if !may_all => {
            seeing.check(Topic, name)?;
            match judge(name) {
                Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) if found.is_none() => {
                    Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
                }
                judged => judged,
            }
        }
        (Some(name), _) => judge(name),
        (None, Some(found)) => judge(&found.name),
        // The controller may know it, and the rules go by its name.
        (None, None) if !may_all => Err(ErrorCode::UNKNOWN_TOPIC_ID),
        (None, None) => Ok(()),
    });
    responses.extend(denied.into_iter().map(|((state, topic), error_code)| {
        let seen = find(&topic).filter(|it| seeing.may(Topic, &it.name));
        let name = seen.map(|it| Str::from(&*it.name)).or(state.name.clone());
        DeletableTopicResult { error_code, name, ..result(state) }
    }));
    mutations::charge(context, refs.iter().filter_map(|it| Some(find(&it.1)?.partitions.len())));
    let asked = Vec::from_iter(refs.iter().map(|(state, topic)| {
        let name = state.name.as_deref().or(find(topic).map(|it| &*it.name));
        let name = name.map_or_else(|| state.topic_id.to_string(), str::to_owned);
        (state.clone(), Requester(context, header).begin("topic deletion", &name))
    }));
    let refs = refs.into_iter().map(|(_, topic)| topic).collect();
    let work = async { Ok(delete(context, refs).await) };
    let outcomes = within(request.timeout_ms, work).await;
    let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); asked.len()]);
    for ((state, deletion), outcome) in asked.into_iter().zip(outcomes) {
        let result = deleted(state, outcome);
        deletion.finish(result.error_code);
        responses.push(result);
    }
    DeleteTopicsResponse { responses, ..DeleteTopicsResponse::default() }
}

/// The outcomes are in the order of `topics`.
async fn delete(context: &Context, topics: Vec<TopicRef>) -> Vec<Result<DeletedTopic, AdminError>> {
    let image = context.image();
    let mut allowed = Vec::new();
    let mut rejections = Vec::new();
    for (index, topic) in topics.into_iter().enumerate() {
        let name = match &topic {
            TopicRef::Name(name) => name.as_str(),
            TopicRef::Id(id) => image.topic_by_id(*id).map_or("", |it| &it.name),
        };
        match check_deletable(context, name).await {
            Ok(()) => allowed.push(topic),
            Err(error) => rejections.push((index, error)),
        }
    }
    let mut outcomes = in_parts(allowed, |it| context.controller().delete_topics(it)).await;
    for (index, error) in rejections {
        outcomes.insert(index, Err(error));
    }
    outcomes
}

fn disabled(named: Vec<DeleteTopicState>, version: i16) -> DeleteTopicsResponse {
    let error_code = match version {
        DISABLED_FROM.. => ErrorCode::TOPIC_DELETION_DISABLED,
        _ => ErrorCode::INVALID_REQUEST,
    };
    let responses = named.into_iter().map(|state| DeletableTopicResult {
        error_code,
        error_message: Some(Str::from_static(DISABLED)),
        ..result(state)
    });
    DeleteTopicsResponse { responses: responses.collect(), ..DeleteTopicsResponse::default() }
}

fn named(request: &DeleteTopicsRequest, version: i16) -> Vec<DeleteTopicState> {
    if version >= BY_ID_VERSION {
        return request.topics.clone();
    }
    let named = request
        .topic_names
        .iter()
        .map(|name| DeleteTopicState { name: Some(name.clone()), ..DeleteTopicState::default() });
    named.collect()
}

/// What is named properly and once; and the refusals of the rest.
fn once_each(
    named: &[DeleteTopicState],
) -> (Vec<(DeleteTopicState, TopicRef)>, Vec<DeletableTopicResult>) {
    let mut counts = BTreeMap::<(Option<Str>, Uuid), usize>::new();
    for state in named {
        *counts.entry((state.name.clone(), state.topic_id)).or_default() += 1;
    }
    let (mut refs, mut refused) = (Vec::new(), Vec::new());
    for ((name, topic_id), count) in counts {
        let state = DeleteTopicState { name: name.clone(), topic_id };
        let refusal = match (name, topic_id.is_zero()) {
            (None, true) => "Neither topic name nor id were specified.",
            (Some(_), false) => "You may not specify both topic name and topic id.",
            (Some(_), true) if count > 1 => "Duplicate topic name.",
            (None, false) if count > 1 => "Duplicate topic id.",
            (Some(name), true) => {
                refs.push((state, TopicRef::Name(name.to_string())));
                continue;
            }
            (None, false) => {
                refs.push((state, TopicRef::Id(TopicId::from_bytes(topic_id.0))));
                continue;
            }
        };
        refused.push(DeletableTopicResult {
            error_code: ErrorCode::INVALID_REQUEST,
            error_message: Some(Str::from_static(refusal)),
            ..result(state)
        });
    }
    (refs, refused)
}

fn deleted(
    state: DeleteTopicState,
    outcome: Result<DeletedTopic, AdminError>,
) -> DeletableTopicResult {
    match outcome {
        Ok(topic) => DeletableTopicResult {
            name: Some(topic.name.into()),
            topic_id: Uuid(topic.id.bytes()),
            ..DeletableTopicResult::default()
        },
        Err(error) => DeletableTopicResult {
            error_code: of_admin_error(&error),
            error_message: Some(error.message.into()),
            ..result(state)
        },
    }
}

fn result(state: DeleteTopicState) -> DeletableTopicResult {
    let DeleteTopicState { name, topic_id, .. } = state;
    DeletableTopicResult { name, topic_id, ..DeletableTopicResult::default() }
}
