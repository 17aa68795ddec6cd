//! FindCoordinator (10): which broker coordinates a group or a transactional id.
//!
//! The first request creates the internal topic that holds the coordinators' logs.

use synod_cluster::metadata::image::BrokerImage;
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_groups::groups::OFFSETS_TOPIC;
use synod_groups::transactions::TRANSACTIONS_TOPIC;
use synod_wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use synod_wire::security::ResourceType::{Group, TransactionalId};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::coordinator::partition_key;
use crate::api::records::succession::carried_out_image;
use crate::api::topics::internal_topics::ensure;
use crate::context::Context;

/// First version that asks for several at once.
const BATCH_VERSION: i16 = 4;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let batch = header.api_version >= BATCH_VERSION;
    let keys = if batch { request.coordinator_keys } else { vec![request.key] };
    let topic = match request.key_type {
        GROUP => Some(OFFSETS_TOPIC),
        TRANSACTION => Some(TRANSACTIONS_TOPIC),
        _ => None,
    };
    let kind = if request.key_type == GROUP { Group } else { TransactionalId };
    let topics: Vec<_> = keys
        .iter()
        .map(|key| {
            let topic = topic.ok_or(ErrorCode::INVALID_REQUEST)?;
            context.check(kind, key).map(|()| topic)
        })
        .collect();
    if let Some(topic) = topics.iter().flatten().next() {
        ensure(context, topic).await;
    }
    let leads = |image: &MetadataImage, broker| {
        let coordinators = keys.iter().filter_map(|key| coordinator(image, topic?, key));
        coordinators.into_iter().any(|it| it.id == broker)
    };
    let image = carried_out_image(context, leads).await;
    let found = keys.into_iter().zip(topics).map(|(key, topic)| find(context, &image, topic, key));
    let found: Vec<Coordinator> = found.collect();
    if batch {
        return FindCoordinatorResponse { coordinators: found, ..Default::default() };
    }
    let Coordinator { node_id, host, port, error_code, error_message, .. } =
        found.into_iter().next().unwrap_or_default();
    // Kafka's word for "no error", where an answer holds only one coordinator.
    let no_error = error_code.is_none().then_some(Str::from_static("NONE"));
    FindCoordinatorResponse {
        error_code,
        error_message: no_error.or(error_message),
        node_id,
        host,
        port,
        ..FindCoordinatorResponse::default()
    }
}

fn find(
    context: &Context,
    image: &MetadataImage,
    topic: Result<&str, ErrorCode>,
    key: Str,
) -> Coordinator {
    let refused = |key, error_code| Coordinator {
        key,
        node_id: -1,
        port: -1,
        error_code,
        error_message: Some(Str::from_static(error_code.message())),
        ..Coordinator::default()
    };
    let leader = topic.ok().and_then(|topic| coordinator(image, topic, &key));
    let Some((leader, (host, port))) = leader.and_then(|it| Some((it, context.address_of(it)?)))
    else {
        return refused(key, topic.err().unwrap_or(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    };
    let (node_id, error_message) = (leader.id.as_wire(), Some(Str::EMPTY));
    Coordinator { key, node_id, host, port, error_message, ..Coordinator::default() }
}

/// The broker that coordinates a group or a transactional id, if it is there.
fn coordinator<'a>(image: &'a MetadataImage, topic: &str, name: &str) -> Option<&'a BrokerImage> {
    let at = partition_key(image, topic, name)?;
    let partition = image.partition(TopicId::of(at), at.partition)?;
    image.broker(partition.leader).filter(|broker| !broker.lost)
}
