//! Fetch (1): reads decided records, straight from the logs' shared views.

mod batches;
mod followers;
mod response;
mod tiers;

use std::collections::HashMap;
use std::iter::zip;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_cluster::metadata::named;
use synod_cluster::security::QuotaKey;
use synod_log::LogError;
use synod_log::batch::HEADER_SIZE;
use synod_replica::partition::{PartitionView, Registration};
use synod_wire::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, NodeEndpoint, PartitionData,
};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, Records, RequestHeader, Str, Uuid};

use self::response::{Look, PartitionRead};
use self::tiers::ResponseBudget;
use super::current_leaders::CurrentLeaders;
use super::lookup::Lookup;
use super::produce::wire_offset;
use crate::api::error_codes::{of_log_error, of_session_error};
use crate::api::once::each_once;
use crate::api::topics::internal_topics::check_open;
use crate::context::Context;
use crate::fetch_sessions::{Checked, Claim, SessionError, TopicKey, Turn, Wanted};
use crate::handles::partition_changes::News;

/// First version whose clients know `KAFKA_STORAGE_ERROR`.
const STORAGE_ERROR_VERSION: i16 = 6;
/// First version whose clients all cope with a response that has only an empty batch. On such a
/// response kafka-go (10) goes back to offset 1, and kafka-python 2.0 (4) raises an exception.
const LONE_EMPTY_BATCH_VERSION: i16 = 11;
/// First version whose response can report a diverging leader epoch.
const DIVERGENCE_VERSION: i16 = 12;
/// First version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// First version whose response names the current leader.
const LEADERS_FROM: i16 = 16;

/// Upper limit on a request's `max_wait_ms`.
const MAX_WAIT: Duration = Duration::from_secs(600);

/// How often a fetch retries withheld records. A full download cache wakes no fetch.
const WITHHELD_RETRY: Duration = Duration::from_millis(100);

/// Handles a Fetch request. Responds when `min_bytes` are available, a limit has cut the records,
/// or `max_wait_ms` has passed.
pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: FetchRequest,
) -> FetchResponse {
    let mut turn = match begin(context, header.api_version, &request) {
        Ok(turn) => turn,
        Err(error) => {
            return FetchResponse { error_code: of_session_error(error), ..Default::default() };
        }
    };
    let limits = Limits {
        denied: denied(context, &request, &turn),
        ..Limits::new(context, &request, header.api_version)
    };
    let wait = max_wait(request.max_wait_ms);
    let deadline = tokio::time::Instant::now() + wait;
    let min_size = usize::try_from(request.min_bytes).unwrap_or(0).min(limits.response_size);
    let mut look = look(context, &mut turn, &limits).await;
    let unknown_count = look.unknown_count;
    let is_due = |look: &Look| look.is_due(min_size, unknown_count);
    if !wait.is_zero() && !is_due(&look) {
        look = park(context, &mut turn, &limits, is_due, deadline).await;
    }
    let node_endpoints = match header.api_version {
        LEADERS_FROM.. => name_leaders(context, &turn, &mut look),
        _ => Vec::new(),
    };
    context.charge(QuotaKey::ConsumerByteRate, look.size);
    if look.size > 0 {
        context.entry().note_progress();
    }
    FetchResponse { node_endpoints, ..response::build(context.broker().sessions(), turn, look) }
}

/// Converts a request's `max_wait_ms`, clamped to between zero and [`MAX_WAIT`].
pub(crate) fn max_wait(max_wait_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0)).min(MAX_WAIT)
}

