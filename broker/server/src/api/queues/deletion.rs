//! Deletes and restores queues.

use synod_cluster::controller::queues::{
    QueueDeletion, QueueRequest, deletable_topics, restored_with,
};
use synod_cluster::metadata::TopicId;
use synod_cluster::text::shown;
use synod_groups::groups::partition_state::{DropStates, GroupUse};
use synod_wire::jobs::JobError;
use synod_wire::queues::DeletionScope;
use synod_wire::security::Operation::{AlterConfigs, Delete};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ApiKey, ErrorCode, RequestHeader};

use super::definitions::{code_of, submit};
use super::leader::{self, group_use};
use super::permissions::{check, check_mutation};
use super::{progress, target};
use crate::api::deletion_log::Requester;
use crate::api::topics::delete_topics::DISABLED;
use crate::api::topics::mutations;
use crate::broker::Broker;
use crate::context::Context;

/// The interface that deletes a queue. None deletes more than it did before queues had records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deleter {
    Command(DeletionScope),
    /// Kafka's DeleteGroups.
    Group,
    /// As in SQS, it does not wait for workers.
    Sqs,
}

/// Returns the names of the topics that were deleted with the queue.
pub(crate) async fn delete(
    context: &Context,
    header: &RequestHeader,
    name: &str,
    deleter: Deleter,
) -> Result<Vec<String>, JobError> {
    let broker = context.broker();
    let image = context.image();
    let scope = match deleter {
        Deleter::Command(scope) => scope,
        Deleter::Group => DeletionScope::NoTopics,
        Deleter::Sqs => DeletionScope::JobTopics,
    };
    if deleter != Deleter::Group {
        check(context, &[(AlterConfigs, Group)], name)?;
    }
    let queue = image.find_queue(name).ok_or_else(|| JobError::NoQueue(shown(name).to_string()))?;
    let topics = deletable_topics(&image, &queue, scope);
    if deleter != Deleter::Sqs || topics.is_empty() {
        check(context, &[(Delete, Group)], name)?;
    }
    for topic in topics.iter().filter(|it| queue.topics.contains(&*it.name)) {
        check_mutation(context, ApiKey::DELETE_TOPICS, &topic.name)?;
    }
    for letters in
        queue.dead_letter_topics().filter(|name| topics.iter().any(|it| *it.name == **name))
    {
        check_mutation(context, ApiKey::DELETE_TOPICS, letters)?;
    }
    if !topics.is_empty() && !context.may_delete_topics() {
        return Err(JobError::Rejected(ErrorCode::TOPIC_DELETION_DISABLED, DISABLED.into()));
    }
    let ids = Vec::from_iter(topics.iter().map(|it| it.id));
    let is_kept = |key: &_| !ids.contains(&TopicId::of(*key));
    let mut keys = target::partitions_of(&image, &queue);
    keys.retain(|key| deleter != Deleter::Sqs || is_kept(key));
    let mut summaries = progress::read(broker, name, keys).await?;
    if deleter != Deleter::Sqs {
        check_idle(broker, name, summaries.iter().map(|(_, it)| it.locked_count()).sum()).await?;
    }
    summaries.retain(|(key, _)| is_kept(key));

    mutations::charge(context, topics.iter().map(|it| it.partitions.len()));
    let requester = Requester(context, header);
    let mut logged =
        Vec::from_iter(topics.iter().map(|it| requester.begin("topic deletion", &it.name)));
    logged.push(requester.begin("group deletion", name));
    let request = QueueRequest::Delete(QueueDeletion {
        name: name.into(),
        scope,
        topics: ids.clone(),
        progress: progress::saved(&summaries),
        leaves_configs: deleter == Deleter::Group,
    });
    let result = submit(broker, request).await;
    logged.into_iter().for_each(|it| it.finish(code_of(&result)));
    result?;
    if let Some(coordinator) = broker.calls().group_coordinator(name) {
        // Those of earlier queues with this name can still be restored as well.
        let earlier = queue.topics.iter().flat_map(|it| image.deleted_topics_named(it));
        let kept = Vec::from_iter(earlier.map(|it| it.id).chain(ids));
        let call = || DropStates { group: name.into(), kept: kept.clone() };
        leader::repeat(broker, coordinator, call, leader::ready).await?;
    }
    Ok(topics.iter().map(|it| it.name.to_string()).collect())
}

async fn check_idle(broker: &Broker, name: &str, locked_count: u64) -> Result<(), JobError> {
    let reason = if group_use(broker, name).await? == GroupUse::ByWorkers {
        "has members: stop them first".into()
    } else if locked_count > 0 {
        format!(
            "has {locked_count} running jobs: wait for them, or drop them with `synod queue purge`"
        )
    } else {
        return Ok(());
    };
    Err(JobError::Rejected(ErrorCode::NON_EMPTY_GROUP, format!("queue {} {reason}", shown(name))))
}

/// Needs the permissions of the deletion, and that to create the deleted topics.
pub(super) async fn undelete(
    context: &Context,
    header: &RequestHeader,
    name: &str,
) -> Result<(), JobError> {
    check(context, &[(AlterConfigs, Group)], name)?;
    check(context, &[(Delete, Group)], name)?;
    let broker = context.broker();
    let image = context.image();
    if let Some(deleted) = image.deleted_queue(name).filter(|_| image.queue(name).is_none()) {
        let topics = deleted.topics.iter().filter_map(|id| image.deleted_topic(*id));
        for topic in topics.clone().filter(|it| deleted.queue.topics.contains(&*it.name)) {
            check_mutation(context, ApiKey::CREATE_TOPICS, &topic.name)?;
            check_mutation(context, ApiKey::DELETE_TOPICS, &topic.name)?;
        }
        mutations::charge(context, topics.map(|it| it.partitions.len()));
        progress::restore(broker, deleted, |_| true, false).await?;
    }
    let logged = Requester(context, header).begin("queue undelete", name);
    let result = submit(broker, QueueRequest::Undelete(name.into())).await;
    logged.finish(code_of(&result));
    context.carried_out().await;
    result
}

/// Prepares the queue that returns with a deleted topic, if there is one.
pub(crate) async fn prepare_topic_undelete(
    broker: &Broker,
    topic: TopicId,
    replaced: Option<TopicId>,
) -> Result<(), JobError> {
    if let Some(deleted) = restored_with(&broker.image(), topic, replaced) {
        progress::restore(broker, deleted, |_| true, false).await?;
    }
    Ok(())
}
