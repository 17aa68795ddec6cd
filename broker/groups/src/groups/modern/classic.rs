//! Members of a consumer group that use the classic protocol, and the conversion of a group from
//! one protocol to the other while it has members.
//!
//! For such a member, JoinGroup is the heartbeat that reconciles, and its generation is its member
//! epoch. SyncGroup returns the server's assignment, and Heartbeat tells it when to rejoin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::kafka_config::MigrationPolicy;
use synod_cluster::metadata::TopicId;
use synod_wire::consumer_protocol::{Assignment, Subscription, TopicPartitions};
use synod_wire::modern_groups::{
    ClassicMember, ClassicProtocol, CurrentAssignment, MemberMetadata, Part, TargetAssignment,
    TargetEpoch,
};
use synod_wire::{Str, Uuid};

use super::draft::Draft;
use super::state::{GroupType, Partition, STABLE, UNRELEASED, UNREVOKED, by_topic, partitions};
use crate::groups::config::GROUP_RECORD_SIZE;
use crate::groups::consumer_protocol::CONSUMER;
use crate::groups::context::group_size;
use crate::groups::error::GroupError;
use crate::groups::record::{GroupRecord, StoredGroup, StoredMember};
use crate::groups::request::{Claim, Join, Joined, Sync, Synced};

/// The subscriptions and assignments of a classic group's members, if the group can be converted.
pub(super) fn convertible(
    classic: &StoredGroup,
    policy: MigrationPolicy,
) -> Result<Vec<(Subscription, Assignment)>, GroupError> {
    let is_allowed = matches!(policy, MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade)
        && classic.protocol_type.as_deref() == Some(CONSUMER);
    let decode = |member: &StoredMember| {
        let subscription = Subscription::decode(member.metadata.clone()).ok()?;
        let assignment = match member.assignment.is_empty() {
            true => Assignment::default(),
            false => Assignment::decode(member.assignment.clone()).ok()?,
        };
        // User data comes from a custom assignor, which the server cannot replace.
        let is_plain = assignment.user_data.as_ref().is_none_or(Bytes::is_empty);
        (is_allowed && is_plain).then_some((subscription, assignment))
    };
    classic.members.iter().map(decode).collect::<Option<_>>().ok_or(GroupError::NotConvertible)
}

impl Draft {
    /// Replaces the classic group, if there is one. `live` is newer than the log's version of it.
    pub(super) fn convert_from_classic(
        &mut self,
        live: Option<StoredGroup>,
    ) -> Result<(), GroupError> {
        let stored = self.facts.as_ref().and_then(|facts| facts.stored.clone());
        if stored.is_some() {
            self.records.push(GroupRecord::GroupGone { group: self.id.clone() });
        }
        let Some(classic) = live.as_ref().or(stored.as_deref()) else { return Ok(()) };
        let decoded = convertible(classic, self.settings.migration)?;
        if decoded.is_empty() {
            return Ok(());
        }
        self.progress.is_converted = true;
        let epoch = classic.generation;
        self.write_epoch(epoch);
        let computed = TargetEpoch { epoch, ..TargetEpoch::default() };
        self.write(Part::TargetEpoch(Some(Arc::new(computed))));
        // During a cooperative rebalance a member may own more than it was last assigned.
        let mut held: Vec<_> =
            decoded.iter().map(|(_, it)| self.by_id(&it.assigned_partitions)).collect();
        let mut taken = BTreeSet::new();
        held.iter_mut().for_each(|held| held.retain(|partition| taken.insert(*partition)));
        for ((member, (subscription, _)), mut held) in classic.members.iter().zip(decoded).zip(held)
        {
            let owned = self.by_id(&subscription.owned_partitions);
            held.extend(owned.into_iter().filter(|partition| taken.insert(*partition)));
            let name = classic.protocol.clone().unwrap_or_default();
            let protocols = vec![ClassicProtocol { name, metadata: member.metadata.clone() }];
            let session_timeout_ms = member.session_timeout_ms;
            let metadata = MemberMetadata {
                instance_id: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                classic: Some(ClassicMember { session_timeout_ms, protocols }),
                ..subscribed(subscription)
            };
            let target =
                TargetAssignment { partitions: by_topic(held.iter().map(|it| (*it, None))) };
            let current = CurrentAssignment {
                epoch,
                previous_epoch: epoch,
                state: STABLE,
                assigned: by_topic(held.iter().map(|it| (*it, Some(epoch)))),
                revoking: Vec::new(),
            };
            self.write(Part::Member(member.id.clone(), Some(Arc::new(metadata))));
            self.write(Part::Target(member.id.clone(), Some(Arc::new(target))));
            self.write_current(&member.id, current);
        }
        Ok(())
    }

