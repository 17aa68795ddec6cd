//! The records of the metadata log.
//!
//! A record's value is one JSON object whose `kind` names its variant, so that a dump of the log is
//! self-describing; the record has no key. Rules that keep old logs and mixed versions readable:
//!
//! * a kind's meaning never changes and a kind is never removed;
//! * a field may be added only with a default that means what its absence meant;
//! * a change that an older broker must not ignore needs a new kind, which that broker rejects.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::archive::{ArchiveChange, Catalog};
use super::ids::{BrokerId, IncarnationId, TopicId};
use super::image::{BrokerImage, ConfigMap, RetiredRounds, TopicImage};
use super::membership::Membership;
use super::mirror::{Mirror, MirrorChange};
use super::queue::{DeletedQueue, QueueImage};
use super::replica_change::ReplicaChange;
use crate::security::Change;

/// One decided fact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum MetadataRecord {
    /// The cluster came to be. Every metadata log began with this record, and only that.
    ClusterFormed {
        /// The cluster's stable id, as clients see it.
        cluster_id: String,
        /// Its version; 0: that of its oldest broker.
        #[serde(default, skip_serializing_if = "is_first_level")]
        version: u16,
    },
    /// A broker began to lead the metadata group in `round`; first record of each such round.
    ControllerElected {
        /// The new controller.
        broker: BrokerId,
        /// The metadata group's round that it leads.
        round: u32,
    },
    /// A broker joined, or came back as a new incarnation.
    BrokerRegistered {
        /// The broker's number.
        broker: BrokerId,
        /// Differs for each start of the broker's process.
        incarnation: IncarnationId,
        /// Where it can be reached.
        endpoints: Vec<Endpoint>,
        /// The failure domain it stands in.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rack: Option<String>,
        /// How many times its data directory has been started; 0: not told.
        #[serde(default, skip_serializing_if = "is_zero")]
        start: u64,
        /// Which records it understands: see [`LEVEL`].
        #[serde(default, skip_serializing_if = "is_first_level")]
        level: u16,
    },
    /// Every partition that `broker` leads is assigned to it again, each in its next round.
    ///
    /// A restarted broker may not go on in a round it led before; this is one record however
    /// many partitions it leads.
    LeadershipRenewed {
        /// The leader that started again.
        broker: BrokerId,
    },
    /// A topic came to be; its partitions follow in the same batch.
    TopicCreated {
        /// Its id, never used before.
        topic: TopicId,
        /// Its name, free at this point of the log.
        name: String,
    },
    /// A partition came to be: the topic's next one.
    PartitionCreated {
        /// The topic it belongs to.
        topic: TopicId,
        /// Its index, equal to the topic's partition count so far.
        partition: u32,
        /// The ordered replica set; the first is the preferred leader.
        replicas: Vec<BrokerId>,
        /// The assigned leader.
        leader: BrokerId,
        /// The leader's round.
        round: u32,
    },
    /// A leader, and possibly another replica set, is assigned to a partition.
    #[serde(rename = "appointed")]
    LeaderAssigned {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
        /// The assigned leader.
        leader: BrokerId,
        /// Its round: higher than the partition's last one.
        round: u32,
        /// The replica set that this ballot carries.
        replicas: Vec<BrokerId>,
    },
    /// A topic and all its partitions are gone; their data may be deleted.
    TopicDeleted {
        /// The topic.
        topic: TopicId,
    },
    /// A setting got a value of its own.
    ConfigSet {
        /// Whose setting.
        resource: ConfigScope,
        /// The setting's name.
        name: String,
        /// Its value, in canonical text form.
        value: String,
    },
    /// A setting lost its own value and follows the next wider scope again.
    ConfigRemoved {
        /// Whose setting.
        resource: ConfigScope,
        /// The setting's name.
        name: String,
    },
    /// Producer ids below `end` are handed out: a broker may use the last `count` of them.
    ProducerIdsAllocated {
        /// The broker they went to.
        broker: BrokerId,
        /// The first id that is still free.
        end: u64,
        /// How many this block holds.
        count: u32,
    },
    /// The controller hears nothing from a broker any more: it can neither lead nor serve.
    BrokerLost {
        /// The broker.
        broker: BrokerId,
        /// Which of its incarnations; a later one is not meant.
        incarnation: IncarnationId,
        /// It has asked for this itself, in a controlled shutdown.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_stopping: bool,
    },
    /// A lost broker is heard from again, in the same incarnation.
    BrokerReturned {
        /// The broker.
        broker: BrokerId,
        /// Which of its incarnations.
        incarnation: IncarnationId,
    },
    /// A snapshot begins: all that the log has said so far, but for the topics. A replay may begin
    /// here; whoever knows the log before learns nothing new.
    SnapshotBegun {
        /// What it said.
        cluster: Box<ClusterSnapshot>,
    },
    /// The snapshot goes on with a topic and all that is known of it.
    TopicSnapshot {
        /// The topic.
        topic: Box<TopicImage>,
    },
    /// The snapshot has every topic.
    SnapshotEnded,
    /// The replicas of a partition are to compact their logs.
    CompactionDecided {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
        /// Before this offset only the last record of each key stays.
        end: u64,
        /// Before this one tombstones and transaction markers go, too.
        removed_end: u64,
        /// The leader's clock, in ms since 1970.
        time_ms: i64,
    },
    /// A replica has compacted its log up to the decided end.
    CompactionDone {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
        /// The broker that hosts the replica.
        broker: BrokerId,
        /// Its clock, in ms since 1970.
        time_ms: i64,
    },
    /// A partition is to have other replicas: a step of that.
    ReplicasChanged {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
        /// The assigned leader.
        leader: BrokerId,
        /// Its round: higher than the partition's last one.
        round: u32,
        /// The ordered replicas that vote from now on, others beside them as `change` says.
        replicas: Vec<BrokerId>,
        /// What is still to be done.
        change: ReplicaChange,
        /// The one of two replicas without which the other goes on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        absent: Option<BrokerId>,
    },
    /// A partition has the replicas that it was to have: all others may delete its data.
    ReplicasSettled {
        /// The topic.
        topic: TopicId,
        /// The partition's index.
        partition: u32,
    },
    /// A user, an access rule or a quota is so from now on. Snapshots say it again.
    SecurityChanged {
        /// How.
        change: Box<Change>,
    },
    /// The cluster uses what came with this [level](LEVEL). Older brokers cannot take part.
    VersionRaised {
        /// The level.
        version: u16,
    },
    /// Brokers joined or left, or others vote.
    #[serde(rename = "roster_changed")]
    MembershipChanged {
        /// All of them.
        #[serde(rename = "roster")]
        membership: Arc<Membership>,
    },
    /// A group has exactly these configs from now on. Snapshots repeat it.
    GroupConfigured { group: String, configs: ConfigMap },
    /// A mirror, or a topic or partition that it copies, has changed.
    MirrorsChanged { change: Box<MirrorChange> },
    /// A topic is deleted for clients, and its name is free. Its data stays until `TopicDeleted`.
    TopicSoftDeleted { topic: TopicId, time_ms: i64 },
    /// A soft-deleted topic has its name again.
    TopicUndeleted { topic: TopicId },
    /// The backups, or a partition's objects, have changed.
    ArchiveChanged { change: Box<ArchiveChange> },
    /// An operator has chosen the replicas of these partitions, so balancing keeps them.
    LeadersPinned { topic: TopicId, partitions: Range<u32> },
    /// Balancing may move all partitions of the topic again.
    LeadersUnpinned { topic: TopicId },
    /// The topic of this name is being deleted. The next one of the name begins above `round`.
    RoundsRetired { name: String, round: u32 },
    /// A name has exactly this queue, and this deleted one, from now on. Snapshots repeat it.
    QueueChanged {
        name: String,
        queue: Option<Arc<QueueImage>>,
        deleted: Option<Arc<DeletedQueue>>,
    },
}

