//! Produce (0): checks batches and hands them to the shards of their partitions.

mod fenced;
mod rejected;
mod transactional;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fenced::Claims;
use futures_util::future::FutureExt;
use rejected::note_rejection;
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::is_internal;
use synod_cluster::security::QuotaKey;
use synod_log::batch::{Batch, BatchHeader};
use synod_log::producers::is_scheduler;
use synod_replica::partition::validate::{Effort, Refusal, check_jobs, parse, validate};
use synod_replica::partition::{
    Acks, AppendError, AppendItem, AppendOutcome, AppendReply, AppendRequest, DiskShare,
    MemoryShare, PartitionView, ReplicaSets,
};
use synod_replica::shard::{PARTITIONS_PER_SHARD, ShardRequest};
use synod_wire::batch::RecordIter;
use synod_wire::messages::produce::{
    BatchIndexAndErrorMessage, PartitionProduceData, PartitionProduceResponse, ProduceRequest,
    ProduceResponse, TopicProduceResponse,
};
use synod_wire::security::Operation::Write;
use synod_wire::security::ResourceType::{Topic, TransactionalId};
use synod_wire::{ApiKey, ErrorCode, Message, Reader, Str};
use tokio::sync::oneshot;
use transactional::{check_transactions, is_plain};

use super::current_leaders::CurrentLeaders;
use super::lookup::Lookup;
use super::succession::taken_over;
use crate::api::configs::copy_permissions::check_targets;
use crate::api::registry::validation;
use crate::api::{Answer, ApiError, Call, Pending};
use crate::clock;
use crate::context::Rights;
use crate::fetch_sessions::TopicKey;
use crate::handles::response::answer;
use crate::memory::request_budget::BudgetShare;

pub(crate) const KEY: i16 = ProduceRequest::KEY.0;

pub(crate) const RIGHTS: Rights = &[(Write, Topic), (Write, TransactionalId)];

/// Versions that are decoded.
const VERSIONS: std::ops::RangeInclusive<i16> = 3..=13;

/// Versions that are advertised. No current client needs a version below 3, but librdkafka 2.0
/// silently stops compressing unless the range begins at 0.
pub(crate) const ADVERTISED: std::ops::RangeInclusive<i16> = 0..=13;

/// First version whose response names the current leader.
const LEADERS_FROM: i16 = 10;
/// First version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;

/// Lower limit on a request's timeout. With less, a normal sync would be reported as timed out.
pub(crate) const MIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The batches for one shard, and the indexes of their results in the response.
#[derive(Debug)]
struct Dispatch {
    items: Vec<AppendItem>,
    places: Vec<Place>,
    replica_sets: ReplicaSets,
}

impl Dispatch {
    /// Preallocates for the number of a topic's batches that usually go to one shard.
    fn for_batches(count: usize) -> Dispatch {
        let capacity = count.min(PARTITIONS_PER_SHARD);
        Dispatch {
            items: Vec::with_capacity(capacity),
            places: Vec::with_capacity(capacity),
            replica_sets: ReplicaSets::default(),
        }
    }
}

/// The topic and partition index of a result in the response.
#[derive(Clone, Copy, Debug)]
struct Place {
    topic: usize,
    partition: usize,
    log_start_offset: i64,
}

/// The pending results of one shard.
type Due = (oneshot::Receiver<Vec<AppendOutcome>>, Vec<Place>);

