//! The replicated state of groups, which results from the coordinator's log.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync as Map;
use synod_cluster::state_log::{EncodedRecord, StateError, StateMachine};
use synod_wire::Str;

use super::modern::{GroupType, ModernGroup};
use super::offset_map::OffsetMap;
use super::partition_state::{PageRecord, Pages, StateRecord, States};
use super::record::{CommittedOffset, GroupRecord, StoredGroup, TopicPartition, set};
use super::size::Size;

/// The groups of one partition of the offsets topic. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupsState {
    groups: Map<Str, Arc<GroupFacts>>,
    newest_ms: i64,
    size: Size,
    /// Groups with offsets that wait for the transaction of a producer, by its id.
    waiting: Map<i64, BTreeSet<Str>>,
}

/// What is decided about one group. There is something, or the group is not in the state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupFacts {
    /// Its generation and members; `None` for a group that only ever committed offsets.
    pub stored: Option<Arc<StoredGroup>>,
    /// Its epochs and members, if it is a consumer group or a share group.
    pub modern: Option<Arc<ModernGroup>>,
    /// Its committed offsets.
    pub offsets: OffsetMap,
    /// Offsets that are committed if the transaction of a producer is, by the producer's id.
    pub pending: Map<i64, OffsetMap>,
    /// The states of its share partitions, or of schedules.
    pub partitions: States,
    pub(super) pages: Pages,
    pub(super) size: Size,
}

impl GroupFacts {
    /// The protocol of the group.
    #[must_use]
    pub fn group_type(&self) -> GroupType {
        match &self.modern {
            Some(group) => group.group_type(),
            None if self.partitions.is_empty() => GroupType::Classic,
            None => GroupType::Share,
        }
    }

    /// Whether the log lists members of any protocol.
    #[must_use]
    pub fn has_members(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| !stored.members.is_empty())
            || self.modern.as_ref().is_some_and(|group| group.member_count() > 0)
    }

    /// The producers whose transactions may commit an offset of a partition.
    pub fn pending_of(&self, partition: &TopicPartition) -> impl Iterator<Item = i64> {
        // An iterator of the map allocates even if it is empty, which `take` avoids.
        let all = self.pending.iter().take(self.pending.size());
        let of = all.filter(move |(_, offsets)| offsets.contains_key(partition));
        of.map(|(producer_id, _)| *producer_id)
    }

    /// Returns the previous offset.
    fn set_pending(
        &mut self,
        producer_id: i64,
        at: &TopicPartition,
        offset: Option<CommittedOffset>,
    ) -> Option<CommittedOffset> {
        let Some(offsets) = self.pending.get_mut(&producer_id) else {
            self.pending.insert_mut(producer_id, OffsetMap::default());
            return self.set_pending(producer_id, at, offset);
        };
        let old = offsets.set(at, offset);
        if offsets.is_empty() {
            self.pending.remove_mut(&producer_id);
        }
        old
    }
}

impl GroupsState {
    /// What is known of a group.
    #[must_use]
    pub fn group(&self, group: &str) -> Option<&Arc<GroupFacts>> {
        self.groups.get(group)
    }

    /// All groups.
    pub fn groups(&self) -> impl Iterator<Item = (&Str, &Arc<GroupFacts>)> {
        self.groups.iter()
    }

