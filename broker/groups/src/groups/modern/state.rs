//! The replicated state of a consumer group or share group.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync as Map;
use synod_wire::modern_groups::{
    CurrentAssignment, GroupEpoch, MemberMetadata, ModernRecord, Part, ResolvedRegex,
    TargetAssignment, TargetEpoch, TopicPartitions,
};
use synod_wire::{Str, Uuid};

use super::assignors::{ASSIGNORS, SHARE_ASSIGNOR};
use crate::groups::error::GroupError;
use crate::groups::record::{GroupRecord, set};

/// The epoch of a new group and of its empty target assignment.
pub(super) const FIRST_EPOCH: i32 = 1;

/// Values of [`CurrentAssignment::state`].
pub(super) const STABLE: i8 = 0;
pub(super) const UNREVOKED: i8 = 1;
pub(super) const UNRELEASED: i8 = 2;

/// Estimated bytes of a record's map entry and value, of an element of one of its lists, and of a
/// partition in a current assignment with its entry in the index of held partitions.
const PART_SIZE: u64 = 384;
const ELEMENT_SIZE: u64 = 64;
const HELD_SIZE: u64 = 128;

/// A topic id and a partition index.
pub type Partition = (Uuid, i32);

/// The protocol of a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupType {
    /// JoinGroup and SyncGroup; also a group that only has committed offsets.
    #[default]
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
    /// ShareGroupHeartbeat (KIP-932).
    Share,
}

impl GroupType {
    /// Kafka's name for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
        }
    }
}

/// A consumer group or a share group. Cheap to clone.
///
/// Each kind of record has its own map, because a compacted log has them in any order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ModernGroup {
    pub(super) is_share: bool,
    pub(super) epoch: Option<Arc<GroupEpoch>>,
    pub(super) target_epoch: Option<Arc<TargetEpoch>>,
    pub(super) members: Map<Str, Arc<MemberMetadata>>,
    pub(super) targets: Map<Str, Arc<TargetAssignment>>,
    pub(super) current: Map<Str, Arc<CurrentAssignment>>,
    pub(super) regexes: Map<Str, Arc<ResolvedRegex>>,
    /// In a consumer group, how many members have each partition assigned or yet to revoke. That
    /// is one, except in the middle of a batch or a replay.
    pub(super) held: Map<Partition, u32>,
    /// Estimated bytes; zero when no record is left.
    pub(in crate::groups) size: u64,
}

impl ModernGroup {
    /// Its type.
    #[must_use]
    pub fn group_type(&self) -> GroupType {
        if self.is_share { GroupType::Share } else { GroupType::Consumer }
    }

    /// The group epoch.
    #[must_use]
    pub fn epoch(&self) -> i32 {
        self.epoch.as_ref().map_or(FIRST_EPOCH, |it| it.epoch)
    }

    /// The group epoch that the target assignment was computed for.
    #[must_use]
    pub fn assignment_epoch(&self) -> i32 {
        self.target_epoch.as_ref().map_or(FIRST_EPOCH, |it| it.epoch)
    }

    /// When the group last changed, in milliseconds since 1970.
    pub(in crate::groups) fn since_ms(&self) -> Option<i64> {
        self.epoch.as_ref().map(|it| it.since_ms)
    }

    /// The number of members.
    #[must_use]
    pub fn member_count(&self) -> usize {
        self.members.size()
    }

    /// The members by id.
    pub fn members(&self) -> impl Iterator<Item = (&Str, &MemberMetadata)> {
        self.members.iter().map(|(id, member)| (id, &**member))
    }

    /// A member's epoch and partitions.
    #[must_use]
    pub fn current(&self, member: &Str) -> Arc<CurrentAssignment> {
        self.current.get(member).cloned().unwrap_or_default()
    }

    /// The partitions that a member has assigned or has yet to revoke.
    #[must_use]
    pub fn held_by(&self, member: &Str) -> Vec<TopicPartitions> {
        by_topic(held(&self.current(member)).into_iter().map(|partition| (partition, None)))
    }

