//! A shard's tick handling. Safety does not depend on it.
//!
//! A tick of many active replicas takes several turns, so that clients and heartbeats do not wait
//! for it. If the next one is due by then it is left out, which only delays the replicas' timeouts.

use synod_cluster::limits::{DATA_TICKS, MAINTENANCE_TICKS};
use synod_cluster::metadata::{BrokerId, TopicId};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::Shard;
use crate::partition::PartitionError;

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// Ticks since the shard began.
    ticks: u32,
    /// When the last tick of the data partitions' replicas began, in monotonic time.
    replicas_ticked_ms: u64,
    tick: Option<ReplicaTick>,
}

/// A tick of the data partitions' replicas that is in progress.
#[derive(Debug)]
struct ReplicaTick {
    keys: std::vec::IntoIter<PartitionKey>,
    /// The brokers that were heard from since the tick before, in ascending order.
    heard: Vec<NodeId>,
    /// In a large cluster, the live brokers that send no heartbeats to this one; ascending too.
    presumed: Vec<NodeId>,
    /// The brokers whose heartbeats arrive while replication to them has stopped, as it does if the
    /// network drops large packets. They are not among those heard.
    unresponsive: Vec<NodeId>,
}

impl Clock {
    pub(super) fn has_more(&self) -> bool {
        self.tick.is_some()
    }
}

impl Shard {
    /// Handles a tick of [`REPLICA_TICK`](synod_cluster::limits::REPLICA_TICK). `heard` returns
    /// whether a broker has been in contact since a given monotonic time.
    ///
    /// # Errors
    /// A log failed permanently, or the controller rejected this broker's registration.
    pub fn handle_tick(
        &mut self,
        now: Now,
        heard: &dyn Fn(NodeId, u64) -> bool,
    ) -> Result<(), PartitionError> {
        self.clock.ticks = self.clock.ticks.wrapping_add(1);
        if let Some(control) = &mut self.control {
            control.handle_tick(&mut self.effects)?;
        }
        if self.place.shard == 0 {
            self.inbox.calls().handle_tick();
        }
        self.hosts.handle_tick(now);
        self.report_client_writes(now.mono_ms);
        if self.clock.ticks.is_multiple_of(DATA_TICKS) && !self.clock.has_more() {
            let since = std::mem::replace(&mut self.clock.replicas_ticked_ms, now.mono_ms);
            self.begin_replica_tick(|node| heard(node, since));
        }
        if self.clock.ticks.is_multiple_of(MAINTENANCE_TICKS) {
            self.begin_check(now)?;
        }
        Ok(())
    }

    /// Handles the progress of a slow transfer to or from a broker. Messages wait behind it, so a
    /// missing response is no fault.
    pub fn handle_transfer(&mut self, node: NodeId) {
        self.effects.windows.note_transfer(node);
    }

    fn begin_replica_tick(&mut self, is_heard: impl Fn(NodeId) -> bool) {
        let image = self.reconciler.image();
        let large = image.membership().filter(|membership| !membership.is_hub(self.place.broker));
        let is_presumed = |&NodeId(id): &NodeId| {
            large.is_some_and(|it| !it.is_hub(BrokerId(id))) && image.is_live(BrokerId(id))
        };
        let brokers = || image.brokers().map(|it| NodeId(it.id.0));
        let mut unresponsive = self.effects.windows.handle_tick();
        unresponsive.retain(|node| is_heard(*node));
        let tick = ReplicaTick {
            keys: self.partitions.active_keys().collect::<Vec<_>>().into_iter(),
            heard: brokers()
                .filter(|node| is_heard(*node) && !unresponsive.contains(node))
                .collect(),
            presumed: brokers().filter(is_presumed).collect(),
            unresponsive,
        };
        debug_assert!(brokers().is_sorted(), "binary search needs sorted brokers");
        self.partitions.note_tick(tick.heard.iter().chain(&tick.presumed).copied());
        self.clock.tick = Some(tick);
    }

    /// Ticks the next replicas of the tick in progress.
    pub(super) fn continue_replica_tick(&mut self) -> Result<(), PartitionError> {
        let Some(ReplicaTick { keys, heard, presumed, unresponsive }) = &mut self.clock.tick else {
            return Ok(());
        };
        let image = self.reconciler.image();
        for key in keys.take(self.configs.partitions_per_turn) {
            let Some(partition) = self.partitions.find_active(&key) else { continue };
            if !presumed.is_empty() {
                partition.presume_contact(|node| presumed.binary_search(&node).is_ok());
            }
            partition.probe_if_followed_by(unresponsive);
            partition.tick(&|node| heard.binary_search(&node).is_ok(), &mut self.effects)?;
            let hosts = || {
                let entry = image.partition(TopicId::of(key), key.partition);
                entry.iter().flat_map(|it| it.hosts()).map(|it| NodeId(it.0)).collect()
            };
            partition.request_repair(hosts, &mut self.effects);
        }
        if keys.len() == 0 {
            self.clock.tick = None;
            self.resign_unopened();
            self.advance_replicas();
        }
        Ok(())
    }
}
