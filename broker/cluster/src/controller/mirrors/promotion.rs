//! Promotion of a mirrored topic to a writable one.
//!
//! A leader seals its partition when it will append no more copies. The seal is accepted only from
//! the current round, so every later leader has seen it, and has the log up to the sealed end.

use std::sync::Arc;

use synod_wire::mirror::MirrorState as State;

use super::{Records, SourceEnd, set};
use crate::controller::draft::Draft;
use crate::controller::request::LedPartition;
use crate::metadata::mirror::{
    Mirror, MirrorChange, MirroredPartition, MirroredTopic, SourceWatch,
};
use crate::metadata::record::ConfigScope;
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage, TopicId, TopicImage};
use crate::planted::{PlantedBug, is_planted};

/// Ignores outdated reports: their senders see that in the metadata.
pub(super) fn report(
    image: &MetadataImage,
    reports: &[(LedPartition, Arc<MirroredPartition>)],
) -> Records {
    let mut draft = Draft::new(image);
    for (led, next) in reports {
        let topic = draft.image().topic_by_id(led.topic).filter(|it| it.mirror_state().is_some());
        let is_next = |it: &PartitionImage| {
            let version = it.mirror.as_ref().map_or(0, |it| it.version);
            it.round == led.round && version + 1 == next.version
        };
        if !topic.and_then(|it| it.partition(led.partition)).is_some_and(is_next) {
            continue;
        }
        draft
            .add(vec![MirrorChange::PartitionSet(led.topic, led.partition, next.clone()).into()])?;
        let has_failed_over = draft.image().topic_by_id(led.topic).is_some_and(|topic| {
            let is_closed = |it: &PartitionImage| it.mirror.as_ref().and_then(|it| it.own_start());
            topic.mirror_state() == Some(State::FailingOver)
                && topic.partitions.iter().all(|it| is_closed(it).is_some())
        });
        if has_failed_over {
            draft.add(promote(draft.image(), vec![led.topic]))?;
        }
    }
    Ok(draft.finish(false))
}

/// Promotes the draining topics together, since they may share transactions. A topic that does not
/// end where its source does continues to copy instead.
pub(super) fn complete(
    image: &MetadataImage,
    mirror: &Mirror,
    ends: &[(TopicId, Vec<SourceEnd>)],
) -> Vec<MetadataRecord> {
    let mut draining = image.mirrored_topics(mirror.id);
    draining.retain(|(_, it)| it.state == State::Draining);
    let is_current = draining.len() == ends.len()
        && draining.iter().zip(ends).all(|((topic, _), (id, ends))| {
            let versions = topic.partitions.iter().map(|it| Some(it.mirror.as_ref()?.version));
            topic.id == *id && versions.eq(ends.iter().map(|it| Some(it.version)))
        });
    if !is_current {
        return Vec::new();
    }
    let behind = draining.iter().zip(ends).filter(|((topic, _), (_, ends))| !has_all(topic, ends));
    let behind: Vec<TopicId> = behind.map(|(_, (id, _))| *id).collect();
    if !behind.is_empty() {
        return vec![MirrorChange::StateSet(behind, State::Draining).into()];
    }
    let promoted = promote(image, ends.iter().map(|(id, _)| *id).collect());
    let finished = (mirror.state == State::Draining)
        .then(|| set(Mirror { state: State::Promoted, ..mirror.clone() }));
    promoted.into_iter().chain(finished).collect()
}

/// A topic is never writable without the protections of its source. `record.protection` has made
/// the retention a setting of the source topic, so that is copied already.
fn promote(image: &MetadataImage, topics: Vec<TopicId>) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
        let settings = topic.mirror.iter().flat_map(|mirrored| mirrored.protections.settings());
        records.extend(settings.map(|name| MetadataRecord::ConfigSet {
            resource: ConfigScope::Topic(topic.id),
            name: name.into(),
            value: "true".into(),
        }));
    }
    records.push(MirrorChange::StateSet(topics, State::Promoted).into());
    records
}

/// Another leader epoch could mean that the source was truncated and written again.
fn has_all(topic: &TopicImage, ends: &[SourceEnd]) -> bool {
    topic.partitions.iter().zip(ends).all(|(partition, source)| {
        let seal = partition.mirror.as_ref().and_then(|it| it.seal.as_ref());
        seal.is_some_and(|seal| {
            let sealed = (seal.source.map(|(epoch, _)| epoch), seal.end);
            sealed == (Some(source.leader_epoch), Some(source.high_watermark))
                || is_planted(PlantedBug::PromotedOnStaleEnd)
        })
    })
}

pub(super) fn watch(
    image: &MetadataImage,
    topics: &[TopicId],
    watch: SourceWatch,
) -> Vec<MetadataRecord> {
    let changed = topics.iter().filter_map(|id| {
        let known = **image.topic_by_id(*id)?.mirror.as_ref()?;
        let change = MirrorChange::TopicSet(*id, MirroredTopic { watch, ..known });
        (known.state == State::Promoted && known.watch != watch).then(|| change.into())
    });
    changed.collect()
}
