//! The decided cluster metadata, as one immutable value.
//!
//! [`MetadataImage`] is built from the metadata log and nothing else, so every broker that has read
//! the log up to the same offset holds the same image. Cloning is cheap: parts are shared and
//! copied only where they change.

mod archive;
mod brokers;
mod deleted;
mod group_configs;
mod implied_queues;
mod loads;
mod mirrors;
mod pins;
mod queue_access;
mod queues;
mod retired;
mod salvage;
mod state_machine;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use synod_log::key::PartitionKey;

pub(super) use self::deleted::DELETED_SUFFIX;
use self::group_configs::GroupConfigs;
pub use self::loads::Load;
use self::loads::Loads;
use self::queues::Queues;
pub use self::retired::RetiredRounds;
pub use self::salvage::Salvage;
use super::archive::{Archived, Catalog};
pub use super::broker_image::BrokerImage;
use super::ids::{BrokerId, TopicId};
use super::membership::Membership;
use super::mirror::{Mirror, MirroredPartition, MirroredTopic};
use super::record::{BASE_LEVEL, ClusterSnapshot, ConfigScope, MetadataRecord};
use super::{CompactionImage, METADATA_TOPIC, ReplicaChange, TopicMap};
use crate::planted::{PlantedBug, is_planted};
use crate::security::SecurityImage;

/// Settings that were set dynamically: name to canonical value.
pub type ConfigMap = BTreeMap<String, String>;

/// The result of applying a record, or why it cannot be applied.
pub(super) type Applied<T = ()> = Result<T, &'static str>;

/// The state that results from the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataImage {
    end: u64,
    cluster_id: Option<Arc<str>>,
    controller: Option<(BrokerId, u32)>,
    brokers: Arc<BTreeMap<BrokerId, BrokerImage>>,
    topics: TopicMap<TopicImage>,
    names: RedBlackTreeMapSync<Arc<str>, TopicId>,
    /// The soft-deleted topics of each name. They are in `topics` too.
    deleted_names: RedBlackTreeMapSync<Arc<str>, BTreeSet<TopicId>>,
    broker_configs: Arc<BTreeMap<BrokerId, ConfigMap>>,
    default_configs: Arc<ConfigMap>,
    groups: GroupConfigs,
    queues: Queues,
    mirrors: Arc<Vec<Arc<Mirror>>>,
    catalog: Arc<Catalog>,
    security: SecurityImage,
    version: u16,
    membership: Option<Arc<Membership>>,
    producer_id_end: u64,
    loads: Loads,
    deleted: Arc<VecDeque<TopicId>>,
    retired: RetiredRounds,
    /// The replay began with a snapshot that is not through: topics may be missing.
    is_partial: bool,
}

/// Deleted topics that are remembered, the latest. A broker that was away while more were deleted
/// keeps the data of the first, and says so.
const DELETED_TOPICS: usize = 50_000;

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicImage {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: Arc<str>,
    /// Its partitions by index.
    pub partitions: Vec<PartitionImage>,
    /// The settings that it overrides.
    pub configs: ConfigMap,
    /// Set if it is or was copied from another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Arc<MirroredTopic>>,
    /// When it was soft-deleted, in ms since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_ms: Option<i64>,
}

impl TopicImage {
    /// Whether the two differ at most in their partitions.
    pub fn has_settings_of(&self, other: &TopicImage) -> bool {
        let TopicImage { id, name, partitions: _, configs, mirror, deleted_ms } = self;
        (id, name, configs, mirror) == (&other.id, &other.name, &other.configs, &other.mirror)
            && *deleted_ms == other.deleted_ms
    }

    /// The metadata group's own log as a topic, for what asks for a topic's settings. It sets
    /// everything itself that an operator's defaults could make unfit for it.
    #[must_use]
    pub fn metadata_log() -> Self {
        let own = [
            ("cleanup.policy", ""),
            ("compression.type", "producer"),
            ("index.interval.bytes", "4096"),
            ("max.message.bytes", "2147483647"),
            ("message.timestamp.type", "CreateTime"),
            ("retention.bytes", "-1"),
            ("retention.ms", "-1"),
            ("segment.bytes", "8388608"),
            ("segment.ms", "9223372036854775807"),
        ];
        Self {
            id: TopicId::METADATA,
            name: METADATA_TOPIC.into(),
            partitions: Vec::new(),
            configs: own.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            mirror: None,
            deleted_ms: None,
        }
    }

