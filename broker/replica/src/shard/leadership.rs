//! A shard's leadership requests to the controller: resigning, returning leadership to the
//! preferred leader, reporting that it leads too slowly, and advancing reassignments.
//!
//! Each request describes the *current* state and is repeated while that state lasts. So at most
//! one of each kind is in flight, and a lost one need not be remembered.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_cluster::controller::request::{
    AdvanceReplicas, LedPartition, Resign, ResignReason, ReturnLeadership, SlowLeader,
};
use synod_cluster::controller::{Ask, ControllerRequest};
use synod_cluster::limits::{LEADERSHIP_REQUEST_PARTITIONS, NOMINATION_TICKS, RESIGN_INTERVAL};
use synod_cluster::metadata::{
    BrokerId, DEFAULTS_LEVEL, MetadataImage, PartitionImage, ReplicaChange, TopicId, named_all,
};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::Shard;
use crate::partition::{Partition, Resignation};

/// Requests to the controller that are in flight.
#[derive(Debug, Default)]
pub(super) struct LeadershipRequests {
    resigning: InFlight,
    nominating: InFlight,
    advancing: InFlight,
    reporting_slow: InFlight,
    /// Earliest time for the next resignation request.
    resign_again_ms: u64,
    /// For each partition, the last round whose resignation was logged.
    told: BTreeMap<PartitionKey, u32>,
}

/// A slot for one request in flight, occupied until the request completes or is dropped.
#[derive(Debug, Default)]
pub(super) struct InFlight(Arc<()>);

impl InFlight {
    pub(super) fn is_free(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub(super) fn request(&self, ask: Ask) -> ControllerRequest {
        let held = self.0.clone();
        let reply = Reply::new(move |outcome| {
            tracing::debug!(?outcome, "a leadership request to the controller completed");
            drop(held);
        });
        ControllerRequest { ask, reply }
    }
}

impl LeadershipRequests {
    /// Logs a resignation once per round, although it is sent repeatedly.
    fn tell(&mut self, resignations: &[Resignation]) {
        if self.told.len() > LEADERSHIP_REQUEST_PARTITIONS {
            // Bounds the map, which may hold deleted partitions. Others are then logged again.
            self.told.clear();
        }
        let mut by_reason: BTreeMap<String, Vec<PartitionKey>> = BTreeMap::new();
        for Resignation { key, round, reason } in resignations {
            if self.told.insert(*key, *round) != Some(*round) {
                by_reason.entry(format!("{reason:?}")).or_default().push(*key);
            }
        }
        for (reason, keys) in by_reason {
            tracing::info!(
                reason,
                partitions = named_all(keys),
                "cannot lead these partitions; requesting a new leader assignment from the \
                 controller"
            );
        }
    }
}

impl Shard {
    /// Sends the pending resignations to the controller in one request. Those that cannot be sent
    /// now are dropped; the next tick generates them again if they still apply.
    pub(super) fn resign(&mut self, now: Now) {
        let (requests, resignations) = (&mut self.leadership, &mut self.effects.resignations);
        if resignations.is_empty() {
            return;
        }
        if !requests.resigning.is_free() || now.mono_ms < requests.resign_again_ms {
            resignations.clear();
            return;
        }
        requests.resign_again_ms = now.mono_ms + RESIGN_INTERVAL.as_millis() as u64;
        requests.tell(resignations);
        let told = resignations.drain(..).take(LEADERSHIP_REQUEST_PARTITIONS);
        let partitions = told.map(|Resignation { key, round, reason }| {
            (TopicId::of(key), key.partition, round, reason)
        });
        let resign = Resign { broker: self.place.broker, partitions: partitions.collect() };
        self.outputs.requests.push(requests.resigning.request(Ask::Resign(resign)));
    }

    /// Resigns from the partitions that this broker should lead but could not open.
    pub(super) fn resign_unopened(&mut self) {
        let (reconciler, me) = (&self.reconciler, self.place.broker);
        let image = reconciler.image();
        let owed = reconciler.unopened().filter_map(|key| {
            let entry = image.partition(TopicId::of(key), key.partition)?;
            let is_owed = entry.leader == me && entry.replicas.len() > 1;
            let reason = ResignReason::Faulty;
            is_owed.then_some(Resignation { key, round: entry.round, reason })
        });
        self.effects.resignations.extend(owed);
    }

    /// Offers the partitions led here back to their preferred leaders, where those have kept up for
    /// long enough.
    pub(super) fn nominate(&mut self) {
        if !self.leadership.nominating.is_free() {
            return;
        }
        let (me, image) = (self.place.broker, self.reconciler.image());
        let due = self.partitions.active().filter_map(|partition| nominee(partition, image, me));
        let partitions: Vec<_> = due.take(LEADERSHIP_REQUEST_PARTITIONS).collect();
        if !partitions.is_empty() {
            let ask = Ask::ReturnLeadership(ReturnLeadership { broker: me, partitions });
            self.outputs.requests.push(self.leadership.nominating.request(ask));
        }
    }