    /// The partitions that a member is to end up with.
    #[must_use]
    pub fn target(&self, member: &Str) -> &[TopicPartitions] {
        self.targets.get(member).map_or(&[], |it| &it.partitions)
    }

    /// Kafka's name for its state.
    #[must_use]
    pub fn state_name(&self) -> &'static str {
        let is_behind =
            |it: &Arc<CurrentAssignment>| it.state != STABLE || it.epoch != self.assignment_epoch();
        match () {
            () if self.members.is_empty() => "Empty",
            () if self.is_share => "Stable",
            () if self.needs_assignment() => "Assigning",
            () if self.current.values().any(is_behind) => "Reconciling",
            () => "Stable",
        }
    }

    /// The assignor that most members ask for; the default wins a tie.
    #[must_use]
    pub fn assignor(&self) -> &'static str {
        let votes = |name: &&str| {
            self.members.values().filter(|it| it.assignor.as_deref() == Some(name)).count()
        };
        let preferred = ASSIGNORS.into_iter().rev().max_by_key(votes);
        preferred.filter(|_| !self.is_share).unwrap_or(SHARE_ASSIGNOR)
    }

    pub(super) fn needs_assignment(&self) -> bool {
        self.epoch() != self.assignment_epoch()
    }

    /// The topics of a member, by name and by regular expression. A name may come twice.
    pub(super) fn topics_of<'a>(
        &'a self,
        member: &'a MemberMetadata,
    ) -> impl Iterator<Item = &'a Str> {
        let resolved = member.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        member.topics.iter().chain(resolved.into_iter().flat_map(|it| &it.topics))
    }

    /// The topics of all members.
    pub(in crate::groups) fn subscribed_topics(&self) -> BTreeSet<Str> {
        let named: BTreeSet<&Vec<Str>> = self.members.values().map(|it| &it.topics).collect();
        let matched = self.regexes.values().map(|it| &it.topics);
        named.into_iter().chain(matched).flatten().cloned().collect()
    }

    /// The id of the member with this static id.
    pub(super) fn static_member(&self, instance: &Str) -> Option<&Str> {
        self.members().find(|(_, it)| it.instance_id.as_ref() == Some(instance)).map(|(id, _)| id)
    }

    /// The member with this id, which must also have this static id if one is given.
    pub(super) fn member(
        &self,
        id: &Str,
        instance: Option<&Str>,
    ) -> Result<Arc<MemberMetadata>, GroupError> {
        match (self.members.get(id), instance) {
            (Some(member), _) if instance.is_none() || member.instance_id.as_ref() == instance => {
                Ok(member.clone())
            }
            (_, Some(it)) if self.static_member(it).is_some() => Err(GroupError::FencedInstance),
            _ => Err(GroupError::UnknownMember),
        }
    }

    /// Checks that a member which fetches offsets is at its current epoch.
    pub(in crate::groups) fn check_fetch(&self, id: &Str, epoch: i32) -> Result<(), GroupError> {
        if self.is_share {
            return Ok(());
        }
        match self.member(id, None)?.classic {
            _ if self.current(id).epoch == epoch => Ok(()),
            Some(_) => Err(GroupError::IllegalGeneration),
            None => Err(GroupError::StaleEpoch),
        }
    }

    /// The records that delete the group.
    pub(in crate::groups) fn tombstones(&self, id: &Str) -> Vec<GroupRecord> {
        let current = self.current.keys().map(|id| Part::Current(id.clone(), None));
        let targets = self.targets.keys().map(|id| Part::Target(id.clone(), None));
        let members = self.members.keys().map(|id| Part::Member(id.clone(), None));
        let regexes = self.regexes.keys().map(|regex| Part::Regex(regex.clone(), None));
        let epochs = [Part::TargetEpoch(None), Part::Epoch(None)];
        let parts = current.chain(targets).chain(members).chain(regexes).chain(epochs);
        parts.map(|part| self.record(id, part)).collect()
    }

    pub(super) fn record(&self, id: &Str, part: Part) -> GroupRecord {
        GroupRecord::Modern(ModernRecord { group: id.clone(), is_share: self.is_share, part })
    }

    pub(in crate::groups) fn apply(&mut self, is_share: bool, part: &Part) {
        if self.size == 0 {
            self.is_share = is_share;
        }
        let old = match part.clone() {
            Part::Epoch(new) => Part::Epoch(std::mem::replace(&mut self.epoch, new)),
            Part::TargetEpoch(new) => {
                Part::TargetEpoch(std::mem::replace(&mut self.target_epoch, new))
            }
            Part::Member(id, new) => Part::Member(id.clone(), set(&mut self.members, id, new)),
            Part::Target(id, new) => Part::Target(id.clone(), set(&mut self.targets, id, new)),
            Part::Regex(id, new) => Part::Regex(id.clone(), set(&mut self.regexes, id, new)),
            Part::Current(id, new) => {
                let old = set(&mut self.current, id.clone(), new.clone());
                self.index_held(old.as_deref(), new.as_deref());
                Part::Current(id, old)
            }
        };
        self.size = self.size + size_of(part) - size_of(&old);
    }

    fn index_held(&mut self, old: Option<&CurrentAssignment>, new: Option<&CurrentAssignment>) {
        if self.is_share {
            return;
        }
        let [old, new] = [old, new].map(|current| current.map(held).unwrap_or_default());
        for partition in old.symmetric_difference(&new) {
            let count = self.held.get(partition).copied().unwrap_or_default();
            let count = if new.contains(partition) { count + 1 } else { count - 1 };
            set(&mut self.held, *partition, Some(count).filter(|count| *count > 0));
        }
    }
}

