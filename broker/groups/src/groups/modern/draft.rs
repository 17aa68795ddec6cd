//! A working copy of a group, which one request changes.

use std::sync::Arc;

use synod_cluster::kafka_config::{GroupSettings, MemberSettings};
use synod_cluster::metadata::MetadataImage;
use synod_wire::Str;
use synod_wire::modern_groups::{CurrentAssignment, GroupEpoch, MemberMetadata, Part};

use super::state::{GroupType, ModernGroup, size_of};
use crate::groups::Cause;
use crate::groups::config::RECORDS_SIZE;
use crate::groups::error::GroupError;
use crate::groups::record::GroupRecord;
use crate::groups::state::GroupFacts;

/// A copy of a group, and the records that make the same changes to the original.
pub(super) struct Draft {
    pub(super) id: Str,
    /// The group before the request, if there was one of any type.
    pub(super) facts: Option<Arc<GroupFacts>>,
    pub(super) group: ModernGroup,
    pub(super) records: Vec<GroupRecord>,
    pub(super) image: Arc<MetadataImage>,
    pub(super) settings: GroupSettings,
    /// Milliseconds since 1970.
    pub(super) now_ms: i64,
    /// The topics may have changed since a request last compared them with the target assignment.
    pub(super) is_image_new: bool,
    pub(super) progress: Progress,
}

/// What a request means for the coordinator's timers and caches.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::groups) struct Progress {
    /// The member did what it was told, so its rebalance timeout ends.
    pub(super) has_advanced: bool,
    /// A classic member was told to rejoin, so its rebalance timeout begins.
    pub(super) must_rejoin: bool,
    /// A classic group became a consumer group.
    pub(super) is_converted: bool,
    /// The target assignment fits the topics of the image, or is due to be computed again.
    pub(super) checked_image: Option<u64>,
    /// Why the group has a new epoch, if it has.
    pub(super) rebalanced: Option<Cause>,
}

impl Draft {
    pub(super) fn write(&mut self, part: Part) {
        self.group.apply(self.group.is_share, &part);
        self.records.push(self.group.record(&self.id, part));
    }

    pub(super) fn write_current(&mut self, id: &Str, current: CurrentAssignment) {
        if self.group.current.get(id).is_none_or(|old| **old != current) {
            self.progress.has_advanced = true;
            self.write(Part::Current(id.clone(), Some(Arc::new(current))));
        }
    }

    pub(super) fn write_epoch(&mut self, epoch: i32) {
        let epoch = GroupEpoch { epoch, since_ms: self.now_ms, metadata_hash: 0 };
        self.write(Part::Epoch(Some(Arc::new(epoch))));
    }

    /// Starts a group epoch, for which a target assignment will be computed.
    pub(super) fn bump_epoch(&mut self) {
        self.write_epoch(self.group.epoch() % i32::MAX + 1);
    }

    pub(super) fn member_settings(&self) -> MemberSettings {
        member_settings(&self.settings, self.group.is_share)
    }

    /// Whether the group exists and has this type.
    pub(super) fn is(&self, group_type: GroupType) -> bool {
        self.group.size > 0 && self.group.group_type() == group_type
    }

    /// Whether a time in the log is at least this far from now, in either direction: the wall clock
    /// may have jumped.
    pub(super) fn has_passed(&self, interval_ms: u64, since_ms: i64) -> bool {
        self.now_ms.abs_diff(since_ms) >= interval_ms
    }

    /// Checks that the group has space for a member. One that replaces `old` takes over its
    /// partitions, so that the other members are not disturbed.
    pub(super) fn admit(&mut self, id: &Str, old: Option<Str>) -> Result<(), GroupError> {
        match old {
            Some(old) if old == *id => {}
            Some(_) if self.group.members.contains_key(id) => {
                return Err(GroupError::UnreleasedInstance);
            }
            Some(old) => {
                let current = (*self.group.current(&old)).clone();
                self.write(Part::Member(id.clone(), self.group.members.get(&old).cloned()));
                self.write(Part::Target(id.clone(), self.group.targets.get(&old).cloned()));
                self.delete_member(&old);
                self.write_current(
                    id,
                    CurrentAssignment { epoch: 0, previous_epoch: 0, ..current },
                );
            }
            None if self.group.members.contains_key(id) => {}
            None if self.group.member_count() < self.member_settings().max_size => {}
            None => return Err(GroupError::GroupFull),
        }
        Ok(())
    }

    /// Stores what a member says about itself. Returns whether its subscription changed.
    pub(super) fn update_member(
        &mut self,
        id: &Str,
        mut new: MemberMetadata,
    ) -> Result<bool, GroupError> {
        new.topics.sort_unstable();
        new.topics.dedup();
        let old = self.group.members.get(id).cloned();
        if old.as_deref() == Some(&new) {
            return Ok(false);
        }
        let old = old.unwrap_or_default();
        let is_resubscribed = old.topics != new.topics || old.regex != new.regex;
        let (has_voted, assignor) = (old.assignor != new.assignor, self.group.assignor());
        let part = Part::Member(id.clone(), Some(Arc::new(new)));
        if size_of(&part) > 4 * RECORDS_SIZE as u64 {
            return Err(GroupError::TooLarge);
        }
        self.write(part);
        self.drop_if_unused(old.regex.as_ref());
        if is_resubscribed || has_voted && self.group.assignor() != assignor {
            self.bump_epoch();
        }
        Ok(is_resubscribed)
    }

    /// Removes a member, which frees its partitions.
    pub(super) fn remove_member(&mut self, id: &Str) {
        let Some(member) = self.group.members.get(id).cloned() else { return };
        self.delete_member(id);
        self.drop_if_unused(member.regex.as_ref());
        self.bump_epoch();
    }

    fn delete_member(&mut self, id: &Str) {
        self.write(Part::Current(id.clone(), None));
        self.write(Part::Target(id.clone(), None));
        self.write(Part::Member(id.clone(), None));
    }

    pub(super) fn uses_regex(&self, regex: &Str) -> bool {
        self.group.members.values().any(|it| it.regex.as_ref() == Some(regex))
    }

    fn drop_if_unused(&mut self, regex: Option<&Str>) {
        if let Some(regex) = regex.filter(|regex| !self.uses_regex(regex)) {
            self.write(Part::Regex(regex.clone(), None));
        }
    }
}

pub(super) fn member_settings(settings: &GroupSettings, is_share: bool) -> MemberSettings {
    if is_share { settings.share_members } else { settings.consumer }
}

/// The record that creates a share group without members.
pub(in crate::groups) fn empty_share_group(id: &Str, since_ms: i64) -> GroupRecord {
    let epoch = GroupEpoch { epoch: super::state::FIRST_EPOCH, since_ms, metadata_hash: 0 };
    let group = ModernGroup { is_share: true, ..ModernGroup::default() };
    group.record(id, Part::Epoch(Some(Arc::new(epoch))))
}