/// The session's topics that this client may not read. An unknown topic id stays unknown while the
/// request waits: the topic could be created meanwhile, and its ACLs were not checked.
fn denied(context: &Context, request: &FetchRequest, turn: &Turn) -> HashMap<TopicKey, ErrorCode> {
    let lookup = Lookup::new(context);
    let topics = turn.wanted.chunk_by(|a, b| a.topic == b.topic).map(|same| &same[0].topic);
    // A client that sends a replica id is served as a consumer, but also needs ClusterAction.
    let is_replica = request.replica_id.max(request.replica_state.replica_id) >= 0;
    let allowed = if is_replica { context.check_cluster() } else { Ok(()) };
    let allowed = allowed.or(Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    let check = |topic| match allowed.and(lookup.name(topic)) {
        Ok(name) => context.check(Topic, name).and(check_open(name)),
        Err(code) if context.is_checked() => Err(code),
        Err(_) => Ok(()),
    };
    topics.filter_map(|topic| check(topic).err().map(|code| (topic.clone(), code))).collect()
}

fn begin(context: &Context, version: i16, request: &FetchRequest) -> Result<Turn, SessionError> {
    let uses_topic_ids = version >= TOPIC_IDS_FROM;
    let key = |name: &Str, id: Uuid| match uses_topic_ids {
        true => TopicKey::Id(id),
        false => TopicKey::Name(name.clone()),
    };
    let wanted = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| Wanted {
            topic: key(&topic.topic, topic.topic_id),
            partition: partition.partition,
            fetch_offset: partition.fetch_offset,
            max_size: partition.partition_max_bytes,
            current_leader_epoch: partition.current_leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
        })
    });
    let forgotten: Vec<(TopicKey, i32)> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            let key = key(&topic.topic, topic.topic_id);
            topic.partitions.iter().map(move |index| (key.clone(), *index))
        })
        .collect();
    let wanted = each_once(wanted.collect(), |it| (it.topic.clone(), it.partition));
    let sessions = context.broker().sessions();
    let claim = Claim { id: request.session_id, epoch: request.session_epoch, uses_topic_ids };
    sessions.begin(claim, wanted, &forgotten, Instant::now())
}

/// Whether the isolation level is `read_committed`.
pub(crate) fn is_isolated(isolation_level: i8) -> Result<bool, ErrorCode> {
    match isolation_level {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(ErrorCode::INVALID_REQUEST),
    }
}

/// The limits and options that apply to one response.
#[derive(Debug)]
struct Limits<'a> {
    denied: HashMap<TopicKey, ErrorCode>,
    is_over_quota: bool,
    response_size: usize,
    isolated: Result<bool, ErrorCode>,
    version: i16,
    /// The client's rack. A client that has one may read from followers.
    rack: Option<&'a str>,
}

impl Limits<'_> {
    fn new<'a>(context: &Context, request: &'a FetchRequest, version: i16) -> Limits<'a> {
        let allowance = context.allowance(QuotaKey::ConsumerByteRate);
        let limit = context.config().limits.fetch_size.bytes().min(allowance);
        Limits {
            denied: HashMap::new(),
            is_over_quota: allowance == 0,
            response_size: usize::try_from(request.max_bytes).unwrap_or(0).min(limit),
            isolated: is_isolated(request.isolation_level),
            version,
            rack: Some(&*request.rack_id).filter(|rack| !rack.is_empty()),
        }
    }

    /// Maps an error code to one that the request's version supports.
    fn code(&self, code: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::KAFKA_STORAGE_ERROR if self.version < STORAGE_ERROR_VERSION => {
                ErrorCode::NOT_LEADER_OR_FOLLOWER
            }
            code => code,
        }
    }
}

/// Long poll: waits until the response is due, the deadline passes or the broker stops.
async fn park(
    context: &Context,
    turn: &mut Turn,
    limits: &Limits<'_>,
    is_due: impl Fn(&Look) -> bool,
    deadline: tokio::time::Instant,
) -> Look {
    let news = Arc::<News>::default();
    let lookup = Lookup::new(context);
    // Register before reading, so that records decided in between are not missed.
    let hosted = |it: &Wanted| lookup.hosted(lookup.name(&it.topic).ok()?, it.partition).ok();
    let _registrations: Vec<Registration> = zip(&turn.wanted, &turn.checked)
        .filter_map(|(wanted, checked)| checked.view().or_else(|| hosted(wanted)))
        .map(|view| Registration::new(view.waiters().clone(), news.clone().into()))
        .collect();
    let mut stopping = context.broker().stopping();
    let timer = tokio::time::sleep_until(deadline);
    tokio::pin!(timer);
    loop {
        let found = look(context, turn, limits).await;
        if is_due(&found) {
            return found;
        }
        let retry = async { tokio::time::sleep(WITHHELD_RETRY).await };
        tokio::select! {
            () = news.notified() => {}
            () = retry, if found.is_withheld() => {}
            () = &mut timer => return look(context, turn, limits).await,
            _ = stopping.wait_for(|stopping| *stopping) => return found,
        }
    }
}

