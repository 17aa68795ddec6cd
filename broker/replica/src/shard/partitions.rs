//! A shard's open replicas. Idle ones are kept separately, so that they use no CPU time.
//!
//! Ticks and periodic checks look at the *active* replicas only. A replica that [is
//! idle](Partition::is_idle) is set aside after a check, and frees what memory it can. It becomes
//! active again as soon as it is borrowed for a change, when it is its turn to be checked, or when
//! the broker of one of its followers falls silent or returns.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_cluster::limits::IDLE_SILENCE_TICKS;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use crate::host::PartitionTable;
use crate::partition::Partition;

#[derive(Debug)]
pub(super) struct Partitions {
    config: Arc<Config>,
    /// Uses a fixed hasher, so that the iteration order is deterministic.
    active: HashMap<PartitionKey, Box<Partition>, BuildHasherDefault<DefaultHasher>>,
    idle: BTreeMap<PartitionKey, (Box<Partition>, Counts)>,
    /// The idle replica that was checked last.
    checked: Option<PartitionKey>,
    counts: Counts,
    contacts: Contacts,
    changes: Changes,
}

/// The replicas of the tracked topics that were opened, closed, set aside or borrowed for a change.
#[derive(Debug, Default)]
struct Changes {
    topics: Vec<[u8; 16]>,
    keys: BTreeSet<PartitionKey>,
}

impl Changes {
    fn note(&mut self, key: PartitionKey) {
        if self.topics.contains(&key.topic) {
            self.keys.insert(key);
        }
    }
}

/// The brokers in recent contact, each with the ticks since its last contact.
#[derive(Debug, Default)]
struct Contacts(BTreeMap<NodeId, u32>);

impl Contacts {
    /// Whether the followers that a leader treats as down are exactly those on silent brokers.
    fn agree_with(&self, partition: &Partition) -> bool {
        let agree = |it: &NodeId| self.0.contains_key(it) != partition.is_follower_down(*it);
        partition.followers().iter().all(agree)
    }

    fn may_set_aside(&self, partition: &Partition) -> bool {
        partition.is_idle() && self.agree_with(partition)
    }
}

/// How often the replicas were ticked, and how often retention was due.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    ticks: u64,
    retentions: u64,
}

impl Partitions {
    pub(super) fn new(config: Arc<Config>) -> Partitions {
        let (active, idle, counts, contacts, changes) = Default::default();
        Partitions { config, active, idle, checked: None, counts, contacts, changes }
    }

    /// Sets the topics for [`PartitionTable::take_changed`].
    pub(super) fn track_changes(&mut self, topics: Vec<[u8; 16]>) {
        self.changes.topics = topics;
    }

    pub(super) fn get(&self, key: &PartitionKey) -> Option<&Partition> {
        self.active.get(key).or_else(|| Some(&self.idle.get(key)?.0)).map(|it| &**it)
    }

    pub(super) fn find_active(&mut self, key: &PartitionKey) -> Option<&mut Partition> {
        self.changes.note(*key);
        self.active.get_mut(key).map(|it| &mut **it)
    }

    /// Borrows a replica mutably, and activates it if it is idle.
    pub(super) fn activate(&mut self, key: &PartitionKey) -> Option<&mut Partition> {
        self.changes.note(*key);
        self.activate_untracked(key)
    }

    fn activate_untracked(&mut self, key: &PartitionKey) -> Option<&mut Partition> {
        let entry = match self.active.entry(*key) {
            Entry::Occupied(active) => return Some(active.into_mut()),
            Entry::Vacant(entry) => entry,
        };
        let (mut partition, then) = self.idle.remove(key)?;
        let missed_retention = self.counts.retentions > then.retentions;
        partition.catch_up(self.counts.ticks - then.ticks, missed_retention);
        partition.apply_config(&self.config);
        Some(entry.insert(partition))
    }

    /// Applies `change` to a replica. An idle replica is set aside again if it is still idle.
    pub(super) fn visit<T>(
        &mut self,
        key: PartitionKey,
        change: impl FnOnce(&mut Partition) -> T,
    ) -> Option<T> {
        if let Some(partition) = self.find_active(&key) {
            return Some(change(partition));
        }
        let result = change(self.activate(&key)?);
        self.set_aside_if_idle(key);
        Some(result)
    }

