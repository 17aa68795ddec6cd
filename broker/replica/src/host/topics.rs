//! A shard's services whose logs are topic partitions. Each partition's current leader serves it.
//!
//! A shard has dozens of them once clients use groups or transactions. So a turn steps only those
//! that have had an input, or whose replica may have changed. A tick is an input to all.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use synod_cluster::metadata::{MetadataImage, named};
use synod_cluster::state_log::{AppliedState, Now, Request, StateLog, Unserved};
use synod_log::key::PartitionKey;
use synod_paxos::Role;
use synod_wire::Uuid;

use super::{Host, Load, Loaded, TopicService};
use crate::calls::Port;
use crate::partition::{Effects, Partition, PartitionError};

/// A kind of state, and the topic whose partitions are its logs.
pub struct Kind {
    topic: &'static str,
    has_standbys: bool,
    host: Box<NewHost>,
}

type NewHost = dyn Fn(PartitionKey, u64, Port) -> Box<dyn Hosted> + Send;

impl Kind {
    /// `serve` makes the service of one partition.
    pub fn new<S: TopicService>(
        topic: &'static str,
        serve: impl Fn(PartitionKey, StateLog<S::State>) -> S + Send + 'static,
    ) -> Kind {
        let host = move |key, start, port| {
            let mut service = serve(key, StateLog::new(AppliedState::new(start)));
            service.connect(port);
            Box::new(Host::new(service)) as Box<dyn Hosted>
        };
        Kind { topic, has_standbys: false, host: Box::new(host) }
    }

    /// Followers apply the log, too, so that a large state is served at once after a failover.
    pub fn with_standbys(self) -> Kind {
        Kind { has_standbys: true, ..self }
    }
}

/// How long requests wait for a service that is about to begin. Clients that are told to come again
/// wait longer each time.
const EARLY_MS: u64 = 800;

