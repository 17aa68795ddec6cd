//! Describes and changes queues, as the command line's requests do.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use synod_cluster::kafka_config::{SchemaValidation, ShareSettings};
use synod_cluster::metadata::queue::QueueImage;
use synod_cluster::metadata::{MetadataImage, TopicImage};
use synod_queues::queues::FindTime;
use synod_wire::jobs::{JobError, JobFuture, Purged, Queue};
use synod_wire::queues::QueueChange;

use super::session::Session;
use crate::api::queues::deletion::{self, Deleter};
use crate::api::queues::{definitions, expiry, leader, purge, target};
use crate::broker::Broker;
use crate::clock::unix_time_ms;

/// A queue, and the topic that a request which names none means.
#[derive(Debug)]
pub struct QueueInfo {
    /// Its record in the metadata, or the one that an earlier release's configs imply.
    pub definition: Arc<QueueImage>,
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
    /// Also the id of its share group.
    pub fn name(&self) -> &str {
        &self.definition.name
    }

    /// The topic of its jobs.
    pub fn topic(&self) -> &str {
        &self.topic.name
    }

    /// The group's configs in force.
    pub fn settings(&self) -> ShareSettings {
        ShareSettings::new(self.name(), &self.broker.config_view(&self.image))
    }

    /// Whether the topic takes only records with a schema.
    pub fn requires_schemas(&self) -> bool {
        SchemaValidation::of(&self.topic.configs).is_some_and(|rules| rules.rejects)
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
        Box::pin(async {
            let (definition, topic) = self.find(queue, target::FIND).await?;
            Ok(QueueInfo {
                definition,
                broker: self.shared.broker.clone(),
                image: self.context.image(),
                topic,
            })
        })
    }

    /// The queues that [`Session::queue`] finds, ordered by name.
    pub fn queues(&self) -> Vec<Arc<QueueImage>> {
        let image = self.context.image();
        let implied = image.topics().filter(|topic| image.queue(&topic.name).is_none());
        let mut all = Vec::from_iter(implied.filter_map(|topic| image.find_queue(&topic.name)));
        all.extend(image.queues().cloned());
        all.retain(|queue| {
            let only = queue.topics.first().filter(|_| queue.topics.len() == 1);
            let topic = image.topic(only.unwrap_or(&queue.name));
            topic.is_some_and(|topic| self.context.may_describe(&topic.name))
        });
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Counts the jobs by their stored state, so it needs no worker.
    pub fn counts<'a>(&'a self, queue: &'a Queue) -> JobFuture<'a, Counts> {
        Box::pin(async move {
            let (_, topic) = self.find(queue, target::INSPECT).await?;
            let broker = &self.shared.broker;
            let image = self.context.image();
            let mut counts = Counts::default();
            for key in image
                .delay_topic(&topic.name)
                .into_iter()
                .flat_map(|delays| target::partitions(delays))
            {
                counts.delayed += leader::pending(broker, key, None).await?;
            }
            let min_age_ms =
                ShareSettings::new(&queue.group, &broker.config_view(&image)).min_age_ms;
            let count = async |key| {
                expiry::expire(broker, &queue.group, key).await?;
                let summary = leader::summary(broker, &queue.group, key).await?;
                let mut young_count = 0;
                if min_age_ms > 0 {
                    let due_ms = unix_time_ms().saturating_sub_unsigned(min_age_ms);
                    let start = leader::repeat(broker, key, || FindTime(due_ms), leader::ready);
                    young_count = summary.undelivered_count(start.await?);
                }
                Ok::<_, JobError>((summary, young_count))
            };
            for (summary, young_count) in
                try_join_all(target::partitions(&topic).map(count)).await?
            {
                counts.waiting += summary.waiting_count() - young_count;
                counts.hidden += summary.hidden_count();
                counts.delayed += young_count;
            }
            Ok(counts)
        })
    }

    /// Drops all jobs.
    pub fn purge<'a>(&'a self, queue: &'a Queue) -> JobFuture<'a, Purged> {
        Box::pin(async move {
            let topic = self.open(queue, target::DISCARD).await?.name.to_string();
            let queue = Queue { group: queue.group.clone(), topic };
            purge::run(&self.context, &self.header, &queue, None).await
        })
    }

    /// Creates or changes a queue.
    pub fn change(&self, change: QueueChange) -> JobFuture<'_, ()> {
        definitions::change(&self.context, &self.header, change)
            .map(|result| result.map(drop))
            .boxed_local()
    }

    /// Deletes a queue, and the topics that were created for its jobs.
    pub fn delete<'a>(&'a self, name: &'a str) -> JobFuture<'a, ()> {
        deletion::delete(&self.context, &self.header, name, Deleter::Sqs)
            .map(|result| result.map(drop))
            .boxed_local()
    }
}
