//! ListOffsets (2): finds offsets by time, and the ends of logs.

use std::collections::HashMap;
use std::task::{Poll, ready};
use std::time::Duration;

use synod_replica::partition::PartitionView;
use synod_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, RequestHeader, Str};
use tokio::time::{Instant, sleep};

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

/// How long a request waits for the object store, and how often it checks.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(25);
const REMOTE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Searches of one request that wait for the object store at the same time.
const REMOTE_SEARCH_COUNT: usize = 128;

/// One partition of a request.
struct Query<'a> {
    topic: Result<&'a str, ErrorCode>,
    asked: &'a ListOffsetsPartition,
    /// A search by time has found nothing before this offset.
    searched_end: u64,
    /// The indexes of its topic and of its partition in the response.
    place: (usize, usize),
}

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
    let mut queries = Vec::with_capacity(counts.len());
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let allowed = context.check(Topic, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            // A partition that is named twice gets one answer, and not to either question.
            let topic = match counts.remove(&(&topic.name, asked.partition_index)) {
                Some(1) => allowed.map(|()| &*topic.name),
                Some(_) => Err(ErrorCode::INVALID_REQUEST),
                None => continue,
            };
            let place = (topics.len(), partitions.len());
            queries.push(Query { topic, asked, searched_end: 0, place });
            let partition_index = asked.partition_index;
            partitions.push(ListOffsetsPartitionResponse { partition_index, ..Default::default() });
        }
        if partitions.is_empty() && !topic.partitions.is_empty() {
            continue;
        }
        let name = topic.name.clone();
        topics.push(ListOffsetsTopicResponse { name, partitions });
    }
    answer_all(&lookup, queries, (header.api_version, is_isolated), &mut topics).await;
    ListOffsetsResponse { topics, ..Default::default() }
}

/// Searches one batch at a time, while the downloads for many partitions run.
async fn answer_all(
    lookup: &Lookup<'_>,
    queries: Vec<Query<'_>>,
    options: (i16, Result<bool, ErrorCode>),
    topics: &mut [ListOffsetsTopicResponse],
) {
    let deadline = Instant::now() + REMOTE_TIMEOUT;
    let mut unstarted = queries.into_iter();
    let mut waiting = Vec::new();
    loop {
        for mut query in std::mem::take(&mut waiting).into_iter().chain(&mut unstarted) {
            let (topic, partition) = query.place;
            let response = &mut topics[topic].partitions[partition];
            match answer(lookup, &mut query, options).await {
                Poll::Ready(Ok(found)) => *response = found,
                Poll::Ready(Err(code)) => response.error_code = code,
                Poll::Pending if Instant::now() < deadline => waiting.push(query),
                Poll::Pending => response.error_code = ErrorCode::REQUEST_TIMED_OUT,
            }
            if waiting.len() == REMOTE_SEARCH_COUNT {
                break;
            }
        }
        if waiting.is_empty() {
            return;
        }
        sleep(REMOTE_POLL_INTERVAL).await;
    }
}

async fn answer(
    lookup: &Lookup<'_>,
    query: &mut Query<'_>,
    (version, is_isolated): (i16, Result<bool, ErrorCode>),
) -> Poll<Result<ListOffsetsPartitionResponse, ErrorCode>> {
    let Query { topic, asked, .. } = *query;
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
        timestamp if timestamp >= 0 => {
            ready!(time_search::first_at(&view, &mut query.searched_end, end, timestamp).await)?
        }
        _ => return Poll::Ready(Err(ErrorCode::UNSUPPORTED_VERSION)),
    };
    let (offset, timestamp) = found.unwrap_or((-1, -1));
    let leader_epoch = match found {
        None => None,
        // The end belongs to no record yet: the next one will be this leader's.
        Some(_) if asked.timestamp == LATEST => i32::try_from(round).ok(),
        Some(_) if log.is_remote(offset.cast_unsigned()) => None,
        Some(_) => epoch_of(&view, offset).or(i32::try_from(round).ok()),
    };
    Poll::Ready(Ok(ListOffsetsPartitionResponse {
        partition_index: asked.partition_index,
        error_code: ErrorCode::NONE,
        timestamp,
        offset,
        leader_epoch: leader_epoch.unwrap_or(-1),
    }))
}

/// The leader epoch of the record at an offset; `None` in a log without any.
fn epoch_of(view: &PartitionView, offset: i64) -> Option<i32> {
    let offset = u64::try_from(offset).ok()?;
    view.log().epochs().epoch_at(offset)
}
