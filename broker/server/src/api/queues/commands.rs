//! The queue operations of OperateCluster.

use bytes::Bytes;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use synod_log::key::PartitionKey;
use synod_queues::queues::{Ack, Change, Update};
use synod_replica::calls::Trim;
use synod_wire::jobs::{Command, JobError, Purged, Queue};
use synod_wire::schedule::TARGET;
use synod_wire::{ErrorCode, RequestHeader};

use super::target::{CONSUME, DISCARD, INSPECT, SEND, open, partitions};
use super::{expiry, leader};
use crate::api::deletion_log::Requester;
use crate::api::operations::{Request, Response};
use crate::context::{Context, Rights};

pub(crate) async fn handle(request: Request<'_>) -> Response {
    respond(run(request.context, request.header, request.parse()?).await)
}

pub(crate) fn respond(result: Result<Value, JobError>) -> Response {
    match result {
        Ok(response) => Ok(response.to_string().into()),
        Err(error) => Err((error.code(), Some(error.to_string().into()))),
    }
}

async fn run(
    context: &Context,
    header: &RequestHeader,
    command: Command,
) -> Result<Value, JobError> {
    let (queue, partition, rights, change) = match command {
        Command::PurgeQueue { queue } => return Ok(json!(purge(context, header, &queue).await?)),
        Command::FindScheduled { topic, id } => {
            return Ok(json!(find(context, &topic, id.into()).await?));
        }
        Command::ListUnfinished { queue, partition } => {
            let key = partition_of(context, &queue, partition, INSPECT)?;
            expiry::expire(context.broker(), &queue.group, key).await?;
            return Ok(json!(
                leader::summary(context.broker(), &queue.group, key).await?.unfinished()
            ));
        }
        Command::FinishJobs { queue, partition, offsets } => {
            (queue, partition, DISCARD, Change::Finish(offsets))
        }
        Command::NoteJobError { queue, partition, offset, error } => {
            (queue, partition, CONSUME, Change::NoteError { offset, error })
        }
        Command::AcknowledgeJobs { queue, partition, member, batches } => {
            let (member, mut acks) = (member.into(), Vec::new());
            for (first, last, kind) in batches {
                Ack::push_batch(&mut acks, first, last, &[kind]).map_err(leader::of_queue_error)?;
            }
            (queue, partition, CONSUME, Change::Acknowledge { member, acks, is_in_session: false })
        }
    };
    let key = partition_of(context, &queue, partition, rights)?;
    let logged = match &change {
        Change::Finish(offsets) => {
            Some(format!("{}-{partition}, offsets {offsets:?}", queue.topic))
        }
        _ => None,
    };
    let logged =
        logged.map(|it| Requester(context, header).begin("job removal", &queue.group).of(it));
    let updated =
        leader::update(context.broker(), key, Update { group: queue.group.into(), change }).await?;
    logged.into_iter().for_each(|it| it.finish(ErrorCode::NONE));
    Ok(updated.finished_count.into())
}

fn partition_of(
    context: &Context,
    queue: &Queue,
    index: u32,
    rights: Rights,
) -> Result<PartitionKey, JobError> {
    let key = partitions(&*open(context, queue, rights)?).nth(index as usize);
    key.ok_or_else(|| JobError::Invalid(format!("topic {} has no partition {index}", queue.topic)))
}

/// Finishes all records for this group alone, and deletes the topic's delayed jobs unless they are
/// also those of another queue.
pub(crate) async fn purge(
    context: &Context,
    header: &RequestHeader,
    queue: &Queue,
) -> Result<Purged, JobError> {
    let (topic, broker) = (open(context, queue, DISCARD)?, context.broker());
    let image = context.image();
    let is_shared = image.queues_reading(&queue.topic).any(|it| it.name != queue.group);
    let delay_topic = image.delay_topic(&queue.topic).filter(|_| !is_shared).cloned();
    if let Some(protected) =
        delay_topic.iter().chain([&topic]).find(|it| it.has_record_protection())
    {
        let name = &protected.name;
        return Err(JobError::Invalid(format!(
            "the records of topic {name} are protected; first run `synod topic alter {name} \
             --unset record.protection`"
        )));
    }
    let logged =
        Requester(context, header).begin("queue purge", &queue.group).of(queue.topic.clone());
    let mut purged = Purged::default();
    // These go first, or one could become due between the two steps.
    for key in delay_topic.iter().flat_map(|it| partitions(it)) {
        purged.delayed += leader::pending(broker, key, None).await?;
        let end = leader::offsets(broker, key).await?.end;
        leader::repeat(broker, key, || Trim(end), leader::ready).await?;
    }
    let finish = async |key| {
        let change = Change::Finish(0..leader::offsets(broker, key).await?.end);
        leader::update(broker, key, Update { group: queue.group.as_str().into(), change }).await
    };
    let updates = try_join_all(partitions(&topic).map(finish)).await?;
    purged.jobs = updates.iter().map(|it| it.finished_count).sum();
    logged.finish(ErrorCode::NONE);
    Ok(purged)
}

/// The partitions in which a schedule id is pending.
async fn find(context: &Context, topic: &str, id: Bytes) -> Result<Vec<u32>, JobError> {
    let found = open(context, &Queue::named(topic), SEND)?;
    if found.configs.get(TARGET).is_none_or(String::is_empty) {
        return Err(JobError::Invalid(format!("topic {topic} has no {TARGET}")));
    }
    let count = |key| leader::pending(context.broker(), key, Some(id.clone()));
    let counts = try_join_all(partitions(&found).map(count)).await?;
    Ok((0..).zip(counts).filter(|(_, count)| *count > 0).map(|(index, _)| index).collect())
}