/// A host of whatever service.
trait Hosted: fmt::Debug + Send {
    fn is_leading(&self) -> bool;
    fn is_mostly_live(&self, partition: &Partition) -> bool;
    fn step(
        &mut self,
        partition: &mut Partition,
        is_paused: bool,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError>;
    fn maintain(
        &mut self,
        partition: &mut Partition,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError>;
    fn handle(&mut self, request: Box<dyn Request>, now: Now);
    fn handle_image(&mut self, image: &Arc<MetadataImage>, now: Now);
    fn handle_tick(&mut self, now: Now);
    fn handle_deleted_topics(&mut self, topics: &BTreeSet<Uuid>);
    fn handle_loaded(&mut self, loaded: Loaded);
    fn poll_load(&mut self, partition: &Partition) -> Option<Load>;
    fn next_timer_ms(&self) -> Option<u64>;
    fn stop(self: Box<Self>, reason: Unserved);
}

impl<S: TopicService> Hosted for Host<S> {
    fn is_leading(&self) -> bool {
        Host::is_leading(self)
    }

    fn is_mostly_live(&self, partition: &Partition) -> bool {
        Host::is_mostly_live(self, partition)
    }

    fn step(
        &mut self,
        partition: &mut Partition,
        is_paused: bool,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.service.log_mut().handle_time(now.mono_ms);
        // A log that cannot be read, or makes no sense, does not end the broker.
        self.follow(partition, now).map_err(|error| match error {
            PartitionError::Log(error) => PartitionError::State(error.into()),
            error => error,
        })?;
        if self.is_leading() {
            self.service.step(now);
        }
        if is_paused { Ok(()) } else { self.propose(partition, now, effects) }
    }

    fn maintain(
        &mut self,
        partition: &mut Partition,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        if self.is_leading() {
            self.service.handle_maintenance(now);
        }
        self.keep_short(partition, effects)
    }

    fn handle(&mut self, request: Box<dyn Request>, now: Now) {
        let request: Box<dyn Any> = request;
        match request.downcast::<S::Request>() {
            Ok(request) => self.service.handle(*request, now),
            // Dropping the request tells its sender that no response will come.
            Err(_) => tracing::error!(
                "internal error: dropped a request that was routed to the wrong service"
            ),
        }
    }

    fn handle_image(&mut self, image: &Arc<MetadataImage>, now: Now) {
        self.service.handle_image(image, now);
    }

    fn handle_tick(&mut self, now: Now) {
        if self.is_leading() {
            self.service.handle_tick(now);
        }
    }

    fn handle_deleted_topics(&mut self, topics: &BTreeSet<Uuid>) {
        if self.is_leading() {
            self.service.handle_deleted_topics(topics);
        }
    }

    fn handle_loaded(&mut self, loaded: Loaded) {
        Host::handle_loaded(self, loaded);
    }

    fn poll_load(&mut self, partition: &Partition) -> Option<Load> {
        Host::poll_load(self, partition)
    }

    fn next_timer_ms(&self) -> Option<u64> {
        let timers = [self.service.next_timer_ms(), self.service.log().next_timer_ms()];
        timers.into_iter().flatten().min().filter(|_| self.is_leading())
    }

    fn stop(self: Box<Self>, reason: Unserved) {
        self.into_service().stop(reason);
    }
}

/// The partitions that a shard has open.
pub trait PartitionTable {
    /// One of them.
    fn partition_mut(&mut self, key: PartitionKey) -> Option<&mut Partition>;

    /// The logs of services that may have changed since the last call, other than through
    /// [`partition_mut`](Self::partition_mut).
    fn take_changed(&mut self) -> BTreeSet<PartitionKey>;
}

/// Whether this broker leads a partition or stands for it.
fn is_coming(partitions: &mut impl PartitionTable, key: PartitionKey) -> bool {
    partitions.partition_mut(key).is_some_and(|it| it.role() != Role::Follower)
}

/// The hosts of a shard.
#[derive(Debug)]
pub struct Hosts {
    kinds: Vec<Kind>,
    port: Port,
    image: Arc<MetadataImage>,
    /// Partitions of this shard that are logs of some kind, by its index.
    keys: BTreeMap<PartitionKey, usize>,
    /// Of those that this broker leads, or stands by for.
    slots: BTreeMap<PartitionKey, Slot>,
    /// Topics deleted since the services last heard of any.
    deleted: BTreeSet<Uuid>,
    loads: Vec<(PartitionKey, Load)>,
    /// Requests to services that are about to begin, in the order in which they came.
    early: Vec<Early>,
    /// The partitions whose services have had an input since the last turn.
    due: BTreeSet<PartitionKey>,
    /// Those of the turn before. They get a second step, since a step may leave work for the next.
    was_due: BTreeSet<PartitionKey>,
    /// The earliest timer after the last step.
    timer_ms: Option<u64>,
    is_paused: bool,
}

#[derive(Debug)]
struct Early {
    key: PartitionKey,
    since_ms: u64,
    request: Box<dyn Request>,
}

#[derive(Debug)]
struct Slot {
    /// The round in which the replica leads.
    round: Option<u32>,
    /// `None`: its log cannot be replayed in this round.
    host: Option<Box<dyn Hosted>>,
    /// The end of the last image that the service saw.
    image_end: Option<u64>,
}

impl Slot {
    fn stop(self, reason: Unserved) {
        if let Some(host) = self.host {
            host.stop(reason);
        }
    }
}

impl Hosts {
    pub fn new(kinds: Vec<Kind>, port: Port) -> Hosts {
        let (image, keys, slots, deleted, loads, early, due, was_due) = Default::default();
        Hosts {
            kinds,
            port,
            image,
            keys,
            slots,
            deleted,
            loads,
            early,
            due,
            was_due,
            timer_ms: None,
            is_paused: false,
        }
    }

    /// Follows the metadata: which logs are this shard's.
    pub fn follow(&mut self, image: &Arc<MetadataImage>, is_mine: impl Fn(PartitionKey) -> bool) {
        self.image = image.clone();
        self.keys.clear();
        for (index, kind) in self.kinds.iter().enumerate() {
            let Some(topic) = image.topic(kind.topic) else { continue };
            let partitions = (0u32..).zip(&topic.partitions).map(|(partition, _)| partition);
            let keys = partitions.map(|it| topic.id.partition(it));
            self.keys.extend(keys.filter(|key| is_mine(*key)).map(|key| (key, index)));
        }
        self.due.extend(self.keys.keys());
        self.wake();
    }

    /// The ids of the topics whose partitions are logs of services.
    pub fn topics(&self) -> Vec<[u8; 16]> {
        self.kinds.iter().filter_map(|it| Some(self.image.topic(it.topic)?.id.bytes())).collect()
    }

    /// While the shard is paused, services take requests but propose no records.
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        if std::mem::replace(&mut self.is_paused, is_paused) && !is_paused {
            self.wake();
        }
    }

    /// Has the next turn step all services.
    pub fn wake(&mut self) {
        self.due.extend(self.slots.keys());
    }

    /// A topic was deleted; so is what groups, or others, have noted of it.
    pub fn topic_deleted(&mut self, topic: [u8; 16]) {
        self.deleted.insert(Uuid(topic));
        self.wake();
    }

    /// Takes a request to the service of one partition. It waits for a moment if this broker has
    /// just begun to lead, or stands for it.
    pub fn handle(
        &mut self,
        key: PartitionKey,
        request: Box<dyn Request>,
        partitions: &mut impl PartitionTable,
        now: Now,
    ) {
        self.due.insert(key);
        match self.slots.get_mut(&key) {
            Some(Slot { host: Some(host), .. }) if host.is_leading() => host.handle(request, now),
            Some(Slot { host: None, .. }) => request.refuse(Unserved::Broken),
            _ => {
                if self.keys.contains_key(&key) && is_coming(partitions, key) {
                    self.early.push(Early { key, since_ms: now.mono_ms, request });
                } else {
                    request.refuse(Unserved::NotLeading);
                }
            }
        }
    }

    /// Hands what came too early to the services that have begun since.
    fn handle_early(&mut self, partitions: &mut impl PartitionTable, now: Now) {
        for early in std::mem::take(&mut self.early) {
            match self.slots.get_mut(&early.key).map(|slot| &mut slot.host) {
                Some(Some(host)) if host.is_leading() => {
                    host.handle(early.request, now);
                    self.due.insert(early.key);
                }
                Some(None) => early.request.refuse(Unserved::Broken),
                _ if !is_coming(partitions, early.key) => {
                    early.request.refuse(Unserved::NotLeading);
                }
                _ if now.mono_ms < early.since_ms + EARLY_MS => self.early.push(early),
                _ => early.request.refuse(Unserved::Loading),
            }
        }
    }

    fn hosts(&mut self) -> impl Iterator<Item = &mut Box<dyn Hosted>> {
        self.slots.values_mut().filter_map(|slot| slot.host.as_mut())
    }

    /// Lets time pass for all services.
    pub fn handle_tick(&mut self, now: Now) {
        self.hosts().for_each(|host| host.handle_tick(now));
        self.wake();
    }

    /// When the next timer of a service may be due, by the owner's monotonic time. Whoever waits
    /// for it is answered then, not with the next tick.
    pub fn next_timer_ms(&self) -> Option<u64> {
        if self.due.is_empty() { self.timer_ms } else { self.earliest_timer_ms() }
    }

    fn earliest_timer_ms(&self) -> Option<u64> {
        let hosts = self.slots.values().filter_map(|slot| slot.host.as_ref());
        hosts.filter_map(|host| host.next_timer_ms()).min()
    }

    /// Begins and ends services as partitions are led or not, applies what was decided, and
    /// proposes what was asked.
    ///
    /// # Errors
    /// A partition's log failed for good.
    pub fn step(
        &mut self,
        partitions: &mut impl PartitionTable,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.due.append(&mut partitions.take_changed());
        self.step_due(partitions, now, effects)?;
        self.handle_early(partitions, now);
        if self.due.is_empty() { Ok(()) } else { self.step_due(partitions, now, effects) }
    }

    fn step_due(
        &mut self,
        partitions: &mut impl PartitionTable,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        if self.due.is_empty() && self.was_due.is_empty() && self.deleted.is_empty() {
            return Ok(());
        }
        let (due, was_due) = (std::mem::take(&mut self.due), std::mem::take(&mut self.was_due));
        due.union(&was_due).try_for_each(|key| self.step_one(*key, partitions, now, effects))?;
        self.deleted.clear();
        (self.was_due, self.timer_ms) = (due, self.earliest_timer_ms());
        Ok(())
    }

    fn step_one(
        &mut self,
        key: PartitionKey,
        partitions: &mut impl PartitionTable,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        let Some(kind) = self.keys.get(&key).map(|index| &self.kinds[*index]) else {
            self.slots.remove(&key).into_iter().for_each(|it| it.stop(Unserved::NotLeading));
            return Ok(());
        };
        let mut partition = partitions.partition_mut(key);
        let round = partition.as_ref().and_then(|it| it.view().leading_round());
        let stands_by = kind.has_standbys && partition.is_some();
        let is_wanted = stands_by || round.is_some();
        let goes_on = |slot: &Slot| slot.round == round || (stands_by && slot.host.is_some());
        if self.slots.get(&key).is_some_and(|slot| !is_wanted || !goes_on(slot))
            && let Some(slot) = self.slots.remove(&key)
        {
            tracing::debug!(
                partition = %named(key), slot.round,
                "stopped serving the partition's state"
            );
            slot.stop(Unserved::NotLeading);
        }
        let (Some(partition), true) = (&mut partition, is_wanted) else { return Ok(()) };
        let slot = self.slots.entry(key).or_insert_with(|| {
            let start = partition.view().log().start();
            let host = (kind.host)(key, start, self.port.clone());
            Slot { round, host: Some(host), image_end: None }
        });
        slot.round = round;
        let Some(host) = &mut slot.host else { return Ok(()) };
        if slot.image_end.replace(self.image.end()) != Some(self.image.end()) {
            host.handle_image(&self.image, now);
        }
        if !self.deleted.is_empty() {
            host.handle_deleted_topics(&self.deleted);
        }
        match host.step(partition, self.is_paused, now, effects) {
            Err(PartitionError::State(error)) => {
                tracing::error!(
                    partition = %named(key), %error,
                    "cannot replay the state log; requests to this partition will fail"
                );
                if let Some(host) = slot.host.take() {
                    host.stop(Unserved::Broken);
                }
            }
            stepped => {
                stepped?;
                let loads = std::iter::from_fn(|| host.poll_load(partition));
                self.loads.extend(loads.map(|load| (key, load)));
            }
        }
        Ok(())
    }

    /// Does what all services are in no hurry with.
    ///
    /// # Errors
    /// A partition's log failed for good.
    pub fn maintain(
        &mut self,
        partitions: &mut impl PartitionTable,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        self.wake();
        for (key, slot) in &mut self.slots {
            if let (Some(host), Some(partition)) = (&mut slot.host, partitions.partition_mut(*key))
            {
                host.maintain(partition, now, effects)?;
            }
        }
        Ok(())
    }

    /// Whether a log could not be replayed.
    #[cfg(any(test, feature = "simulator"))]
    pub fn has_broken(&self) -> bool {
        self.slots.values().any(|slot| slot.host.is_none())
    }

    /// Whether a partition is a log of which a compaction would free little.
    pub fn is_mostly_live(&self, partition: &Partition) -> bool {
        let host = self.slots.get(&partition.key()).and_then(|slot| slot.host.as_ref());
        host.is_some_and(|host| host.is_mostly_live(partition))
    }

    /// What is to be replayed on other threads.
    pub fn take_loads(&mut self) -> Vec<(PartitionKey, Load)> {
        std::mem::take(&mut self.loads)
    }

    /// The replay is done.
    pub fn handle_loaded(&mut self, key: PartitionKey, loaded: Loaded) {
        if let Some(host) = self.slots.get_mut(&key).and_then(|slot| slot.host.as_mut()) {
            host.handle_loaded(loaded);
            self.due.insert(key);
        }
    }
}

impl fmt::Debug for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Kind").field(&self.topic).finish()
    }
}