/// Estimated bytes that a part takes in memory.
pub(super) fn size_of(part: &Part) -> u64 {
    let text = |text: &Str| ELEMENT_SIZE + text.as_bytes().len() as u64;
    let list = |topics: &[TopicPartitions], each: u64| -> u64 {
        topics.iter().map(|it| 2 * ELEMENT_SIZE + each * it.partitions.len() as u64).sum()
    };
    let own = match part {
        Part::Epoch(Some(_)) | Part::TargetEpoch(Some(_)) => 0,
        Part::Member(id, Some(it)) => {
            let optional = [&it.instance_id, &it.rack_id, &it.regex].into_iter().flatten();
            let names = [id, &it.client_id].into_iter().chain(optional).chain(&it.topics);
            let protocols = it.classic.iter().flat_map(|it| &it.protocols);
            let protocols = protocols.map(|it| text(&it.name) + it.metadata.len() as u64);
            names.map(text).chain(protocols).sum()
        }
        Part::Target(id, Some(it)) => text(id) + list(&it.partitions, 4),
        Part::Current(id, Some(it)) => {
            text(id) + list(&it.assigned, HELD_SIZE) + list(&it.revoking, HELD_SIZE)
        }
        Part::Regex(regex, Some(it)) => it.topics.iter().chain([regex]).map(text).sum(),
        _ => return 0,
    };
    PART_SIZE + own
}

fn held(current: &CurrentAssignment) -> BTreeSet<Partition> {
    partitions(&current.assigned).chain(partitions(&current.revoking)).collect()
}

pub(super) fn partitions(topics: &[TopicPartitions]) -> impl Iterator<Item = Partition> {
    topics.iter().flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)))
}

/// The partitions of a current assignment, each with the epoch at which it was assigned.
pub(super) fn with_epochs(topics: &[TopicPartitions]) -> impl Iterator<Item = (Partition, i32)> {
    partitions(topics).zip(topics.iter().flat_map(|it| it.epochs.iter().flatten().copied()))
}

/// Groups sorted partitions by topic. Either all have an epoch or none has.
pub(super) fn by_topic(
    partitions: impl Iterator<Item = (Partition, Option<i32>)>,
) -> Vec<TopicPartitions> {
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for ((topic_id, index), epoch) in partitions {
        if topics.last().is_none_or(|last| last.topic_id != topic_id) {
            topics.push(TopicPartitions { topic_id, ..TopicPartitions::default() });
        }
        let Some(topic) = topics.last_mut() else { continue };
        topic.partitions.push(index);
        if let Some(epoch) = epoch {
            topic.epochs.get_or_insert_default().push(epoch);
        }
    }
    topics
}
