//! Offset retention: deletes expired offsets and those of purged topics.

use std::collections::BTreeSet;

use synod_wire::{Str, Uuid};

use super::admin::delete_records;
use super::config::{RETENTION_GROUPS, ms};
use super::coordinator::Coordinator;
use super::group::Phase;
use super::modern::GroupType;
use super::partition_state::deletions;
use super::record::{CommittedOffset, GroupRecord};
use super::state::{GroupFacts, GroupsState};
use crate::metadata::{MetadataImage, TopicId};
use crate::state_log::Now;

/// When offsets are looked at, and how old they are.
///
/// Ages are reckoned by a time that a jump of the wall clock does not move: the latest time that
/// the log told of when this coordinator began, plus what has passed since. It may lag behind the
/// wall clock, and is never ahead of it, so offsets live too long rather than not long enough.
#[derive(Debug, Default)]
pub(super) struct Retention {
    newest_ms: i64,
    began_mono_ms: u64,
    next_mono_ms: u64,
    /// Groups that are still to be looked at in this pass.
    queue: Vec<Str>,
}

/// How the age of a group's offsets is reckoned.
#[derive(Clone, Debug)]
enum Age {
    /// Not at all: somebody uses them.
    None,
    /// From the commit, but of these topics not at all.
    SinceCommit(BTreeSet<Str>),
    /// From the moment in which the group became empty.
    SinceEmpty,
}

impl Retention {
    /// The time by which ages are reckoned.
    fn now_ms(&self, now: Now) -> i64 {
        let passed_ms = now.mono_ms.saturating_sub(self.began_mono_ms);
        let passed_ms = i64::try_from(passed_ms).unwrap_or(i64::MAX);
        self.newest_ms.saturating_add(passed_ms).min(now.expiry_ms())
    }
}

impl Coordinator {
    /// The first pass is for the groups that exist now. A later one may be empty only for a moment.
    pub(super) fn begin_retention(&mut self, now: Now) {
        let newest_ms = self.state().newest_ms();
        // A log that tells of no time has nothing old.
        self.retention.newest_ms = if newest_ms > 0 { newest_ms } else { now.wall_ms };
        self.retention.began_mono_ms = now.mono_ms;
        self.begin_retention_pass(now);
    }

    fn begin_retention_pass(&mut self, now: Now) {
        let interval_ms = ms(self.context.config.offsets_retention_check_interval);
        self.retention.next_mono_ms = now.mono_ms.saturating_add(interval_ms);
        self.retention.queue = self.state().groups().map(|(id, _)| id.clone()).collect();
    }

    /// Looks at the offsets of a few groups, from time to time.
    pub(super) fn expire_offsets(&mut self) {
        let now = self.context.now;
        if self.retention.queue.is_empty() {
            if now.mono_ms < self.retention.next_mono_ms {
                return;
            }
            self.begin_retention_pass(now);
        }
        let keep = self.retention.queue.len().saturating_sub(RETENTION_GROUPS);
        let looked_at: Vec<(Str, Age)> =
            self.retention.queue.split_off(keep).into_iter().map(|id| self.aged(id)).collect();
        let now_ms = self.retention.now_ms(now);
        let retention_ms =
            i64::try_from(ms(self.context.config.offsets_retention)).unwrap_or(i64::MAX);
        let image = self.modern.image.clone();
        let handler = move |state: &GroupsState| {
            let mut records = Vec::new();
            for (id, age) in looked_at {
                if let Some(facts) = state.group(&id) {
                    expire(&id, facts, &image, &age, now_ms, retention_ms, &mut records);
                    // A topic may have been deleted while the group had no coordinator.
                    records.extend(deletions(&id, &facts.partitions, |it| image.has_deleted(it)));
                }
            }
            (records, ())
        };
        self.context.log.submit(handler, |_| ());
    }

    /// Forgets offsets of topics that were deleted.
    pub(super) fn forget_topics(&mut self, deleted: BTreeSet<Uuid>) {
        let handler = move |state: &GroupsState| {
            let mut records = Vec::new();
            for (id, facts) in state.groups() {
                let gone = |offset: &CommittedOffset| deleted.contains(&offset.topic_id);
                let offsets = facts.offsets.iter().filter(|(_, offset)| gone(offset));
                records.extend(offsets.map(|(partition, _)| GroupRecord::Forgotten {
                    group: id.clone(),
                    partition: partition.clone(),
                }));
                let is_deleted = |topic: TopicId| deleted.contains(&Uuid(topic.bytes()));
                records.extend(deletions(id, &facts.partitions, is_deleted));
            }
            (records, ())
        };
        self.context.log.submit(handler, |_| ());
    }

    fn aged(&self, id: Str) -> (Str, Age) {
        let age = match self.groups.get(&id) {
            None => match self.modern_group(&id).filter(|group| group.member_count() > 0) {
                Some(group) => Age::SinceCommit(group.subscribed_topics()),
                None => Age::SinceEmpty,
            },
            Some(group) => match (group.phase, &group.subscribed) {
                (Phase::Empty, _) if group.pending.is_empty() => Age::SinceEmpty,
                (Phase::Stable, Some(topics)) if group.uses_consumer_protocol() => {
                    Age::SinceCommit(topics.clone())
                }
                _ => Age::None,
            },
        };
        (id, age)
    }
}

fn expire(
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