/// Reads all requested partitions once, without waiting for new records.
async fn look(context: &Context, turn: &mut Turn, limits: &Limits<'_>) -> Look {
    let lookup = Lookup::new(context);
    let partitions = Vec::with_capacity(turn.wanted.len());
    let mut found = Look { partitions, urgent: limits.is_over_quota, ..Look::default() };
    for (wanted, checked) in zip(&turn.wanted, &mut turn.checked) {
        let size = limits.response_size.saturating_sub(found.size);
        let budget = ResponseBudget {
            size,
            used: found.size,
            first: found.size == 0 && !limits.is_over_quota,
        };
        let answer = answer(context, &lookup, wanted, checked, limits, budget).await;
        let mut answer = answer
            .unwrap_or_else(|code| PartitionRead::failed(wanted.partition, limits.code(code)));
        match answer.data.error_code {
            // The follower may get the offset soon, so keep waiting. If the fetch times out first,
            // this code sends the client to the leader.
            ErrorCode::OFFSET_NOT_AVAILABLE => {
                answer.data.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER;
            }
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => {
                found.unknown_count += 1;
            }
            code => found.urgent |= !code.is_none() || answer.is_directed(),
        }
        // A lone empty batch does not end the wait, or kafkajs would fetch it in a busy loop.
        match answer.data.records.size() {
            HEADER_SIZE if limits.version < LONE_EMPTY_BATCH_VERSION => {
                answer.data.records = Records::default();
            }
            HEADER_SIZE => {}
            size => found.size += size,
        }
        found.partitions.push(answer);
    }
    found
}