    /// Makes the group classic if all its members are. It is stored without a leader, which makes
    /// any coordinator that loads it start a rebalance.
    pub(super) fn convert_to_classic(&mut self) {
        let is_allowed = matches!(
            self.settings.migration,
            MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade
        );
        if !is_allowed || self.group.members.values().any(|it| it.classic.is_none()) {
            return;
        }
        let Some(protocol) = self.common_protocols().and_then(|it| it.into_iter().next()) else {
            return;
        };
        let members = self.group.members().filter_map(|(id, member)| {
            let classic = member.classic.as_ref()?;
            let metadata = &classic.protocols.iter().find(|it| it.name == protocol)?.metadata;
            Some(StoredMember {
                id: id.clone(),
                instance: member.instance_id.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                metadata: metadata.clone(),
                assignment: self.encoded_assignment(id, metadata),
            })
        });
        let stored = StoredGroup {
            protocol_type: Some(Str::from_static(CONSUMER)),
            generation: self.group.current.values().map(|it| it.epoch).max().unwrap_or_default(),
            members: members.collect(),
            protocol: Some(protocol),
            leader: None,
            since_ms: Some(self.now_ms),
        };
        if group_size(&self.id, &stored) <= GROUP_RECORD_SIZE {
            self.records.extend(std::mem::take(&mut self.group).tombstones(&self.id));
            let (group, stored) = (self.id.clone(), Arc::new(stored));
            self.records.push(GroupRecord::Group { group, stored });
        }
    }

    /// JoinGroup, under the id that the member has or gets.
    pub(super) fn classic_join(&mut self, id: &Str, join: Join) -> Result<Joined, GroupError> {
        if self.facts.as_ref().is_some_and(|facts| facts.group_type() == GroupType::Share) {
            return Err(GroupError::InconsistentProtocol);
        } else if !self.is(GroupType::Consumer) {
            // The group has just become classic.
            return Err(GroupError::Busy);
        }
        let common = self.common_protocols();
        let is_common = |name| common.as_ref().is_none_or(|common| common.contains(name));
        let is_supported = &*join.protocol_type == CONSUMER
            && join.protocols.iter().any(|protocol| is_common(&protocol.name));
        let first = join.protocols.first().filter(|_| is_supported).cloned();
        let first = first.ok_or(GroupError::InconsistentProtocol)?;
        let subscription =
            Subscription::decode(first.metadata).map_err(|_| GroupError::InconsistentProtocol)?;
        match &join.instance {
            None if join.member.is_empty() && join.can_come_back => {
                return Err(GroupError::MemberIdRequired);
            }
            Some(instance) if !join.member.is_empty() => {
                _ = self.group.member(id, Some(instance))?
            }
            instance => {
                let old = instance.as_ref().and_then(|it| self.group.static_member(it));
                self.admit(id, old.cloned())?;
            }
        }
        let owned = self.by_id(&subscription.owned_partitions);
        let protocols = join.protocols.into_iter();
        let protocols =
            protocols.map(|it| ClassicProtocol { name: it.name, metadata: it.metadata });
        let session_timeout_ms = join.session_timeout_ms;
        let member = MemberMetadata {
            instance_id: join.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            classic: Some(ClassicMember { session_timeout_ms, protocols: protocols.collect() }),
            ..subscribed(subscription)
        };
        let is_resubscribed = self.update_member(id, member)?;
        self.update_target(false);
        self.reconcile(id, Some(&owned), is_resubscribed);
        self.progress.has_advanced = true;
        Ok(Joined {
            generation: self.group.current(id).epoch,
            protocol_type: Some(join.protocol_type),
            protocol: Some(first.name),
            ..Joined::default()
        })
    }

    /// SyncGroup.
    pub(super) fn classic_sync(&self, sync: Sync) -> Result<Synced, GroupError> {
        let id = &sync.claim.member;
        let protocol = self.check_classic(&sync.claim)?;
        if sync.protocol_type.as_deref().is_some_and(|it| it != CONSUMER)
            || sync.protocol.as_ref().is_some_and(|name| *name != protocol.name)
        {
            return Err(GroupError::InconsistentProtocol);
        }
        let current = self.group.current(id);
        if current.epoch != self.group.assignment_epoch() && current.state != UNREVOKED {
            return Err(GroupError::RebalanceInProgress);
        }
        let assignment = self.encoded_assignment(id, &protocol.metadata);
        Ok(Synced { protocol_type: sync.protocol_type, protocol: sync.protocol, assignment })
    }