    /// The partition of that index.
    #[must_use]
    pub fn partition(&self, index: u32) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(index).ok()?)
    }
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionImage {
    /// The ordered replica set; the first is the preferred leader. Never empty.
    pub replicas: Arc<[BrokerId]>,
    /// The assigned leader, a member of the replica set.
    pub leader: BrokerId,
    /// The leader's round.
    pub round: u32,
    /// Offset of the metadata record that began this round. A broker that applied it knows it.
    #[serde(default)]
    pub since: u64,
    /// How far its replicas are compacted; `None`: nobody has decided that yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Arc<CompactionImage>>,
    /// What is still to be done until it has the replicas that it shall have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<Arc<ReplicaChange>>,
    /// The one of two replicas without which the other goes on, until there are two again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absent: Option<BrokerId>,
    /// How it is or was copied from another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Arc<MirroredPartition>>,
    /// What it has in the object store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived: Option<Arc<Archived>>,
    /// An operator has chosen its replicas and their order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_pinned: bool,
}

/// A record that does not follow from the records before it: a bug or a corrupt log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("metadata record at offset {offset} contradicts the log before it: {reason}")]
pub struct ApplyError {
    /// Where the record stands.
    pub offset: u64,
    /// What it contradicts.
    pub reason: &'static str,
}

