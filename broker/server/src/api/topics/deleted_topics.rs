//! The commands about deleted topics in OperateCluster. ACLs apply to the name that a topic had.

use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::controller::Ask;
use synod_cluster::controller::undelete::not_deleted;
use synod_cluster::metadata::{AdminError, MetadataImage, TopicId, TopicImage};
use synod_wire::deleted_topics::{DeletedTopic, DeletedTopicsCommand as Command};
use synod_wire::{ApiKey, ErrorCode, Uuid};

use super::delete_topics::DISABLED;
use super::mutations;
use crate::api::deletion_log::{Deletion, Requester};
use crate::api::error_codes::of_admin_error;
use crate::api::operations::{Request, Response, unsupported};
use crate::api::queues::deletion::prepare_topic_undelete;
use crate::api::rights;
use crate::api::security::alter_security::{Refusal, invalid};
use crate::context::Context;

pub(crate) async fn handle(request: Request<'_>) -> Response {
    let context = request.context;
    let requester = Requester(context, request.header);
    match request.parse()? {
        Command::ListDeletedTopics(name) => {
            let context = context.clone();
            let listed = tokio::task::spawn_blocking(move || list(&context, name.as_deref()));
            return listed.await.map_err(|_| (ErrorCode::UNKNOWN_SERVER_ERROR, None));
        }
        Command::UndeleteTopic { id, replace } => undelete(requester, &id, replace).await?,
        Command::PurgeTopic(id) => purge(requester, &id).await?,
        _ => return Err(unsupported()),
    }
    Ok("null".into())
}

/// A client that may delete any topic must see what its deletion has left.
fn list(context: &Context, name: Option<&str>) -> Bytes {
    let image = context.image();
    let mut topics: Vec<_> = match name {
        Some(name) => image.deleted_topics_named(name).collect(),
        None => image.deleted_topics().collect(),
    };
    let sees_all =
        name.is_some() && context.with_rights(rights(ApiKey::DELETE_TOPICS)).may_cluster();
    topics.retain(|it| sees_all || context.may_describe(&it.name));
    topics.sort_by_key(|it| (it.name.clone(), it.deleted_ms));
    let listed: Vec<_> = topics.iter().map(|it| describe(context, &image, it)).collect();
    serde_json::to_vec(&listed).unwrap_or_default().into()
}

fn describe(context: &Context, image: &MetadataImage, topic: &TopicImage) -> DeletedTopic {
    let retention =
        context.image().deleted_topic_retention(context.config().deleted_topic_retention);
    let retention_ms = retention.as_millis() as u64;
    let size =
        (0..).zip(&topic.partitions).map(|(index, it)| match it.leader == context.broker().id() {
            true => Some(context.partitions().partition(topic.id, index)?.reader().size()),
            false => image.is_live(it.leader).then_some(0),
        });
    let mut listed = DeletedTopic::default();
    (listed.name, listed.id) = (topic.name.to_string(), topic.id.to_string());
    (listed.partitions, listed.size) = (topic.partitions.len(), size.sum());
    listed.deleted_ms = topic.deleted_ms.unwrap_or_default();
    listed.expires_ms = listed.deleted_ms.saturating_add_unsigned(retention_ms);
    listed.name_taken = image.topic(&topic.name).is_some();
    listed
}

/// Needs the permission to delete as well as to create: many producers may create their topics, and
/// must not be able to overrule an operator.
async fn undelete(requester: Requester<'_>, id: &str, replace: bool) -> Result<(), Refusal> {
    let context = requester.0;
    let topic = authorized(context, id, &[ApiKey::CREATE_TOPICS, ApiKey::DELETE_TOPICS])?;
    let replaced = context.image().topic_id(&topic.name).filter(|_| replace);
    if replaced.is_some() {
        check_deletion_enabled(context)?;
    }
    let prepared = Box::pin(prepare_topic_undelete(context.broker(), topic.id, replaced)).await;
    prepared.map_err(|error| (error.code(), Some(error.to_string().into())))?;
    let detail = replaced.map_or(id.into(), |other| format!("{id} replaces {other}"));
    let line = requester.begin("topic undelete", &topic.name).of(detail);
    send(context, Ask::UndeleteTopic { topic: topic.id, replaced }, line).await?;
    context.carried_out().await;
    Ok(())
}

async fn purge(requester: Requester<'_>, id: &str) -> Result<(), Refusal> {
    let context = requester.0;
    let topic = authorized(context, id, &[ApiKey::DELETE_TOPICS])?;
    check_deletion_enabled(context)?;
    let line = requester.begin("topic purge", &topic.name).of(id.into());
    send(context, Ask::PurgeTopic(topic.id), line).await
}

/// Sends a request to the controller, and completes its line of the audit log.
async fn send(context: &Context, request: Ask, line: Deletion<'_>) -> Result<(), Refusal> {
    let outcome = context.controller().done(request).await.map_err(refusal);
    line.finish(outcome.as_ref().err().map_or(ErrorCode::NONE, |it| it.0));
    outcome
}

fn check_deletion_enabled(context: &Context) -> Result<(), Refusal> {
    match context.may_delete_topics() {
        true => Ok(()),
        false => Err((ErrorCode::TOPIC_DELETION_DISABLED, Some(DISABLED.into()))),
    }
}

/// The deleted topic, if the client may use these APIs on its name.
fn authorized(context: &Context, id: &str, apis: &[ApiKey]) -> Result<Arc<TopicImage>, Refusal> {
    let id = id.parse::<Uuid>().map_err(|_| invalid("The topic id is malformed."))?;
    let topic = context.image().deleted_topic(TopicId::from_bytes(id.0)).cloned();
    let topic = topic.ok_or_else(|| refusal(not_deleted()))?;
    for api in apis {
        let context = context.with_rights(rights(*api));
        mutations::judge(&context, false)(&topic.name).map_err(|code| (code, None))?;
    }
    mutations::charge(context, [topic.partitions.len()].into_iter());
    Ok(topic)
}

fn refusal(error: AdminError) -> Refusal {
    (of_admin_error(&error), Some(error.message.into()))
}
