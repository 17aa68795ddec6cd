//! Makes a backup's contents from the image of its cut and from what the leaders have saved.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_cluster::kafka_config::ConfigView;
use synod_cluster::metadata::archive::Archived;
use synod_cluster::metadata::mirror::{Mirror, MirrorChange};
use synod_cluster::metadata::record::ConfigScope;
use synod_cluster::metadata::{MetadataImage, MetadataRecord, TopicId, TopicImage};
use synod_cluster::security::Change;
use synod_log::PartitionKey;
use synod_replica::partition::Position;

use crate::format::{AccessKeys, BackupKeys, Contents, Lack, SavedPartition, SavedTopic};

/// Longest summary of what a backup lacks. All backups are in one record of the metadata.
const SUMMARY_SIZE: usize = 100;

/// The result of one partition's upload.
#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Whole(SavedPartition),
    /// It reaches the cut, but lacks the described records.
    Incomplete(SavedPartition, String),
    /// Nothing was saved, for this reason.
    Failed(String),
}

/// A partition without an outcome had no leader.
pub(super) fn contents(
    view: &ConfigView<'_>,
    keys: &BackupKeys,
    mut outcomes: BTreeMap<PartitionKey, Outcome>,
) -> Contents {
    let image = view.image;
    let mut topics = Vec::new();
    let mut lacks = Vec::new();
    for topic in image.topics() {
        let mut partitions = Vec::new();
        for (index, known) in (0..).zip(&topic.partitions) {
            let lack = |detail, ends_early| Lack {
                topic: topic.name.to_string(),
                partition: index,
                detail,
                ends_early,
            };
            let outcome = outcomes.remove(&topic.id.partition(index));
            partitions.push(match outcome.unwrap_or(Outcome::Failed("it has no leader".into())) {
                Outcome::Whole(saved) => saved,
                Outcome::Incomplete(saved, detail) => {
                    lacks.push(lack(detail, false));
                    saved
                }
                Outcome::Failed(reason) => {
                    let generation = image.catalog().state.generation;
                    let archived = known.archived.as_deref();
                    let in_use = archived
                        .filter(|archived| archived.is_tiered || archived.generation == generation);
                    let saved = uploaded_earlier(topic.id, known.round, in_use);
                    lacks.push(lack(
                        format!("any from offset {} on: {reason}", saved.position.end),
                        true,
                    ));
                    saved
                }
            });
        }
        topics.push(saved_topic(topic, partitions));
    }
    Contents {
        topics,
        records: records(image),
        producer_id_end: image.producer_id_end(),
        topic_defaults: view.topic_defaults(),
        lacks,
        access_keys: AccessKeys::seal(image.security(), keys),
    }
}

/// What tiering or the previous backup has left in the store.
fn uploaded_earlier(topic: TopicId, round: u32, archived: Option<&Archived>) -> SavedPartition {
    let known = archived.cloned().unwrap_or_default();
    let root = known.root.clone().and_then(|root| root.within(&(known.start..known.stable_end)));
    let start = root.as_ref().map_or(known.start, |root| root.start);
    let end = root.as_ref().map_or(known.start, |root| root.end);
    SavedPartition {
        position: Position { round, start, stable_end: end, end, ..Position::default() },
        root,
        tiered_end: known.tiered_end().min(end),
        origin: known.origin.unwrap_or(topic),
    }
}

fn saved_topic(topic: &TopicImage, mut partitions: Vec<SavedPartition>) -> SavedTopic {
    // Tiering may have been enabled since the cut, but a restore has the settings of the cut.
    if topic.configs.get("remote.storage.enable").is_none_or(|value| value != "true") {
        partitions.iter_mut().for_each(|saved| saved.tiered_end = 0);
    }
    SavedTopic {
        id: topic.id,
        name: topic.name.to_string(),
        configs: topic.configs.clone(),
        replication_factor: topic.partitions.first().map_or(1, |first| first.target().len()),
        partitions,
    }
}

/// Names the first partitions, and counts the others. `None` for a complete backup.
pub(super) fn summary(lacks: &[Lack]) -> Option<String> {
    let mut names = lacks.iter().map(|lack| format!("{}-{}", lack.topic, lack.partition));
    let mut text = names.next()?;
    while let Some(name) = names.next() {
        if text.len() + name.len() > SUMMARY_SIZE {
            return Some(format!("{text} and {} more", 1 + names.len()));
        }
        text = format!("{text}, {name}");
    }
    Some(text)
}

/// The metadata that belongs neither to brokers nor to the placement of partitions.
fn records(image: &MetadataImage) -> Vec<MetadataRecord> {
    let mut changes = image.security().changes();
    // The cluster's secret signs tokens of the KV store. A restored cluster makes a new one.
    changes.retain(|change| !matches!(change, Change::AccessKeySet { .. } | Change::SecretSet(_)));
    let mut records = Vec::from_iter(changes.into_iter().map(Into::into));
    for (name, value) in image.default_configs().clone() {
        records.push(MetadataRecord::ConfigSet { resource: ConfigScope::AllBrokers, name, value });
    }
    for group in image.configured_groups() {
        let configs = image.group_configs(group).clone();
        records.push(MetadataRecord::GroupConfigured { group: group.to_string(), configs });
    }
    records
        .extend(image.queues().map(|queue| image.queue_record(&queue.name, Some(queue.clone()))));
    for mirror in image.mirrors() {
        records.push(
            MirrorChange::MirrorSet(Arc::new(Mirror { is_paused: true, ..Mirror::clone(mirror) }))
                .into(),
        );
    }
    for topic in image.topics() {
        let partitions = (0..).zip(&topic.partitions);
        let partitions = partitions.filter_map(|(at, partition)| {
            Some(MirrorChange::PartitionSet(topic.id, at, partition.mirror.clone()?))
        });
        let changes =
            topic.mirror.iter().map(|mirrored| MirrorChange::TopicSet(topic.id, **mirrored));
        records.extend(changes.chain(partitions).map(Into::into));
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{leaf, topic};

    #[test]
    fn summary_names_the_first_partitions_and_counts_the_others() {
        let lack = |partition| Lack {
            topic: "t".repeat(40),
            partition,
            detail: String::new(),
            ends_early: false,
        };
        let lacks = Vec::from_iter((0..5).map(lack));
        assert_eq!(summary(&[]), None);
        assert!(summary(&lacks[..2]).unwrap().ends_with("t-1"));
        assert!(summary(&lacks).unwrap().ends_with("t-1 and 3 more"));
    }

    #[test]
    fn failed_partition_keeps_only_the_stable_records_of_earlier_uploads() {
        let known =
            Archived { root: Some(leaf(0..10)), start: 2, stable_end: 8, ..Archived::default() };
        let saved = uploaded_earlier(topic(1), 0, Some(&known));
        assert_eq!(saved.position.start..saved.position.end, 2..8);
        assert_eq!(uploaded_earlier(topic(1), 0, None).root, None);
    }
}
