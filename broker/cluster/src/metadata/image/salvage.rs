//! Rebuilding the metadata of a single broker from a log that has lost records.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_log::journal::PartitionDurable;
use synod_log::key::PartitionKey;

use super::{Applied, MetadataImage, PartitionImage, TopicImage, partition_image};
use crate::metadata::{BrokerId, MetadataRecord, TopicId};

/// Far more producer ids than lost records can have allocated.
const SKIPPED_PRODUCER_IDS: u64 = 1 << 30;

/// The metadata that the intact records of a log describe.
#[derive(Clone, Debug)]
pub struct Salvage {
    image: MetadataImage,
    /// Whether a record has told the cluster's version.
    has_version: bool,
}

impl Salvage {
    pub fn new(cluster_id: &str) -> Salvage {
        let cluster_id = Some(cluster_id.into());
        let image = MetadataImage { cluster_id, is_partial: true, ..MetadataImage::default() };
        Salvage { image, has_version: false }
    }

    /// Applies the next intact record. It overrides what contradicts it, since the record that
    /// would have explained the difference may be lost. One that depends on a lost one is skipped.
    pub fn apply(&mut self, offset: u64, record: &MetadataRecord) {
        self.image.end = offset;
        if let Err(reason) = self.try_apply(record) {
            tracing::debug!(
                offset,
                reason,
                "skipping a metadata record that depends on a lost one"
            );
        }
    }

    fn try_apply(&mut self, record: &MetadataRecord) -> Applied {
        let image = &mut self.image;
        match record {
            MetadataRecord::ClusterFormed { .. } => {
                (image.cluster_id, self.has_version) = (None, true);
            }
            MetadataRecord::SnapshotBegun { cluster } => {
                self.has_version = true;
                let known = std::mem::take(image);
                image.begin_with(cluster)?;
                image.security = known.security;
                image.groups = known.groups;
                image.queues = known.queues;
                let mut kept = known.topics.values().filter(|it| !cluster.deleted.contains(&it.id));
                return kept.try_for_each(|topic| image.restore_topic(topic));
            }
            MetadataRecord::TopicSnapshot { topic } => {
                image.remove_topic(topic.id);
                if !topic.is_deleted() {
                    image.free_name(&topic.name)?;
                }
                Arc::make_mut(&mut image.deleted).retain(|id| *id != topic.id);
            }
            MetadataRecord::TopicCreated { name, .. } => image.free_name(name)?,
            MetadataRecord::TopicUndeleted { topic } => {
                if let Some(topic) = image.deleted_topic(*topic).cloned() {
                    image.free_name(&topic.name)?;
                }
            }
            // The record that restored the topic is lost.
            MetadataRecord::PartitionCreated { topic, .. }
                if image.deleted_topic(*topic).is_some() =>
            {
                return Ok(());
            }
            MetadataRecord::ProducerIdsAllocated { end, .. } => {
                image.producer_id_end = *end;
                return Ok(());
            }
            // The record that deleted the queue is lost.
            MetadataRecord::GroupConfigured { group, .. } if image.queue(group).is_some() => {
                image.set_queue(group, None, None);
            }
            MetadataRecord::SnapshotEnded => return Ok(()),
            _ => {}
        }
        image.apply_record(record)
    }

    /// What the records say so far.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Completes the metadata for a cluster of `broker` alone, which has the directories of
    /// `partitions`. A topic whose name is lost gets its name from `name_of`, and unlimited
    /// retention. Retention is paused until the operator has checked the other topics.
    ///
    /// # Errors
    /// Such a name is in use.
    pub fn finish(
        self,
        broker: BrokerId,
        partitions: &BTreeMap<PartitionKey, PartitionDurable>,
        mut name_of: impl FnMut(TopicId) -> String,
    ) -> Result<MetadataImage, &'static str> {
        let mut image = self.image;
        for (key, journaled) in partitions {
            let Some(topic) = image.deleted_topic(TopicId::of(*key)).cloned() else { continue };
            // A lost record began a round. It may have restored the topic, which must not expire.
            let promised = journaled.promise.unwrap_or_default().promised.round;
            if topic.partition(key.partition).is_none_or(|it| it.round < promised) {
                let name = image
                    .topic(&topic.name)
                    .map_or(topic.name.clone(), |_| name_of(topic.id).into());
                image.remove_topic(topic.id);
                image.insert_topic(TopicImage {
                    name,
                    deleted_ms: None,
                    ..TopicImage::clone(&topic)
                })?;
            }
        }
        let own = |round| partition_image(&[broker], broker, round, 0);
        for (key, journaled) in partitions {
            let id = TopicId::of(*key);
            if image.deleted.contains(&id) {
                continue;
            }
            if image.stored_topic(id).is_none() {
                image.create_topic(id, &name_of(id))?;
                let unlimited =
                    ["retention.ms", "retention.bytes"].map(|it| (it.into(), "-1".into()));
                image.topic_mut(id)?.configs = unlimited.into();
            }
            let (known, index) = (&mut image.topic_mut(id)?.partitions, key.partition as usize);
            known.resize(known.len().max(index + 1), own(0)?);
            // Lost records may have assigned later rounds.
            let promised = journaled.promise.unwrap_or_default().promised.round;
            known[index].round = known[index].round.max(promised);
        }
        let ids: Vec<TopicId> = image.topics.values().map(|it| it.id).collect();
        for id in ids {
            let known = &mut image.topic_mut(id)?.partitions;
            known.resize(known.len().max(1), own(0)?);
            for partition in known {
                *partition = PartitionImage {
                    compaction: partition.compaction.take(),
                    mirror: partition.mirror.take(),
                    archived: partition.archived.take(),
                    ..own(partition.round + 1)?
                };
            }
        }
        image.loads = image.count_loads();
        if !self.has_version {
            let level = image.broker(broker).map_or(0, |it| it.level);
            image.version = image.version.max(level);
        }
        // The latest registration may be lost, and an earlier one would not match the directory.
        image.brokers = Arc::default();
        image.producer_id_end += SKIPPED_PRODUCER_IDS;
        image.is_partial = false;
        // A lost record may have lengthened a retention.
        Arc::make_mut(&mut image.catalog).state.retention_pause.get_or_insert_default();
        Ok(image)
    }
}

