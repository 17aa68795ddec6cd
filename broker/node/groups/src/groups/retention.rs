//! Offset retention: deletes expired offsets and those of purged topics.

use std::collections::BTreeSet;

use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::Now;
use synod_wire::Str;

use super::modern::GroupType;
use super::partition_state::deletions;
use super::record::{CommittedOffset, GroupRecord};
use super::state::GroupFacts;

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

pub(super) fn expire(
    id: &Str,
    facts: &GroupFacts,
    image: &MetadataImage,
    age: &Age,
    now_ms: i64,
    retention_ms: i64,
    records: &mut Vec<GroupRecord>,
) {
    if !facts.pending.is_empty() || !facts.partitions.is_empty() {
        return;
    }
    let modern_since = facts.modern.as_ref().and_then(|group| group.since_ms());
    let named = facts.stored.as_ref().filter(|stored| stored.protocol_type.is_some());
    let empty_since = modern_since.or(named.and_then(|stored| stored.since_ms));
    let is_recent = empty_since.is_some_and(|it| now_ms.saturating_sub(it) < retention_ms);
    if is_recent && facts.group_type() == GroupType::Share {
        return;
    }
    let is_old = |topic: &Str, offset: &CommittedOffset| {
        let since_ms = match age {
            _ if image.deleted_topic(offset.topic()).is_some() => return false,
            _ if !offset.topic_id.is_zero() && image.has_deleted(offset.topic()) => return true,
            Age::None => return false,
            _ if offset.copy_number > 0 => return false,
            Age::SinceCommit(used) if used.contains(topic) => return false,
            Age::SinceCommit(_) => offset.commit_ms,
            Age::SinceEmpty => match modern_since {
                Some(since_ms) => since_ms.max(offset.commit_ms),
                None => empty_since.unwrap_or(offset.commit_ms),
            },
        };
        match offset.expire_ms {
            Some(expire_ms) => now_ms >= expire_ms,
            None => now_ms.saturating_sub(since_ms) >= retention_ms,
        }
    };
    let all_old = facts.offsets.iter().all(|(one, offset)| is_old(&one.topic_name(), offset));
    if all_old && !facts.has_members() && matches!(age, Age::SinceEmpty) {
        return delete_records(id, facts, records);
    }
    let old = facts.offsets.iter().filter(|(one, offset)| is_old(&one.topic_name(), offset));
    records.extend(old.map(|(partition, _)| GroupRecord::Forgotten {
        group: id.clone(),
        partition: partition.clone(),
    }));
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
