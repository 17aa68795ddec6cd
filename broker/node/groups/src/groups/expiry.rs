//! The coordinator's periodic pass that applies offset retention.

use std::collections::BTreeSet;

use synod_cluster::metadata::TopicId;
use synod_cluster::state_log::Now;
use synod_wire::{Str, Uuid};

use super::classic::group::Phase;
use super::config::{RETENTION_GROUPS, ms};
use super::coordinator::Coordinator;
use super::partition_state::deletions;
use super::record::{CommittedOffset, GroupRecord};
use super::retention::{Age, expire};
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
        self.retention.queue = self.state().groups().map(|(id, _)| id.clone()).collect();
    }

    /// Looks at the offsets of a few groups, from time to time.
    pub(super) fn expire_offsets(&mut self) {
        if self.modern.image.catalog().is_retention_paused() {
            return;
        }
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
                    records.extend(deletions(&id, facts, |it| image.has_deleted(it)));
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
