//! ListOffsets (2): finds offsets by time, and the ends of logs.

use std::collections::HashMap;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use synod_node::partition::{LogReader, PartitionView, Seek};
use synod_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader, Str, batch};

use super::fetch::is_isolated;
use super::lookup::Lookup;
use super::produce::wire_offset;
use crate::api::error_codes::of_log_error;
use crate::context::Context;

/// Timestamp that asks for the end of what is decided.
const LATEST: i64 = -1;
/// Timestamp that asks for the start of the log.
const EARLIEST: i64 = -2;
/// Timestamp that asks for the record with the greatest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;

/// Timestamps that request the first offset on the disk, the last one in the object store, and the
/// first one that is still to be uploaded.
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// First versions that know the younger ones of these timestamps.
const MAX_TIMESTAMP_FROM: i16 = 7;
const EARLIEST_LOCAL_FROM: i16 = 8;
const LATEST_TIERED_FROM: i16 = 9;
const EARLIEST_PENDING_UPLOAD_FROM: i16 = 11;

/// Largest decompressed size of a batch that is searched, in bytes.
const DECOMPRESSED_SIZE: usize = 256 << 20;

/// How long a search waits for the object store, and how often it checks.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(25);
const REMOTE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A record's offset and timestamp.
type Found = Option<(i64, i64)>;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let lookup = Lookup::new(context);
    let mut counts: HashMap<(&Str, i32), usize> = HashMap::new();
    for topic in &request.topics {
        for asked in &topic.partitions {
            *counts.entry((&topic.name, asked.partition_index)).or_default() += 1;
        }
    }
    let is_isolated = is_isolated(request.isolation_level);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let allowed = context.check(Topic, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            // A partition that is named twice gets one answer, and not to either question.
            let answer = match counts.remove(&(&topic.name, asked.partition_index)) {
                Some(1) => {
                    answer(
                        &lookup,
                        allowed.map(|()| &*topic.name),
                        asked,
                        (header.api_version, is_isolated),
                    )
                    .await
                }
                Some(_) => Err(ErrorCode::INVALID_REQUEST),
                None => continue,
            };
            partitions.push(answer.unwrap_or_else(|error_code| ListOffsetsPartitionResponse {
                partition_index: asked.partition_index,
                error_code,
                ..Default::default()
            }));
        }
        if partitions.is_empty() && !topic.partitions.is_empty() {
            continue;
        }
        let name = topic.name.clone();
        topics.push(ListOffsetsTopicResponse { name, partitions });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

async fn answer(
    lookup: &Lookup<'_>,
    topic: Result<&str, ErrorCode>,
    asked: &ListOffsetsPartition,
    (version, is_isolated): (i16, Result<bool, ErrorCode>),
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let (view, round) =
        lookup.led(topic?, asked.partition_index, asked.current_leader_epoch).await?;
    let end = if is_isolated? { view.last_stable_offset() } else { view.high_watermark() };
    let (log, tiered_end) = (view.reader(), view.tiered_end());
    let tiered_end = (tiered_end > log.start()).then(|| wire_offset(tiered_end));
    let found = match asked.timestamp {
        LATEST => Some((wire_offset(end), -1)),
        EARLIEST => Some((wire_offset(log.start()), -1)),
        MAX_TIMESTAMP if version >= MAX_TIMESTAMP_FROM => search(&view, end, None).await?,
        EARLIEST_LOCAL if version >= EARLIEST_LOCAL_FROM => {
            Some((wire_offset(log.local_start()), -1))
        }
        LATEST_TIERED if version >= LATEST_TIERED_FROM => tiered_end.map(|it| (it - 1, -1)),
        EARLIEST_PENDING_UPLOAD if version >= EARLIEST_PENDING_UPLOAD_FROM => {
            tiered_end.map(|it| (it, -1))
        }
        timestamp if timestamp >= 0 => search(&view, end, Some(timestamp)).await?,
        _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
    };
    let (offset, timestamp) = found.unwrap_or((-1, -1));
    let leader_epoch = match found {
        None => None,
        // The end belongs to no record yet: the next one will be this leader's.
        Some(_) if asked.timestamp == LATEST => i32::try_from(round).ok(),
        Some(_) if log.is_remote(offset.cast_unsigned()) => None,
        Some(_) => epoch_of(&view, offset).or(i32::try_from(round).ok()),
    };
    Ok(ListOffsetsPartitionResponse {
        partition_index: asked.partition_index,
        error_code: ErrorCode::NONE,
        timestamp,
        offset,
        leader_epoch: leader_epoch.unwrap_or(-1),
    })
}

/// The leader epoch of the record at an offset; `None` in a log without any.
fn epoch_of(view: &PartitionView, offset: i64) -> Option<i32> {
    let offset = u64::try_from(offset).ok()?;
    view.log().epochs().epoch_at(offset)
}

/// Searches the log on a thread that may wait for the device: for the first record at or after a
/// timestamp, or for the one with the greatest.
async fn search(
    view: &PartitionView,
    end: u64,
    timestamp: Option<i64>,
) -> Result<Found, ErrorCode> {
    loop {
        let log = view.reader();
        let local_start = log.local_start();
        let remote = tokio::time::timeout(REMOTE_TIMEOUT, search_remote(&log, timestamp)).await;
        let remote = remote.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT))?;
        let is_remote = remote.is_some();
        let searched =
            tokio::task::spawn_blocking(move || find(&log, remote, end, timestamp)).await;
        // Otherwise records have moved to the object store between the two searches.
        if is_remote || !view.reader().is_remote(local_start) {
            return searched.unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        }
    }
}

/// As in Kafka, the search for the greatest timestamp covers only the disk.
async fn search_remote(
    log: &LogReader,
    timestamp: Option<i64>,
) -> Result<Option<Bytes>, ErrorCode> {
    let Some(seek) = timestamp.map(Seek::timestamp) else { return Ok(None) };
    loop {
        match log.poll_remote(seek) {
            Poll::Ready(Ok(found)) => return Ok(found.and_then(|mut it| it.slice.batches.pop())),
            Poll::Ready(Err(_)) => return Err(ErrorCode::KAFKA_STORAGE_ERROR),
            Poll::Pending => tokio::time::sleep(REMOTE_POLL_INTERVAL).await,
        }
    }
}

fn find(
    log: &LogReader,
    remote: Option<Bytes>,
    end: u64,
    timestamp: Option<i64>,
) -> Result<Found, ErrorCode> {
    let batch = match timestamp {
        _ if remote.is_some() => Ok(remote),
        Some(timestamp) => log.local().batch_for_timestamp(timestamp, end),
        None => log.local().batch_of_max_timestamp(end),
    };
    match batch.map_err(|error| of_log_error(&error))? {
        None => Ok(None),
        Some(bytes) => find_in_batch(bytes, wire_offset(log.start()), timestamp)
            .map_err(|_| ErrorCode::CORRUPT_MESSAGE),
    }
}

fn find_in_batch(
    mut bytes: Bytes,
    log_start: i64,
    timestamp: Option<i64>,
) -> Result<Found, batch::BatchError> {
    let batch = batch::Batch::split_from(&mut bytes)?;
    let wanted = timestamp.unwrap_or(batch.header().max_timestamp);
    for record in batch.records(DECOMPRESSED_SIZE)? {
        let record = record?;
        if record.timestamp >= wanted && record.offset >= log_start {
            return Ok(Some((record.offset, record.timestamp)));
        }
    }
    Ok(None)
}