    /// The partitions led here whose preferred leader may have changed with the brokers or the
    /// cluster's settings. Idle ones would not notice.
    pub(super) fn led_with_new_preferences(
        &self,
        old: &MetadataImage,
        image: &MetadataImage,
    ) -> Vec<PartitionKey> {
        let topics = image.topics_with_new_preferences(old).filter_map(|id| image.topic_by_id(id));
        let led = topics.flat_map(|topic| {
            let entries = (0..).zip(&topic.partitions);
            let led = entries.filter(|(_, entry)| entry.leader == self.place.broker);
            led.map(|(index, _)| topic.id.partition(index))
        });
        led.filter(|key| self.partitions.get(key).is_some()).collect()
    }

    /// Reports the partitions in use that wait for this broker's disk or links.
    pub(super) fn report_slow_leaders(&mut self) {
        let has_slow_disk = self.effects.disk_speed.end_period();
        let slow = self.partitions.active_mut().filter_map(|partition| {
            let round = partition.view().leading_round()?;
            let key = partition.key();
            let is_slow = partition.check_links(&self.effects) || has_slow_disk;
            is_slow.then_some(LedPartition {
                topic: TopicId::of(key),
                partition: key.partition,
                round,
            })
        });
        let partitions = Vec::from_iter(slow.take(LEADERSHIP_REQUEST_PARTITIONS));
        let is_understood = self.reconciler.image().has_level(DEFAULTS_LEVEL);
        if !partitions.is_empty() && is_understood && self.leadership.reporting_slow.is_free() {
            let ask = Ask::ReportSlow(SlowLeader { broker: self.place.broker, partitions });
            self.outputs.requests.push(self.leadership.reporting_slow.request(ask));
        }
    }

    /// Reports to the controller which reassignments are ready for their next step.
    pub(super) fn advance_replicas(&mut self) {
        if self.reconciler.changing.is_empty() || !self.leadership.advancing.is_free() {
            return;
        }
        let (me, image) = (self.place.broker, self.reconciler.image());
        let through = self.reconciler.changing.iter().filter_map(|key| {
            let partition = self.partitions.get(key)?;
            let entry = image.partition(TopicId::of(*key), key.partition)?;
            let round = partition.ballot().round;
            let is_through = partition.is_ready()
                && has_copied(partition, entry)
                && !awaits_removed(partition, entry, image);
            let is_due = (entry.leader, entry.round) == (me, round)
                && (is_through || needs_absent(partition, entry));
            let topic = TopicId::of(*key);
            is_due.then_some(LedPartition { topic, partition: key.partition, round })
        });
        let partitions: Vec<_> = through.take(LEADERSHIP_REQUEST_PARTITIONS).collect();
        if !partitions.is_empty() {
            let ask = Ask::AdvanceReplicas(AdvanceReplicas { broker: me, partitions });
            self.outputs.requests.push(self.leadership.advancing.request(ask));
        }
    }
}

/// Whether the copying step, if any, is complete: all adding replicas and a majority of the target
/// set are caught up, so that the new voters can decide without delay.
fn has_copied(partition: &Partition, entry: &PartitionImage) -> bool {
    let Some(ReplicaChange::Copying(target)) = entry.change.as_deref() else { return true };
    let keeps_up = |broker: &BrokerId| {
        *broker == entry.leader || partition.caught_up_ticks(NodeId(broker.0)) > 0
    };
    let count = target.iter().filter(|broker| keeps_up(broker)).count();
    2 * count > target.len() && entry.adding().iter().all(keeps_up)
}

/// Whether a replica that the next step removes has yet to learn what this round decided. It gets
/// no messages after that step.
fn awaits_removed(partition: &Partition, entry: &PartitionImage, image: &MetadataImage) -> bool {
    let Some(ReplicaChange::Joint(before)) = entry.change.as_deref() else { return false };
    let mut removed = before.iter().filter(|broker| !entry.replicas.contains(broker));
    removed.any(|broker| image.is_live(*broker) && partition.awaits_adoption(NodeId(broker.0)))
}

/// Whether the sole voter of a two-replica partition is corrupt and the absent replica is back.
/// Once that replica votes again it can repair the other, if it has all the missing batches.
fn needs_absent(partition: &Partition, entry: &PartitionImage) -> bool {
    let replica = partition.replica();
    let has_promised = |it: BrokerId| replica.promisers().contains(&NodeId(it.0));
    let is_alone = matches!(entry.change.as_deref(), Some(ReplicaChange::Copying(_)));
    is_alone && replica.faulty_end().is_some() && entry.absent.is_some_and(has_promised)
}

/// The partition, if it should go back to its preferred leader.
fn nominee(partition: &Partition, image: &MetadataImage, me: BrokerId) -> Option<LedPartition> {
    let round = partition.view().leading_round()?;
    let key = partition.key();
    let topic = TopicId::of(key);
    let entry = image.partition(topic, key.partition)?;
    let preferred = Some(image.preferred_leader(topic, entry)).filter(|broker| *broker != me)?;
    let is_due = (entry.leader, entry.round) == (me, round)
        && partition.caught_up_ticks(NodeId(preferred.0)) >= NOMINATION_TICKS;
    is_due.then_some(LedPartition { topic, partition: key.partition, round })
}
