//! The coordinator's periodic pass that applies offset retention.

use std::collections::BTreeSet;

use synod_cluster::metadata::{DEFAULTS_LEVEL, TopicId};
use synod_cluster::state_log::Now;
use synod_cluster::text::shown;
use synod_wire::{Str, Uuid};

use super::classic::group::Phase;
use super::config::{RETENTION_GROUPS, ms};
use super::coordinator::Coordinator;
use super::partition_state::deletions;
use super::record::{CommittedOffset, GroupRecord};
use super::retention::{Age, Expiry, OldOffsets};
use super::state::GroupsState;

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
        let known = self.state().groups().map(|(id, _)| id);
        let deleted = self.abandoned.groups().filter(|id| self.state().group(id).is_none());
        self.retention.queue = known.chain(deleted).cloned().collect();
        self.retention.logs.clear();
    }

    /// Looks at the offsets of a few groups, from time to time.
    pub(super) fn expire_offsets(&mut self) {
        if self.modern.image.catalog().is_retention_paused() {
            return;
        }
        self.evict_abandoned();
        let now = self.context.now;
        if self.retention.queue.is_empty() {
            if now.mono_ms < self.retention.next_mono_ms {
                return;
            }
            self.begin_retention_pass(now);
        }
        let keep = self.retention.queue.len().saturating_sub(RETENTION_GROUPS);
        let mut decided = Vec::new();
        for id in self.retention.queue.split_off(keep) {
            let expiry = self.expiry(&id);
            let old = self.old_offsets(&id, &expiry);
            let Some(has_unread) = self.retention.logs.poll_unread(&old.positions) else {
                self.retention.queue.push(id);
                continue;
            };
            // A broker of an earlier release also responds before it knows the end of its log.
            let is_sure = old.positions.is_empty() || expiry.image.has_level(DEFAULTS_LEVEL);
            let has_unread = has_unread || !is_sure;
            match has_unread {
                true => self.abandoned.insert(&id, old.used_ms, old.size),
                false => self.abandoned.remove(&id),
            }
            decided.push((id, expiry, has_unread));
        }
        self.submit_expiries(decided);
    }

    /// Deletes the old offsets of the oldest abandoned groups, while their memory is short. A group
    /// stays listed until they are gone, so that no other coordinator frees the same bytes again.
    fn evict_abandoned(&mut self) {
        let mut evicted = Vec::new();
        for (used_ms, id) in self.abandoned.surplus(RETENTION_GROUPS) {
            let expiry = self.expiry(&id);
            let old = self.old_offsets(&id, &expiry);
            if old.positions.is_empty() || old.used_ms != used_ms {
                self.abandoned.remove(&id);
                continue;
            }
            tracing::warn!(
                group = %shown(&id),
                "memory.offsets is short; deleting the offsets of the oldest abandoned group \
                 although it has unread records: delete unused groups, or raise memory.offsets"
            );
            evicted.push((id, expiry, false));
        }
        if !evicted.is_empty() {
            self.submit_expiries(evicted);
        }
    }

    /// With each group comes whether it keeps its old offsets.
    fn submit_expiries(&mut self, groups: Vec<(Str, Expiry, bool)>) {
        let handler = move |state: &GroupsState| {
            let mut records = Vec::new();
            for (id, expiry, keeps_old) in groups {
                if let Some(facts) = state.group(&id) {
                    expiry.expire(&id, facts, keeps_old, &mut records);
                    // A topic may have been deleted while the group had no coordinator.
                    records.extend(deletions(&id, facts, |it| expiry.image.has_deleted(it)));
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
                records.extend(deletions(id, facts, is_deleted));
            }
            (records, ())
        };
        self.context.log.submit(handler, |_| ());
    }

    fn old_offsets(&self, id: &Str, expiry: &Expiry) -> OldOffsets {
        self.state().group(id).map(|facts| expiry.old_offsets(facts)).unwrap_or_default()
    }

    fn expiry(&self, id: &Str) -> Expiry {
        let age = match self.groups.get(id) {
            None => match self.modern_group(id).filter(|group| group.member_count() > 0) {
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
        let retention = self.modern.image.offsets_retention(self.context.config.offsets_retention);
        Expiry {
            image: self.modern.image.clone(),
            age,
            now_ms: self.retention.now_ms(self.context.now),
            retention_ms: ms(retention).try_into().unwrap_or(i64::MAX),
        }
    }
}
