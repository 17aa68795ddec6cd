//! ListOffsets (2): finds offsets by time, and the ends of logs.

use std::collections::HashMap;

use synod_node::partition::PartitionView;
use synod_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::fetch::is_isolated;
use super::lookup::Lookup;
use super::produce::wire_offset;
use super::time_search;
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
        MAX_TIMESTAMP if version >= MAX_TIMESTAMP_FROM => time_search::newest(&view, end).await?,
        EARLIEST_LOCAL if version >= EARLIEST_LOCAL_FROM => {
            Some((wire_offset(log.local_start()), -1))
        }
        LATEST_TIERED if version >= LATEST_TIERED_FROM => tiered_end.map(|it| (it - 1, -1)),
        EARLIEST_PENDING_UPLOAD if version >= EARLIEST_PENDING_UPLOAD_FROM => {
            tiered_end.map(|it| (it, -1))
        }
        timestamp if timestamp >= 0 => time_search::first_at(&view, end, timestamp).await?,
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
