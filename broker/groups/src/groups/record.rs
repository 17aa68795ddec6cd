//! The record types of the group coordinator's log.

use std::sync::Arc;

use bytes::Bytes;
use rpds::RedBlackTreeMapSync as Map;
use synod_cluster::state_log::{EncodedRecord, StateError};
use synod_log::key::PartitionKey;
use synod_wire::modern_groups::ModernRecord;
use synod_wire::offsets_topic::{
    GROUP_VALUE_VERSION, GroupMember, GroupMetadataKey, GroupMetadataValue,
    OFFSET_EXPIRY_VALUE_VERSION, OFFSET_VALUE_VERSION, OffsetCommitKey, OffsetCommitValue,
    OffsetsKey, PendingOffsetKey,
};
use synod_wire::{EncodeError, Str, Uuid};

use super::partition_state::{PageRecord, StateRecord, StoredState};

/// A partition of a topic, by name: groups may commit offsets of topics that no longer exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Str,
    /// Index of the partition.
    pub partition: i32,
}

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the record to be consumed next.
    pub offset: i64,
    /// Leader epoch of the last record consumed.
    pub leader_epoch: Option<i32>,
    /// The consumer's own remark.
    pub metadata: Str,
    /// When it was committed, by the coordinator's wall clock.
    pub commit_ms: i64,
    /// When it ends to hold; `None`: as configured.
    pub expire_ms: Option<i64>,
    /// Id of the topic; zero: unknown.
    pub topic_id: Uuid,
    /// While it waits for the end of a transaction: markers up to this number end earlier ones.
    pub last_marker: u64,
    /// Positive if a mirror has copied it. Such an offset does not expire.
    pub copy_number: u64,
}

impl CommittedOffset {
    /// Whether its encoding keeps all of it.
    pub(super) fn is_canonical(&self) -> bool {
        self.expire_ms.is_none()
            && self.leader_epoch.is_none_or(|epoch| epoch >= 0)
            && (self.last_marker == 0 || self.copy_number == 0)
            && i64::try_from(self.last_marker | self.copy_number).is_ok()
    }
}

/// A classic group as of its generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredGroup {
    /// Type of the protocols; `None` for a group that never had members.
    pub protocol_type: Option<Str>,
    /// The generation.
    pub generation: i32,
    /// The protocol in use.
    pub protocol: Option<Str>,
    /// Member id of the group's leader.
    pub leader: Option<Str>,
    /// When the group came into this state, by the coordinator's wall clock.
    pub since_ms: Option<i64>,
    /// The members.
    pub members: Vec<StoredMember>,
}

/// A member as of its group's generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMember {
    /// Its id.
    pub id: Str,
    /// Its static id, if it has one.
    pub instance: Option<Str>,
    /// Its client id.
    pub client_id: Str,
    /// The host it connects from.
    pub client_host: Str,
    /// How long others wait for it to join again.
    pub rebalance_timeout_ms: i32,
    /// How long it may be silent.
    pub session_timeout_ms: i32,
    /// Its metadata for the protocol in use.
    pub metadata: Bytes,
    /// Its assignment.
    pub assignment: Bytes,
}

/// One decided fact about groups.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupRecord {
    /// A group committed an offset.
    Committed {
        /// The group.
        group: Str,
        /// Of what.
        partition: TopicPartition,
        /// The offset.
        offset: CommittedOffset,
    },
    /// A transaction brought an offset, which counts if that is committed.
    Pending {
        /// The group.
        group: Str,
        /// Of what.
        partition: TopicPartition,
        /// The transaction's producer.
        producer_id: i64,
        /// The offset; `None` when it does not wait any more.
        offset: Option<CommittedOffset>,
    },
    /// A group's committed offset is gone.
    Forgotten {
        /// The group.
        group: Str,
        /// Of what.
        partition: TopicPartition,
    },
    /// A group came to a generation, or one of its members changed its id.
    Group {
        /// The group.
        group: Str,
        /// What is known of it from now on.
        stored: Arc<StoredGroup>,
    },
    /// A group is gone; its offsets are forgotten one by one.
    GroupGone {
        /// The group.
        group: Str,
    },
    /// The state of a partition was stored or deleted.
    State(StateRecord),
    /// A page of such a state was stored or deleted.
    Page(PageRecord),
    /// A part of a consumer group or a share group.
    Modern(ModernRecord),
    /// A record of a kind that this version does not know, passed over as every reader does.
    Unknown,
}

