//! Creates the coordinators' internal topics on first use, and guards their deletion.

use futures_util::future::join_all;
use synod_cluster::controller::request::CreateTopics;
use synod_cluster::metadata::{AdminError, AdminErrorKind, DEFAULTS_LEVEL, is_open_to_clients};
use synod_groups::groups::OFFSETS_TOPIC;
use synod_groups::groups::partition_state::HasOffsets;
use synod_groups::transactions::{HasUnfinishedCommits, TRANSACTIONS_TOPIC};
use synod_replica::calls::{Call, internal_topic};
use synod_wire::ErrorCode;

use crate::api::queues::{leader, target};
use crate::context::Context;
use crate::random::random_topic_id;

/// Creates an internal topic that is missing, and waits until this broker can use it. What goes
/// wrong is logged: whoever needs the topic sees that it is not there, and asks again.
pub(crate) async fn ensure(context: &Context, name: &'static str) {
    if context.image().topic(name).is_none()
        && let Err(error) = create(context, name).await
    {
        tracing::warn!(
            %error,
            "cannot create the internal topic {name}; the next request that needs it will retry"
        );
    }
}

/// Some internal topics are not read, written, created, changed or deleted through Kafka's API.
pub(crate) fn check_open(topic: &str) -> Result<(), ErrorCode> {
    if is_open_to_clients(topic) { Ok(()) } else { Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) }
}

/// An internal topic cannot be restored, so it is deleted only while nothing depends on it.
pub(crate) async fn check_deletable(context: &Context, name: &str) -> Result<(), AdminError> {
    match name {
        OFFSETS_TOPIC => {
            let content = "the offsets of groups, queues or schedules, which cannot be restored; \
                           first delete the groups with `synod group delete`, and purge the \
                           topics of queues and schedules";
            check_unused(context, name, HasOffsets, content).await
        }
        TRANSACTIONS_TOPIC => {
            let content = "committed transactions that have not reached all their partitions; \
                           bring those online, and see `synod transaction list --open`";
            check_unused(context, name, HasUnfinishedCommits, content).await
        }
        _ => Ok(()),
    }
}

async fn check_unused<C: Call<Response = Option<bool>> + Copy + Sync>(
    context: &Context,
    name: &str,
    call: C,
    content: &str,
) -> Result<(), AdminError> {
    let rejection = |reason: String| {
        let message = format!("Topic {name} cannot be deleted: {reason}.");
        Err(AdminError::new(AdminErrorKind::TopicDeletionDisabled, message))
    };
    let image = context.image();
    let Some(topic) = image.topic(name) else {
        return Err(AdminError::new(AdminErrorKind::UnknownTopic, "The topic does not exist."));
    };
    if !image.has_level(DEFAULTS_LEVEL) {
        return rejection(format!(
            "checking that it is unused needs cluster version {DEFAULTS_LEVEL}; run `synod cluster \
             upgrade`"
        ));
    }
    let request = |key| leader::repeat(context.broker(), key, move || call, leader::ready);
    let responses = join_all(target::partitions(topic).map(request)).await;
    if responses.iter().any(|response| matches!(response, Ok(true))) {
        return rejection(format!("it holds {content}"));
    }
    match responses.into_iter().find_map(Result::err) {
        Some(error) => {
            rejection(format!("its content is unknown ({error}); see `synod cluster health`"))
        }
        None => Ok(()),
    }
}

/// Whether Metadata for all topics names this one. librdkafka and kafkajs match a subscription
/// pattern against internal topics, too, and would be assigned a partition that they cannot fetch.
pub(crate) fn is_listed(context: &Context, topic: &str) -> bool {
    check_open(topic).is_ok() || context.is_synod()
}

pub(crate) async fn create(context: &Context, name: &'static str) -> Result<(), AdminError> {
    let _creating = context.broker().internal_topics().lock().await;
    if context.image().topic(name).is_some() {
        return Ok(());
    }
    let topic = internal_topic(context.config(), &context.image(), name, random_topic_id()?);
    let request = CreateTopics { topics: vec![topic], validate_only: false };
    for outcome in context.controller().create_topics(request).await? {
        match outcome {
            Err(error) if error.kind != AdminErrorKind::TopicExists => return Err(error),
            _ => {}
        }
    }
    context.carried_out().await;
    Ok(())
}