impl MetadataImage {
    /// First offset of the metadata log that is not part of this image.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// The cluster's stable id; `None` until the cluster has been formed.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.as_ref()
    }

    /// The broker that leads the metadata group, as far as this image knows.
    #[must_use]
    pub fn controller_id(&self) -> Option<BrokerId> {
        self.controller.map(|(broker, _)| broker)
    }

    /// The round in which [`MetadataImage::controller_id`] leads.
    #[must_use]
    pub fn controller_round(&self) -> Option<u32> {
        self.controller.map(|(_, round)| round)
    }

    /// The topic of that name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.names.get(name).and_then(|id| self.topics.get(*id))
    }

    /// The topic of that id, unless it is soft-deleted.
    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(id).filter(|it| !it.is_deleted())
    }

    /// The id of the topic of that name.
    #[must_use]
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.names.get(name).copied()
    }

    /// All topics, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.names.values().filter_map(|id| self.topics.get(*id))
    }

    /// All topics, soft-deleted ones included, by id. That is several times faster than by name.
    pub fn topics_by_id(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// The topics that `other` does not have, or may have in another state.
    pub fn topics_changed_since<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = &'a Arc<TopicImage>> {
        self.topics.changes_since(&other.topics)
    }

    /// All partitions of all topics, soft-deleted ones included.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionKey, &PartitionImage)> {
        self.stored_topics()
            .flat_map(|topic| (0..).map(|index| topic.id.partition(index)).zip(&topic.partitions))
    }

    /// How many topics there are.
    #[must_use]
    pub fn topic_count(&self) -> usize {
        self.names.size()
    }

    /// Whether the name of any topic begins with `prefix`.
    #[must_use]
    pub fn has_topic_prefix(&self, prefix: &str) -> bool {
        let mut later = self.names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        later.next().is_some_and(|(name, _)| name.starts_with(prefix))
    }

    /// The partition of that topic, which may be soft-deleted, and index.
    #[must_use]
    pub fn partition(&self, topic: TopicId, index: u32) -> Option<&PartitionImage> {
        self.topics.get(topic)?.partition(index)
    }

    /// Settings set for one broker.
    #[must_use]
    pub fn broker_configs(&self, broker: BrokerId) -> Option<&ConfigMap> {
        self.broker_configs.get(&broker)
    }

    /// Settings set for all brokers.
    #[must_use]
    pub fn default_configs(&self) -> &ConfigMap {
        &self.default_configs
    }

    /// Users, access rules and quotas.
    #[must_use]
    pub fn security(&self) -> &SecurityImage {
        &self.security
    }

    /// The first producer id that no broker has been given.
    #[must_use]
    pub fn producer_id_end(&self) -> u64 {
        self.producer_id_end
    }

    /// The settings of one scope; empty if it has none.
    #[must_use]
    pub fn configs(&self, scope: ConfigScope) -> &ConfigMap {
        static NONE: ConfigMap = ConfigMap::new();
        match scope {
            ConfigScope::Topic(id) => self.topics.get(id).map_or(&NONE, |topic| &topic.configs),
            ConfigScope::Broker(id) => self.broker_configs.get(&id).unwrap_or(&NONE),
            ConfigScope::AllBrokers => &self.default_configs,
        }
    }

    /// Applies the record at `offset` to the image. A refused record leaves the image as it was.
    ///
    /// # Errors
    /// The record contradicts the image. Whoever reads the log must then stop rather than guess.
    pub fn apply(&mut self, offset: u64, record: &MetadataRecord) -> Result<(), ApplyError> {
        let begins = self.end == 0 && matches!(record, MetadataRecord::SnapshotBegun { .. });
        let result = if offset == self.end || begins {
            self.apply_record(record)
        } else {
            Err("its offset does not follow the previous record's")
        };
        // Until a snapshot is through, records may speak of topics that it will bring as they are
        // then.
        if let Err(reason) = result
            && !(self.is_partial && reason == NO_TOPIC)
        {
            return Err(ApplyError { offset, reason });
        }
        self.end = offset + 1;
        Ok(())
    }

    /// Assigns a leader as no controller would: for scripts that err.
    #[cfg(any(test, feature = "simulator"))]
    pub fn dictate(&mut self, id: TopicId, partition: u32, leader: BrokerId, round: u32) {
        let known = self.partition(id, partition);
        if known.is_none_or(|known| (known.leader, known.round) == (leader, round)) {
            return;
        }
        if let Ok(topic) = self.topic_mut(id) {
            let partition = &mut topic.partitions[partition as usize];
            (partition.leader, partition.round) = (leader, round);
            self.end += 1;
        }
    }

    /// Whether one of the last records that deleted a topic deleted this one. Only then may its
    /// data go, wherever it is found.
    #[must_use]
    pub fn has_deleted(&self, topic: TopicId) -> bool {
        !self.topics.contains(topic)
            && (self.deleted.contains(&topic) || is_planted(PlantedBug::OrphanDirectoryDeleted))
    }

    fn apply_record(&mut self, record: &MetadataRecord) -> Applied {
        use MetadataRecord::{BrokerRegistered, ClusterFormed, SnapshotBegun, TopicSoftDeleted};
        let begins = matches!(record, ClusterFormed { .. } | SnapshotBegun { .. });
        ensure(begins || self.cluster_id.is_some(), "the first record must form the cluster")?;
        match record {
            MetadataRecord::ClusterFormed { cluster_id, version } => {
                ensure(self.cluster_id.is_none(), "the cluster is already formed")?;
                (self.cluster_id, self.version) = (Some(cluster_id.as_str().into()), *version);
            }
            MetadataRecord::ControllerElected { broker, round } => {
                let newer = self.controller.is_none_or(|(_, old)| *round > old);
                ensure(newer, "the controller's round must increase")?;
                self.controller = Some((*broker, *round));
            }
            BrokerRegistered { broker, incarnation, endpoints, rack, start, level } => {
                let image = BrokerImage {
                    id: *broker,
                    incarnation: *incarnation,
                    endpoints: endpoints.as_slice().into(),
                    rack: rack.as_deref().map(Into::into),
                    start: *start,
                    lost: false,
                    is_stopping: false,
                    since: self.end,
                    level: *level,
                };
                Arc::make_mut(&mut self.brokers).insert(*broker, image);
            }
            MetadataRecord::LeadershipRenewed { broker } => self.renew_leadership(*broker)?,
            MetadataRecord::TopicCreated { topic, name } => self.create_topic(*topic, name)?,
            MetadataRecord::PartitionCreated { topic, partition, replicas, leader, round } => {
                let image = partition_image(replicas, *leader, *round, self.end)?;
                self.create_partition(*topic, *partition, &image)?;
            }
            MetadataRecord::LeaderAssigned { topic, partition, .. }
            | MetadataRecord::ReplicasChanged { topic, partition, .. }
            | MetadataRecord::ReplicasSettled { topic, partition }
            | MetadataRecord::CompactionDecided { topic, partition, .. }
            | MetadataRecord::CompactionDone { topic, partition, .. } => {
                self.change_partition(*topic, *partition, record)?;
            }
            MetadataRecord::BrokerLost { broker, incarnation, is_stopping } => {
                self.set_lost(*broker, *incarnation, true, *is_stopping)?;
            }
            MetadataRecord::BrokerReturned { broker, incarnation } => {
                self.set_lost(*broker, *incarnation, false, false)?;
            }
            MetadataRecord::TopicDeleted { topic } => self.delete_topic(*topic)?,
            TopicSoftDeleted { topic, time_ms } => self.set_deleted(*topic, Some(*time_ms))?,
            MetadataRecord::TopicUndeleted { topic } => self.set_deleted(*topic, None)?,
            MetadataRecord::RoundsRetired { name, round } => self.retire(name, *round),
            MetadataRecord::ConfigSet { resource, name, value } => {
                self.configs_mut(*resource)?.insert(name.clone(), value.clone());
            }
            MetadataRecord::ConfigRemoved { resource, name } => self.unset(*resource, name)?,
            MetadataRecord::ProducerIdsAllocated { end, count, .. } => {
                let next = self.producer_id_end.checked_add(u64::from(*count));
                ensure(next == Some(*end), "producer ids must be allocated in order")?;
                self.producer_id_end = *end;
            }
            MetadataRecord::SnapshotBegun { cluster } => self.begin_with(cluster)?,
            MetadataRecord::TopicSnapshot { topic } => self.restore_topic(topic)?,
            MetadataRecord::SecurityChanged { change } => self.security.apply(change),
            MetadataRecord::MirrorsChanged { change } => self.change_mirrors(change)?,
            MetadataRecord::ArchiveChanged { change } => self.change_archive(change)?,
            MetadataRecord::LeadersPinned { topic, partitions } => self.pin(*topic, partitions)?,
            MetadataRecord::LeadersUnpinned { topic } => self.unpin(*topic)?,
            MetadataRecord::GroupConfigured { group, configs } => self.groups.set(group, configs),
            MetadataRecord::QueueChanged { name, queue, deleted } => {
                self.set_queue(name, queue.as_ref(), deleted.as_ref());
            }
            MetadataRecord::VersionRaised { version } => self.raise_version(*version)?,
            MetadataRecord::MembershipChanged { membership } => self.set_membership(membership)?,
            MetadataRecord::SnapshotEnded => {
                debug_assert_eq!(self.loads, self.count_loads(), "every change was counted");
                self.is_partial = false;
            }
        }
        Ok(())
    }

    fn create_topic(&mut self, id: TopicId, name: &str) -> Applied {
        ensure(!self.topics.contains(id), "a topic with that id already exists")?;
        let (name, partitions, configs) = (name.into(), Vec::new(), ConfigMap::new());
        self.insert_topic(TopicImage {
            id,
            name,
            partitions,
            configs,
            mirror: None,
            deleted_ms: None,
        })
    }

    /// What a snapshot begins with; `None` if there is no cluster.
    fn cluster(&self) -> Option<ClusterSnapshot> {
        let configs = self.broker_configs.iter();
        Some(ClusterSnapshot {
            cluster_id: self.cluster_id.clone()?,
            controller: self.controller,
            brokers: self.brokers.values().cloned().collect(),
            broker_configs: configs.map(|(id, configs)| (*id, configs.clone())).collect(),
            default_configs: ConfigMap::clone(&self.default_configs),
            producer_id_end: self.producer_id_end,
            deleted: self.deleted.iter().copied().collect(),
            retired: self.retired.clone(),
            version: self.version,
            membership: self.membership.clone(),
            mirrors: self.mirrors.to_vec(),
            catalog: self.catalog.clone(),
        })
    }

    /// Applies the beginning of a snapshot. One that the log does not begin with must be like it.
    fn begin_with(&mut self, cluster: &ClusterSnapshot) -> Applied {
        if self.cluster_id.is_some() {
            return ensure(self.cluster().is_some_and(|own| own.is_like(cluster)), UNLIKE);
        }
        let brokers = cluster.brokers.iter().map(|broker| (broker.id, broker.clone()));
        *self = Self {
            cluster_id: Some(cluster.cluster_id.clone()),
            controller: cluster.controller,
            brokers: Arc::new(brokers.collect()),
            broker_configs: Arc::new(cluster.broker_configs.iter().cloned().collect()),
            default_configs: Arc::new(cluster.default_configs.clone()),
            producer_id_end: cluster.producer_id_end,
            deleted: Arc::new(cluster.deleted.iter().copied().collect()),
            retired: cluster.retired.clone(),
            version: cluster.version,
            membership: cluster.membership.clone(),
            mirrors: Arc::new(cluster.mirrors.clone()),
            catalog: cluster.catalog.clone(),
            is_partial: true,
            ..Self::default()
        };
        Ok(())
    }

    fn restore_topic(&mut self, topic: &TopicImage) -> Applied {
        if let Some(known) = self.topics.get(topic.id) {
            return ensure(**known == *topic, UNLIKE);
        }
        ensure(self.is_partial, NO_TOPIC)?;
        self.insert_topic(topic.clone())
    }

    /// One round more for every partition that `broker` leads; all or none.
    fn renew_leadership(&mut self, broker: BrokerId) -> Applied {
        let led = |partition: &PartitionImage| partition.leader == broker;
        let partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        let Some(round) = partitions.filter(|p| led(p)).map(|p| p.round).max() else {
            return Ok(());
        };
        ensure(round < MAX_ROUND, "a partition's leader epochs are exhausted")?;
        self.topics.edit_each(&|topic| topic.partitions.iter().any(led), &|topic| {
            for partition in topic.partitions.iter_mut().filter(|p| led(p)) {
                partition.round += 1;
                partition.since = self.end;
            }
        });
        Ok(())
    }

    fn topic_mut(&mut self, id: TopicId) -> Applied<&mut TopicImage> {
        self.topics.edit(id).ok_or(NO_TOPIC)
    }

    fn create_partition(&mut self, topic: TopicId, index: u32, image: &PartitionImage) -> Applied {
        let partitions = &mut self.topic_mut(topic)?.partitions;
        ensure(index as usize == partitions.len(), "partitions must be created in order")?;
        if partitions.is_empty() {
            partitions.reserve_exact(1);
        }
        partitions.push(image.clone());
        self.loads.add(image);
        Ok(())
    }

    fn change_partition(&mut self, topic: TopicId, index: u32, record: &MetadataRecord) -> Applied {
        // Older versions released a pin with every change, and their logs replay as they did.
        let keeps_pins = self.version >= BASE_LEVEL;
        let topic = self.topics.edit(topic).ok_or(NO_TOPIC)?;
        let is_counted = !topic.is_deleted();
        let partition = topic.partitions.get_mut(index as usize).ok_or("no such partition")?;
        let old = partition.replicas.clone();
        let stays_pinned = keeps_pins && partition.is_pinned;
        partition.apply_record(record, self.end)?;
        partition.is_pinned |= stays_pinned;
        if is_counted {
            self.loads.replace(&old, &partition.replicas);
        }
        Ok(())
    }

    fn configs_mut(&mut self, scope: ConfigScope) -> Applied<&mut ConfigMap> {
        Ok(match scope {
            ConfigScope::Topic(id) => &mut self.topic_mut(id)?.configs,
            ConfigScope::Broker(id) => {
                Arc::make_mut(&mut self.broker_configs).entry(id).or_default()
            }
            ConfigScope::AllBrokers => Arc::make_mut(&mut self.default_configs),
        })
    }

    fn unset(&mut self, scope: ConfigScope, name: &str) -> Applied {
        self.configs_mut(scope)?.remove(name);
        if let ConfigScope::Broker(id) = scope
            && self.broker_configs.get(&id).is_some_and(BTreeMap::is_empty)
        {
            Arc::make_mut(&mut self.broker_configs).remove(&id);
        }
        Ok(())
    }
}

const NO_TOPIC: &str = "no such topic";
const UNLIKE: &str = "the snapshot differs from the replayed state";

/// The greatest round: it is Kafka's leader epoch on the wire, a signed 32-bit number.
pub const MAX_ROUND: u32 = i32::MAX as u32;

pub(super) fn partition_image(
    replicas: &[BrokerId],
    leader: BrokerId,
    round: u32,
    since: u64,
) -> Applied<PartitionImage> {
    ensure(replicas.contains(&leader), "the leader must be one of the replicas")?;
    ensure(round <= MAX_ROUND, "the round is out of range")?;
    Ok(PartitionImage {
        replicas: replicas.into(),
        leader,
        round,
        since,
        compaction: None,
        change: None,
        absent: None,
        archived: None,
        is_pinned: false,
        mirror: None,
    })
}

pub(super) fn ensure(condition: bool, reason: &'static str) -> Applied {
    if condition { Ok(()) } else { Err(reason) }
}

#[cfg(test)]
mod tests;
