//! DeleteRecords (21): deletes the records of a partition before a given offset.

use std::time::Duration;

use synod_cluster::metadata::is_internal;
use synod_replica::partition::DeletionError;
use synod_replica::shard::ShardRequest;
use synod_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest,
    DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use synod_wire::{ErrorCode, RequestHeader};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::lookup::Lookup;
use super::produce::{MIN_TIMEOUT, wire_offset};
use crate::api::deletion_log::{Deletion, Requester};
use crate::api::error_codes::of_deletion_error;
use crate::api::once::each_once;
use crate::api::security::topic_rights::TopicRights;
use crate::context::Context;
use crate::handles::response::answer;

/// Offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// How long a request may wait for a backup to upload its records, and how often it checks that.
/// Kafka Streams deletes records every 30 s, and would otherwise make most backups partial.
const MAX_BACKUP_WAIT: Duration = Duration::from_secs(10);
const BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One partition's deletion in flight.
struct Deleted<'a> {
    old_start: u64,
    new_start: oneshot::Receiver<Result<u64, DeletionError>>,
    logged: Deletion<'a>,
}

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout.max(MIN_TIMEOUT);
    let backup_deadline = Instant::now() + MAX_BACKUP_WAIT.min(timeout / 2);
    let lookup = Lookup::new(context);
    let rights = TopicRights::new(context, request.topics.iter().map(|topic| &topic.name));
    let asked = request.topics.into_iter().flat_map(|topic| {
        let name = topic.name;
        topic.partitions.into_iter().map(move |partition| (name.clone(), partition))
    });
    let asked = each_once(asked.collect(), |(name, it)| (name.clone(), it.partition_index));
    let mut begun = Vec::with_capacity(asked.len());
    for (name, partition) in asked {
        let deleted = match rights.check(&name, partition.partition_index) {
            Ok(()) => {
                begin(Requester(context, header), &lookup, &name, &partition, backup_deadline).await
            }
            Err(code) => Err(code),
        };
        begun.push((name, partition.partition_index, deleted));
    }
    let mut topics: Vec<DeleteRecordsTopicResult> = Vec::new();
    for (name, partition_index, deleted) in begun {
        let (low_watermark, error_code) = match finish(deleted, deadline).await {
            Ok(start) => (wire_offset(start), ErrorCode::NONE),
            Err(code) => (-1, code),
        };
        let result = DeleteRecordsPartitionResult { partition_index, low_watermark, error_code };
        match topics.last_mut() {
            Some(topic) if topic.name == name => topic.partitions.push(result),
            _ => topics.push(DeleteRecordsTopicResult { name, partitions: vec![result] }),
        }
    }
    DeleteRecordsResponse { topics, ..Default::default() }
}

/// Hands one partition's deletion to its shard.
async fn begin<'a>(
    requester @ Requester(context, _): Requester<'a>,
    lookup: &Lookup<'_>,
    topic: &str,
    partition: &DeleteRecordsPartition,
    backup_deadline: Instant,
) -> Result<Deleted<'a>, ErrorCode> {
    let led = lookup.led(topic, partition.partition_index, -1).await;
    if is_internal(topic) && !matches!(led, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    let (view, _) = led?;
    let is_protected = context.image().topic(topic).is_some_and(|it| it.has_record_protection());
    if is_protected || !view.config().delete || view.config().mirror.is_some() {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    let before = match partition.offset {
        HIGH_WATERMARK => None,
        offset => Some(u64::try_from(offset).map_err(|_| ErrorCode::OFFSET_OUT_OF_RANGE)?),
    };
    let (old_start, end) = (view.start(), before.unwrap_or(view.high_watermark()));
    let is_unsaved =
        || view.backup_floor() < end && context.image().catalog().is_backup_advancing();
    while is_unsaved() && Instant::now() < backup_deadline {
        sleep(BACKUP_POLL_INTERVAL).await;
    }
    let detail = format!("partition {}, offsets {old_start}..{end}", partition.partition_index);
    let logged = requester.begin("record deletion", topic).of(detail);
    let (reply, new_start) = answer();
    let request = ShardRequest::Delete { key: view.key(), before: Some(end), reply };
    match context.broker().shard(view.shard()).send(request).await {
        true => Ok(Deleted { old_start, new_start, logged }),
        false => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}

async fn finish(
    deleted: Result<Deleted<'_>, ErrorCode>,
    deadline: Instant,
) -> Result<u64, ErrorCode> {
    let Deleted { old_start, new_start, logged } = deleted?;
    let outcome = match timeout_at(deadline, new_start).await {
        Ok(Ok(outcome)) => outcome.map_err(of_deletion_error),
        Ok(Err(_)) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        // It may still come to pass.
        Err(_) => Err(ErrorCode::REQUEST_TIMED_OUT),
    };
    match outcome {
        Ok(start) if start == old_start => logged.discard(),
        _ => logged.finish(outcome.err().unwrap_or_default()),
    }
    outcome
}
