//! Offset retention: deletes expired offsets and those of purged topics.
//!
//! A consumer without an offset skips to the end by default. So a group's old offsets stay while it
//! has unread records, and the group is then *abandoned*.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_cluster::kafka_config::topic_config_table::DEAD_LETTERS_ENABLE;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_wire::Str;

use super::modern::GroupType;
use super::partition_state::deletions;
use super::record::{CommittedOffset, GroupRecord, TopicPartition};
use super::size::Size;
use super::state::GroupFacts;
use super::unread::LogRanges;

/// When offsets are looked at, and how old they are.
///
/// Ages are reckoned by a time that a jump of the wall clock does not move: the latest time that
/// the log told of when this coordinator began, plus what has passed since. It may lag behind the
/// wall clock, and is never ahead of it, so offsets live too long rather than not long enough.
#[derive(Debug, Default)]
pub(super) struct Retention {
    pub(super) newest_ms: i64,
    pub(super) began_mono_ms: u64,
    pub(super) next_mono_ms: u64,
    /// Groups that are still to be looked at in this pass.
    pub(super) queue: Vec<Str>,
    pub(super) logs: LogRanges,
}

/// How the age of a group's offsets is reckoned.
#[derive(Clone, Debug)]
pub(super) enum Age {
    /// Not at all: somebody uses them.
    None,
    /// From the commit, but of these topics not at all.
    SinceCommit(BTreeSet<Str>),
    /// From the moment in which the group became empty.
    SinceEmpty,
}

impl Retention {
    /// The time by which ages are reckoned.
    pub(super) fn now_ms(&self, now: Now) -> i64 {
        let passed_ms = now.mono_ms.saturating_sub(self.began_mono_ms);
        let passed_ms = i64::try_from(passed_ms).unwrap_or(i64::MAX);
        self.newest_ms.saturating_add(passed_ms).min(now.expiry_ms())
    }
}

/// Judges the offsets of one group at one time.
#[derive(Clone, Debug)]
pub(super) struct Expiry {
    pub(super) image: Arc<MetadataImage>,
    pub(super) age: Age,
    pub(super) now_ms: i64,
    pub(super) retention_ms: i64,
}

/// A group's offsets that are beyond `groups.offsets_retention`, in partitions that exist.
#[derive(Debug, Default)]
pub(super) struct OldOffsets {
    pub(super) positions: Vec<(PartitionKey, u64)>,
    /// When the group last used any of them.
    pub(super) used_ms: i64,
    /// The memory that their expiry frees.
    pub(super) size: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Kept,
    /// Its topic is purged, or the retention that its commit asked for has passed.
    Gone,
    /// It was last used at this time.
    Old(i64),
}

impl Expiry {
    pub(super) fn old_offsets(&self, facts: &GroupFacts) -> OldOffsets {
        let mut old = OldOffsets::default();
        for (at, offset) in facts.offsets.iter().filter(|_| self.may_expire(facts)) {
            let Verdict::Old(used_ms) = self.judge(facts, at, offset) else { continue };
            old.positions.extend(self.position(at, offset));
            old.used_ms = old.used_ms.max(used_ms);
            old.size += Size::of_offset(at, offset).offsets;
        }
        if !old.positions.is_empty() && matches!(self.age, Age::SinceEmpty) {
            old.size = facts.size.offsets;
        }
        old
    }

    /// Adds the records that delete expired offsets, and the group with the last one.
    pub(super) fn expire(
        &self,
        id: &Str,
        facts: &GroupFacts,
        keeps_old: bool,
        records: &mut Vec<GroupRecord>,
    ) {
        if !self.may_expire(facts) {
            return;
        }
        let has_expired = |at, offset| match self.judge(facts, at, offset) {
            Verdict::Kept => false,
            Verdict::Gone => true,
            Verdict::Old(_) => !keeps_old,
        };
        let have_all_expired = facts.offsets.iter().all(|(at, offset)| has_expired(at, offset));
        if have_all_expired && !facts.has_members() && matches!(self.age, Age::SinceEmpty) {
            return delete_records(id, facts, records);
        }
        let expired = facts.offsets.iter().filter(|(at, offset)| has_expired(at, offset));
        records.extend(expired.map(|(partition, _)| GroupRecord::Forgotten {
            group: id.clone(),
            partition: partition.clone(),
        }));
    }

