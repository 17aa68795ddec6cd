//! The background work for queues: migrating those of earlier releases, expiring old jobs, and
//! deleting finished records. A step that fails is repeated in a later pass, and does not keep
//! the steps for other queues from running.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use synod_cluster::controller::queues::QueueRequest;
use synod_cluster::kafka_config::group_config_table::MAX_AGE;
use synod_cluster::metadata::queue::QueueImage;
use synod_cluster::metadata::{MetadataImage, TopicId, TopicImage};
use synod_cluster::text::shown;
use synod_groups::groups::OFFSETS_TOPIC;
use synod_groups::groups::partition_state::{ReadPositions, ReadTopics, Readers};
use synod_log::key::PartitionKey;
use synod_replica::partition::PartitionView;
use synod_wire::jobs::JobError;
use synod_wire::queues::FINISHED_RETENTION;
use tokio::time::sleep;

use super::holds;
use crate::api::listing;
use crate::api::queues::definitions::submit;
use crate::api::queues::leader;
use crate::api::queues::{expiry, target};
use crate::broker::Broker;

const PASS_INTERVAL: Duration = Duration::from_secs(3);

/// Only every so many passes look at partitions that are smaller than a segment, and at old jobs.
const FULL_PASS_PERIOD: u64 = 10;

/// Steps that run at once. One that gets no response takes [`leader::TIMEOUT`] to fail.
const CONCURRENCY: usize = 64;

/// What an image gives to do. It is searched again only when the metadata has changed.
#[derive(Debug, Default)]
struct Work {
    image_end: u64,
    /// The groups that are queues of an earlier release, until their coordinators have responded.
    released: Vec<Arc<str>>,
    with_max_age: Vec<Arc<QueueImage>>,
    with_finished_retention: Vec<Arc<TopicImage>>,
}

impl Work {
    fn of(image: &MetadataImage) -> Work {
        let queues = image.queues().filter(|queue| queue.settings.contains_key(MAX_AGE));
        let topics =
            image.topics_by_id().filter(|topic| finished_retention_ms(image, topic).is_some());
        // The groups of a restore that is in progress do not have their states yet.
        let is_restoring = image.restoring_topics().next().is_some();
        Work {
            image_end: image.end(),
            released: image.released_queues().filter(|_| !is_restoring).cloned().collect(),
            with_max_age: queues.cloned().collect(),
            with_finished_retention: topics.cloned().collect(),
        }
    }
}

pub(super) async fn run(broker: &Broker) {
    let mut work = Work::default();
    for number in 0..=u64::MAX {
        sleep(PASS_INTERVAL).await;
        broker.recent_workers().forget_idle();
        let image = broker.image();
        if work.image_end != image.end() {
            let searched = image.clone();
            work = listing::build(image.partition_count(), move || Work::of(&searched)).await;
        }
        let is_full = number.is_multiple_of(FULL_PASS_PERIOD);
        if image.controller_id() == Some(broker.id()) {
            let migrate =
                async |name: &Arc<str>| migrate(broker, name).await.map(|()| name.clone());
            let steps = work.released.iter().map(migrate).collect();
            let settled = BTreeSet::from_iter(run_all("migrate a queue", steps).await);
            work.released.retain(|name| !settled.contains(name));
        }
        if is_full {
            expire(broker, &work.with_max_age).await;
        }
        delete_finished(broker, &work.with_finished_retention, is_full).await;
    }
}

/// Returns the results of the steps that succeed. The failures share one log line.
async fn run_all<T>(work: &str, steps: Vec<impl Future<Output = Result<T, JobError>>>) -> Vec<T> {
    let mut results = stream::iter(steps).buffer_unordered(CONCURRENCY);
    let mut values = Vec::new();
    let mut errors = Vec::new();
    while let Some(result) = results.next().await {
        match result {
            Ok(value) => values.push(value),
            Err(error) => errors.push(error),
        }
    }
    if let Some(error) = errors.first() {
        tracing::info!(%error, failed = errors.len(), "cannot {work} now; retrying later");
    }
    values
}

/// Only a group's coordinator knows its topics, so the controller cannot do this by itself. A
/// queue that was never read has none, and is looked at again when the metadata changes.
async fn migrate(broker: &Broker, name: &str) -> Result<(), JobError> {
    let image = broker.image();
    let Some(coordinator) = broker.calls().group_coordinator(name) else { return Ok(()) };
    let ids =
        leader::repeat(broker, coordinator, || ReadTopics(name.into()), leader::ready).await?;
    let topics = ids.into_iter().filter_map(|id| image.topic_by_id(TopicId::from_bytes(id)));
    let topics = BTreeSet::from_iter(topics.map(|topic| topic.name.to_string()));
    if !topics.is_empty() {
        submit(broker, QueueRequest::Adopt { name: name.into(), topics }).await?;
        tracing::info!(queue = %shown(name), "migrated a queue of an earlier release");
    }
    Ok(())
}

/// The partition, if this broker leads it and it has records.
fn led(broker: &Broker, key: PartitionKey) -> Option<Arc<PartitionView>> {
    let view = broker.directory().partition(TopicId::of(key), key.partition)?;
    (view.leading_round().is_some() && view.start() < view.high_watermark()).then_some(view)
}

