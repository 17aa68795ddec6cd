//! Calls to the leaders of a queue's partitions, repeated through a failover.

use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use synod_cluster::metadata::{TopicId, named};
use synod_groups::groups::partition_state::{
    GroupUse, PartitionState, PeekState, ReadOffsets, ReadUse, StateKey,
};
use synod_log::key::PartitionKey;
use synod_queues::queues::{QueueError, Summary, Update, Updated};
use synod_queues::schedule::CountPending;
use synod_replica::calls::{Call, CallError};
use synod_wire::jobs::{JobError, ReceiptError};
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::clock;
use crate::handles::response::answer;

/// How long a call is repeated. SDKs retry only a few times, and within a second or two.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(25);

pub(crate) fn unavailable(reason: impl Display) -> JobError {
    JobError::Unavailable(reason.to_string())
}

pub(crate) fn of_queue_error(error: QueueError) -> JobError {
    match error {
        QueueError::InvalidRecordState => ReceiptError::Expired.into(),
        QueueError::InvalidRequest | QueueError::WrongGroupType => {
            JobError::Invalid(error.to_string())
        }
        QueueError::MemoryLimit => JobError::Throttled(error.to_string()),
        QueueError::NotLeader => unavailable("the partition's leader has changed"),
        QueueError::Reset | QueueError::TimedOut | QueueError::Storage => unavailable(error),
    }
}

/// Sends the call at once.
pub(crate) fn call<C: Call>(
    broker: &Broker,
    key: PartitionKey,
    call: C,
) -> impl Future<Output = Result<C::Response, CallError>> + Send + use<C> {
    let (reply, response) = answer();
    broker.calls().call(key, call, reply);
    async { response.await.unwrap_or(Err(CallError::Unknown)) }
}

/// Repeats a call while it fails, or `judge` returns [`JobError::Unavailable`].
pub(crate) async fn repeat<C: Call, T>(
    broker: &Broker,
    key: PartitionKey,
    make: impl Fn() -> C,
    judge: impl Fn(C::Response) -> Result<T, JobError>,
) -> Result<T, JobError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let reason = match call(broker, key, make()).await.map_err(unavailable).and_then(&judge) {
            Err(JobError::Unavailable(reason)) => reason,
            result => return result,
        };
        if Instant::now() >= deadline || broker.image().topic_by_id(TopicId::of(key)).is_none() {
            return Err(unavailable(format!("partition {}: {reason}", named(key))));
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// For the calls whose response is `None` until the leader is ready.
pub(crate) fn ready<T>(response: Option<T>) -> Result<T, JobError> {
    response.ok_or_else(|| unavailable("its leader is not ready"))
}

pub(crate) async fn update(
    broker: &Broker,
    key: PartitionKey,
    update: Update,
) -> Result<Updated, JobError> {
    repeat(broker, key, || update.clone(), |response| response.map_err(of_queue_error)).await
}

pub(crate) async fn offsets(broker: &Broker, key: PartitionKey) -> Result<Range<u64>, JobError> {
    repeat(broker, key, || ReadOffsets, ready).await
}

pub(crate) async fn pending(
    broker: &Broker,
    key: PartitionKey,
    id: Option<Bytes>,
) -> Result<u64, JobError> {
    repeat(broker, key, || CountPending(id.clone()), ready).await
}

pub(crate) async fn group_use(broker: &Broker, group: &str) -> Result<GroupUse, JobError> {
    match broker.calls().group_coordinator(group) {
        Some(coordinator) => repeat(broker, coordinator, || ReadUse(group.into()), ready).await,
        None => Ok(GroupUse::Unused),
    }
}

/// A group's stored state of a partition.
pub(crate) async fn stored(
    broker: &Broker,
    group: &str,
    key: PartitionKey,
) -> Result<Option<PartitionState>, JobError> {
    let Some(coordinator) = broker.calls().group_coordinator(group) else { return Ok(None) };
    let state_key =
        StateKey { group: group.into(), topic: TopicId::of(key), partition: key.partition };
    let peek = || PeekState { key: state_key.clone() };
    repeat(broker, coordinator, peek, |response| response.map_err(unavailable)).await
}

/// Without a stored state, all records are unfinished.
pub(crate) async fn summary(
    broker: &Broker,
    group: &str,
    key: PartitionKey,
) -> Result<Summary, JobError> {
    let state = stored(broker, group, key).await?;
    let summary =
        Summary::new(&state.unwrap_or_default(), offsets(broker, key).await?, clock::now());
    summary.ok_or_else(|| unavailable("cannot decode the queue's state; reset its offsets"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_that_a_failover_or_time_can_end_are_repeated() {
        for (error, is_repeated) in [
            (QueueError::NotLeader, true),
            (QueueError::Reset, true),
            (QueueError::TimedOut, true),
            (QueueError::Storage, true),
            (QueueError::MemoryLimit, false),
            (QueueError::InvalidRecordState, false),
            (QueueError::InvalidRequest, false),
            (QueueError::WrongGroupType, false),
        ] {
            let converted = of_queue_error(error);
            assert_eq!(matches!(converted, JobError::Unavailable(_)), is_repeated, "{converted}");
        }
    }
}