/// Reads one partition, or names the preferred read replica.
async fn answer(
    context: &Context,
    lookup: &Lookup<'_>,
    wanted: &Wanted,
    checked: &mut Checked,
    limits: &Limits<'_>,
    budget: ResponseBudget,
) -> Result<PartitionRead, ErrorCode> {
    if let Some(code) = limits.denied.get(&wanted.topic) {
        return Err(*code);
    }
    if context.is_redirected() {
        return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    if let Some(view) = checked.view().filter(|_| limits.rack.is_none()) {
        // Compare the high watermark that is reported, because the view's may advance meanwhile.
        let (data, _) = without_records(&view, wanted, limits.isolated?);
        if wanted.fetch_offset == data.high_watermark {
            return Ok(PartitionRead::complete(data));
        }
    }
    *checked = Checked::default();
    let topic = lookup.name(&wanted.topic)?;
    let (index, epoch) = (wanted.partition, wanted.current_leader_epoch);
    if limits.rack.is_some()
        && let Some(view) = lookup.followed(topic, index, epoch)?
    {
        return followers::read_here(context, &view, wanted, limits, budget).await;
    }
    let (view, round) = lookup.led(topic, index, epoch).await?;
    if i64::from(wanted.last_fetched_epoch) > i64::from(round) {
        tracing::debug!(
            partition = %named(view.key()),
            "a fetch names a leader epoch newer than the current one"
        );
        return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
    }
    let preferred = match limits.rack {
        Some(rack) => followers::preferred(context, &view, wanted.fetch_offset, rack).await,
        None => None,
    };
    let Some(preferred) = preferred else {
        let answer = read(context, &view, wanted, limits, budget).await?;
        if answer.data.records.size() == 0 && !answer.is_directed() {
            *checked = Checked::by(&view, round);
        }
        return Ok(answer);
    };
    let mut answer = read(context, &view, wanted, limits, ResponseBudget::default()).await?;
    if !answer.is_directed() {
        answer.data.preferred_read_replica = preferred.as_wire();
    }
    Ok(PartitionRead::complete(answer.data))
}

/// A response with only the partition's offsets, and the offset up to which the client may read.
fn without_records(view: &PartitionView, wanted: &Wanted, isolated: bool) -> (PartitionData, u64) {
    let last_stable_offset = view.last_stable_offset();
    let high_watermark = view.high_watermark();
    let answer = PartitionData {
        partition_index: wanted.partition,
        high_watermark: wire_offset(high_watermark),
        last_stable_offset: wire_offset(last_stable_offset),
        log_start_offset: wire_offset(view.start()),
        aborted_transactions: isolated.then(Vec::new),
        ..Default::default()
    };
    (answer, if isolated { last_stable_offset } else { high_watermark })
}

/// Reads one partition from the local replica.
async fn read(
    context: &Context,
    view: &PartitionView,
    wanted: &Wanted,
    limits: &Limits<'_>,
    budget: ResponseBudget,
) -> Result<PartitionRead, ErrorCode> {
    let (mut answer, end) = without_records(view, wanted, limits.isolated?);
    let log_end = view.log_end();
    if limits.version >= DIVERGENCE_VERSION
        && let Some(diverging) = diverging_epoch(view, wanted, log_end)
    {
        answer.diverging_epoch = diverging;
        return Ok(PartitionRead::complete(answer));
    }
    let from = u64::try_from(wanted.fetch_offset).map_err(|_| ErrorCode::OFFSET_OUT_OF_RANGE)?;
    if from < view.start() || from > log_end.max(view.tiered_end()) {
        return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
    }
    let size = usize::try_from(wanted.max_size).unwrap_or(0).min(budget.size);
    // Undecided or uncommitted offsets are in range, but cannot be read yet.
    if from >= end || (size == 0 && !budget.first) {
        return Ok(PartitionRead { data: answer, has_more: from < end });
    }
    match tiers::read(
        &view.reader(),
        context.broker().calls().device_budget(),
        (from, end),
        ResponseBudget { size, ..budget },
        limits.isolated?,
    )
    .await
    {
        Ok(None) => Ok(PartitionRead { data: answer, has_more: true }),
        Ok(Some((slice, found))) => {
            view.metrics().fetch_requests.add(1);
            view.note_sent(slice.size() as u64);
            view.metrics().sent_records.add(slice.next_offset.saturating_sub(from));
            if let Some(aborted) = &mut answer.aborted_transactions {
                let found = batches::aborted_in(&slice.batches, &found);
                aborted.extend(found.into_iter().map(|it| AbortedTransaction {
                    producer_id: it.producer_id,
                    first_offset: wire_offset(it.first_offset),
                }));
            }
            answer.records = Records::from(slice.batches);
            Ok(PartitionRead { data: answer, has_more: slice.next_offset < end })
        }
        Err(error) => {
            tracing::warn!(
                partition = %named(view.key()), from, %error,
                "cannot read the log for a fetch; returning an error to the client"
            );
            // Another replica has the records and will soon lead while this one is repaired, so
            // return a retriable error.
            let heals = matches!(error, LogError::Corrupt { .. }) && view.in_sync_count() > 1;
            Err(if heals { ErrorCode::KAFKA_STORAGE_ERROR } else { of_log_error(&error) })
        }
    }
}

/// The point where the client's log diverges from this one, if it sent `last_fetched_epoch`.
fn diverging_epoch(view: &PartitionView, wanted: &Wanted, end: u64) -> Option<EpochEndOffset> {
    if wanted.last_fetched_epoch < 0 {
        return None;
    }
    let (epoch, epoch_end) = view.reader().epoch_end_offset(wanted.last_fetched_epoch, end)?;
    let end_offset = wire_offset(epoch_end);
    let diverges = epoch < wanted.last_fetched_epoch || end_offset < wanted.fetch_offset;
    diverges.then_some(EpochEndOffset { epoch, end_offset })
}

/// Adds the current leader for a client that used the wrong broker or a stale leader epoch.
/// Returns the endpoints of those leaders.
fn name_leaders(context: &Context, turn: &Turn, look: &mut Look) -> Vec<NodeEndpoint> {
    let mut leaders = CurrentLeaders::new(context);
    for (wanted, partition) in turn.wanted.iter().zip(&mut look.partitions) {
        let misled = [ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::FENCED_LEADER_EPOCH];
        if misled.contains(&partition.data.error_code) {
            partition.data.current_leader = leaders.of(&wanted.topic, wanted.partition);
        }
    }
    leaders.endpoints()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn storage_error_becomes_not_leader_before_version_6() {
        const BAD_DISK: ErrorCode = ErrorCode::KAFKA_STORAGE_ERROR;
        for (version, told) in
            [(4, ErrorCode::NOT_LEADER_OR_FOLLOWER), (5, ErrorCode::NOT_LEADER_OR_FOLLOWER)]
                .into_iter()
                .chain((6..=18).map(|version| (version, BAD_DISK)))
        {
            let limits = Limits {
                denied: HashMap::new(),
                is_over_quota: false,
                response_size: 0,
                isolated: Ok(false),
                version,
                rack: None,
            };
            assert_eq!(limits.code(BAD_DISK), told, "version {version}");
            assert_eq!(limits.code(ErrorCode::CORRUPT_MESSAGE), ErrorCode::CORRUPT_MESSAGE);
        }
    }
}