impl GroupRecord {
    /// The record's key and value.
    ///
    /// # Errors
    /// A name in it is too long.
    pub fn encode(&self) -> Result<EncodedRecord, EncodeError> {
        let (key, value) = match self {
            Self::Committed { group, partition, offset } => {
                let version = match offset.expire_ms {
                    Some(_) => OFFSET_EXPIRY_VALUE_VERSION,
                    None => OFFSET_VALUE_VERSION,
                };
                (offset_key(group, partition), Some(offset_value(offset).encode(version)?))
            }
            Self::Pending { group, partition, producer_id, offset } => {
                let key = PendingOffsetKey {
                    group: group.clone(),
                    topic: partition.topic.clone(),
                    partition: partition.partition,
                    producer_id: *producer_id,
                };
                let value = offset.as_ref();
                let value = value.map(|it| offset_value(it).encode(OFFSET_VALUE_VERSION));
                (OffsetsKey::Pending(key), value.transpose()?)
            }
            Self::Forgotten { group, partition } => (offset_key(group, partition), None),
            Self::Group { group, stored } => {
                (group_key(group), Some(group_value(stored).encode(GROUP_VALUE_VERSION)?))
            }
            Self::GroupGone { group } => (group_key(group), None),
            Self::State(record) => return Ok(record.encode()),
            Self::Page(record) => return Ok(record.encode()),
            Self::Modern(record) => {
                return record.encode().map(|(key, value)| EncodedRecord { key: Some(key), value });
            }
            Self::Unknown => return Ok(EncodedRecord::default()),
        };
        Ok(EncodedRecord { key: Some(key.encode()?), value })
    }

    /// The inverse of [`GroupRecord::encode`]. What it returns shares no memory with the bytes.
    ///
    /// # Errors
    /// The bytes are no record, or a value of a newer version.
    pub fn decode(record: &EncodedRecord) -> Result<Self, StateError> {
        let Some(key) = record.key.clone() else { return Ok(Self::Unknown) };
        Ok(match (OffsetsKey::decode(key.clone())?, record.value.clone()) {
            (OffsetsKey::Offset(key), value) => {
                let OffsetCommitKey { group, topic, partition } = key;
                let partition = TopicPartition { topic, partition };
                match value {
                    Some(value) => {
                        let offset = committed(&OffsetCommitValue::decode(value)?);
                        Self::Committed { group, partition, offset }
                    }
                    None => Self::Forgotten { group, partition },
                }
            }
            (OffsetsKey::Pending(key), value) => {
                let PendingOffsetKey { group, topic, partition, producer_id } = key;
                let partition = TopicPartition { topic, partition };
                let value = value.map(OffsetCommitValue::decode).transpose()?;
                let offset = value.map(|value| committed(&value));
                Self::Pending { group, partition, producer_id, offset }
            }
            (OffsetsKey::Group(key), value) => {
                let group = key.group;
                match value {
                    Some(value) => {
                        let stored = Arc::new(stored(&GroupMetadataValue::decode(value)?));
                        Self::Group { group, stored }
                    }
                    None => Self::GroupGone { group },
                }
            }
            (OffsetsKey::Other(StateRecord::KEY), _) => Self::State(StateRecord::decode(record)?),
            (OffsetsKey::Other(PageRecord::KEY), _) => Self::Page(PageRecord::decode(record)?),
            (OffsetsKey::Other(_), value) => {
                ModernRecord::decode(&key, value.as_deref())?.map_or(Self::Unknown, Self::Modern)
            }
        })
    }
}

