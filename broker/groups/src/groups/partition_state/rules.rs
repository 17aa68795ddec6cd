//! Partition state handlers: from the decided state and a request to records and a response.

use std::collections::{BTreeMap, BTreeSet};

use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_wire::Str;

use super::added::missing_entries;
use super::record::{PartitionState, StateCounts, StateRecord, StoredState};
use super::request::{ReadState, StateChange, StateError, StateKey, StateRead, States, WriteState};
use super::{MAX_STATE_SIZE, WritePages, is_reserved};
use crate::groups::config::RECORDS_SIZE;
use crate::groups::error::GroupError;
use crate::groups::modern::{GroupType, empty_share_group};
use crate::groups::record::GroupRecord;
use crate::groups::retention::delete_records;
use crate::groups::state::{GroupFacts, GroupsState};

/// Bytes of the record of a reset besides the group id, at most.
const RESET_SIZE: usize = 80;

pub(super) type Outcome<R, E> = Result<(Vec<GroupRecord>, R), E>;

pub(super) fn stored<'a>(state: &'a GroupsState, key: &StateKey) -> Option<&'a StoredState> {
    state.group(&key.group)?.partitions.get(&key.partition_key()).map(|it| &**it)
}

pub(super) fn is_share(facts: &GroupFacts) -> bool {
    facts.group_type() == GroupType::Share
}

pub(super) fn read(
    state: &GroupsState,
    ReadState { key, round }: ReadState,
    new_epoch: u64,
    image: &MetadataImage,
) -> Outcome<StateRead, StateError> {
    if !state.group(&key.group).is_none_or(|facts| is_share(facts)) {
        return Err(StateError::WrongGroupType);
    }
    let (mut entries, partition) = (BTreeMap::new(), key.partition_key());
    if !is_reserved(&key.group) {
        let states = state.group(&key.group).map(|it| it.partitions.clone()).unwrap_or_default();
        entries.extend(missing_entries(&states, partition, image, new_epoch));
    }
    let known = stored(state, &key).or(entries.get(&partition));
    let (next, is_changed) = match known.filter(|it| !it.is_placeholder()) {
        Some(known) if known.round > round => return Err(StateError::Fenced),
        Some(known) if known.round == round => (known.clone(), false),
        Some(known) => (StoredState { round, sequence: 0, ..known.clone() }, true),
        None => (StoredState { round, epoch: new_epoch, sequence: 0, state: None }, true),
    };
    let whole = state.group(&key.group).and_then(|facts| facts.whole_state(partition));
    let state = whole.or_else(|| next.state.clone());
    let read = StateRead { epoch: next.epoch, sequence: next.sequence, state };
    entries.extend(is_changed.then_some((partition, next)));
    let records = entries.into_iter().map(|(at, it)| StateRecord::of(&key.group, at, Some(it)));
    Ok((records.collect(), read))
}

pub(super) fn write(state: &GroupsState, pages: WritePages) -> Outcome<(), StateError> {
    let facts = state.group(&pages.write.key.group).ok_or(StateError::StaleEpoch)?;
    let mut records = pages.records(facts);
    let WriteState { key, round, epoch, sequence, state: written } = pages.write;
    let known = stored(state, &key).ok_or(StateError::StaleEpoch)?;
    if known.round > round {
        return Err(StateError::Fenced);
    }
    if (known.round, known.epoch) != (round, epoch) {
        return Err(StateError::StaleEpoch);
    }
    let is_too_large = |part: &[u8]| part.len() > MAX_STATE_SIZE;
    if is_too_large(&written.data) || pages.pages.iter().any(|(_, page)| is_too_large(page)) {
        return Err(StateError::TooLarge);
    }
    if sequence <= known.sequence {
        return Ok((Vec::new(), ()));
    }
    if known.sequence != pages.read_sequence && known.sequence < pages.first_sequence {
        return Err(StateError::StaleEpoch);
    }
    let next = StoredState { round, epoch, sequence, state: Some(written) };
    records.push(StateRecord::of(&key.group, key.partition_key(), Some(next)));
    Ok((records, ()))
}

pub(super) fn change(
    state: &GroupsState,
    group: &Str,
    change: StateChange,
    (epoch, now_ms): (u64, i64),
    image: &MetadataImage,
) -> Outcome<States, GroupError> {
    let before = match (state.group(group), &change) {
        (None, StateChange::Reset(_)) => States::default(),
        (Some(facts), _) if is_share(facts) && facts.has_members() => {
            return Err(GroupError::NotEmpty);
        }
        (Some(facts), _) if is_share(facts) => facts.partitions.clone(),
        _ => return Err(GroupError::GroupNotFound),
    };
    let no_facts = GroupFacts::default();
    let facts = state.group(group).map_or(&no_facts, |facts| facts);
    let records = match change {
        StateChange::Reset(starts) if starts.len() * (RESET_SIZE + group.len()) > RECORDS_SIZE => {
            return Err(GroupError::CommitTooLarge);
        }
        StateChange::Reset(starts) => {
            let reset = |(partition, start_offset)| {
                let known = before.get(&partition).map(|it| StoredState::clone(it));
                let known = known.unwrap_or_default();
                let dead = known.state.as_ref().map_or(0, |it| it.counts.dead);
                let counts = StateCounts { dead, ..StateCounts::default() };
                let state = Some(PartitionState { start_offset, counts, data: Default::default() });
                StateRecord::of(group, partition, Some(StoredState { epoch, state, ..known }))
            };
            let is_new = state.group(group).is_none();
            let created = is_new.then(|| empty_share_group(group, now_ms));
            let topics =
                BTreeSet::from_iter(starts.iter().map(|it| TopicId::of(it.0).partition(0)));
            let missing =
                topics.into_iter().flat_map(|it| missing_entries(&before, it, image, epoch));
            let missing = missing.map(|(at, it)| StateRecord::of(group, at, Some(it)));
            let pages = starts.iter().flat_map(|(at, _)| facts.page_deletions(group, *at));
            let resets = starts.iter().copied().map(reset);
            created.into_iter().chain(missing).chain(pages).chain(resets).collect()
        }
        StateChange::Delete(topics) => {
            let topics = BTreeSet::from_iter(topics);
            deletions(group, facts, |topic| topics.contains(&topic)).collect()
        }
        StateChange::Keep(topics) if before.keys().any(|it| topics.contains(&TopicId::of(*it))) => {
            deletions(group, facts, |topic| !topics.contains(&topic)).collect()
        }
        StateChange::Keep(_) => {
            let mut records = Vec::new();
            delete_records(group, facts, &mut records);
            records
        }
    };
    Ok((records, before))
}

/// The records that delete a group's states of the chosen topics.
pub(in crate::groups) fn deletions(
    group: &Str,
    facts: &GroupFacts,
    is_chosen: impl Fn(TopicId) -> bool,
) -> impl Iterator<Item = GroupRecord> {
    let chosen = facts.partitions.keys().filter(move |it| is_chosen(TopicId::of(**it)));
    chosen.flat_map(|partition| {
        facts.page_deletions(group, *partition).chain([StateRecord::of(group, *partition, None)])
    })
}
