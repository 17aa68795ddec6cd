//! Completes promotions, and watches the source afterwards.

use synod_client::cluster::TopicPartition;
use synod_cluster::controller::mirrors::{MirrorRequest, SourceEnd};
use synod_cluster::metadata::mirror::{Mirror, MirroredTopic, Seal, SourceWatch};
use synod_cluster::metadata::{MetadataImage, PartitionImage, TopicId, TopicImage};
use synod_cluster::text::shown;
use synod_wire::mirror::MirrorState;

use super::positions::Promoted;
use super::{Notes, Scan};
use crate::reader::locate::{Locator, Wanted};

type Topics<'a> = Vec<(&'a TopicImage, MirroredTopic)>;

fn topics_in<'a>(image: &'a MetadataImage, mirror: &Mirror, state: MirrorState) -> Topics<'a> {
    let mut topics = image.mirrored_topics(mirror.id);
    topics.retain(|(_, mirrored)| mirrored.state == state);
    topics
}

pub(super) fn seal(partition: &PartitionImage) -> Option<&Seal> {
    partition.mirror.as_ref()?.seal.as_ref()
}

/// The sealed partitions of these topics.
fn sealed<'a>(topics: &Topics<'a>) -> (Vec<Wanted>, Vec<(&'a TopicImage, &'a PartitionImage)>) {
    let partitions = topics.iter().flat_map(|&(topic, mirrored)| {
        let sealed =
            (0..).zip(&topic.partitions).filter(|(_, partition)| seal(partition).is_some());
        sealed.map(move |(partition, known)| {
            let name = topic.name.clone();
            let topic_id = mirrored.source_id;
            (Wanted { topic: name, topic_id, partition, epoch: None }, (topic, known))
        })
    });
    partitions.unzip()
}

/// Whether a promotion waits only for the last scan.
pub(super) fn is_due(image: &MetadataImage, mirror: &Mirror) -> bool {
    let topics = topics_in(image, mirror, MirrorState::Draining);
    (mirror.state == MirrorState::Draining || !topics.is_empty())
        && topics
            .iter()
            .flat_map(|(topic, _)| &topic.partitions)
            .all(|partition| seal(partition).is_some())
}

/// Empty unless a promotion is due.
pub(super) fn final_ends(image: &MetadataImage, mirror: &Mirror) -> Promoted {
    let mut ends = Promoted::new();
    if is_due(image, mirror) {
        for (topic, _) in topics_in(image, mirror, MirrorState::Draining) {
            ends.extend((0..).zip(&topic.partitions).filter_map(|(index, partition)| {
                Some((TopicPartition::new(&*topic.name, index), seal(partition)?.copied_end))
            }));
        }
    }
    ends
}

/// Reads the source's ends after everything else, and has the controller compare them.
pub(super) async fn complete(scan: &Scan<'_>, locator: &mut Locator, notes: &mut Notes) {
    let (wanted, partitions) = sealed(&topics_in(scan.image, scan.mirror, MirrorState::Draining));
    let mut ends: Vec<(TopicId, Vec<SourceEnd>)> = Vec::new();
    for ((topic, partition), outcome) in partitions.into_iter().zip(locator.locate(&wanted).await) {
        let (_, source) = match outcome {
            Ok(located) => located,
            Err(fault) => {
                return notes.problem(format!("topic {}", shown(&topic.name)), fault.reason);
            }
        };
        let end = SourceEnd {
            version: partition.mirror.as_ref().map_or(0, |mirrored| mirrored.version),
            leader_epoch: source.leader_epoch,
            high_watermark: source.high_watermark,
        };
        match ends.last_mut().filter(|(id, _)| *id == topic.id) {
            Some((_, ends)) => ends.push(end),
            None => ends.push((topic.id, vec![end])),
        }
    }
    if let Err(error) = scan.host.change(MirrorRequest::Complete(scan.mirror.id, ends)).await {
        notes.problem("promotion", error.message);
    }
}

/// The promoted topics whose source has grown.
pub(super) async fn written(
    locator: &mut Locator,
    image: &MetadataImage,
    mirror: &Mirror,
) -> Vec<TopicId> {
    let mut topics = topics_in(image, mirror, MirrorState::Promoted);
    topics.retain(|(_, mirrored)| mirrored.watch == SourceWatch::Unchanged);
    let (wanted, partitions) = sealed(&topics);
    if wanted.is_empty() {
        return Vec::new();
    }
    let located = partitions.into_iter().zip(locator.locate(&wanted).await);
    let grown = located.filter_map(|((topic, partition), outcome)| {
        let seal = seal(partition)?;
        let common_end = partition.mirror.as_ref()?.common_end()?;
        let known_end = seal.source.map_or(0, |(_, end)| end).max(common_end);
        (outcome.ok()?.1.high_watermark > known_end).then_some(topic.id)
    });
    let mut grown: Vec<_> = grown.collect();
    grown.dedup();
    grown
}

/// Records which sources have been written to. One that copies its topic from here grows rightly.
pub(super) async fn watch(scan: &Scan<'_>, mut written: Vec<TopicId>, notes: &mut Notes) {
    let copies = scan.copies_at_source();
    let mut topics = topics_in(scan.image, scan.mirror, MirrorState::Promoted);
    topics.retain(|(topic, mirrored)| {
        mirrored.watch != SourceWatch::Reversed && copies.contains_key(&*topic.name)
    });
    let reversed: Vec<_> = topics.iter().map(|(topic, _)| topic.id).collect();
    written.retain(|id| !reversed.contains(id));
    for topic in written.iter().filter_map(|id| scan.image.topic_by_id(*id)) {
        let mirror = &scan.mirror.name;
        let topic = &*topic.name;
        tracing::warn!(mirror, topic, "the source has records that the promoted topic lacks");
    }
    for (topics, watch) in [(reversed, SourceWatch::Reversed), (written, SourceWatch::Written)] {
        if !topics.is_empty()
            && let Err(error) = scan.host.change(MirrorRequest::Watch(topics, watch)).await
        {
            notes.problem("promoted topics", error.message);
        }
    }
}
