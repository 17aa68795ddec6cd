//! The object that describes all of a backup.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::archive::Extent;
use synod_cluster::metadata::image::ConfigMap;
use synod_cluster::metadata::{MetadataRecord, TopicId};
use synod_cluster::text::shown;
use synod_replica::partition::Position;
use synod_wire::backup::SavedTopicInfo;

use super::AccessKeys;
use crate::fault::{Fault, Result};

/// A cluster at one moment, without its brokers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Contents {
    /// Including the internal ones, which have the groups, transactions, queues and keys.
    pub topics: Vec<SavedTopic>,
    /// Users, ACLs, quotas, settings and mirrors, in the format of the metadata log.
    pub records: Vec<MetadataRecord>,
    /// The first producer id that was free.
    pub producer_id_end: u64,
    /// The settings of a topic that sets none. Release 0.3.0 did not save them.
    #[serde(default)]
    pub topic_defaults: ConfigMap,
    /// Empty unless the backup is partial.
    #[serde(default)]
    pub lacks: Vec<Lack>,
    /// They are not among `records`.
    #[serde(default)]
    pub access_keys: AccessKeys,
}

/// Records of the cut that a partial backup does not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lack {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// Which records, and why.
    pub detail: String,
    /// Whether the saved partition ends before the cut.
    pub ends_early: bool,
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}: {}", self.topic, self.partition, self.detail)
    }
}

/// A topic in a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedTopic {
    /// A restored cluster keeps it.
    pub id: TopicId,
    /// Its name at the cut.
    pub name: String,
    /// The settings that it overrides.
    pub configs: ConfigMap,
    /// That of its first partition.
    pub replication_factor: usize,
    /// By index.
    pub partitions: Vec<SavedPartition>,
}

/// A partition in a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedPartition {
    /// The log at the cut.
    pub position: Position,
    /// Its records; `None` if it had none.
    #[serde(with = "super::root")]
    pub root: Option<Extent>,
    /// A restore leaves the records before this offset in the store.
    pub tiered_end: u64,
    /// The topic in whose directory the objects are.
    pub origin: TopicId,
}

impl SavedPartition {
    /// The offsets that a restore copies to the disks.
    pub fn local(&self) -> Range<u64> {
        self.tiered_end.max(self.position.start)..self.position.end
    }

    /// The records that a restore leaves in the store.
    pub(crate) fn tiered(&self) -> Option<Extent> {
        self.within(self.position.start..self.tiered_end)
    }

    pub(crate) fn size(&self) -> u64 {
        self.root.as_ref().map_or(0, |root| root.size)
    }

    /// The part of its records within these offsets.
    pub(crate) fn within(&self, offsets: Range<u64>) -> Option<Extent> {
        self.root.clone()?.within(&offsets)
    }
}

impl Contents {
    pub(crate) fn topic(&self, name: &str) -> Result<&SavedTopic> {
        let missing = || Fault::Rejected(format!("the backup has no topic {}", shown(name)));
        self.topics.iter().find(|topic| topic.name == name).ok_or_else(missing)
    }

    pub(crate) fn topic_infos(&self) -> Vec<SavedTopicInfo> {
        let info = |SavedTopic { name, partitions, .. }: &SavedTopic| SavedTopicInfo {
            name: name.clone(),
            partitions: partitions.len(),
            records: partitions
                .iter()
                .map(|it| it.position.end.saturating_sub(it.position.start))
                .sum(),
            bytes: partitions.iter().map(SavedPartition::size).sum(),
        };
        self.topics.iter().map(info).collect()
    }

    /// All partitions, with their indexes.
    pub fn partitions(&self) -> impl Iterator<Item = (&SavedTopic, u32, &SavedPartition)> {
        let topics = self.topics.iter();
        topics.flat_map(|topic| {
            (0..).zip(&topic.partitions).map(move |(at, saved)| (topic, at, saved))
        })
    }
}
