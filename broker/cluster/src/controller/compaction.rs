//! Deciding how far partitions are compacted.

use super::ControllerContext;
use crate::controller::request::{CompactionReport, DueCompaction, LedPartition};
use crate::kafka_config::topic_config_table::topic_key;
use crate::metadata::error::AdminError;
use crate::metadata::{CompactionImage, MetadataImage, MetadataRecord, TopicId, is_internal};
use crate::planted::{PlantedBug, is_planted};

/// Takes in which replicas have compacted their logs, and decides the next compactions that leaders
/// ask for. The next one waits until all replicas that are there have done the last.
pub fn compact(
    image: &MetadataImage,
    report: &CompactionReport,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Result<(), AdminError>) {
    let (broker, time_ms) = (report.broker, report.time_ms);
    let mut records = Vec::new();
    for (topic, partition, end) in &report.done {
        let (topic, partition) = (*topic, *partition);
        let Some(known) = image.partition(topic, partition) else { continue };
        let is_news = |it: &&CompactionImage| it.end <= *end && !it.done.contains(&broker);
        if known.is_hosted_by(broker) && known.compaction.as_deref().is_some_and(|it| is_news(&it))
        {
            records.push(MetadataRecord::CompactionDone { topic, partition, broker, time_ms });
        }
    }
    if image.catalog().holds_compaction() {
        return (records, Ok(()));
    }
    for DueCompaction { led, end } in &report.due {
        let LedPartition { topic, partition, round } = *led;
        let Some(known) = image.partition(topic, partition) else { continue };
        if (known.leader, known.round) != (broker, round) {
            continue;
        }
        let last = known.compaction.as_deref();
        let is_in_progress = last.is_some_and(|last| {
            let live = known.hosts().filter(|host| image.is_live(*host));
            last.end >= *end || !last.is_done_by(&live.collect::<Vec<_>>())
        });
        if is_in_progress || is_paused(image, topic) {
            continue;
        }
        let retention_ms = retention_ms(image, context, topic);
        let removable = last.map_or(0, |last| last.removable_end(time_ms, retention_ms));
        let removed_end = match is_planted(PlantedBug::TombstonesDroppedAtOnce) {
            true => *end,
            false => removable,
        };
        let end = *end;
        records.push(MetadataRecord::CompactionDecided {
            topic,
            partition,
            end,
            removed_end,
            time_ms,
        });
    }
    (records, Ok(()))
}

/// The topic's `delete.retention.ms`.
fn retention_ms(image: &MetadataImage, context: &ControllerContext, topic: TopicId) -> i64 {
    let (key, topic) = (topic_key("delete.retention.ms"), image.stored_topic(topic));
    let value = key.zip(topic).and_then(|(key, topic)| {
        context.configs(image).topic_setting(key, topic).value?.parse().ok()
    });
    value.unwrap_or(i64::MAX)
}

/// After a restore, the default policy may differ from that of the old cluster.
fn is_paused(image: &MetadataImage, topic: TopicId) -> bool {
    let has_own_policy = image.stored_topic(topic).is_some_and(|topic| {
        is_internal(&topic.name) || topic.configs.contains_key("cleanup.policy")
    });
    image.catalog().is_retention_paused() && !has_own_policy
}
