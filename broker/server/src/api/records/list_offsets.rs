//! ListOffsets (2): finds offsets by time, and the ends of logs.

use std::collections::{HashMap, VecDeque};
use std::task::Poll;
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
use super::time_search::{self, Progress, Step};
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
    progress: Progress,
    /// The indexes of its topic and of its partition in the response.
    place: (usize, usize),
}

enum Outcome {
    Response(ListOffsetsPartitionResponse),
    NeedsStep(Step),
    NeedsDownload,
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
            queries.push(Query { topic, asked, progress: Progress::Until(0), place });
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

/// Holds one downloaded batch at a time, while the downloads for many partitions run.
async fn answer_all(
    lookup: &Lookup<'_>,
    queries: Vec<Query<'_>>,
    options: (i16, Result<bool, ErrorCode>),
    topics: &mut [ListOffsetsTopicResponse],
) {
    let deadline = Instant::now() + REMOTE_TIMEOUT;
    let mut open = VecDeque::from(queries);
    let mut waiting = Vec::new();
    while !open.is_empty() || !waiting.is_empty() {
        let mut searching = Vec::new();
        let mut steps: Vec<Step> = Vec::new();
        while waiting.len() < REMOTE_SEARCH_COUNT
            && !steps.last().is_some_and(Step::holds_batch)
            && let Some(query) = open.pop_front()
        {
            let (topic, partition) = query.place;
            let response = &mut topics[topic].partitions[partition];
            match answer(lookup, &query, options).await {
                Ok(Outcome::Response(found)) => *response = found,
                Ok(Outcome::NeedsStep(step)) => {
                    searching.push(query);
                    steps.push(step);
                }
                Ok(Outcome::NeedsDownload) if Instant::now() < deadline => waiting.push(query),
                Ok(Outcome::NeedsDownload) => response.error_code = ErrorCode::REQUEST_TIMED_OUT,
                Err(code) => response.error_code = code,
            }
        }
        if !steps.is_empty() {
            for (query, progress) in searching.into_iter().zip(time_search::take_all(steps).await) {
                open.push_front(Query { progress, ..query });
            }
        } else if !waiting.is_empty() {
            sleep(REMOTE_POLL_INTERVAL).await;
            waiting.drain(..).rev().for_each(|query| open.push_front(query));
        }
    }
}

async fn answer(
    lookup: &Lookup<'_>,
    query: &Query<'_>,
    (version, is_isolated): (i16, Result<bool, ErrorCode>),
) -> Result<Outcome, ErrorCode> {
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
        timestamp @ 0.. => match query.progress {
            Progress::Done(found) => found?,
            Progress::Until(from) if from >= end => None,
            Progress::Until(from) => {
                return match Step::prepare(view, from..end, timestamp)? {
                    Poll::Ready(step) => Ok(Outcome::NeedsStep(step)),
                    Poll::Pending => Ok(Outcome::NeedsDownload),
                };
            }
        },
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
    Ok(Outcome::Response(ListOffsetsPartitionResponse {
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
