//! Creates and changes queues, for the command line and for the SQS API.

use serde_json::{Value, json};
use synod_cluster::controller::Ask;
use synod_cluster::controller::queues::QueueRequest;
use synod_cluster::kafka_config::OffsetReset;
use synod_cluster::kafka_config::group_config_table::{MAX_AGE, OFFSET_RESET};
use synod_cluster::metadata::{AdminError, MetadataImage};
use synod_cluster::text::shown;
use synod_groups::groups::partition_state::GroupUse;
use synod_wire::jobs::JobError;
use synod_wire::queues::{QueueChange, QueueCommand};
use synod_wire::{ErrorCode, RequestHeader};

use super::commands::respond;
use super::deletion::{self, Deleter};
use super::leader::{group_use, unavailable};
use super::{expiry, permissions, progress, reports, target};
use crate::api::deletion_log::Requester;
use crate::api::error_codes::of_admin_error;
use crate::api::operations::{Request, Response};
use crate::api::topics::mutations;
use crate::broker::Broker;
use crate::context::Context;
use crate::random::random_topic_id;

pub(crate) async fn handle(request: Request<'_>) -> Response {
    respond(run(request.context, request.header, request.parse()?).await)
}

async fn run(
    context: &Context,
    header: &RequestHeader,
    command: QueueCommand,
) -> Result<Value, JobError> {
    Ok(match command {
        QueueCommand::DescribeQueues(name) => json!(reports::describe(context, name).await?),
        QueueCommand::ListQueueWorkers => json!(reports::workers(context)),
        QueueCommand::ChangeQueue(request) => json!(change(context, header, *request).await?),
        QueueCommand::DeleteQueue { name, scope } => {
            json!(deletion::delete(context, header, &name, Deleter::Command(scope)).await?)
        }
        QueueCommand::UndeleteQueue { name } => {
            json!(deletion::undelete(context, header, &name).await?)
        }
    })
}

/// Returns whether a new queue continues where a deleted one has stopped.
pub(crate) async fn change(
    context: &Context,
    header: &RequestHeader,
    mut change: QueueChange,
) -> Result<bool, JobError> {
    let broker = context.broker();
    let name = &change.name.clone();
    let creatable = permissions::check_change(context, &mut change).await?;
    target::check_name(name)?;
    let image = context.image();
    let is_new = image.queue(name).is_none();
    if is_new && group_use(broker, name).await? == GroupUse::ByConsumers {
        let reason = "is a consumer group: choose another id for the queue";
        return Err(JobError::Invalid(format!("group {} {reason}", shown(name))));
    }
    let seed = random_topic_id().map_err(unavailable)?;
    let request = |validate_only| {
        let change = Box::new(QueueChange { validate_only, ..change.clone() });
        QueueRequest::Change { change, creatable: creatable.clone(), seed }
    };
    if change.validate_only {
        return submit(broker, request(true)).await.map(|()| false);
    }
    let reset = offset_reset(&change, &image);
    let mut is_resumed = false;
    if let Some(creation) = &change.creation
        && creation.topics.iter().any(|topic| image.topic(topic).is_some())
    {
        // Positions in existing topics come first, so that no worker gets the wrong jobs.
        submit(broker, request(true)).await?;
        if is_new && let Some(deleted) = image.deleted_queue(name) {
            let is_used = |topic: &str| creation.topics.contains(topic);
            is_resumed = progress::restore(broker, deleted, is_used, creation.is_exclusive).await?;
        }
        progress::start(broker, name, &creation.topics, reset).await?;
    }
    if change.settings.contains_key(MAX_AGE)
        && let Some(queue) = image.queue(name)
    {
        // A longer maximum age must not bring expired jobs back.
        for key in target::partitions_of(&image, queue) {
            expiry::expire(broker, name, key).await?;
        }
    }
    if let Some(creation) = &change.creation {
        let partition_count = match creation.partitions {
            Some(count) => count.try_into().unwrap_or(0),
            None => context.config().num_partitions as usize,
        };
        mutations::charge(context, creatable.iter().map(|_| partition_count));
    }
    let logged = change.retention_ms.map(|ms| {
        let detail = format!("retention.ms of the queue: {ms}");
        Requester(context, header).begin("retention change", name).of(detail)
    });
    let result = submit(broker, request(false)).await;
    if let Some(logged) = logged {
        logged.finish(code_of(&result));
    }
    result?;
    context.carried_out().await;
    if let Some(creation) = &change.creation {
        progress::start(broker, name, creation.topics.intersection(&creatable), reset).await?;
    }
    Ok(is_resumed)
}

/// Where the queue starts in a new partition after this change.
fn offset_reset(change: &QueueChange, image: &MetadataImage) -> OffsetReset {
    let value = match change.settings.get(OFFSET_RESET) {
        Some(changed) => changed.as_ref(),
        None => image.group_configs(&change.name).get(OFFSET_RESET),
    };
    progress::reset_of(value)
}

/// Has the controller carry out a request.
pub(crate) async fn submit(broker: &Broker, request: QueueRequest) -> Result<(), JobError> {
    broker.controller().done(Ask::Queue(request)).await.map_err(rejection)
}

fn rejection(error: AdminError) -> JobError {
    match of_admin_error(&error) {
        code if code.is_retriable() => JobError::Unavailable(error.message),
        code => JobError::Rejected(code, error.message),
    }
}

pub(crate) fn code_of<T>(result: &Result<T, JobError>) -> ErrorCode {
    result.as_ref().err().map_or(ErrorCode::NONE, JobError::code)
}

#[cfg(test)]
mod tests {
    use synod_cluster::metadata::{AdminErrorKind, LEVEL, MetadataRecord};

    use super::*;

    #[test]
    fn changed_offset_reset_wins_over_the_stored_one_and_the_default_is_earliest() {
        let mut image = MetadataImage::default();
        let configs = [(OFFSET_RESET.into(), "latest".into())].into();
        for record in [
            MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: LEVEL },
            MetadataRecord::GroupConfigured { group: "stored".into(), configs },
        ] {
            image.apply(image.end(), &record).unwrap();
        }
        for (name, edit, expected) in [
            ("new", None, OffsetReset::Earliest),
            ("new", Some(Some(" latest ")), OffsetReset::Latest),
            ("stored", None, OffsetReset::Latest),
            ("stored", Some(None), OffsetReset::Earliest),
            ("stored", Some(Some("by_duration:PT1S")), OffsetReset::ByDuration { ms: 1000 }),
        ] {
            let edit = edit.map(|value| (OFFSET_RESET.into(), value.map(Into::into)));
            let settings = edit.into_iter().collect();
            let change = QueueChange { name: name.into(), settings, ..QueueChange::default() };
            assert_eq!(offset_reset(&change, &image), expected, "{change:?}");
        }
    }

    #[test]
    fn client_may_repeat_a_request_only_if_the_controller_has_not_rejected_it() {
        for (kind, is_repeatable) in [
            (AdminErrorKind::NotController, true),
            (AdminErrorKind::OutcomeUnknown, true),
            (AdminErrorKind::InvalidConfig, false),
            (AdminErrorKind::TopicExists, false),
        ] {
            let error = rejection(AdminError::new(kind, "reason"));
            assert_eq!(matches!(error, JobError::Unavailable(_)), is_repeatable, "{kind:?}");
        }
    }
}
