//! Sends jobs: checks each, and chooses its topic and partition.

use std::sync::Arc;

use synod_cluster::controller::queues::QueueRequest;
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::TopicImage;
use synod_cluster::security::QuotaKey;
use synod_log::key::PartitionKey;
use synod_replica::partition::ScheduleHeaders;
use synod_wire::batch::{Batch, BatchBuilder, Compression, HEADER_SIZE, ProducerStamp};
use synod_wire::job_id::{self, JobId};
use synod_wire::jobs::{
    ADDRESS, DEDUPLICATION_ID, Each, JobError, NewJob, Queue, Sent, delay_topic,
};
use synod_wire::schedule::{DELAY, TARGET};
use synod_wire::{ErrorCode, Str, partition_for_key};
use tokio::sync::oneshot;

use super::appender::record_of;
use super::ids::{id_at, random};
use super::schemas;
use super::session::Session;
use crate::api::configs::copy_permissions::check_targets;
use crate::api::queues::definitions::submit;
use crate::api::queues::leader::unavailable;
use crate::api::queues::target::{SEND, partitions};
use crate::api::registry::validation;
use crate::clock::unix_time_ms;
use crate::random::random_topic_id;

impl Session {
    pub(super) async fn send_jobs(
        &self,
        queue: &Queue,
        jobs: Vec<NewJob>,
    ) -> Result<Each<Sent>, JobError> {
        let topic = self.open(queue, SEND).await?;
        check_targets(&self.context, &topic.name).map_err(|code| self.context.denied(code))?;
        let broker = &self.shared.broker;
        self.wait_for_quota(QuotaKey::ProducerByteRate).await?;
        let queue = &Queue { group: queue.group.clone(), topic: topic.name.to_string() };
        let delays = if jobs.iter().any(is_scheduled) {
            Box::pin(self.delay_topic(&topic.name)).await?
        } else {
            topic.clone()
        };
        let config = match broker.directory().partition(topic.id, 0) {
            Some(view) => Arc::clone(&view.config()),
            None => Arc::new(broker.topic_config(&broker.image(), &topic)),
        };
        let mut accepted = Vec::new();
        let mut pending = Vec::new();
        for mut job in jobs {
            let id = match self
                .check_schemas(&topic, &config, &mut job)
                .await
                .and_then(|()| prepare(&mut job, queue, &config))
            {
                Ok(id) => id,
                Err(error) => {
                    pending.push(Err(error));
                    continue;
                }
            };
            self.context.charge(QuotaKey::ProducerByteRate, record_of(&job, 0).max_size());
            let key = self.partition(if is_scheduled(&job) { &delays } else { &topic }, &job);
            let (done, offset) = oneshot::channel();
            accepted.push((key, job, done));
            pending.push(Ok((id, key, offset)));
        }
        self.shared.appender.append(accepted);
        let mut results = Vec::with_capacity(pending.len());
        for pending in pending {
            let sent = async {
                let (id, key, offset) = pending?;
                let offset = offset.await.map_err(unavailable)??;
                Ok(Sent { id: id.unwrap_or_else(|| id_at(key, offset)).to_string(), offset })
            };
            results.push(sent.await);
        }
        Ok(results)
    }