    fn may_expire(&self, facts: &GroupFacts) -> bool {
        let is_recent = empty_since_ms(facts).is_some_and(|since_ms| !self.is_old(since_ms));
        facts.pending.is_empty()
            && facts.partitions.is_empty()
            && !(is_recent && facts.group_type() == GroupType::Share)
    }

    fn is_old(&self, time_ms: i64) -> bool {
        self.now_ms.saturating_sub(time_ms) >= self.retention_ms
    }

    fn judge(&self, facts: &GroupFacts, at: &TopicPartition, offset: &CommittedOffset) -> Verdict {
        let image = &self.image;
        let used_ms = match &self.age {
            _ if image.deleted_topic(offset.topic()).is_some() => return Verdict::Kept,
            _ if !offset.topic_id.is_zero() && image.has_deleted(offset.topic()) => {
                return Verdict::Gone;
            }
            Age::None => return Verdict::Kept,
            _ if offset.copy_number > 0 => return Verdict::Kept,
            Age::SinceCommit(used) if used.contains(&at.topic_name()) => return Verdict::Kept,
            Age::SinceCommit(_) => offset.commit_ms,
            Age::SinceEmpty => match facts.modern.as_ref().and_then(|group| group.since_ms()) {
                Some(since_ms) => since_ms.max(offset.commit_ms),
                None => empty_since_ms(facts).unwrap_or(offset.commit_ms),
            },
        };
        match offset.expire_ms {
            Some(expire_ms) if self.now_ms >= expire_ms => Verdict::Gone,
            None if self.is_old(used_ms) => Verdict::Old(used_ms),
            _ => Verdict::Kept,
        }
    }

    /// `None` if the offset points to no record: its partition does not exist, or it is negative.
    fn position(
        &self,
        at: &TopicPartition,
        offset: &CommittedOffset,
    ) -> Option<(PartitionKey, u64)> {
        let topic = match offset.topic_id.is_zero() {
            true => self.image.topic(&at.topic_name())?,
            false => self.image.topic_by_id(offset.topic())?,
        };
        let index = u32::try_from(at.partition).ok()?;
        // Without its offset, a redrive would move the dead letters that it has left again.
        let has_letters =
            topic.configs.get(DEAD_LETTERS_ENABLE.name).is_some_and(|it| it == "true");
        let next = if has_letters { 0 } else { offset.offset.try_into().ok()? };
        let position = (topic.id.partition(index), next);
        ((index as usize) < topic.partitions.len()).then_some(position)
    }
}

fn empty_since_ms(facts: &GroupFacts) -> Option<i64> {
    let named = facts.stored.as_ref().filter(|stored| stored.protocol_type.is_some());
    let of_modern = facts.modern.as_ref().and_then(|group| group.since_ms());
    of_modern.or(named.and_then(|stored| stored.since_ms))
}

/// The records that make nothing known of a group.
pub(super) fn delete_records(id: &Str, facts: &GroupFacts, records: &mut Vec<GroupRecord>) {
    let offsets = facts.offsets.iter().map(|(partition, _)| GroupRecord::Forgotten {
        group: id.clone(),
        partition: partition.clone(),
    });
    records.extend(offsets.chain(deletions(id, facts, |_| true)));
    records.extend(facts.modern.iter().flat_map(|group| group.tombstones(id)));
    if facts.stored.is_some() {
        records.push(GroupRecord::GroupGone { group: id.clone() });
    }
}
