//! Where a queue starts, and what it had finished when it was deleted.
//!
//! This is kept by the group's coordinator, so it cannot be a part of the controller's batch. Each
//! step here can be repeated, and none makes a job run twice if the batch fails.

use std::collections::BTreeMap;
use std::iter::once;
use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cluster::kafka_config::OffsetReset;
use synod_cluster::metadata::queue::{DeletedQueue, Progress};
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_log::key::PartitionKey;
use synod_queues::queues::{Change, Summary, Update};
use synod_wire::jobs::JobError;

use super::leader;
use super::target::partitions;
use crate::broker::Broker;

/// Partitions that are asked at once.
const CONCURRENCY: usize = 64;

/// Ranges of finished jobs that a deleted queue remembers, besides the first of each partition.
const MAX_RANGE_COUNT: usize = 4096;

/// The meaning of a queue's `share.auto.offset.reset`, whose default differs from Kafka's.
pub(super) fn reset_of(value: Option<&String>) -> OffsetReset {
    value.and_then(|value| OffsetReset::parse(value.trim())).unwrap_or(OffsetReset::Earliest)
}

/// Gives start offsets to the partitions without one, so that the group and its backlog are visible
/// to Kafka's tools before a worker starts.
pub(super) async fn start(
    broker: &Broker,
    group: &str,
    topics: impl IntoIterator<Item = &String>,
    reset: OffsetReset,
) -> Result<(), JobError> {
    let image = broker.image();
    let mut keys = Vec::new();
    for topic in topics.into_iter().filter_map(|name| image.topic(name)) {
        // A mirror copies the state from its source.
        if topic.mirror_state().is_some() {
            continue;
        }
        // A partition that was added since must not start at its end, and only the coordinator
        // knows which those are.
        if reset != OffsetReset::Latest || !has_started(broker, group, topic).await? {
            keys.extend(partitions(topic));
        }
    }
    let start = |key| async move {
        let end = match reset {
            OffsetReset::Earliest => 0,
            OffsetReset::Latest => leader::offsets(broker, key).await?.end,
            OffsetReset::ByDuration { .. } => return Ok(()),
        };
        match leader::stored(broker, group, key).await? {
            Some(_) => Ok(()),
            None => finish(broker, group, key, 0..end).await,
        }
    };
    stream::iter(keys).map(start).buffer_unordered(CONCURRENCY).try_collect().await
}

async fn has_started(broker: &Broker, group: &str, topic: &TopicImage) -> Result<bool, JobError> {
    for key in partitions(topic) {
        if leader::stored(broker, group, key).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) async fn read(
    broker: &Broker,
    group: &str,
    keys: Vec<PartitionKey>,
) -> Result<Vec<(PartitionKey, Summary)>, JobError> {
    let read = |key| async move { Ok((key, leader::summary(broker, group, key).await?)) };
    stream::iter(keys).map(read).buffered(CONCURRENCY).try_collect().await
}

/// The summaries are those of all partitions of some topics, in order.
pub(super) fn saved(summaries: &[(PartitionKey, Summary)]) -> BTreeMap<TopicId, Vec<Progress>> {
    let mut all: BTreeMap<TopicId, Vec<Progress>> = BTreeMap::new();
    let mut left = MAX_RANGE_COUNT;
    for (key, summary) in summaries {
        let mut finished = summary.finished();
        finished.truncate(1 + left);
        left -= finished.len().saturating_sub(1);
        all.entry(TopicId::of(*key)).or_default().push(Progress { finished, end: summary.end() });
    }
    all
}

/// Finishes what a deleted queue had finished in the chosen topics, or with `drops_all` everything
/// that it had. Returns whether that is anything.
pub(super) async fn restore(
    broker: &Broker,
    deleted: &DeletedQueue,
    is_chosen: impl Fn(&str) -> bool,
    drops_all: bool,
) -> Result<bool, JobError> {
    let image = broker.image();
    let mut ranges = Vec::new();
    for (id, saved) in &deleted.progress {
        let Some(topic) = image.topic_by_id(*id) else { continue };
        if !is_chosen(&topic.name) || topic.mirror_state().is_some() {
            continue;
        }
        for (key, progress) in partitions(topic).zip(saved) {
            ranges.extend(to_finish(progress, drops_all).into_iter().map(|offsets| (key, offsets)));
        }
    }
    let has_any = ranges.iter().any(|(_, offsets)| !offsets.is_empty());
    let finishes = stream::iter(ranges)
        .map(|(key, offsets)| finish(broker, &deleted.queue.name, key, offsets));
    finishes.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    Ok(has_any)
}

/// There is always a range, since even an empty one gives the partition its start offset.
fn to_finish(progress: &Progress, drops_all: bool) -> Vec<Range<u64>> {
    if drops_all {
        once(0..progress.end).collect()
    } else {
        once(0..0).chain(progress.finished.iter().cloned()).collect()
    }
}

async fn finish(
    broker: &Broker,
    group: &str,
    key: PartitionKey,
    offsets: Range<u64>,
) -> Result<(), JobError> {
    let update = Update { group: group.into(), change: Change::Finish(offsets) };
    leader::update(broker, key, update).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_skips_the_finished_jobs_or_all_that_the_deleted_queue_had() {
        let started = Progress { finished: vec![0..3, 5..6], end: 9 };
        for (progress, drops_all, expected) in [
            (&started, false, &[(0, 0), (0, 3), (5, 6)][..]),
            (&started, true, &[(0, 9)]),
            (&Progress::default(), false, &[(0, 0)]),
            (&Progress::default(), true, &[(0, 0)]),
        ] {
            let ranges = to_finish(progress, drops_all);
            assert_eq!(
                Vec::from_iter(ranges.iter().map(|range| (range.start, range.end))),
                expected
            );
        }
    }
}
