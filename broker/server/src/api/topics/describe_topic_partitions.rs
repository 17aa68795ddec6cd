//! DescribeTopicPartitions: topic metadata with pagination.

use std::collections::BTreeSet;

use synod_cluster::controller::validate_topic_name;
use synod_cluster::metadata::is_internal;
use synod_wire::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest as Request, DescribeTopicPartitionsResponse as Response,
    DescribeTopicPartitionsResponsePartition as PartitionAnswer,
    DescribeTopicPartitionsResponseTopic as TopicAnswer,
};
use synod_wire::messages::metadata::MetadataResponsePartition;
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader, Uuid};

use super::metadata::PartitionDescriber;
use crate::api::security::operations;
use crate::context::Context;

/// Most partitions on a page, as in Kafka.
const PAGE: i32 = 2_000;

pub(crate) async fn handle(context: &Context, _: &RequestHeader, request: Request) -> Response {
    let image = context.image();
    let refused = |name: &str, error_code| TopicAnswer {
        error_code,
        name: Some(name.into()),
        ..Default::default()
    };
    let mut names: BTreeSet<&str> = request.topics.iter().map(|it| &*it.name).collect();
    let mut response = Response::default();
    let is_astray = |it: &Cursor| {
        it.partition_index < 0 || !names.is_empty() && !names.contains(&*it.topic_name)
    };
    if request.cursor.as_ref().is_some_and(is_astray) {
        response.topics =
            names.iter().map(|name| refused(name, ErrorCode::INVALID_REQUEST)).collect();
        return response;
    }
    if names.is_empty() {
        names.extend(image.topics().map(|it| &*it.name).filter(|name| context.may(Topic, name)));
    }
    let (first, skipped) = request
        .cursor
        .as_ref()
        .map_or(("", 0), |it| (&*it.topic_name, it.partition_index as usize));
    let describer = PartitionDescriber::new(context, &image);
    let mut remaining = request.response_partition_limit.clamp(1, PAGE) as usize;
    let mut denied = Vec::new();
    for name in names.split_off(first) {
        let next =
            |index: usize| Some(Cursor { topic_name: name.into(), partition_index: index as i32 });
        if let Err(code) = context.check(Topic, name) {
            denied.push(refused(name, code));
            continue;
        }
        if remaining == 0 {
            response.next_cursor = response.next_cursor.or_else(|| next(0));
            continue;
        }
        let mut answer = TopicAnswer {
            topic_authorized_operations: operations::of_topic(context, name),
            ..refused(name, ErrorCode::NONE)
        };
        match image.topic(name) {
            None if validate_topic_name(name).is_ok() => {
                answer.error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            }
            None => answer.error_code = ErrorCode::INVALID_TOPIC_EXCEPTION,
            Some(topic) => {
                let from = if name == first { skipped } else { 0 };
                let page = (0..).zip(&topic.partitions).skip(from).take(remaining);
                answer.partitions = page
                    .map(|(index, it)| partition(describer.describe(topic.id.partition(index), it)))
                    .collect();
                (answer.topic_id, answer.is_internal) = (Uuid(topic.id.bytes()), is_internal(name));
                response.next_cursor =
                    next(from + remaining).filter(|_| from + remaining < topic.partitions.len());
                remaining -= answer.partitions.len();
            }
        }
        response.topics.push(answer);
    }
    response.topics.append(&mut denied);
    response
}

/// Replicas sync before they answer, so none but those in sync is known to be fit to lead.
fn partition(it: MetadataResponsePartition) -> PartitionAnswer {
    let MetadataResponsePartition {
        partition_index,
        leader_id,
        leader_epoch,
        replica_nodes,
        isr_nodes,
        offline_replicas,
        ..
    } = it;
    // Empty and not null: Java's admin client takes these lists for granted.
    let (eligible_leader_replicas, last_known_elr) = (Some(Vec::new()), Some(Vec::new()));
    PartitionAnswer {
        error_code: ErrorCode::NONE,
        partition_index,
        leader_id,
        leader_epoch,
        replica_nodes,
        isr_nodes,
        eligible_leader_replicas,
        last_known_elr,
        offline_replicas,
    }
}
