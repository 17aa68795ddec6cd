//! CreateTopics.

use std::collections::BTreeMap;

use synod_cluster::controller::PARTITIONS_PER_REQUEST;
use synod_cluster::controller::request::{CreateTopics, CreatedTopic, NewTopic};
use synod_cluster::kafka_config::ConfigView;
use synod_cluster::kafka_config::topic_config_table::TOPIC_KEYS;
use synod_cluster::limits::TOPICS_PER_CHANGE;
use synod_cluster::metadata::AdminError;
use synod_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse,
};
use synod_wire::schedule::TARGET;
use synod_wire::security::{Operation, ResourceType};
use synod_wire::{ErrorCode, RequestHeader, Str, Uuid};

use super::mutations;
use super::mutations::{in_parts, sift};
use crate::api::configs::config_entries::source_code;
use crate::api::configs::copy_permissions::{SCHEDULE_NEEDS, check_schedule};
use crate::api::error_codes::of_admin_error;
use crate::api::timeout::within;
use crate::context::Context;
use crate::random::random_topic_id;

/// What whoever creates a topic with two replicas should know.
const TWO_REPLICAS: &str = "With replication factor 2, while one replica is down, records are \
    stored on one disk only, or rejected if min.insync.replicas is 2. With 3 they are always \
    stored on two.";

/// First version whose clients know `THROTTLING_QUOTA_EXCEEDED`.
const QUOTA_FROM: i16 = 6;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let timeout_ms = request.timeout_ms;
    let (asked, duplicates) = once_each(request.topics);
    let judge = mutations::judge(context, header.api_version >= QUOTA_FROM);
    let (asked, denied) = sift(asked, |topic| {
        judge(&topic.name)?;
        schedule_targets(topic).try_for_each(|it| check_schedule(context, &topic.name, it))
    });
    let is_made =
        |it: &&CreatableTopic| !request.validate_only && context.image().topic(&it.name).is_none();
    mutations::charge(context, asked.iter().filter(is_made).map(|it| partition_count(context, it)));
    let names: Vec<Str> = asked.iter().map(|topic| topic.name.clone()).collect();
    let work = create(context, asked, request.validate_only);
    let outcomes = within(timeout_ms, work).await;
    let image = context.image();
    let view = context.config_view(&image);
    let outcomes = outcomes.unwrap_or_else(|error| vec![Err(error); names.len()]);
    let result_of = |name: Str, outcome: Result<CreatedTopic, _>| match outcome {
        Ok(topic) if context.may_also(Operation::DescribeConfigs, ResourceType::Topic, &name) => {
            created(name, &topic, &view)
        }
        Ok(topic) => CreatableTopicResult {
            topic_id: Uuid(topic.id.bytes()),
            topic_config_error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            ..result(name, ErrorCode::NONE, None)
        },
        Err(error) => refused(name, &error),
    };
    let mut topics = Vec::with_capacity(names.len());
    for (name, outcome) in names.into_iter().zip(outcomes) {
        topics.push(result_of(name, outcome));
        // A result lists all configs of its topic, and a shard shares this thread.
        if topics.len().is_multiple_of(TOPICS_PER_CHANGE) {
            tokio::task::yield_now().await;
        }
    }
    let denied = denied.into_iter().map(|(topic, code)| {
        let message = schedule_targets(&topic).next().map(|_| SCHEDULE_NEEDS.into());
        result(topic.name, code, message.filter(|_| code == ErrorCode::TOPIC_AUTHORIZATION_FAILED))
    });
    let duplicates = duplicates.into_iter().map(|name| {
        let error_message = Some(Str::from_static("Duplicate topic name."));
        result(name, ErrorCode::INVALID_REQUEST, error_message)
    });
    topics.extend(duplicates.chain(denied));
    CreateTopicsResponse { topics, ..CreateTopicsResponse::default() }
}

/// The values given for `schedule.target`.
fn schedule_targets(topic: &CreatableTopic) -> impl Iterator<Item = &str> {
    let values = topic.configs.iter().filter(|config| config.name == TARGET);
    values.filter_map(|config| Some(config.value.as_deref()?.trim())).filter(|it| !it.is_empty())
}

fn partition_count(context: &Context, topic: &CreatableTopic) -> usize {
    match topic.assignments.len() {
        0 => topic.num_partitions.try_into().unwrap_or(context.config().num_partitions as usize),
        count => count,
    }
}

/// The topics that are named once, and the names that are not.
fn once_each(topics: Vec<CreatableTopic>) -> (Vec<CreatableTopic>, Vec<Str>) {
    let mut counts = BTreeMap::<Str, usize>::new();
    for topic in &topics {
        *counts.entry(topic.name.clone()).or_default() += 1;
    }
    let once = topics.into_iter().filter(|topic| counts.get(&topic.name) == Some(&1)).collect();
    let repeated = counts.iter().filter(|(_, count)| **count > 1);
    (once, repeated.map(|(name, _)| name.clone()).collect())
}

async fn create(
    context: &Context,
    topics: Vec<CreatableTopic>,
    validate_only: bool,
) -> Result<Vec<Result<CreatedTopic, AdminError>>, AdminError> {
    let total = topics.iter().map(|it| partition_count(context, it)).fold(0, usize::saturating_add);
    let topics = topics.into_iter().map(new_topic).collect::<Result<_, _>>()?;
    let ask = |topics| context.controller().create_topics(CreateTopics { topics, validate_only });
    // In these cases a topic's outcome depends on all topics before it.
    if validate_only || total > PARTITIONS_PER_REQUEST {
        return ask(topics).await;
    }
    Ok(in_parts(topics, ask).await)
}

fn new_topic(topic: CreatableTopic) -> Result<NewTopic, AdminError> {
    let assignments =
        topic.assignments.into_iter().map(|one| (one.partition_index, one.broker_ids));
    let configs = topic
        .configs
        .into_iter()
        .map(|config| (config.name.to_string(), config.value.map(|value| value.to_string())));
    Ok(NewTopic {
        id: random_topic_id()?,
        name: topic.name.to_string(),
        partition_count: Some(topic.num_partitions).filter(|count| *count != -1),
        replication_factor: Some(topic.replication_factor).filter(|factor| *factor != -1),
        assignments: assignments.collect(),
        configs: configs.collect(),
    })
}

fn created(name: Str, topic: &CreatedTopic, view: &ConfigView<'_>) -> CreatableTopicResult {
    let first = topic.partitions.first();
    let replicas = first.map_or(0, |partition| partition.replicas.len());
    // Told beside success: clients that look for errors go by the code.
    let warning = (replicas == 2).then(|| Str::from_static(TWO_REPLICAS));
    let configs = TOPIC_KEYS.iter().map(|key| {
        let effective = view.topic_setting(key, topic);
        CreatableTopicConfigs {
            name: Str::from_static(key.name),
            value: effective.value.map(Str::from),
            read_only: false,
            config_source: source_code(effective.source),
            is_sensitive: false,
        }
    });
    CreatableTopicResult {
        topic_id: Uuid(topic.id.bytes()),
        num_partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
        configs: Some(configs.collect()),
        ..result(name, ErrorCode::NONE, warning)
    }
}

fn refused(name: Str, error: &AdminError) -> CreatableTopicResult {
    result(name, of_admin_error(error), Some(error.message.as_str().into()))
}

/// A result that says nothing about the topic itself.
fn result(name: Str, error_code: ErrorCode, error_message: Option<Str>) -> CreatableTopicResult {
    CreatableTopicResult {
        name,
        error_code,
        error_message,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..CreatableTopicResult::default()
    }
}