    /// How many groups there are.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups.size()
    }

    /// The memory of all groups.
    pub(super) fn size(&self) -> Size {
        self.size
    }

    /// The latest time that any record tells of, in milliseconds since 1970.
    #[must_use]
    pub fn newest_ms(&self) -> i64 {
        self.newest_ms
    }

    /// Groups with offsets that wait for the transaction of a producer.
    pub fn waiting_for(&self, producer_id: i64) -> impl Iterator<Item = &Str> {
        self.waiting.get(&producer_id).into_iter().flatten()
    }

    /// Notes that offsets of a group wait for a producer, or that none do any more.
    fn note_waiting(&mut self, producer_id: i64, group: &Str) {
        let facts = self.group(group);
        let waits = facts.is_some_and(|it| it.pending.contains_key(&producer_id));
        if waits == self.waiting.get(&producer_id).is_some_and(|groups| groups.contains(group)) {
            return;
        }
        let mut groups = self.waiting.get(&producer_id).cloned().unwrap_or_default();
        if waits {
            groups.insert(group.clone())
        } else {
            groups.remove(group)
        };
        if groups.is_empty() {
            self.waiting.remove_mut(&producer_id);
        } else {
            self.waiting.insert_mut(producer_id, groups);
        }
    }

    fn set_offset(&mut self, group: &Str, at: &TopicPartition, offset: Option<&CommittedOffset>) {
        let size_of = |offset: &_| Size::of_offset(at, offset);
        self.change(group, offset, size_of, |facts, offset| facts.offsets.set(at, offset));
    }

    fn set_stored(&mut self, group: &Str, stored: Option<&Arc<StoredGroup>>) {
        self.change(group, stored, Size::of_stored, |facts, stored| {
            std::mem::replace(&mut facts.stored, stored)
        });
    }

    /// Replaces one part of a group, such as an offset. `replace` returns the old part, and
    /// `size_of` measures parts. Of a group with nothing left, nothing is kept.
    fn change<T, Part: Borrow<T> + Clone>(
        &mut self,
        group: &Str,
        part: Option<&Part>,
        size_of: impl Fn(&T) -> Size,
        replace: impl FnOnce(&mut GroupFacts, Option<Part>) -> Option<Part>,
    ) {
        // In place, only the first change after a copy of the state copies its path.
        let Some(facts) = self.groups.get_mut(group).map(Arc::make_mut) else {
            let size = Size::of_group(group);
            self.groups
                .insert_mut(group.clone(), Arc::new(GroupFacts { size, ..Default::default() }));
            self.size = self.size + size;
            return self.change(group, part, size_of, replace);
        };
        let old = replace(facts, part.cloned());
        let [new, old] =
            [part, old.as_ref()].map(|it| it.map(|it| size_of(it.borrow())).unwrap_or_default());
        facts.size = facts.size + new - old;
        self.size = self.size + new - old;
        if facts.size == Size::of_group(group) {
            self.size = self.size - facts.size;
            self.groups.remove_mut(group);
        }
    }
}

impl StateMachine for GroupsState {
    type Record = GroupRecord;

    fn apply(&mut self, _: u64, record: &GroupRecord) -> Result<(), StateError> {
        match record {
            GroupRecord::Committed { group, partition, offset } => {
                self.newest_ms = self.newest_ms.max(offset.commit_ms);
                self.set_offset(group, partition, Some(offset));
            }
            GroupRecord::Pending { group, partition, producer_id, offset } => {
                let size_of = |offset: &_| Size::of_pending(partition, offset);
                let mut is_first_or_last = false;
                self.change(group, offset.as_ref(), size_of, |facts, offset| {
                    let count = facts.pending.size();
                    let old = facts.set_pending(*producer_id, partition, offset);
                    is_first_or_last = facts.pending.size() != count;
                    old
                });
                if is_first_or_last {
                    self.note_waiting(*producer_id, group);
                }
            }
            GroupRecord::Forgotten { group, partition } => self.set_offset(group, partition, None),
            GroupRecord::Group { group, stored } => {
                self.newest_ms = self.newest_ms.max(stored.since_ms.unwrap_or_default());
                self.set_stored(group, Some(stored));
            }
            GroupRecord::GroupGone { group } => self.set_stored(group, None),
            GroupRecord::State(StateRecord { group, partition, stored }) => {
                self.change(group, stored.as_ref(), Size::of_state, |facts, stored| {
                    set(&mut facts.partitions, *partition, stored)
                });
            }
            GroupRecord::Page(PageRecord { group, partition, offset, data }) => {
                self.change(group, data.as_ref(), Size::of_page, |facts, data| {
                    set(&mut facts.pages, (*partition, *offset), data)
                });
            }
            GroupRecord::Modern(record) => {
                let old = self.group(&record.group).and_then(|facts| facts.modern.as_deref());
                let mut group = old.cloned().unwrap_or_default();
                group.apply(record.is_share, &record.part);
                let group = Some(Arc::new(group)).filter(|group| group.size > 0);
                self.change(&record.group, group.as_ref(), Size::of_modern, |facts, group| {
                    std::mem::replace(&mut facts.modern, group)
                });
            }
            GroupRecord::Unknown => {}
        }
        Ok(())
    }

    fn encode(record: &GroupRecord) -> EncodedRecord {
        record.encode().unwrap_or_else(|error| {
            // Names come from decoded requests, whose strings are no longer than the record's.
            unreachable!("a group record has no form: {error}")
        })
    }

    fn decode(record: &EncodedRecord) -> Result<GroupRecord, StateError> {
        GroupRecord::decode(record)
    }

    fn is_canonical(record: &GroupRecord) -> bool {
        let is_canonical = match record {
            GroupRecord::Committed { offset, .. } => offset.is_canonical(),
            GroupRecord::Pending { offset, .. } => offset.iter().all(CommittedOffset::is_canonical),
            _ => false,
        };
        debug_assert!(
            !is_canonical || Self::decode(&Self::encode(record)).is_ok_and(|it| it == *record),
            "the encoding changes {record:?}"
        );
        is_canonical
    }
}