    /// Heartbeat.
    pub(super) fn classic_heartbeat(&mut self, claim: &Claim) -> Result<(), GroupError> {
        self.check_classic(claim)?;
        let (group, current) = (&self.group, self.group.current(&claim.member));
        let own: BTreeSet<Partition> = partitions(&current.assigned).collect();
        let is_available = |it: Partition| own.contains(&it) || !group.held.contains_key(&it);
        self.progress.must_rejoin = current.epoch != group.epoch()
            || current.state == UNREVOKED
            || current.state == UNRELEASED
                && partitions(group.target(&claim.member)).all(is_available);
        if self.progress.must_rejoin { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }

    /// LeaveGroup, with which an administrator can also remove members of the new protocol.
    pub(super) fn classic_leave(
        &mut self,
        members: &[(Str, Option<Str>)],
    ) -> Vec<Result<(), GroupError>> {
        let leave = |(id, instance): &(Str, Option<Str>)| {
            let named = instance.as_ref().filter(|_| id.is_empty());
            let id = named.and_then(|it| self.group.static_member(it)).unwrap_or(id).clone();
            if self.group.is_share {
                return Err(GroupError::UnknownMember);
            }
            self.group.member(&id, instance.as_ref())?;
            self.remove_member(&id);
            Ok(())
        };
        members.iter().map(leave).collect()
    }

    /// Checks a classic member's generation, and returns its protocol.
    fn check_classic(&self, claim: &Claim) -> Result<ClassicProtocol, GroupError> {
        if self.group.size == 0 {
            // The group has just become classic.
            return Err(GroupError::RebalanceInProgress);
        }
        let member = self.group.member(&claim.member, claim.instance.as_ref())?;
        let protocol = member.classic.as_ref().and_then(|it| it.protocols.first());
        let protocol = protocol.ok_or(GroupError::UnknownMember)?;
        match claim.generation == self.group.current(&claim.member).epoch {
            true => Ok(protocol.clone()),
            false => Err(GroupError::IllegalGeneration),
        }
    }

    /// The protocols that all classic members support; `None` if there is no such member.
    fn common_protocols(&self) -> Option<Vec<Str>> {
        let mut classic = self.group.members.values().filter_map(|it| it.classic.as_ref());
        let mut common: Vec<Str> =
            classic.next()?.protocols.iter().map(|it| it.name.clone()).collect();
        for member in classic {
            common.retain(|name| member.protocols.iter().any(|it| it.name == *name));
        }
        Some(common)
    }

    /// Those of the partitions that exist.
    fn by_id(&self, topics: &[TopicPartitions]) -> BTreeSet<Partition> {
        let known = topics.iter().filter_map(|it| Some((self.image.topic(&it.topic)?, it)));
        let partitions = known.flat_map(|(topic, it)| {
            let exists = |index: &&i32| (**index as usize) < topic.partitions.len();
            it.partitions.iter().filter(exists).map(|index| (Uuid(topic.id.bytes()), *index))
        });
        partitions.collect()
    }

    /// A member's assignment in the version of its subscription; all versions have the same fields.
    fn encoded_assignment(&self, id: &Str, subscription: &[u8]) -> Bytes {
        let mut named = BTreeMap::new();
        for it in &self.group.current(id).assigned {
            let topic = self.image.topic_by_id(TopicId::from_bytes(it.topic_id.0));
            named.extend(topic.map(|topic| (Str::from(&*topic.name), it.partitions.clone())));
        }
        let topics =
            named.into_iter().map(|(topic, partitions)| TopicPartitions { topic, partitions });
        let assignment = Assignment { assigned_partitions: topics.collect(), user_data: None };
        let encoded = assignment.encode().unwrap_or_default();
        match (encoded.split_at_checked(2), subscription.get(..2)) {
            (Some((newest, body)), Some(version)) => [version.min(newest), body].concat().into(),
            _ => encoded,
        }
    }
}

fn subscribed(subscription: Subscription) -> MemberMetadata {
    let topics = Vec::from_iter(subscription.topics.into_iter().collect::<BTreeSet<Str>>());
    let rack_id = subscription.rack_id.filter(|rack| !rack.is_empty());
    MemberMetadata { topics, rack_id, ..MemberMetadata::default() }
}