/// Checks the request and queues its batches with their shards, in the order of the connection's
/// requests; the returned future waits for the outcomes.
///
/// # Errors
/// The caller must close the connection after any error.
pub(crate) async fn start(
    call: Call,
    reader: Reader,
    share: BudgetShare,
) -> Result<Pending, ApiError> {
    let version = call.header.api_version;
    if !VERSIONS.contains(&version) {
        return Err(ApiError::UnknownVersion { api: ApiKey(KEY), version, served: VERSIONS });
    }
    call.context.charge(QuotaKey::ProducerByteRate, reader.position() + reader.remaining());
    let request: ProduceRequest = call.body(reader)?;
    let acks = match request.acks {
        0 => Some(Acks::None),
        1 => Some(Acks::One),
        -1 => Some(Acks::All),
        _ => None,
    };
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let transactional_id = request.transactional_id.clone();
    let (mut response, mut dispatches) = prepare(&call, request, acks).await;
    let id = transactional_id.as_ref();
    check_transactions(&call, id, &mut dispatches, &mut response).await;
    dispatches.retain(|_, dispatch| !dispatch.items.is_empty());
    let Some(acks) = acks else {
        return Ok(std::future::ready(call.answer::<ProduceRequest>(response)).boxed_local());
    };
    let share = put_in_flight(&call, share, &mut dispatches);
    let mut due = Vec::with_capacity(dispatches.len());
    for (shard, Dispatch { items, places, .. }) in dispatches {
        let reply = if acks == Acks::None {
            AppendReply::Refusals(call.context.hang_up().clone().into())
        } else {
            let (reply, outcomes) = answer();
            due.push((outcomes, places));
            AppendReply::Outcomes(reply)
        };
        let request = AppendRequest { items, acks, reply, share: share.clone() };
        let shard = call.context.broker().shard(shard);
        if !shard.send(ShardRequest::Append(request)).await {
            return Err(ApiError::Stopping);
        }
    }
    drop(share);
    if acks == Acks::None {
        // As in Kafka, an `acks=0` producer learns of an error by losing its connection.
        let codes = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let refused = codes.into_iter().any(|partition| !partition.error_code.is_none());
        let answer = if refused { Err(ApiError::UnanswerableRefusal) } else { Ok(Answer::Nothing) };
        return Ok(std::future::ready(answer).boxed_local());
    }
    Ok(async move {
        let deadline = tokio::time::Instant::now() + timeout.max(MIN_TIMEOUT);
        for due in due {
            collect(&mut response, due, deadline, version).await;
        }
        let mut partitions = response.responses.iter().flat_map(|it| &it.partition_responses);
        if partitions.all(|it| it.error_code.is_none()) {
            call.context.entry().note_progress();
        }
        if version >= LEADERS_FROM {
            name_leaders(&call, &mut response);
        }
        call.answer::<ProduceRequest>(response)
    }
    .boxed_local())
}

/// Gives the batches their request's part of the disk's window. Returns what it holds until they
/// are decided too.
fn put_in_flight(
    call: &Call,
    mut share: BudgetShare,
    dispatches: &mut BTreeMap<usize, Dispatch>,
) -> MemoryShare {
    let Some(ticket) = share.admitted.take() else { return Arc::new(share) };
    let sets = dispatches.values().map(|dispatch| dispatch.replica_sets);
    let sets = call.context.add_replica_sets(sets.fold(ReplicaSets::default(), ReplicaSets::with));
    let (unsynced, undecided) = ticket.begin(sets);
    for item in dispatches.values_mut().flat_map(|dispatch| &mut dispatch.items) {
        item.disk_share = Some(unsynced.clone() as Arc<dyn DiskShare>);
    }
    Arc::new((share, undecided))
}

