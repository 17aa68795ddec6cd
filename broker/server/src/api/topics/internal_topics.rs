//! Creates the coordinators' internal topics on first use.

use crate::context::Context;
use crate::random::random_topic_id;
use synod_node::calls::internal_topic;
use synod_node::controller::request::CreateTopics;
use synod_node::metadata::{AdminError, AdminErrorKind, is_open_to_clients};
use synod_wire::ErrorCode;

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
