//! Finds the pending records of a scheduled topic.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use synod_cluster::metadata::TopicImage;
use synod_queues::schedule::{FindPending, is_paused};
use synod_wire::jobs::{JobError, Queue, Schedule, Selection};
use synod_wire::schedule::TARGET;

use super::leader;
use super::target::{FIND, SEND, check_version, open, partitions};
use crate::clock::unix_time_ms;
use crate::context::{Context, Rights};

/// Most records of one list.
const MAX_COUNT: u16 = 1000;

/// The partitions in which a schedule id is pending.
pub(super) async fn find(context: &Context, topic: &str, id: Bytes) -> Result<Vec<u32>, JobError> {
    let found = open_scheduled(context, topic, SEND)?;
    let count = |key| leader::pending(context.broker(), key, Some(id.clone()));
    let counts = try_join_all(partitions(&found).map(count)).await?;
    Ok((0..).zip(counts).filter(|(_, count)| *count > 0).map(|(index, _)| index).collect())
}

pub(super) async fn list(
    context: &Context,
    topic: &str,
    selection: &Selection,
) -> Result<Schedule, JobError> {
    let found = open_scheduled(context, topic, FIND)?;
    check_version(context)?;
    let mut keys = Vec::from_iter(partitions(&found));
    let mut max_count = MAX_COUNT;
    match *selection {
        Selection::Earliest { count: count @ ..=MAX_COUNT } => max_count = count,
        Selection::Earliest { .. } => {
            return Err(JobError::Invalid(format!("at most {MAX_COUNT} records can be listed")));
        }
        Selection::At { partition, .. } => keys.retain(|key| key.partition == partition),
        Selection::Id(_) => {}
    }
    let call = || FindPending(selection.clone());
    let lists =
        keys.into_iter().map(|key| leader::repeat(context.broker(), key, call, leader::ready));
    let mut records = try_join_all(lists).await?.concat();
    records.sort_unstable();
    records.truncate(max_count.into());
    Ok(Schedule { records, now_ms: unix_time_ms().unsigned_abs(), is_paused: is_paused(&found) })
}

fn open_scheduled(
    context: &Context,
    topic: &str,
    rights: Rights,
) -> Result<Arc<TopicImage>, JobError> {
    let found = open(context, &Queue::named(topic), rights)?;
    if found.configs.get(TARGET).is_none_or(String::is_empty) {
        return Err(JobError::Invalid(format!("topic {topic} has no {TARGET}")));
    }
    Ok(found)
}