/// Validates every batch. Returns the response with the errors filled in, and the valid batches
/// grouped by shard.
async fn prepare(
    call: &Call,
    request: ProduceRequest,
    acks: Option<Acks>,
) -> (ProduceResponse, BTreeMap<usize, Dispatch>) {
    let (lookup, mut claims) = (Lookup::new(&call.context), Claims::default());
    let mut dispatches: BTreeMap<usize, Dispatch> = BTreeMap::new();
    let mut response = ProduceResponse::default();
    response.responses.reserve_exact(request.topic_data.len());
    let id = request.transactional_id.as_deref().filter(|id| !id.is_empty() && !is_plain(&request));
    let may_transact = id.map_or(Ok(()), |id| call.context.check(TransactionalId, id));
    for (topic_place, topic) in request.topic_data.into_iter().enumerate() {
        let name = match call.header.api_version >= TOPIC_IDS_FROM {
            true => lookup.name(&TopicKey::Id(topic.topic_id)).map(Str::from),
            false => Ok(topic.name),
        };
        let allowed = may_transact.and(name.as_deref().map_err(|code| *code));
        let allowed = allowed.and_then(|name| call.context.check(Topic, name).map(|()| name));
        let count = topic.partition_data.len();
        let mut partitions = Vec::with_capacity(count);
        for (place, partition) in topic.partition_data.into_iter().enumerate() {
            let index = partition.index;
            let header = partition.records.as_deref().and_then(|it| BatchHeader::parse(it).ok());
            let checked = match (acks, allowed) {
                (_, Err(code)) => Err((code.into(), -1)),
                (None, _) => Err((ErrorCode::INVALID_REQUIRED_ACKS.into(), -1)),
                (_, Ok(name)) => check(call, &lookup, &mut claims, name, partition).await,
            };
            partitions.push(match checked {
                Ok((view, item)) => {
                    let dispatch = dispatches
                        .entry(view.shard())
                        .or_insert_with(|| Dispatch::for_batches(count));
                    dispatch.items.push(item);
                    dispatch.replica_sets = dispatch.replica_sets.with(view.replica_sets());
                    let log_start_offset = wire_offset(view.start());
                    dispatch.places.push(Place {
                        topic: topic_place,
                        partition: place,
                        log_start_offset,
                    });
                    PartitionProduceResponse { index, ..Default::default() }
                }
                Err((refusal, log_start_offset)) => {
                    if let Some(header) = header {
                        let view = allowed.and_then(|name| lookup.hosted(name, index)).ok();
                        note_rejection(&call.context, view.as_deref(), &header, refusal.code);
                    }
                    refused(index, refusal, log_start_offset)
                }
            });
        }
        response.responses.push(TopicProduceResponse {
            name: name.unwrap_or_default(),
            topic_id: topic.topic_id,
            partition_responses: partitions,
        });
    }
    (response, dispatches)
}

async fn check(
    call: &Call,
    lookup: &Lookup<'_>,
    claims: &mut Claims,
    topic: &str,
    partition: PartitionProduceData,
) -> Result<(Arc<PartitionView>, AppendItem), (Refusal, i64)> {
    let view = lookup.hosted(topic, partition.index).map_err(|code| (code.into(), -1))?;
    if is_internal(topic) {
        return Err((ErrorCode::INVALID_TOPIC_EXCEPTION.into(), -1));
    }
    if call.context.is_redirected() {
        return Err((ErrorCode::NOT_LEADER_OR_FOLLOWER.into(), -1));
    }
    taken_over(&call.context, &view, 0).await;
    if call.context.had_unhosted_batch() {
        view.note_missed_rejections();
    }
    view.metrics().produce_requests.add(1);
    let config = Arc::clone(&view.config());
    if config.schedule_target.is_some() {
        check_targets(&call.context, topic).map_err(|code| (code.into(), -1))?;
    }
    let checked = look_at(partition, &config, topic, call.header.api_version).await;
    let (batch, log_append_time, records) = checked.map_err(|refusal| {
        let tells = refusal.tells_start;
        (refusal, if tells { wire_offset(view.start()) } else { -1 })
    })?;
    if batch.header().producer_id().is_some_and(is_scheduler) {
        let message = Some("the producer id is reserved for scheduled delivery".to_owned());
        return Err((Refusal { message, ..ErrorCode::INVALID_RECORD.into() }, -1));
    }
    if let Some(records) = records {
        let is_queue = call.context.image().queues_reading(topic).next().is_some();
        if is_queue && config.schedule_target.is_none() {
            let checked = check_jobs(records.clone(), topic, clock::now().wall_ms);
            checked.map_err(|refusal| (refusal, wire_offset(view.start())))?;
        }
        let checked = validation::check(&call.context, (topic, &config, view.metrics()), &records);
        Box::pin(checked).await.map_err(|refusal| (refusal, wire_offset(view.start())))?;
    }
    let claim = claims.make(call, &view, &config).await.map_err(|refusal| (refusal, -1))?;
    let (key, connection) = (view.key(), call.context.number());
    let item = AppendItem { log_append_time, claim, connection, ..AppendItem::new(key, batch) };
    Ok((view, item))
}

