//! Where a queue starts, and what it had finished when it was deleted.
//!
//! This is kept by the group's coordinator, so it cannot be a part of the controller's batch. Each
//! step here can be repeated, and none makes a job run twice if the batch fails.

use std::collections::BTreeMap;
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

/// Gives start offsets to the partitions without one, so that the group and its backlog are visible
/// to Kafka's tools before a worker starts. `reset` is the queue's `share.auto.offset.reset`.
pub(crate) async fn start(
    broker: &Broker,
    group: &str,
    topics: impl IntoIterator<Item = &String>,
    reset: Option<&str>,
) -> Result<(), JobError> {
    let image = broker.image();
    let reset =
        &reset.and_then(|it| OffsetReset::parse(it.trim())).unwrap_or(OffsetReset::Earliest);
    // A mirror copies the state from its source.
    let topics = topics
        .into_iter()
        .filter_map(|it| image.topic(it))
        .filter(|it| it.mirror_state().is_none());
    let mut keys = Vec::new();
    for topic in topics {
        // A partition that was added since must not start at its end, and only the coordinator
        // knows which those are.
        if *reset != OffsetReset::Latest || !has_started(broker, group, topic).await? {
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
    let (mut all, mut left) = (BTreeMap::<_, Vec<_>>::new(), MAX_RANGE_COUNT);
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
pub(crate) async fn restore(
    broker: &Broker,
    deleted: &DeletedQueue,
    is_chosen: impl Fn(&str) -> bool,
    drops_all: bool,
) -> Result<bool, JobError> {
    let (image, mut ranges) = (broker.image(), Vec::new());
    for (id, all) in &deleted.progress {
        let topic =
            image.topic_by_id(*id).filter(|it| is_chosen(&it.name) && it.mirror_state().is_none());
        for (key, progress) in topic.into_iter().flat_map(|it| partitions(it)).zip(all) {
            ranges.push((key, 0..if drops_all { progress.end } else { 0 }));
            ranges.extend(
                progress.finished.iter().filter(|_| !drops_all).map(|it| (key, it.clone())),
            );
        }
    }
    let has_any = ranges.iter().any(|(_, offsets)| !offsets.is_empty());
    let finishes = stream::iter(ranges)
        .map(|(key, offsets)| finish(broker, &deleted.queue.name, key, offsets));
    finishes.buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    Ok(has_any)
}

pub(super) async fn finish(
    broker: &Broker,
    group: &str,
    key: PartitionKey,
    offsets: Range<u64>,
) -> Result<(), JobError> {
    let update = Update { group: group.into(), change: Change::Finish(offsets) };
    leader::update(broker, key, update).await.map(drop)
}
