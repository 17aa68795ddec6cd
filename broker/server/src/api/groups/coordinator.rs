//! Routes a request to a group's coordinator and returns the response.

use std::sync::Arc;

use synod_cluster::metadata::TopicId;
pub(crate) use synod_cluster::metadata::internal_topics::coordinator_key as partition_key;
use synod_cluster::state_log::Request;
use synod_groups::groups::partition_state::is_reserved;
use synod_groups::groups::request::Reply;
use synod_groups::groups::{GroupError, GroupRequest, OFFSETS_TOPIC};
use synod_replica::partition::PartitionView;
use synod_replica::shard::ShardRequest;
use synod_wire::ErrorCode;

use crate::api::error_codes::of_group_error;
use crate::api::records::succession::taken_over;
use crate::context::Context;
use crate::handles::response::answer;

/// Groups of one request that are asked about at once.
pub(crate) const GROUPS_AT_ONCE: usize = 64;

/// Asks the coordinator of a group, if it is on this broker.
pub(crate) async fn ask<T: Send + 'static>(
    context: &Context,
    group: &str,
    request: impl FnOnce(Reply<T>) -> GroupRequest,
) -> Result<T, GroupError> {
    if is_reserved(group) {
        return Err(GroupError::InvalidGroup);
    }
    let view = coordinating(context, group).filter(|_| !context.is_redirected());
    let view = view.ok_or(GroupError::NotCoordinator)?;
    taken_over(context, &view, 0).await;
    // Without an answer the shard has stopped: another broker will know the group.
    ask_service(context, &view, request).await.ok_or(GroupError::NotCoordinator)
}

/// As [`ask`], for requests whose answer is an outcome; the error as Kafka's code.
pub(crate) async fn ask_group<T: Send + 'static>(
    context: &Context,
    group: &str,
    request: impl FnOnce(Reply<Result<T, GroupError>>) -> GroupRequest,
) -> Result<T, ErrorCode> {
    let answer = ask(context, group, request).await.and_then(|answer| answer);
    answer.map_err(of_group_error)
}

/// Asks the service whose log is a partition that is hosted here. `None`: its shard has stopped.
pub(crate) async fn ask_service<T: Send + 'static, R: Request>(
    context: &Context,
    view: &PartitionView,
    request: impl FnOnce(Reply<T>) -> R,
) -> Option<T> {
    let (reply, answer) = answer();
    let request = ShardRequest::Serve { key: view.key(), request: Box::new(request(reply)) };
    context.broker().shard(view.shard()).send(request).await.then_some(())?;
    answer.await.ok()
}

fn coordinating(context: &Context, group: &str) -> Option<Arc<PartitionView>> {
    let key = partition_key(&context.image(), OFFSETS_TOPIC, group)?;
    context.partitions().partition(TopicId::of(key), key.partition)
}

/// All partitions of a coordinators' topic that are hosted here.
pub(crate) fn hosted(context: &Context, topic: &str) -> Vec<Arc<PartitionView>> {
    let image = context.image();
    let Some(topic) = image.topic(topic) else { return Vec::new() };
    let indexes = 0..u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    indexes.filter_map(|index| context.partitions().partition(topic.id, index)).collect()
}

/// The code of an outcome.
pub(crate) fn code_of(outcome: Result<(), GroupError>) -> ErrorCode {
    outcome.map_or_else(of_group_error, |()| ErrorCode::NONE)
}