impl From<Membership> for MetadataRecord {
    fn from(membership: Membership) -> Self {
        Self::MembershipChanged { membership: Arc::new(membership) }
    }
}

impl From<Change> for MetadataRecord {
    fn from(change: Change) -> Self {
        Self::SecurityChanged { change: Box::new(change) }
    }
}

impl From<ArchiveChange> for MetadataRecord {
    fn from(change: ArchiveChange) -> Self {
        Self::ArchiveChanged { change: Box::new(change) }
    }
}

impl From<MirrorChange> for MetadataRecord {
    fn from(change: MirrorChange) -> Self {
        Self::MirrorsChanged { change: Box::new(change) }
    }
}

/// The newest cluster version that this binary supports. What came with a version above
/// [`BASE_LEVEL`] is neither written nor offered to clients until the cluster has that version.
pub const LEVEL: u16 = DEFAULTS_LEVEL;

/// The oldest cluster version at which a broker serves. It has a lower one raised at startup.
pub const BASE_LEVEL: u16 = 9;

/// The level from which the cluster keeps the stored state that its safe defaults need.
pub const DEFAULTS_LEVEL: u16 = 10;

/// The cluster without its topics, as a snapshot has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSnapshot {
    /// The cluster's stable id.
    pub cluster_id: Arc<str>,
    /// Who controls it, and the round in which that broker does.
    pub controller: Option<(BrokerId, u32)>,
    /// The registered brokers.
    pub brokers: Vec<BrokerImage>,
    /// Settings of single brokers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub broker_configs: Vec<(BrokerId, ConfigMap)>,
    /// Settings of all brokers.
    #[serde(default, skip_serializing_if = "ConfigMap::is_empty")]
    pub default_configs: ConfigMap,
    /// The first producer id that is still free.
    pub producer_id_end: u64,
    /// The topics that were deleted last: brokers that were away may still have their data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted: Vec<TopicId>,
    /// The last rounds of deleted topics.
    #[serde(default, skip_serializing_if = "RetiredRounds::is_empty")]
    pub retired: RetiredRounds,
    /// The level that a record has put in force.
    #[serde(default, skip_serializing_if = "is_first_level")]
    pub version: u16,
    /// The brokers, unless they are the founders.
    #[serde(rename = "roster", default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Arc<Membership>>,
    /// The mirrors.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<Arc<Mirror>>,
    /// The backups.
    #[serde(default, skip_serializing_if = "Catalog::is_unused")]
    pub catalog: Arc<Catalog>,
}

