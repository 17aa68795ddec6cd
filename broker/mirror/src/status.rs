//! The status of whole mirrors, from the metadata and from what brokers report.

use synod_cluster::metadata::mirror::{Mirror, MirroredTopic, SourceWatch};
use synod_cluster::metadata::{MetadataImage, TopicImage};
use synod_wire::mirror::{
    MirrorLag, MirrorState, MirrorStatus, MirroredPartitionStatus, MirroredTopicStatus,
};

use crate::Status;

/// A partition that is missing from `status` is shown without a leader.
pub fn describe(image: &MetadataImage, mirror: &Mirror, status: &Status) -> MirrorStatus {
    let topics = image.mirrored_topics(mirror.id).into_iter();
    let topics: Vec<_> = topics.map(|(topic, it)| describe_topic(topic, it, status)).collect();
    let lag: MirrorLag = topics.iter().map(|it| it.lag).sum();
    let rate = u64::try_from(lag.shrinking_bytes_per_second).unwrap_or(0);
    let findings = status.findings.get(&mirror.id).cloned().unwrap_or_default();
    MirrorStatus {
        name: mirror.name.clone(),
        state: mirror.state,
        paused: mirror.is_paused,
        source_cluster_id: mirror.source_cluster_id.clone(),
        settings: mirror.settings.clone(),
        lag,
        seconds_left: if lag.records == 0 { Some(0) } else { lag.bytes.checked_div(rate) },
        // The last scan may have added topics that this image lacks.
        scans: findings.scans.saturating_sub((image.end() < findings.image_end).into()),
        problems: findings.problems,
        warnings: findings.warnings,
        topics,
    }
}

fn describe_topic(
    topic: &TopicImage,
    mirrored: MirroredTopic,
    status: &Status,
) -> MirroredTopicStatus {
    let partitions = (0..).zip(&topic.partitions).map(|(index, partition)| {
        let known = partition.mirror.as_deref().filter(|_| mirrored.state == MirrorState::Promoted);
        let Some((known, seal)) = known.and_then(|it| Some((it, it.seal.as_ref()?))) else {
            return status.partition(topic.id.partition(index)).cloned().unwrap_or_default();
        };
        MirroredPartitionStatus {
            end: known.common_end(),
            source_end: seal.source.map(|(_, end)| end),
            synced_ms: Some(known.synced_ms).filter(|it| *it > 0),
            aborted_count: seal.end.map_or(0, |end| end - seal.copied_end),
            aborted: seal.aborted.clone(),
            ..MirroredPartitionStatus::default()
        }
    });
    // Partitions that were added after the promotion were never copied.
    let is_promoted = mirrored.state == MirrorState::Promoted;
    let partitions: Vec<_> = partitions.take_while(|it| !is_promoted || it.end.is_some()).collect();
    MirroredTopicStatus {
        name: topic.name.to_string(),
        source_topic_id: mirrored.source_id.to_string(),
        state: mirrored.state,
        source_written: mirrored.watch == SourceWatch::Written,
        lag: partitions.iter().map(|it| it.lag).sum(),
        partitions,
    }
}