async fn expire(broker: &Broker, queues: &[Arc<QueueImage>]) {
    let image = broker.image();
    let mut steps = Vec::new();
    for queue in queues {
        let mut keys = target::partitions_of(&image, queue);
        keys.retain(|key| led(broker, *key).is_some());
        steps.extend(keys.into_iter().map(|key| expiry::expire(broker, &queue.name, key)));
    }
    run_all("expire old jobs", steps).await;
}

/// The age from which a topic's finished records may be deleted now.
fn finished_retention_ms(image: &MetadataImage, topic: &TopicImage) -> Option<u64> {
    let age_ms = topic.configs.get(FINISHED_RETENTION)?.parse().ok()?;
    let is_kept = topic.is_deleted()
        || topic.has_record_protection()
        || topic.mirror_state().is_some()
        || image.catalog().is_retention_paused();
    (!is_kept).then_some(age_ms)
}

async fn delete_finished(broker: &Broker, topics: &[Arc<TopicImage>], is_full: bool) {
    const WORK: &str = "delete finished records";
    let image = broker.image();
    let mut searches = Vec::new();
    for topic in topics {
        let Some(age_ms) = finished_retention_ms(&image, topic) else { continue };
        for view in target::partitions(topic).filter_map(|key| led(broker, key)) {
            let config = view.config();
            if config.delete && (is_full || view.reader().size() >= config.segment_size.into()) {
                searches.push(async move {
                    let old_end = expiry::end_of_older(broker, view.key(), age_ms).await?;
                    Ok((view, old_end))
                });
            }
        }
    }
    let mut due = run_all(WORK, searches).await;
    due.retain(|(view, old_end)| *old_end > view.start());

    let topics =
        Vec::from_iter(BTreeSet::from_iter(due.iter().map(|(view, _)| TopicId::of(view.key()))));
    let readers = match readers(broker, &image, &topics).await {
        Ok(Some(readers)) => readers,
        Ok(None) => return,
        Err(error) => return tracing::info!(%error, "cannot {WORK} now; retrying later"),
    };
    let mut trims = Vec::new();
    for (view, old_end) in &due {
        let key = view.key();
        let Ok(index) = topics.binary_search(&TopicId::of(key)) else { continue };
        let end = finished_end(key.partition, &readers[index]).min(*old_end);
        let applies = move |image: &MetadataImage| {
            let topic = image.topic_by_id(TopicId::of(key));
            topic.is_some_and(|topic| finished_retention_ms(image, topic).is_some())
        };
        trims.push(holds::trim(broker, view, end, applies));
    }
    run_all(WORK, trims).await;
}

/// Any group can read any topic, so all coordinators must respond.
async fn readers(
    broker: &Broker,
    image: &MetadataImage,
    topics: &[TopicId],
) -> Result<Option<Vec<Readers>>, JobError> {
    let Some(coordinators) = image.topic(OFFSETS_TOPIC).filter(|_| !topics.is_empty()) else {
        return Ok(None);
    };
    let read = |key| leader::repeat(broker, key, || ReadPositions(topics.to_vec()), leader::ready);
    let mut all = vec![Readers::default(); topics.len()];
    for part in try_join_all(target::partitions(coordinators).map(read)).await? {
        for (readers, more) in all.iter_mut().zip(part) {
            readers.merge(more);
        }
    }
    Ok(Some(all))
}

/// The first offset that a group has not finished. Without a share group, no record is finished.
fn finished_end(partition: u32, readers: &Readers) -> u64 {
    let floor = readers.floors.get(partition as usize).copied();
    floor.filter(|_| !readers.share_groups.is_empty()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use tokio::sync::oneshot;

    use super::*;

    fn failure() -> Result<u32, JobError> {
        Err(leader::unavailable("no leader"))
    }

    #[test]
    fn records_are_finished_only_below_the_floor_of_a_topic_that_a_share_group_reads() {
        for (share_groups, partition, expected) in
            [(&["mail"][..], 0, 7), (&["mail"], 1, 3), (&["mail"], 2, 0), (&[], 0, 0)]
        {
            let share_groups = share_groups.iter().map(ToString::to_string).collect();
            let readers = Readers { floors: vec![7, 3], share_groups };
            assert_eq!(finished_end(partition, &readers), expected, "{readers:?}");
        }
    }

    #[test]
    fn a_step_that_fails_does_not_end_the_pass() {
        let steps = [failure(), Ok(1), failure(), Ok(2)].map(ready);
        let mut values = run_all("test", steps.into()).now_or_never().unwrap();
        values.sort_unstable();
        assert_eq!(values, [1, 2]);
    }

    #[tokio::test]
    async fn a_step_that_waits_does_not_hold_up_later_ones() {
        let (done, is_done) = oneshot::channel();
        let steps: Vec<BoxFuture<'_, _>> = vec![
            is_done.map(|_| failure()).boxed(),
            async { done.send(()).map(|()| 1).or_else(|()| failure()) }.boxed(),
        ];
        assert_eq!(run_all("test", steps).await, [1]);
    }
}
