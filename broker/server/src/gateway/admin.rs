//! Describes and changes queues. Changes go through the handlers of Kafka's API, with their checks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use synod_node::kafka_config::ShareSettings;
use synod_node::metadata::{MetadataImage, TopicImage};
use synod_node::queues::{Change, Update};
use synod_wire::jobs::{JobError, JobFuture, Purged, Queue};
use synod_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use synod_wire::messages::delete_topics::DeleteTopicsRequest;
use synod_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use synod_wire::{ErrorCode, Request, Str, decode_response, encode_request};

use super::session::{Session, is_queue};
use crate::api::queues::leader::{self, unavailable};
use crate::api::queues::{commands, target};
use crate::api::{Answer, handle_local};
use crate::broker::Broker;
use crate::context::Context;

const TIMEOUT_MS: i32 = leader::TIMEOUT.as_millis() as i32;

/// Kafka's numbers for the resources that have configs.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;

/// Names and values. An empty value resets a config.
type Configs<'a> = &'a [(&'a str, String)];

/// The configs of a queue whose group and topic have the same name.
#[derive(Debug)]
pub struct QueueInfo {
    broker: Arc<Broker>,
    image: Arc<MetadataImage>,
    topic: Arc<TopicImage>,
}

/// Numbers of jobs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Those that a worker could receive.
    pub waiting: u64,
    /// Those that are locked, or in their backoff.
    pub hidden: u64,
    /// Those that are not due yet.
    pub delayed: u64,
}

impl QueueInfo {
    /// The name of its group and its topic.
    pub fn name(&self) -> &str {
        &self.topic.name
    }

    /// A config that the group sets itself.
    pub fn config(&self, name: &str) -> Option<&str> {
        self.image.group_configs(self.name()).get(name).map(String::as_str)
    }

    /// The group's configs in force.
    pub fn settings(&self) -> ShareSettings {
        ShareSettings::new(self.name(), &self.broker.config_view(&self.image))
    }

    /// The topic's retention time.
    pub fn retention(&self) -> Option<Duration> {
        self.broker.topic_config(&self.image, &self.topic).retention
    }
}

// The futures are boxed, so that they are compiled only here.
impl Session {
    /// Finds a queue, with Describe on its topic.
    pub fn queue<'a>(&'a self, queue: &'a Queue) -> JobFuture<'a, QueueInfo> {
        async { Ok(self.info(&self.open(queue, target::FIND).await?)) }.boxed_local()
    }

    /// The queues whose topics the user may describe, ordered by name.
    pub fn queues(&self) -> Vec<QueueInfo> {
        let image = self.context.image();
        let queues = image.topics().filter(|it| is_queue(&image, &it.name));
        queues.filter(|it| self.context.may_describe(&it.name)).map(|it| self.info(it)).collect()
    }

    fn info(&self, topic: &Arc<TopicImage>) -> QueueInfo {
        QueueInfo {
            broker: self.shared.broker.clone(),
            image: self.context.image(),
            topic: topic.clone(),
        }
    }

    /// Counts the jobs by their stored state, so it needs no worker.
    pub fn counts<'a>(&'a self, queue: &'a Queue) -> JobFuture<'a, Counts> {
        Box::pin(async move {
            let (topic, broker) = (self.open(queue, target::INSPECT).await?, &self.shared.broker);
            let mut counts = Counts::default();
            let delays = target::delays(&broker.image(), &queue.topic);
            for key in delays.iter().flat_map(|it| target::partitions(it)) {
                counts.delayed += leader::pending(broker, key, None).await?;
            }
            let summaries =
                target::partitions(&topic).map(|it| leader::summary(broker, &queue.group, it));
            for summary in try_join_all(summaries).await? {
                counts.waiting += summary.waiting_count();
                counts.hidden += summary.hidden_count();
            }
            Ok(counts)
        })
    }

    /// Drops all jobs.
    pub fn purge<'a>(&'a self, queue: &'a Queue) -> JobFuture<'a, Purged> {
        commands::purge(&self.context, &self.header, queue).boxed_local()
    }

    /// Creates the topic unless it exists, and starts the group at its first record.
    pub fn create<'a>(
        &'a self,
        queue: &'a Queue,
        topic: Configs<'a>,
        group: Configs<'a>,
    ) -> JobFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error @ JobError::Invalid(_)) = target::open(&self.context, queue, &[]) {
                return Err(error);
            }
            self.alter(GROUP, &queue.group, group, true).await?;
            create_topic(&self.context, &queue.topic, topic).await?;
            let topic = target::open(&self.context, queue, &[]);
            let topic = topic.or(Err(unavailable("the queue's topic is being created")))?;
            for key in target::partitions(&topic) {
                let start =
                    Update { group: queue.group.as_str().into(), change: Change::Finish(0..0) };
                leader::update(&self.shared.broker, key, start).await?;
            }
            self.alter(GROUP, &queue.group, group, false).await
        })
    }

    /// Changes configs of the topic and of the group.
    pub fn configure<'a>(
        &'a self,
        queue: &'a Queue,
        topic: Configs<'a>,
        group: Configs<'a>,
    ) -> JobFuture<'a, ()> {
        Box::pin(async move {
            self.alter(TOPIC, &queue.topic, topic, true).await?;
            self.alter(GROUP, &queue.group, group, false).await?;
            self.alter(TOPIC, &queue.topic, topic, false).await
        })
    }

    /// Deletes the queue's topics and the group's configs.
    pub fn delete<'a>(&'a self, queue: &'a Queue) -> JobFuture<'a, ()> {
        Box::pin(async move {
            let image = self.context.image();
            let configs = image.group_configs(&queue.group).keys();
            let resets: Vec<_> = configs.map(|name| (name.as_str(), String::new())).collect();
            self.alter(GROUP, &queue.group, &resets, true).await?;
            delete_topic(&self.context, &queue.topic).await?;
            if let Some(delays) = target::delays(&image, &queue.topic) {
                delete_topic(&self.unchecked(), &delays.name).await?;
            }
            self.alter(GROUP, &queue.group, &resets, false).await
        })
    }

    /// The user without ACLs, for the topic of delayed jobs. It is a part of the queue.
    pub(super) fn unchecked(&self) -> Context {
        let broker = &self.shared.broker;
        let context =
            Context::new(broker.clone(), None, broker.kafka_address(), self.context.peer());
        context.note_user(self.context.user());
        context
    }

    async fn alter(
        &self,
        resource_type: i8,
        name: &str,
        configs: Configs<'_>,
        validate_only: bool,
    ) -> Result<(), JobError> {
        if configs.is_empty() {
            return Ok(());
        }
        let configs = configs.iter().map(|(name, value)| AlterableConfig {
            name: (*name).into(),
            config_operation: value.is_empty().into(),
            value: Some(value.as_str().into()),
        });
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: configs.collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only };
        let results = handle(&self.context, 1, &request).await?.responses;
        results.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
    }
}