fn offset_key(group: &Str, partition: &TopicPartition) -> OffsetsKey {
    let TopicPartition { topic, partition } = partition.clone();
    OffsetsKey::Offset(OffsetCommitKey { group: group.clone(), topic, partition })
}

fn group_key(group: &Str) -> OffsetsKey {
    OffsetsKey::Group(GroupMetadataKey { group: group.clone() })
}

fn offset_value(offset: &CommittedOffset) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: offset.offset,
        leader_epoch: offset.leader_epoch.unwrap_or(-1),
        metadata: offset.metadata.clone(),
        commit_timestamp: offset.commit_ms,
        expire_timestamp: offset.expire_ms.unwrap_or(-1),
        topic_id: offset.topic_id,
        // At most one of the two is set.
        synod: offset.last_marker.cast_signed() - offset.copy_number.cast_signed(),
    }
}

fn committed(value: &OffsetCommitValue) -> CommittedOffset {
    CommittedOffset {
        offset: value.offset,
        leader_epoch: Some(value.leader_epoch).filter(|epoch| *epoch >= 0),
        metadata: value.metadata.clone(),
        commit_ms: value.commit_timestamp,
        expire_ms: Some(value.expire_timestamp).filter(|time| *time != -1),
        topic_id: value.topic_id,
        last_marker: value.synod.max(0).unsigned_abs(),
        copy_number: value.synod.min(0).unsigned_abs(),
    }
}

fn group_value(stored: &StoredGroup) -> GroupMetadataValue {
    let members = stored.members.iter().map(|member| GroupMember {
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: member.metadata.clone(),
        assignment: member.assignment.clone(),
    });
    GroupMetadataValue {
        protocol_type: stored.protocol_type.clone().unwrap_or_default(),
        generation: stored.generation,
        protocol: stored.protocol.clone(),
        leader: stored.leader.clone(),
        current_state_timestamp: stored.since_ms.unwrap_or(-1),
        members: members.collect(),
    }
}

fn stored(value: &GroupMetadataValue) -> StoredGroup {
    let members = value.members.iter().map(|member| StoredMember {
        id: member.member_id.clone(),
        instance: member.group_instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: match member.rebalance_timeout {
            -1 => member.session_timeout,
            timeout => timeout,
        },
        session_timeout_ms: member.session_timeout,
        metadata: Bytes::copy_from_slice(&member.subscription),
        assignment: Bytes::copy_from_slice(&member.assignment),
    });
    StoredGroup {
        protocol_type: Some(value.protocol_type.clone()).filter(|kind| !kind.is_empty()),
        generation: value.generation,
        protocol: value.protocol.clone(),
        leader: value.leader.clone(),
        since_ms: Some(value.current_state_timestamp).filter(|time| *time != -1),
        members: members.collect(),
    }
}

/// Inserts or removes the value of a key, and returns the previous one.
pub(super) fn set<K: Ord + Clone, V: Clone>(
    map: &mut Map<K, V>,
    key: K,
    value: Option<V>,
) -> Option<V> {
    match (map.get_mut(&key), value) {
        (Some(old), Some(value)) => Some(std::mem::replace(old, value)),
        (Some(old), None) => {
            let old = old.clone();
            map.remove_mut(&key);
            Some(old)
        }
        (None, Some(value)) => {
            map.insert_mut(key, value);
            None
        }
        (None, None) => None,
    }
}

impl StateRecord {
    /// The record that stores a state, or deletes it.
    pub(in crate::groups) fn of(
        group: &Str,
        partition: PartitionKey,
        stored: Option<StoredState>,
    ) -> GroupRecord {
        GroupRecord::State(Self { group: group.clone(), partition, stored: stored.map(Arc::new) })
    }
}
