//! Deletes and restores queues.

use std::sync::Arc;

use synod_cluster::controller::queues::{
    QueueDeletion, QueueRequest, deletable_topics, restored_with,
};
use synod_cluster::metadata::queue::QueueImage;
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_cluster::text::shown;
use synod_groups::groups::partition_state::{DropStates, GroupUse};
use synod_log::key::PartitionKey;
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
use crate::context::{Context, Rights};

const CONFIGURE_GROUP: Rights = &[(AlterConfigs, Group)];
const DELETE_GROUP: Rights = &[(Delete, Group)];

/// The interface that deletes a queue. None deletes more than it did before queues had records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deleter {
    Command(DeletionScope),
    /// Kafka's DeleteGroups.
    Group,
    /// As in SQS, it does not wait for workers.
    Sqs,
}

impl Deleter {
    fn scope(self) -> DeletionScope {
        match self {
            Deleter::Command(scope) => scope,
            Deleter::Group => DeletionScope::NoTopics,
            Deleter::Sqs => DeletionScope::JobTopics,
        }
    }

    /// The permissions that it needs on the group. Those on the topics come on top.
    fn group_rights(self, deletes_topics: bool) -> &'static [Rights] {
        match self {
            Deleter::Group => &[DELETE_GROUP],
            Deleter::Sqs if deletes_topics => &[CONFIGURE_GROUP],
            Deleter::Sqs | Deleter::Command(_) => &[CONFIGURE_GROUP, DELETE_GROUP],
        }
    }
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
    // Without this permission, a client must not learn whether the queue exists.
    if deleter != Deleter::Group {
        check(context, CONFIGURE_GROUP, name)?;
    }
    let queue = image.find_queue(name).ok_or_else(|| JobError::NoQueue(shown(name).to_string()))?;
    let topics = deletable_topics(&image, &queue, deleter.scope());
    for rights in deleter.group_rights(!topics.is_empty()) {
        check(context, rights, name)?;
    }
    check_topics(context, &queue, &topics)?;

    let ids = Vec::from_iter(topics.iter().map(|topic| topic.id));
    let is_kept = |key: &PartitionKey| !ids.contains(&TopicId::of(*key));
    let mut keys = target::partitions_of(&image, &queue);
    keys.retain(|key| deleter != Deleter::Sqs || is_kept(key));
    let mut summaries = progress::read(broker, name, keys).await?;
    if deleter != Deleter::Sqs {
        let locked_count = summaries.iter().map(|(_, summary)| summary.locked_count()).sum();
        check_idle(name, group_use(broker, name).await?, locked_count)?;
    }
    summaries.retain(|(key, _)| is_kept(key));

    mutations::charge(context, topics.iter().map(|topic| topic.partitions.len()));
    let requester = Requester(context, header);
    let mut logged =
        Vec::from_iter(topics.iter().map(|topic| requester.begin("topic deletion", &topic.name)));
    logged.push(requester.begin("group deletion", name));
    let request = QueueRequest::Delete(QueueDeletion {
        name: name.into(),
        scope: deleter.scope(),
        topics: ids.clone(),
        progress: progress::saved(&summaries),
        leaves_configs: deleter == Deleter::Group,
    });
    let result = submit(broker, request).await;
    for entry in logged {
        entry.finish(code_of(&result));
    }
    result?;

    // The topics of earlier queues with this name can still be restored as well.
    let earlier = queue.topics.iter().flat_map(|topic| image.deleted_topics_named(topic));
    drop_states(broker, name, earlier.map(|topic| topic.id).chain(ids).collect()).await;
    Ok(topics.iter().map(|topic| topic.name.to_string()).collect())
}

/// A topic for delayed jobs needs no permission of its own.
fn check_topics(
    context: &Context,
    queue: &QueueImage,
    topics: &[&Arc<TopicImage>],
) -> Result<(), JobError> {
    for topic in topics {
        let mut names = queue.topics.iter().chain(queue.dead_letter_topics());
        if names.any(|name| **name == *topic.name) {
            check_mutation(context, ApiKey::DELETE_TOPICS, &topic.name)?;
        }
    }
    if !topics.is_empty() && !context.may_delete_topics() {
        return Err(JobError::Rejected(ErrorCode::TOPIC_DELETION_DISABLED, DISABLED.into()));
    }
    Ok(())
}

fn check_idle(name: &str, group_use: GroupUse, locked_count: u64) -> Result<(), JobError> {
    let reason = if group_use == GroupUse::ByWorkers {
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

/// Deletes the share group, but for its states of the `kept` topics.
///
/// The queue is gone, so this must not fail its deletion. States that stay do no harm, since they
/// say what the deleted queue's record says. A retry could: it might erase those of a successor.
async fn drop_states(broker: &Broker, name: &str, kept: Vec<TopicId>) {
    let Some(coordinator) = broker.calls().group_coordinator(name) else { return };
    let call = DropStates { group: name.into(), kept };
    if leader::call(broker, coordinator, call).await.ok().flatten().is_none() {
        tracing::warn!(
            queue = %shown(name),
            "the queue is deleted, but its coordinator is unavailable; its empty share group stays \
             until `synod group delete`, or until a new queue takes the name"
        );
    }
}

/// Needs the permissions of the deletion, and that to create the deleted topics.
pub(super) async fn undelete(
    context: &Context,
    header: &RequestHeader,
    name: &str,
) -> Result<(), JobError> {
    check(context, CONFIGURE_GROUP, name)?;
    check(context, DELETE_GROUP, name)?;
    let broker = context.broker();
    let image = context.image();
    if image.queue(name).is_none()
        && let Some(deleted) = image.deleted_queue(name)
    {
        let topics = deleted.topics.iter().filter_map(|id| image.deleted_topic(*id));
        for topic in topics.clone().filter(|topic| deleted.queue.topics.contains(&*topic.name)) {
            check_mutation(context, ApiKey::CREATE_TOPICS, &topic.name)?;
            check_mutation(context, ApiKey::DELETE_TOPICS, &topic.name)?;
        }
        mutations::charge(context, topics.map(|topic| topic.partitions.len()));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_interface_needs_its_own_permissions_on_the_group() {
        let command = Deleter::Command(DeletionScope::AllTopics);
        for (deleter, deletes_topics, expected) in [
            (command, true, &[CONFIGURE_GROUP, DELETE_GROUP][..]),
            (command, false, &[CONFIGURE_GROUP, DELETE_GROUP]),
            (Deleter::Group, false, &[DELETE_GROUP]),
            (Deleter::Sqs, true, &[CONFIGURE_GROUP]),
            (Deleter::Sqs, false, &[CONFIGURE_GROUP, DELETE_GROUP]),
        ] {
            assert_eq!(deleter.group_rights(deletes_topics), expected, "{deleter:?}");
        }
    }

    #[test]
    fn queue_with_members_or_running_jobs_is_not_idle() {
        for (group_use, locked_count, expected) in [
            (GroupUse::Unused, 0, None),
            (GroupUse::ByConsumers, 0, None),
            (GroupUse::ByWorkers, 0, Some("queue q has members")),
            (GroupUse::ByWorkers, 2, Some("queue q has members")),
            (GroupUse::Unused, 2, Some("queue q has 2 running jobs")),
        ] {
            let error =
                check_idle("q", group_use, locked_count).err().map(|error| error.to_string());
            let reason = error.as_deref().and_then(|text| text.split(':').next());
            assert_eq!(reason, expected);
        }
    }
}
