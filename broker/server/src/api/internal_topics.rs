//! Creating the topics that coordinators keep their logs in, when somebody needs them first.

use crate::context::Context;
use crate::random::random_topic_id;
use synod_node::controller::request::{CreateTopics, NewTopic};
use synod_node::groups::OFFSETS_TOPIC;
use synod_node::kv::KV_TOPIC;
use synod_node::limits::INTERNAL_SEGMENT_SIZE;
use synod_node::metadata::internal_topics::replication_factors;
use synod_node::metadata::{AdminError, AdminErrorKind};
use synod_node::transactions::TRANSACTIONS_TOPIC;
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

/// The store's log is not read, written, created, changed or deleted through Kafka's API: that
/// would go around the rules of its own port, and could make fencing tokens begin again.
pub(super) fn check_open(topic: &str) -> Result<(), ErrorCode> {
    if topic == KV_TOPIC { Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) } else { Ok(()) }
}

/// Whether Metadata for all topics names this one. librdkafka and kafkajs match a subscription
/// pattern against internal topics, too, and would be assigned a partition that they cannot fetch.
pub(super) fn is_listed(context: &Context, topic: &str) -> bool {
    check_open(topic).is_ok() || context.is_synod()
}

pub(crate) async fn create(context: &Context, name: &'static str) -> Result<(), AdminError> {
    let _creating = context.broker().internal_topics().lock().await;
    if context.image().topic(name).is_some() {
        return Ok(());
    }
    let (groups, transactions) = (&context.config().groups, &context.config().transactions);
    let (partitions, replicas, compression) = match name {
        TRANSACTIONS_TOPIC => {
            (transactions.state_partitions, transactions.state_replication_factor, "uncompressed")
        }
        KV_TOPIC => (1, groups.offsets_replication_factor, "uncompressed"),
        _ => {
            assert_eq!(name, OFFSETS_TOPIC, "there are three");
            (groups.offsets_partitions, groups.offsets_replication_factor, "producer")
        }
    };
    let is_grown = context.image().brokers().len() >= 3;
    let grown = replication_factors(context.config()).into_iter().find(|it| it.0 == name);
    let replicas = grown.filter(|_| is_grown).map_or(replicas, |(_, factor)| factor);
    let config = |name: &str, value: &str| (name.to_owned(), Some(value.to_owned()));
    let mut topic = NewTopic {
        partition_count: Some(i32::try_from(partitions).unwrap_or(i32::MAX)),
        replication_factor: i16::try_from(replicas).ok(),
        configs: vec![
            config("cleanup.policy", "compact"),
            config("compression.type", compression),
            config("segment.bytes", &INTERNAL_SEGMENT_SIZE.to_string()),
        ],
        ..NewTopic::with_defaults(random_topic_id()?, name)
    };
    if name == KV_TOPIC {
        // Each version leaves a tombstone, and only a replay that is in progress still needs it.
        topic.configs.push(config("delete.retention.ms", "3600000"));
        topic.configs.push(config("min.compaction.lag.ms", "0"));
    }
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