    pub(super) fn insert(&mut self, partition: Partition) {
        assert!(self.get(&partition.key()).is_none(), "the replica is already open");
        self.changes.note(partition.key());
        self.active.insert(partition.key(), Box::new(partition));
    }

    pub(super) fn remove(&mut self, key: &PartitionKey) -> Option<Partition> {
        self.changes.note(*key);
        self.active.remove(key).or_else(|| Some(self.idle.remove(key)?.0)).map(|it| *it)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Partition> {
        self.active().chain(self.idle.values().map(|(partition, _)| &**partition))
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Partition> {
        self.active.into_values().chain(self.idle.into_values().map(|it| it.0)).map(|it| *it)
    }

    pub(super) fn active(&self) -> impl Iterator<Item = &Partition> {
        self.active.values().map(|it| &**it)
    }

    pub(super) fn active_keys(&self) -> impl ExactSizeIterator<Item = PartitionKey> {
        self.active.keys().copied()
    }

    pub(super) fn active_mut(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.active.values_mut().map(|it| &mut **it).inspect(|it| self.changes.note(it.key()))
    }

    /// Records a tick and the brokers in contact since the previous one. Activates idle leaders
    /// whose followers have lost or regained contact.
    pub(super) fn note_tick(&mut self, heard: impl Iterator<Item = NodeId>) {
        self.counts.ticks += 1;
        let contacts = &mut self.contacts.0;
        let before = contacts.len();
        contacts.values_mut().for_each(|ticks| *ticks += 1);
        contacts.extend(heard.map(|node| (node, 0)));
        let count = contacts.len();
        contacts.retain(|_, ticks| *ticks < IDLE_SILENCE_TICKS);
        if before < count || contacts.len() < count {
            let affected = self.idle.iter().filter(|(_, it)| !self.contacts.agree_with(&it.0));
            for key in affected.map(|(key, _)| *key).collect::<Vec<_>>() {
                self.activate(&key);
            }
        }
    }

    /// Activates the next `count` idle replicas for a check. With `retain`, the others apply
    /// retention when it is their turn. Those whose log is not loaded are checked in place: their
    /// followers have nothing to lose, so they need no probe.
    pub(super) fn begin_check(&mut self, count: usize, retain: bool) {
        self.counts.retentions += u64::from(retain);
        let later = self.idle.range((self.checked.map_or(Unbounded, Excluded), Unbounded));
        let due = later.chain(&self.idle).take(count.min(self.idle.len()));
        for key in due.map(|(key, _)| *key).collect::<Vec<_>>() {
            match self.idle.get_mut(&key) {
                Some((partition, then)) if !partition.is_log_loaded() => {
                    partition.catch_up(self.counts.ticks - then.ticks, false);
                    partition.expire_rejections();
                    *then = self.counts;
                }
                _ => _ = self.activate(&key),
            }
            self.checked = Some(key);
        }
    }

    /// Sets a replica aside without a check if it is idle and has never had a record. Otherwise
    /// thousands that begin to lead within a second would all have their full size at once.
    pub(super) fn set_aside_if_unused(&mut self, key: PartitionKey) {
        self.set_aside_if(key, |partition| partition.log().end() == 0);
    }

    pub(super) fn set_aside_if_idle(&mut self, key: PartitionKey) {
        self.set_aside_if(key, |_| true);
    }

    fn set_aside_if(&mut self, key: PartitionKey, condition: impl FnOnce(&Partition) -> bool) {
        if let Entry::Occupied(entry) = self.active.entry(key)
            && condition(entry.get())
            && self.contacts.may_set_aside(entry.get())
        {
            let mut partition = entry.remove();
            partition.shrink();
            self.changes.note(key);
            self.idle.insert(key, (partition, self.counts));
        }
    }

    /// Ends a check, after the idle replicas have been set aside.
    pub(super) fn end_check(&mut self) {
        // Iteration time depends on the map's capacity, which stays large after a startup.
        if self.active.capacity() > 64 * self.active.len().max(64) {
            self.active.shrink_to_fit();
        }
    }
}

impl PartitionTable for Partitions {
    fn partition_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        self.activate_untracked(&key)
    }

    fn take_changed(&mut self) -> BTreeSet<PartitionKey> {
        std::mem::take(&mut self.changes.keys)
    }
}
