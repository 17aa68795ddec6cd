//! What a shard does because time passes. Nothing here is needed for safety.

use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::Shard;
use crate::limits::{DATA_TICKS, IDLE_CHECKS, MAINTENANCE_TICKS, SCRUB_INTERVAL};
use crate::metadata::{BrokerId, TopicId};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{Partition, PartitionError};
use crate::state_log::Now;

/// When what is due, in monotonic time.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// Ticks since the shard began.
    ticks: u32,
    /// When the data partitions' replicas were ticked last.
    replicas_ticked_ms: u64,
    retention_due_ms: u64,
    /// `None` before the first tick.
    scrub_due_ms: Option<u64>,
    /// The partition that was scrubbed last.
    scrubbed: Option<PartitionKey>,
}

impl Shard {
    /// A tick passed: [`REPLICA_TICK`](crate::limits::REPLICA_TICK). `heard` tells whether a broker
    /// was heard from since some monotonic time.
    ///
    /// # Errors
    /// A log failed for good, or the cluster does not take this start of the broker.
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
        if self.clock.ticks.is_multiple_of(DATA_TICKS) {
            let since = std::mem::replace(&mut self.clock.replicas_ticked_ms, now.mono_ms);
            let image = self.reconciler.image();
            let large =
                image.membership().filter(|membership| !membership.is_hub(self.place.broker));
            let is_presumed = |NodeId(id)| {
                large.is_some_and(|it| !it.is_hub(BrokerId(id))) && image.is_live(BrokerId(id))
            };
            for partition in self.partitions.active_mut() {
                if large.is_some() {
                    partition.presume_contact(is_presumed);
                }
                partition.tick(&|node| heard(node, since), &mut self.effects)?;
                let key = partition.key();
                let hosts = || {
                    let entry = image.partition(TopicId::of(key), key.partition);
                    entry.iter().flat_map(|it| it.hosts()).map(|it| NodeId(it.0)).collect()
                };
                partition.request_repair(hosts, &mut self.effects);
            }
            let brokers = image.brokers().map(|it| NodeId(it.id.0));
            self.partitions.note_tick(brokers.filter(|it| heard(*it, since) || is_presumed(*it)));
            self.resign_unopened();
            self.advance_replicas();
        }
        if self.clock.ticks.is_multiple_of(MAINTENANCE_TICKS) {
            self.maintain(now)?;
        }
        Ok(())
    }

    /// Ages segments, drops old ones, forgets producers, opens again what had to stop, removes what
    /// could not be removed.
    fn maintain(&mut self, now: Now) -> Result<(), PartitionError> {
        self.reopen_ended();
        self.delete_again();
        let retain = now.mono_ms >= self.clock.retention_due_ms;
        if retain {
            let interval = self.configs.broker.storage.retention_check_interval;
            self.clock.retention_due_ms = now.mono_ms.saturating_add(interval.as_millis() as u64);
        }
        self.partitions.begin_check(IDLE_CHECKS, retain);
        self.wal.tick();
        let (partitions, control) = (&self.partitions, &self.control);
        let again = self.unwritten.take(|key| match control {
            Some(control) if key == METADATA_KEY => Some(control.partition().mark()),
            _ => partitions.get(&key).map(Partition::mark),
        });
        self.effects.journal.splice(0..0, again);
        let scrub_interval_ms = SCRUB_INTERVAL.as_millis() as u64;
        let due = self.clock.scrub_due_ms.get_or_insert(now.mono_ms + scrub_interval_ms);
        if now.mono_ms >= *due {
            *due = now.mono_ms + scrub_interval_ms;
            self.scrub();
        }
        for partition in self.partitions.active_mut() {
            partition.maintain(now.wall_ms, retain, &mut self.effects)?;
        }
        if let Some(control) = &mut self.control {
            control.maintain(now.wall_ms, &mut self.effects)?;
        }
        self.hosts.maintain(&mut self.partitions, now, &mut self.effects)?;
        self.compact(now)?;
        self.nominate();
        self.tell_sizes(now);
        self.outputs.faults = Some(self.faults());
        self.partitions.end_check();
        Ok(())
    }

    /// Has one segment of one partition checked, of each partition in turn.
    pub fn scrub(&mut self) {
        let filled = self.replicas().filter(|it| it.view().log_end() > 0);
        let mut keys: Vec<PartitionKey> = filled.map(Partition::key).collect();
        keys.sort_unstable();
        let scrubbed = self.clock.scrubbed;
        let after = keys.partition_point(|key| scrubbed.is_some_and(|last| *key <= last));
        keys.rotate_left(after);
        self.clock.scrubbed = keys.into_iter().find(|key| {
            self.partition(*key).is_some_and(|(partition, effects)| partition.scrub_next(effects))
        });
    }
}
