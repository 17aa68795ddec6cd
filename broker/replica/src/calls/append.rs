//! The call that appends a batch to a user partition, with the checks of Produce.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::{TopicId, is_internal};
use synod_cluster::reply::Reply;
use synod_log::batch::Batch;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;

use super::{Call, CallError, Calls};
use crate::partition::validate::{Effort, Received, parse, validate};
use crate::partition::{Acks, AppendItem, AppendOutcome, AppendReply, AppendRequest};

/// The version of Produce whose checks and error codes apply.
const PRODUCE_VERSION: i16 = 9;

/// One encoded batch. The response is its base offset, or Kafka's error code.
#[derive(Debug, Serialize, Deserialize)]
pub struct Append(pub Bytes);

/// As [`Append`], for records that a queue has accepted already: the topic's size limit does not
/// apply.
#[derive(Debug, Serialize, Deserialize)]
pub struct AppendAccepted(pub Bytes);

type AppendedReply = Reply<Result<u64, ErrorCode>>;

impl Calls {
    /// As [`Calls::call`], with the failures of the call as the codes that a producer would get.
    pub fn append(
        &self,
        key: PartitionKey,
        call: impl Call<Response = Result<u64, i16>>,
        reply: AppendedReply,
    ) {
        let image = self.image();
        if image.topic_by_id(TopicId::of(key)).and_then(|it| it.partition(key.partition)).is_none()
        {
            return reply.send(Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
        }
        let reply = reply.map(|result: Result<Result<u64, i16>, CallError>| match result {
            Ok(appended) => appended.map_err(ErrorCode::from_code),
            Err(CallError::NotSent) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Err(CallError::Unknown) => Err(ErrorCode::REQUEST_TIMED_OUT),
        });
        self.call(key, call, reply);
    }

    /// As [`AppendAccepted`], but only this broker's replica appends it, and only while that leads
    /// in `round`.
    pub fn append_in_round(
        &self,
        key: PartitionKey,
        round: u32,
        batch: Bytes,
        reply: Reply<Result<u64, i16>>,
    ) {
        serve(self, Destination { key, is_limited: false, round: Some(round) }, batch, reply);
    }
}

impl Call for Append {
    const KIND: i16 = -2;

    type Response = Result<u64, i16>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        serve(calls, Destination { key, is_limited: true, round: None }, self.0, reply);
    }
}

impl Call for AppendAccepted {
    const KIND: i16 = -31;

    type Response = Result<u64, i16>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        serve(calls, Destination { key, is_limited: false, round: None }, self.0, reply);
    }
}

#[derive(Clone, Copy)]
struct Destination {
    key: PartitionKey,
    /// Whether `max.message.bytes` applies.
    is_limited: bool,
    /// See [`AppendItem::only_in`].
    round: Option<u32>,
}

fn serve(calls: &Calls, to: Destination, batch: Bytes, reply: Reply<Result<u64, i16>>) {
    let reply = reply.map(|result: Result<u64, ErrorCode>| result.map_err(ErrorCode::code));
    match parse(batch) {
        Ok(received) => check_and_append(calls, to, received, Effort::Brief, reply),
        Err(refusal) => reply.send(Err(refusal.code)),
    }
}

fn check_and_append(
    calls: &Calls,
    to @ Destination { key, round, .. }: Destination,
    mut received: Received,
    effort: Effort,
    reply: AppendedReply,
) {
    let (batch, log_append_time) = match check(calls, to, &mut received, effort) {
        Ok(Some(checked)) => checked,
        Ok(None) if effort == Effort::Brief => {
            let same = calls.clone();
            return calls.spawn(move || check_and_append(&same, to, received, Effort::Full, reply));
        }
        Ok(None) => return reply.send(Err(ErrorCode::UNKNOWN_SERVER_ERROR)),
        Err(code) => return reply.send(Err(code)),
    };
    let reply = reply.map(|outcomes: Vec<AppendOutcome>| match outcomes.first() {
        Some(Ok(appended)) => Ok(appended.base_offset),
        Some(Err(error)) => Err(error.code(PRODUCE_VERSION)),
        None => Err(ErrorCode::REQUEST_TIMED_OUT),
    });
    let items = vec![AppendItem { log_append_time, only_in: round, ..AppendItem::new(key, batch) }];
    let (reply, share) = (AppendReply::Outcomes(reply), Arc::new(()));
    calls.append_here(calls.shard_of(key), AppendRequest { items, acks: Acks::All, reply, share });
}

/// As [`validate`], after the checks of the topic.
fn check(
    calls: &Calls,
    Destination { key, is_limited, .. }: Destination,
    received: &mut Received,
    effort: Effort,
) -> Result<Option<(Batch, bool)>, ErrorCode> {
    let image = calls.image();
    // The caller's image may be the newer one.
    let found = image.topic_by_id(TopicId::of(key)).zip(calls.view(key));
    let (topic, view) = found.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    // The caller has chosen the timestamps and the size of the batch, and no user can correct them.
    // If its clock differs from this broker's, or segments are small, it would retry forever.
    let config = TopicConfig {
        max_batch_size: if is_limited { view.config().max_batch_size } else { u32::MAX },
        segment_size: u32::MAX,
        timestamp_before_max: Duration::MAX,
        timestamp_after_max: Duration::MAX,
        ..TopicConfig::clone(&view.config())
    };
    if is_internal(&topic.name) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    // A broker holds no lock, so it has no fencing token.
    if config.fence_lock.is_some() {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    let place = (&*topic.name, key.partition.cast_signed());
    let checked = validate(received, &config, PRODUCE_VERSION, place, effort, calls.wall_ms());
    checked.map_err(|refusal| refusal.code)
}
