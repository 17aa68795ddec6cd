//! The queue operations of OperateCluster.

use serde_json::{Value, json};
use synod_log::key::PartitionKey;
use synod_queues::queues::{Ack, Change, Update};
use synod_wire::jobs::{Command, JobError, Queue};
use synod_wire::{ErrorCode, RequestHeader};

use super::target::{CONSUME, DISCARD, INSPECT, PEEK, check_version, open, partitions};
use super::{expiry, leader, purge, scheduled};
use crate::api::deletion_log::Requester;
use crate::api::operations::{Request, Response};
use crate::broker::Broker;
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
    let broker = context.broker();
    match command {
        Command::PurgeQueue { queue } => {
            Ok(json!(purge::run(context, header, &queue, None).await?))
        }
        Command::PlanPurge { queue } => Ok(json!(purge::plan(context, &queue).await?)),
        Command::ApplyPurge { queue, ends } => {
            Ok(json!(purge::run(context, header, &queue, Some(&ends)).await?))
        }
        Command::FindScheduled { topic, id } => {
            Ok(json!(scheduled::find(context, &topic, id.into()).await?))
        }
        Command::ListScheduled { topic, selection } => {
            Ok(json!(scheduled::list(context, &topic, &selection).await?))
        }
        Command::ListUnfinished { queue, partition } => {
            let key = partition_of(context, &queue, partition, INSPECT)?;
            expiry::expire(broker, &queue.group, key).await?;
            let summary = leader::summary(broker, &queue.group, key).await?;
            Ok(json!(summary.unfinished()))
        }
        Command::DescribeJobs { queue, partition, offsets } => {
            let key = partition_of(context, &queue, partition, PEEK)?;
            expiry::expire(broker, &queue.group, key).await?;
            let summary = leader::summary(broker, &queue.group, key).await?;
            Ok(offsets.into_iter().map(|offset| json!(summary.progress(offset))).collect())
        }
        Command::CancelJob { queue, partition, offset } => {
            let key = partition_of(context, &queue, partition, DISCARD)?;
            check_version(context)?;
            let detail = format!("{}-{partition}, offset {offset}", queue.topic);
            let logged = Requester(context, header).begin("job removal", &queue.group).of(detail);
            let finished_count = update(broker, &queue, key, Change::Cancel(offset)).await?;
            logged.finish(ErrorCode::NONE);
            Ok((finished_count > 0).into())
        }
        Command::RunJob { queue, partition, offset } => {
            let key = partition_of(context, &queue, partition, CONSUME)?;
            check_version(context)?;
            update(broker, &queue, key, Change::MakeDue(offset)).await.map(|_| Value::Null)
        }
        Command::EndTimers { queue, partition } => {
            let key = partition_of(context, &queue, partition, DISCARD)?;
            check_version(context)?;
            update(broker, &queue, key, Change::EndTimers).await.map(|_| Value::Null)
        }
        Command::FinishJobs { queue, partition, offsets } => {
            let key = partition_of(context, &queue, partition, DISCARD)?;
            let detail = format!("{}-{partition}, offsets {offsets:?}", queue.topic);
            let logged = Requester(context, header).begin("job removal", &queue.group).of(detail);
            let finished_count = update(broker, &queue, key, Change::Finish(offsets)).await?;
            logged.finish(ErrorCode::NONE);
            Ok(finished_count.into())
        }
        Command::NoteJobError { queue, partition, offset, error } => {
            let key = partition_of(context, &queue, partition, CONSUME)?;
            Ok(update(broker, &queue, key, Change::NoteError { offset, error }).await?.into())
        }
        Command::AcknowledgeJobs { queue, partition, member, batches } => {
            let mut acks = Vec::new();
            for (first, last, kind) in batches {
                Ack::push_batch(&mut acks, first, last, &[kind]).map_err(leader::of_queue_error)?;
            }
            let key = partition_of(context, &queue, partition, CONSUME)?;
            let change = Change::Acknowledge { member: member.into(), acks, is_in_session: false };
            Ok(update(broker, &queue, key, change).await?.into())
        }
    }
}

/// Returns how many jobs the change has finished.
async fn update(
    broker: &Broker,
    queue: &Queue,
    key: PartitionKey,
    change: Change,
) -> Result<u64, JobError> {
    let update = Update { group: queue.group.as_str().into(), change };
    Ok(leader::update(broker, key, update).await?.finished_count)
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