/// Creates a topic with one partition, unless it exists.
pub(super) async fn create_topic(
    context: &Context,
    name: &str,
    configs: Configs<'_>,
) -> Result<(), JobError> {
    let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some(value.as_str().into()),
    });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: -1,
        configs: configs.collect(),
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let mut results = handle(context, 7, &request).await?.topics;
    results.retain(|it| it.error_code != ErrorCode::TOPIC_ALREADY_EXISTS);
    results.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
}

async fn delete_topic(context: &Context, name: &str) -> Result<(), JobError> {
    let request = DeleteTopicsRequest {
        topic_names: vec![name.into()],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let results = handle(context, 5, &request).await?.responses;
    results.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
}

async fn handle<R: Request>(
    context: &Context,
    version: i16,
    request: &R,
) -> Result<R::Response, JobError> {
    let frame = encode_request(0, Some(&Str::from_static("sqs")), version, request);
    let frame = frame.map_err(|error| JobError::Invalid(error.to_string()))?;
    let body = match handle_local(context, frame.to_body()).await.map_err(unavailable)? {
        Answer::Frame(frame) => frame.to_body(),
        Answer::Nothing => Bytes::new(),
    };
    Ok(decode_response::<R>(body, version).map_err(unavailable)?.1)
}

fn check(code: ErrorCode, message: Option<Str>) -> Result<(), JobError> {
    let message = message.map_or(code.message().into(), String::from);
    match code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => Err(JobError::Denied(code)),
        code if code.is_retriable() => Err(JobError::Unavailable(message)),
        _ => Err(JobError::Invalid(message)),
    }
}
