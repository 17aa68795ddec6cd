//! The background work for queues: migrating those of earlier releases, expiring old jobs, and
//! deleting finished records. A step that fails is repeated in a later pass.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use synod_cluster::controller::queues::QueueRequest;
use synod_cluster::kafka_config::group_config_table::MAX_AGE;
use synod_cluster::metadata::queue::QueueImage;
use synod_cluster::metadata::{DEFINITION_LEVEL, MetadataImage, TopicId, TopicImage};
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

/// What an image gives to do. It is searched again only when the metadata has changed.
#[derive(Debug, Default)]
struct Work {
    image_end: u64,
    /// The groups that are queues of an earlier release.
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
    for number in 0u64.. {
        sleep(PASS_INTERVAL).await;
        broker.recent_workers().forget_idle();
        let image = broker.image();
        if !image.has_level(DEFINITION_LEVEL) {
            continue;
        }
        if work.image_end != image.end() {
            let searched = image.clone();
            work = listing::build(image.partition_count(), move || Work::of(&searched)).await;
        }
        let is_full = number.is_multiple_of(FULL_PASS_PERIOD);
        if image.controller_id() == Some(broker.id()) {
            report("migrate a queue", migrate(broker, &work.released).await);
        }
        if is_full {
            report("expire old jobs", expire(broker, &work.with_max_age).await);
        }
        let deleted = delete_finished(broker, &work.with_finished_retention, is_full).await;
        report("delete finished records", deleted);
    }
}

fn report(work: &str, result: Result<(), JobError>) {
    if let Err(error) = result {
        tracing::info!(%error, "cannot {work} now; retrying later");
    }
}

/// Only a group's coordinator knows its topics, so the controller cannot do this by itself.
async fn migrate(broker: &Broker, groups: &[Arc<str>]) -> Result<(), JobError> {
    let image = broker.image();
    for name in groups {
        let Some(coordinator) = broker.calls().group_coordinator(name) else { break };
        let ids =
            leader::repeat(broker, coordinator, || ReadTopics(name.to_string()), leader::ready)
                .await?;
        let topics = ids.into_iter().filter_map(|id| image.topic_by_id(TopicId::from_bytes(id)));
        let topics = BTreeSet::from_iter(topics.map(|topic| topic.name.to_string()));
        if !topics.is_empty() {
            submit(broker, QueueRequest::Adopt { name: name.to_string(), topics }).await?;
            tracing::info!(queue = %shown(name), "migrated a queue of an earlier release");
        }
    }
    Ok(())
}

/// The partition, if this broker leads it and it has records.
fn led(broker: &Broker, key: PartitionKey) -> Option<Arc<PartitionView>> {
    let view = broker.directory().partition(TopicId::of(key), key.partition)?;
    (view.leading_round().is_some() && view.start() < view.high_watermark()).then_some(view)
}

async fn expire(broker: &Broker, queues: &[Arc<QueueImage>]) -> Result<(), JobError> {
    let image = broker.image();
    for queue in queues {
        let mut keys = target::partitions_of(&image, queue);
        keys.retain(|key| led(broker, *key).is_some());
        for key in keys {
            expiry::expire(broker, &queue.name, key).await?;
        }
    }
    Ok(())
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

async fn delete_finished(
    broker: &Broker,
    topics: &[Arc<TopicImage>],
    is_full: bool,
) -> Result<(), JobError> {
    let image = broker.image();
    let mut due = Vec::new();
    for topic in topics {
        let Some(age_ms) = finished_retention_ms(&image, topic) else { continue };
        for view in target::partitions(topic).filter_map(|key| led(broker, key)) {
            let config = view.config();
            if config.delete && (is_full || view.reader().size() >= config.segment_size.into()) {
                let end = expiry::end_of_older(broker, view.key(), age_ms).await?;
                due.extend((end > view.start()).then(|| (view.clone(), end)));
            }
        }
    }
    let topics =
        Vec::from_iter(BTreeSet::from_iter(due.iter().map(|(view, _)| TopicId::of(view.key()))));
    let Some(readers) = readers(broker, &image, &topics).await? else { return Ok(()) };
    for (view, old_end) in due {
        let key = view.key();
        let Ok(index) = topics.binary_search(&TopicId::of(key)) else { continue };
        let end = finished_end(key.partition, &readers[index]).min(old_end);
        let applies = |image: &MetadataImage| {
            let topic = image.topic_by_id(TopicId::of(key));
            topic.is_some_and(|topic| finished_retention_ms(image, topic).is_some())
        };
        holds::trim(broker, &view, end, applies).await?;
    }
    Ok(())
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
        all.iter_mut().zip(part).for_each(|(all, part)| all.merge(part));
    }
    Ok(Some(all))
}

/// The first offset that a group has not finished. Without a share group, no record is finished.
fn finished_end(partition: u32, readers: &Readers) -> u64 {
    let floor = readers.floors.get(partition as usize).copied();
    floor.filter(|_| !readers.share_groups.is_empty()).unwrap_or(0)
}
