//! Sends jobs: checks each, and chooses its topic and partition.

use std::sync::Arc;

use synod_log::key::PartitionKey;
use synod_node::kafka_config::TopicConfig;
use synod_node::metadata::TopicImage;
use synod_node::partition::ScheduleHeaders;
use synod_node::security::QuotaKey;
use synod_wire::batch::HEADER_SIZE;
use synod_wire::jobs::{DEDUPLICATION_ID, Each, JobError, NewJob, Queue, Sent, delay_topic};
use synod_wire::schedule::{DELAY, TARGET};
use synod_wire::{Str, partition_for_key};
use tokio::sync::oneshot;

use super::admin::create_topic;
use super::appender::record_of;
use super::ids::{JOB_ID, id_at, random, uuid};
use super::session::Session;
use crate::api::queues::leader::unavailable;
use crate::api::queues::target::{SEND, delays, partitions};
use crate::clock::unix_time_ms;

impl Session {
    pub(super) async fn send_jobs(
        &self,
        queue: &Queue,
        jobs: Vec<NewJob>,
    ) -> Result<Each<Sent>, JobError> {
        let (topic, broker) = (self.open(queue, SEND).await?, &self.shared.broker);
        self.wait_for_quota(QuotaKey::ProducerByteRate).await?;
        let delays = match jobs.iter().any(|job| job.delay_ms > 0) {
            true => Box::pin(self.delay_topic(&queue.topic)).await?,
            false => topic.clone(),
        };
        let config = match broker.directory().partition(topic.id, 0) {
            Some(view) => Arc::clone(&view.config()),
            None => Arc::new(broker.topic_config(&broker.image(), &topic)),
        };
        let (mut accepted, mut pending) = (Vec::new(), Vec::new());
        for mut job in jobs {
            pending.push(prepare(&mut job, &config).map(|id| {
                self.context.charge(QuotaKey::ProducerByteRate, record_of(&job, 0).max_size());
                let key = self.partition(if job.delay_ms > 0 { &delays } else { &topic }, &job);
                let (done, offset) = oneshot::channel();
                accepted.push((key, job, done));
                (id, key, offset)
            }));
        }
        self.shared.appender.append(accepted);
        let mut results = Vec::with_capacity(pending.len());
        for pending in pending {
            let sent = async {
                let (id, key, offset) = pending?;
                let offset = offset.await.map_err(unavailable)??;
                Ok(Sent { id: id.unwrap_or_else(|| id_at(key, offset)), offset })
            };
            results.push(sent.await);
        }
        Ok(results)
    }

    /// By the key as Kafka's Java producer does, or else one that has a leader.
    fn partition(&self, topic: &TopicImage, job: &NewJob) -> PartitionKey {
        let count = topic.partitions.len() as u32;
        let key = job.key.as_deref().or(job.deduplication_id.as_ref().map(String::as_bytes));
        if let Some(key) = key {
            return topic.id.partition(partition_for_key(key, count));
        }
        let first = partition_for_key(&self.context.number().to_be_bytes(), count);
        let mut rotated = partitions(topic).skip(first as usize).chain(partitions(topic));
        rotated.find(|key| self.has_leader(*key)).unwrap_or(topic.id.partition(first))
    }

    /// The topic for a queue's delayed jobs. It is created at its first use.
    async fn delay_topic(&self, topic: &str) -> Result<Arc<TopicImage>, JobError> {
        let (broker, name) = (&self.shared.broker, delay_topic(topic));
        if broker.image().topic(&name).is_none() {
            create_topic(&self.unchecked(), &name, &[(TARGET, topic.into())]).await?;
        }
        let image = broker.image();
        delays(&image, topic).ok_or_else(|| match image.topic(&name) {
            Some(_) => {
                JobError::Invalid(format!("delays need {TARGET}={topic} on the topic {name}"))
            }
            None => unavailable(format!("the topic {name} is being created")),
        })
    }
}

/// Adds the headers, and makes the checks that a batch of many clients' jobs is spared. Returns the
/// job's id if that does not follow from its position.
fn prepare(job: &mut NewJob, config: &TopicConfig) -> Result<Option<String>, JobError> {
    let id = if job.delay_ms > 0 { Some(uuid(random()?)) } else { None };
    let delay = id.is_some().then(|| format!("{}ms", job.delay_ms));
    for (name, value) in [(DEDUPLICATION_ID, &job.deduplication_id), (JOB_ID, &id), (DELAY, &delay)]
    {
        job.headers.extend(value.clone().map(|it| (Str::from_static(name), Some(it.into()))));
    }
    let mut schedule = ScheduleHeaders::default();
    job.headers.iter().for_each(|(name, value)| schedule.add(name, value.as_deref()));
    schedule.check(unix_time_ms()).map_err(JobError::Invalid)?;
    let (size, limit) = (HEADER_SIZE + record_of(job, 0).max_size(), config.max_batch_size);
    if size > limit as usize {
        let message = format!("the job takes {size} bytes, more than max.message.bytes = {limit}");
        return Err(JobError::Invalid(message));
    }
    if config.compact && job.key.is_none() {
        return Err(JobError::Invalid(
            "the queue's topic is compacted, so a job needs a key".into(),
        ));
    }
    Ok(id)
}
