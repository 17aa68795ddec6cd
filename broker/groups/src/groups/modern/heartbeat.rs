//! Heartbeats: joining, leaving, and moving a member towards its target assignment.
//!
//! A member of a consumer group gets a partition only when no other member has it assigned or has
//! yet to revoke it. A member of a share group takes its target at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_wire::Str;
use synod_wire::modern_groups::{
    CurrentAssignment, MemberMetadata, Part, ResolvedRegex, TopicPartitions,
};

use super::draft::Draft;
use super::state::{
    FIRST_EPOCH, GroupType, Partition, STABLE, UNRELEASED, UNREVOKED, by_topic, partitions,
    with_epochs,
};
use crate::groups::error::GroupError;
use crate::groups::record::StoredGroup;
use crate::groups::request::{ModernHeartbeat, Reconciled, Resolution};

/// The longest heartbeat interval of a member that waits for partitions.
const WAITING_INTERVAL_MS: u64 = 500;

/// A regular expression is matched against changed metadata at most this often.
const REGEX_INTERVAL_MS: u64 = 5000;

impl Draft {
    /// `classic`: the classic group that the coordinator had in memory under this id.
    pub(super) fn heartbeat(
        &mut self,
        beat: ModernHeartbeat,
        classic: Option<StoredGroup>,
    ) -> Result<Reconciled, GroupError> {
        let is_joining = beat.epoch == ModernHeartbeat::JOIN;
        if is_joining {
            self.create(beat.group_type, classic)?;
        }
        if !self.is(beat.group_type) {
            return Err(GroupError::GroupNotFound);
        }
        let id = &beat.member;
        if beat.epoch < 0 {
            self.leave(&beat)?;
            return Ok(Reconciled { epoch: beat.epoch, ..Reconciled::default() });
        }
        if is_joining {
            self.join(&beat)?;
        } else {
            self.check_epoch(&beat)?;
        }
        let before = self.group.current(id);
        let member = self.described_member(&beat);
        let regex = member.regex.clone();
        let is_resubscribed = self.update_member(id, member)?;
        // A new worker of a share group gets its partitions in the response to its first request.
        self.update_target(is_joining && self.group.is_share);
        self.reconcile(id, beat.owned.as_ref(), is_resubscribed);

        let current = self.group.current(id);
        // After an error a client sends all fields again, and may have missed an assignment.
        let is_full = (beat.topics.is_some() || beat.regex.is_some())
            && (self.group.is_share || beat.rebalance_timeout_ms.is_some() && beat.owned.is_some());
        let is_changed = !partitions(&before.assigned).eq(partitions(&current.assigned));
        let is_unresolved = regex.as_ref().is_some_and(|it| !self.group.regexes.contains_key(it));
        let is_waiting = current.state == UNRELEASED
            || (current.assigned.is_empty() || self.group.is_share)
                && (self.group.needs_assignment() || is_unresolved);
        let interval_ms = self.member_settings().heartbeat_interval_ms;
        Ok(Reconciled {
            epoch: current.epoch,
            interval_ms: if is_waiting {
                interval_ms.min(WAITING_INTERVAL_MS)
            } else {
                interval_ms
            },
            assignment: (is_joining || is_full || is_changed).then(|| current.assigned.clone()),
            stale_regex: regex.filter(|regex| self.is_stale(regex)),
        })
    }

    /// Creates the group if there is none, or converts a classic group.
    fn create(
        &mut self,
        wanted: GroupType,
        classic: Option<StoredGroup>,
    ) -> Result<(), GroupError> {
        let found = self.facts.as_ref().map(|facts| facts.group_type());
        if wanted == GroupType::Consumer && found != Some(GroupType::Share) {
            self.convert_from_classic(classic)?;
        } else if found.is_some_and(|found| found != wanted) {
            return Err(GroupError::GroupNotFound);
        }
        if self.group.size == 0 {
            self.group.is_share = wanted == GroupType::Share;
            self.write_epoch(FIRST_EPOCH);
        }
        Ok(())
    }

    fn join(&mut self, beat: &ModernHeartbeat) -> Result<(), GroupError> {
        let old = beat.instance.as_ref().and_then(|it| self.group.static_member(it)).cloned();
        if let Some(old) = old.as_ref().filter(|old| **old != beat.member)
            && self.group.current(old).epoch != ModernHeartbeat::LEAVE_STATIC
            && self.group.member(old, None)?.classic.is_none()
        {
            return Err(GroupError::UnreleasedInstance);
        }
        self.admit(&beat.member, old)
    }

    fn leave(&mut self, beat: &ModernHeartbeat) -> Result<(), GroupError> {
        self.group.member(&beat.member, beat.instance.as_ref())?;
        if beat.epoch != ModernHeartbeat::LEAVE_STATIC {
            self.remove_member(&beat.member);
            return Ok(());
        }
        // Its partitions wait for the next member with its static id, until the session timeout.
        let current = self.group.current(&beat.member);
        let left = CurrentAssignment {
            epoch: beat.epoch,
            previous_epoch: current.previous_epoch,
            state: STABLE,
            assigned: by_topic(partitions(&current.assigned).map(|it| (it, Some(0)))),
            revoking: Vec::new(),
        };
        self.write_current(&beat.member, left);
        Ok(())
    }