    /// Each job is encoded and checked alone, so that it fails alone.
    async fn check_schemas(
        &self,
        topic: &TopicImage,
        config: &TopicConfig,
        job: &mut NewJob,
    ) -> Result<(), JobError> {
        if config.schema_validation.is_none() && config.schedule_target.is_none() {
            return Ok(());
        }
        if let Some(rules) = config.schema_validation {
            Box::pin(schemas::encode(&self.shared.codec, (&topic.name, rules), job)).await?;
        }
        let mut builder = BatchBuilder::new();
        let records = builder.append(&record_of(job, 0)).and_then(|_| {
            let mut bytes = builder.build(Compression::None, ProducerStamp::NONE)?;
            Batch::split_from(&mut bytes)?.records(usize::MAX)
        });
        let records = records.map_err(|error| JobError::Invalid(error.to_string()))?;
        let metrics = self.shared.broker.metrics().topics().topic(topic);
        let checked = validation::check(&self.context, (&topic.name, config, &metrics), &records);
        Box::pin(checked).await.map_err(|refusal| match refusal.records.first() {
            Some((_, reason)) => JobError::Invalid(format!("schema validation failed: {reason}")),
            None => unavailable(refusal.message.unwrap_or_default()),
        })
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
        let broker = &self.shared.broker;
        let name = delay_topic(topic);
        if broker.image().topic(&name).is_none() {
            let id = random_topic_id().map_err(unavailable)?;
            match submit(broker, QueueRequest::AddDelays { topic: topic.into(), id }).await {
                Err(JobError::Rejected(ErrorCode::TOPIC_ALREADY_EXISTS, _)) => {}
                result => result?,
            }
            self.context.carried_out().await;
        }
        let image = broker.image();
        image.delay_topic(topic).cloned().ok_or_else(|| match image.topic(&name) {
            Some(_) => {
                JobError::Invalid(format!("delays need {TARGET}={topic} on the topic {name}"))
            }
            None => unavailable(format!("the topic {name} is being created")),
        })
    }
}

fn schedule_headers(job: &NewJob) -> ScheduleHeaders<'_> {
    let mut schedule = ScheduleHeaders::default();
    job.headers.iter().for_each(|(name, value)| schedule.add(name, value.as_deref()));
    schedule
}

/// Whether the job goes to the topic for delayed jobs.
fn is_scheduled(job: &NewJob) -> bool {
    job.delay_ms > 0 || !schedule_headers(job).is_empty()
}

/// Adds the headers, and makes the checks that a batch of many clients' jobs is spared. Returns the
/// job's id if that does not follow from its position.
fn prepare(
    job: &mut NewJob,
    queue: &Queue,
    config: &TopicConfig,
) -> Result<Option<JobId>, JobError> {
    let id = is_scheduled(job).then(random).transpose()?.map(JobId::new);
    job.headers.retain(|(name, _)| *name != ADDRESS);
    let mut add_header =
        |name, value: String| job.headers.push((Str::from_static(name), Some(value.into())));
    add_header(ADDRESS, queue.address());
    if let Some(id) = &job.deduplication_id {
        add_header(DEDUPLICATION_ID, scoped_id(queue, id));
    }
    if let Some(id) = &id {
        add_header(job_id::HEADER, id.to_string());
    }
    if job.delay_ms > 0 {
        add_header(DELAY, format!("{}ms", job.delay_ms));
    }
    schedule_headers(job).check(unix_time_ms()).map_err(JobError::Invalid)?;
    let size = HEADER_SIZE + record_of(job, 0).max_size();
    let limit = config.max_batch_size;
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

/// Another queue of the topic may get a job with the same deduplication id.
fn scoped_id(queue: &Queue, id: &str) -> String {
    if queue.group == queue.topic { id.into() } else { format!("{} {id}", queue.address()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_of_one_topic_do_not_share_deduplication_ids() {
        let id_in = |group: &str| scoped_id(&Queue { group: group.into(), topic: "t".into() }, "7");
        assert_eq!(id_in("t"), "7");
        assert_ne!(id_in("a"), id_in("t"));
        assert_ne!(id_in("a"), id_in("b"));
    }

    #[test]
    fn job_with_a_delay_or_a_scheduling_header_is_scheduled() {
        for (delay_ms, header, expected) in
            [(0, "trace", false), (1, "trace", true), (0, DELAY, true)]
        {
            let headers = vec![(Str::from_static(header), Some("1s".into()))];
            let job = NewJob { key: None, value: None, headers, delay_ms, deduplication_id: None };
            assert_eq!(is_scheduled(&job), expected, "{delay_ms} {header}");
        }
    }
}