impl ClusterSnapshot {
    /// Whether both describe one state. A controller of cluster version 9 leaves out which brokers
    /// are stopping, although a newer one may have recorded that before.
    pub(super) fn is_like(&self, other: &ClusterSnapshot) -> bool {
        let comparable = |snapshot: &ClusterSnapshot| {
            let mut snapshot = snapshot.clone();
            snapshot.brokers.iter_mut().for_each(|broker| broker.is_stopping = false);
            snapshot
        };
        comparable(self) == comparable(other)
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

pub(super) fn is_first_level(level: &u16) -> bool {
    *level == 0
}

/// An address of a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// What listens there.
    pub listener: Listener,
    /// The name of a listener for Kafka's clients; `None`: PLAINTEXT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Host name or address; `None` means "the address that the client connected to".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// TCP port.
    pub port: u16,
}

/// The kinds of listeners a broker registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Listener {
    /// Kafka clients.
    Kafka,
    /// Other brokers.
    Peer,
    /// Metrics and health.
    Http,
}

/// Whose setting a config record speaks of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConfigScope {
    /// One topic.
    Topic(TopicId),
    /// One broker.
    Broker(BrokerId),
    /// All brokers that have no value of their own.
    AllBrokers,
}

/// Why a metadata record cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MetadataDecodeError {
    /// Written by a newer version.
    #[error("this release does not support metadata records of kind {kind:?}; upgrade the broker")]
    UnknownKind {
        /// The record's kind.
        kind: String,
    },
    /// Not a metadata record.
    #[error("malformed metadata record: {0}")]
    Malformed(#[from] serde_json::Error),
}

/// Names of all kinds, to tell a newer kind from a corrupt record.
const KINDS: [&str; 32] = [
    "cluster_formed",
    "controller_elected",
    "broker_registered",
    "leadership_renewed",
    "topic_created",
    "partition_created",
    "appointed",
    "topic_deleted",
    "config_set",
    "config_removed",
    "producer_ids_allocated",
    "broker_lost",
    "broker_returned",
    "snapshot_begun",
    "topic_snapshot",
    "snapshot_ended",
    "compaction_decided",
    "compaction_done",
    "replicas_changed",
    "replicas_settled",
    "security_changed",
    "version_raised",
    "roster_changed",
    "group_configured",
    "mirrors_changed",
    "topic_soft_deleted",
    "topic_undeleted",
    "archive_changed",
    "leaders_pinned",
    "leaders_unpinned",
    "rounds_retired",
    "queue_changed",
];

impl MetadataRecord {
    /// The record's value as it stands in the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        // Serialization of these plain types into memory has no way to fail.
        Bytes::from(serde_json::to_vec(self).unwrap_or_default())
    }

    /// Reads a record's value.
    ///
    /// # Errors
    /// The value is of a newer kind, or no metadata record at all.
    pub fn decode(value: &[u8]) -> Result<Self, MetadataDecodeError> {
        #[derive(Deserialize)]
        struct Kind {
            kind: String,
        }
        serde_json::from_slice(value).map_err(|error| match serde_json::from_slice(value) {
            Ok(Kind { kind }) if !KINDS.contains(&kind.as_str()) => {
                MetadataDecodeError::UnknownKind { kind: kind.chars().take(64).collect() }
            }
            _ => MetadataDecodeError::Malformed(error),
        })
    }
}

#[cfg(test)]
mod tests;