impl MetadataImage {
    /// Deletes the topic of that name, if there is one.
    fn free_name(&mut self, name: &str) -> Applied {
        self.topic_id(name).map_or(Ok(()), |id| self.delete_topic(id))
    }
}

#[cfg(test)]
mod tests {
    use synod_log::journal::{Ballot, PersistedPromise};

    use super::*;
    use crate::metadata::record::ConfigScope;
    use crate::state_log::StateMachine;

    const ME: BrokerId = BrokerId(1);

    fn id(number: u8) -> TopicId {
        TopicId::from_bytes([number; 16])
    }

    /// Topic 1 is deleted and its name is used again for 2; topic 3 has two partitions.
    fn records() -> Vec<MetadataRecord> {
        let topic = |number, name: &str| MetadataRecord::TopicCreated {
            topic: id(number),
            name: name.into(),
        };
        let partition = |number, partition| MetadataRecord::PartitionCreated {
            topic: id(number),
            partition,
            replicas: vec![ME],
            leader: ME,
            round: 1,
        };
        let (name, value) = ("retention.ms".into(), "5".into());
        vec![
            MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 5 },
            topic(1, "a"),
            partition(1, 0),
            MetadataRecord::ProducerIdsAllocated { broker: ME, end: 1000, count: 1000 },
            MetadataRecord::TopicDeleted { topic: id(1) },
            topic(2, "a"),
            partition(2, 0),
            topic(3, "b"),
            partition(3, 0),
            partition(3, 1),
            MetadataRecord::ConfigSet { resource: ConfigScope::Topic(id(3)), name, value },
            MetadataRecord::LeadershipRenewed { broker: ME },
            MetadataRecord::ProducerIdsAllocated { broker: ME, end: 2000, count: 1000 },
        ]
    }

    #[test]
    fn salvage_keeps_all_partitions_and_reuses_no_round_or_producer_id() {
        let promise = PersistedPromise {
            promised: Ballot { round: 2, node: 1 },
            ..PersistedPromise::default()
        };
        let journaled = PartitionDurable { promise: Some(promise), ..PartitionDurable::default() };
        let keys = [id(2).partition(0), id(3).partition(0), id(3).partition(1)];
        let (partitions, records) = (keys.map(|key| (key, journaled)).into(), records());
        for from in 0..records.len() {
            for lost in (from..=records.len()).map(|end| from..end) {
                let mut salvage = Salvage::new("c");
                let intact = records.iter().enumerate().filter(|(at, _)| !lost.contains(at));
                intact.for_each(|(at, record)| salvage.apply(at as u64, record));
                let image =
                    salvage.finish(ME, &partitions, |id| format!("lost-{id}")).expect("done");
                // A startup replays the snapshot.
                let snapshot = image.parts().expect("a snapshot").flat_map(|part| part(&image));
                let mut replayed = MetadataImage::default();
                for (offset, record) in (20..).zip(snapshot) {
                    replayed.apply(offset, &record).expect("it follows");
                }
                for key in keys {
                    let partition = replayed.partition(TopicId::of(key), key.partition);
                    assert!(partition.is_some_and(|it| it.round > 2), "{lost:?}: {key}");
                }
                assert!(replayed.is_whole() && replayed.producer_id_end() >= 2000, "{lost:?}");
                let topic = replayed.topic_by_id(id(3)).expect("kept");
                let retention = topic.configs.get("retention.ms").map(String::as_str);
                match (lost.contains(&7), lost.contains(&10)) {
                    (true, _) => {
                        assert!(topic.name.starts_with("lost-") && retention == Some("-1"))
                    }
                    (false, is_lost) => {
                        assert_eq!((&*topic.name, retention), ("b", (!is_lost).then_some("5")));
                    }
                }
                assert!(lost.contains(&5) || replayed.topic_id("a") == Some(id(2)), "{lost:?}");
            }
        }
    }

    #[test]
    fn snapshot_restores_the_state_of_lost_earlier_records() {
        let mut whole = MetadataImage::default();
        for record in records() {
            whole.apply(whole.end(), &record).expect("it follows");
        }
        let snapshot = whole.parts().expect("a snapshot").flat_map(|part| part(&whole));
        let intact = records().into_iter().enumerate().filter(|(at, _)| ![4, 5, 10].contains(at));
        let mut salvage = Salvage::new("c");
        for (offset, record) in (0..).zip(intact.map(|(_, record)| record).chain(snapshot)) {
            salvage.apply(offset, &record);
        }
        assert!(salvage.image().topics().eq(whole.topics()));
        assert!(salvage.image().has_deleted(id(1)) && !salvage.image().has_deleted(id(3)));
    }
}