    /// The previous epoch is accepted if the member only missed the response with the current one.
    fn check_epoch(&self, beat: &ModernHeartbeat) -> Result<(), GroupError> {
        self.group.member(&beat.member, beat.instance.as_ref())?;
        let current = self.group.current(&beat.member);
        let owns_only_assigned = || {
            let assigned: BTreeSet<Partition> = partitions(&current.assigned).collect();
            self.group.is_share || beat.owned.as_ref().is_some_and(|it| it.is_subset(&assigned))
        };
        let is_previous = beat.epoch == current.previous_epoch && beat.epoch < current.epoch;
        match beat.epoch == current.epoch || is_previous && owns_only_assigned() {
            true => Ok(()),
            false => Err(GroupError::FencedEpoch),
        }
    }

    /// The member with the fields that the heartbeat sets.
    fn described_member(&self, beat: &ModernHeartbeat) -> MemberMetadata {
        let old = self.group.members.get(&beat.member).cloned().unwrap_or_default();
        let newest = |new: &Option<Str>, old: &Option<Str>| new.as_ref().or(old.as_ref()).cloned();
        MemberMetadata {
            instance_id: newest(&beat.instance, &old.instance_id),
            rack_id: newest(&beat.rack, &old.rack_id),
            client_id: beat.client_id.clone(),
            client_host: beat.client_host.clone(),
            topics: beat.topics.as_ref().unwrap_or(&old.topics).clone(),
            regex: newest(&beat.regex, &old.regex).filter(|regex| !regex.is_empty()),
            rebalance_timeout_ms: beat.rebalance_timeout_ms.unwrap_or(old.rebalance_timeout_ms),
            assignor: newest(&beat.assignor, &old.assignor),
            classic: None,
        }
    }

    /// Moves a member one step towards its target. `owned` is what it reports to own, if it does.
    pub(super) fn reconcile(
        &mut self,
        id: &Str,
        owned: Option<&BTreeSet<Partition>>,
        is_resubscribed: bool,
    ) {
        let (group, current) = (&self.group, self.group.current(id));
        let may_own = |partition: Partition| owned.is_none_or(|it| it.contains(&partition));
        match current.state {
            STABLE if current.epoch == group.assignment_epoch() && !is_resubscribed => return,
            UNREVOKED if partitions(&current.revoking).any(may_own) => return,
            _ => {}
        }
        let target = self.subscribed_target(id);
        let (mut assigned, revoking): (BTreeMap<_, _>, BTreeMap<_, _>) =
            with_epochs(&current.assigned).partition(|(partition, _)| target.contains(partition));
        let mut next = CurrentAssignment { revoking: Vec::new(), ..(*current).clone() };
        if !group.is_share && revoking.keys().copied().any(may_own) {
            (next.state, next.revoking) = (UNREVOKED, nested(revoking));
        } else {
            (next.state, next.epoch) = (STABLE, group.assignment_epoch());
            if next.epoch != current.epoch {
                next.previous_epoch = current.epoch;
            }
            let revoked: BTreeSet<Partition> = partitions(&current.revoking).collect();
            for partition in target {
                let is_free = !group.held.contains_key(&partition)
                    || revoked.contains(&partition)
                    || is_planted(PlantedBug::AssignedBeforeRevoked);
                if is_free {
                    assigned.entry(partition).or_insert(next.epoch);
                } else if !assigned.contains_key(&partition) {
                    next.state = UNRELEASED;
                }
            }
        }
        next.assigned = nested(assigned);
        self.write_current(id, next);
    }

    /// A member's target. If that is out of date, without the topics it has unsubscribed from.
    fn subscribed_target(&self, id: &Str) -> BTreeSet<Partition> {
        let mut target: BTreeSet<Partition> = partitions(self.group.target(id)).collect();
        if let Some(member) = self.group.members.get(id).filter(|_| self.group.needs_assignment()) {
            let ids = self.group.topics_of(member).filter_map(|name| self.image.topic_id(name));
            let ids: BTreeSet<[u8; 16]> = ids.map(|id| id.bytes()).collect();
            target.retain(|(topic, _)| ids.contains(&topic.0));
        }
        target
    }

    fn is_stale(&self, regex: &Str) -> bool {
        self.group.regexes.get(regex).is_none_or(|it| {
            it.version < self.image.end().cast_signed()
                && self.has_passed(REGEX_INTERVAL_MS, it.timestamp)
        })
    }

    /// Stores the topics that a regular expression matches, if it is still in use.
    pub(super) fn resolve(&mut self, resolution: Resolution) {
        let Resolution { regex, topics, image_end, .. } = resolution;
        let old = self.group.regexes.get(&regex).cloned().unwrap_or_default();
        let version = image_end.cast_signed();
        if !self.uses_regex(&regex) || version < old.version || !self.is_stale(&regex) {
            return;
        }
        if old.topics != topics {
            self.bump_epoch();
        }
        let resolved = ResolvedRegex { topics, version, timestamp: self.now_ms };
        self.write(Part::Regex(regex, Some(Arc::new(resolved))));
    }
}

fn nested(partitions: BTreeMap<Partition, i32>) -> Vec<TopicPartitions> {
    by_topic(partitions.into_iter().map(|(partition, epoch)| (partition, Some(epoch))))
}