/// Validates a partition's batch. Expensive validation runs on a blocking thread. The records are
/// returned if their schemas may have to be checked.
async fn look_at(
    partition: PartitionProduceData,
    config: &Arc<TopicConfig>,
    topic: &str,
    version: i16,
) -> Result<(Batch, bool, Option<RecordIter>), Refusal> {
    let index = partition.index;
    let mut received = parse(partition.records.unwrap_or_default())?;
    let now = clock::now().wall_ms;
    let brief = validate(&mut received, config, version, (topic, index), Effort::Brief, now)?;
    if let Some((batch, log_append_time)) = brief {
        return Ok((batch, log_append_time, received.into_records()));
    }
    let (config, topic) = (config.clone(), topic.to_owned());
    let work = move || {
        let valid = validate(&mut received, &config, version, (&topic, index), Effort::Full, now)?;
        Ok::<_, Refusal>(
            valid.map(|(batch, log_append_time)| (batch, log_append_time, received.into_records())),
        )
    };
    let full = tokio::task::spawn_blocking(work).await.unwrap_or(Ok(None))?;
    // The validation task itself failed, so there is no more specific error.
    full.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR.into())
}

fn refused(index: i32, refusal: Refusal, log_start_offset: i64) -> PartitionProduceResponse {
    let record_errors = refusal.records.into_iter().map(|(batch_index, message)| {
        let batch_index_error_message = Some(message.into());
        BatchIndexAndErrorMessage { batch_index, batch_index_error_message }
    });
    PartitionProduceResponse {
        index,
        error_code: refusal.code,
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset,
        record_errors: record_errors.collect(),
        error_message: refusal.message.map(Into::into),
        ..Default::default()
    }
}

/// Waits for one shard's results and writes them into the response.
async fn collect(
    response: &mut ProduceResponse,
    due: Due,
    deadline: tokio::time::Instant,
    version: i16,
) {
    let (outcomes, places) = due;
    let outcomes = match tokio::time::timeout_at(deadline, outcomes).await {
        Ok(Ok(outcomes)) => outcomes,
        // The batches may still be decided, so report a retriable timeout, not a definite error.
        Ok(Err(_)) | Err(_) => Vec::new(),
    };
    let mut outcomes = outcomes.into_iter();
    for Place { topic, partition, log_start_offset } in places {
        let answer = &mut response.responses[topic].partition_responses[partition];
        match outcomes.next() {
            Some(Ok(appended)) => {
                answer.error_code = ErrorCode::NONE;
                answer.base_offset = wire_offset(appended.base_offset);
                answer.log_append_time_ms = appended.log_append_time.unwrap_or(-1);
                answer.log_start_offset = wire_offset(appended.log_start_offset);
            }
            Some(Err(error)) => {
                use AppendError::{BeingPromoted, Mirrored, TooManyProducers, TooManySchedules};
                let needs_reason =
                    matches!(error, TooManyProducers | TooManySchedules | Mirrored | BeingPromoted);
                let message = needs_reason.then(|| error.to_string());
                let refusal = Refusal { message, ..error.code(version).into() };
                *answer = refused(answer.index, refusal, log_start_offset);
            }
            None => *answer = refused(answer.index, ErrorCode::REQUEST_TIMED_OUT.into(), -1),
        }
    }
}

/// Adds the current leader for each partition that this broker does not lead.
fn name_leaders(call: &Call, response: &mut ProduceResponse) {
    let mut leaders = CurrentLeaders::new(&call.context);
    for topic in &mut response.responses {
        let name = TopicKey::Name(topic.name.clone());
        for partition in &mut topic.partition_responses {
            if partition.error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER {
                partition.current_leader = leaders.of(&name, partition.index);
            }
        }
    }
    response.node_endpoints = leaders.endpoints();
}

/// Converts an offset to the protocol's `i64`, saturating.
pub(crate) fn wire_offset(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}
