//! Replica placement for new partitions: consistent hashing with bounded loads and rack spread.
//!
//! Every broker owns [`VIRTUAL_NODES`] points on a ring of 64-bit hashes. A partition's replicas
//! are the first brokers clockwise from the partition's point that are not full, preferring racks
//! that have none of its replicas. A broker is full at [`LOAD_BOUND`] percent of the mean, so with
//! equal racks no broker gets far more than its share. Points do not move when a broker joins, so
//! the placement changes by little more than the new broker's share.
//!
//! The first replica is the preferred leader. Leader counts have their own bound of the same kind.
//! Within a topic, leaders and replicas are spread as evenly as its brokers and racks allow, so
//! that a single busy topic uses the whole cluster. That comes before the bounds.
//!
//! A broker that is short of disk space gets replicas only where the replication factor or the
//! racks need it.

mod followers;
mod spread;

use std::collections::{BTreeMap, BTreeSet};

use self::spread::Spread;
use super::disks::{Disk, Disks};
use crate::metadata::{BrokerId, MetadataImage, TopicId};

/// Points of each broker on the ring.
pub const VIRTUAL_NODES: u32 = 128;

/// A broker takes up to this many percent of the mean load, and never less than its equal share.
pub const LOAD_BOUND: u64 = 125;

/// A broker that can take replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its number.
    pub broker: BrokerId,
    /// Its failure domain; brokers without one count as one domain each.
    pub rack: Option<String>,
    /// Replicas that it has already.
    pub replica_count: u64,
    /// Partitions that it is the preferred leader of already.
    pub leader_count: u64,
    /// It is not there now, or cordoned: it gets replicas only where the others do not suffice, and
    /// never the majority of a set.
    pub lost: bool,
}

/// Chooses replica sets, one partition after the other, counting what it has chosen.
#[derive(Clone, Debug)]
pub struct Placement {
    candidates: BTreeMap<BrokerId, Candidate>,
    ring: Vec<(u64, BrokerId)>,
    replica_total: u64,
    leader_total: u64,
    /// Disks that are short of space, the fullest first.
    short: Vec<(BrokerId, Disk)>,
}

impl Placement {
    /// Starts from the brokers and what they carry.
    #[must_use]
    pub fn new(candidates: impl IntoIterator<Item = Candidate>) -> Self {
        let candidates: BTreeMap<_, _> =
            candidates.into_iter().map(|candidate| (candidate.broker, candidate)).collect();
        let mut ring: Vec<_> = candidates
            .keys()
            .flat_map(|broker| {
                let point = |node| hash(u64::from(broker.0) << 32 | u64::from(node));
                (0..VIRTUAL_NODES).map(move |node| (point(node), *broker))
            })
            .collect();
        ring.sort_unstable();
        let replica_total = candidates.values().map(|c| c.replica_count).sum();
        let leader_total = candidates.values().map(|c| c.leader_count).sum();
        Self { candidates, ring, replica_total, leader_total, short: Vec::new() }
    }

    /// Starts from all registered brokers and the partitions of all topics.
    #[must_use]
    pub fn of(image: &MetadataImage) -> Self {
        Self::new(image.brokers().map(|broker| Candidate {
            broker: broker.id,
            rack: broker.rack.as_deref().map(Into::into),
            replica_count: image.load(broker.id).replica_count,
            leader_count: image.load(broker.id).leader_count,
            lost: broker.lost || image.is_cordoned(broker.id),
        }))
    }

    /// Takes the brokers' free space into account.
    #[must_use]
    pub fn with_disks(self, disks: &Disks) -> Self {
        Self { short: disks.short(), ..self }
    }

    /// Whether a broker's disk is too full for it to lead a new partition.
    #[must_use]
    pub fn is_full(&self, broker: BrokerId) -> bool {
        self.short.iter().any(|(id, disk)| *id == broker && disk.is_full)
    }

    /// How many brokers there are.
    #[must_use]
    pub fn broker_count(&self) -> usize {
        self.candidates.len()
    }

    /// Chooses the ordered replica sets of partitions that a topic gets besides its `existing`
    /// ones.
    ///
    /// Returns `None` when there are fewer than `replica_count` brokers, when too few of them are
    /// there, or none are wanted.
    pub fn place(
        &mut self,
        topic: TopicId,
        existing: &[&[BrokerId]],
        added: usize,
        replica_count: usize,
    ) -> Option<Vec<Vec<BrokerId>>> {
        let there = self.candidates.values().filter(|it| !it.lost).map(|it| it.broker);
        let (mut there, mut avoided): (BTreeSet<_>, _) = (there.collect(), Vec::new());
        for (broker, disk) in &self.short {
            // A broker that gets every partition anyway saves no space by not leading.
            let needed = if disk.is_full { 1 } else { replica_count };
            if there.len() > needed && there.remove(broker) {
                avoided.insert(0, *broker);
            }
        }
        let leaders: Vec<BrokerId> = existing.iter().map(|set| set[0]).collect();
        let mut spread = Spread::new(there.iter().copied(), &leaders, added);
        let indices = leaders.len()..leaders.len() + added;
        let sets = indices.map(|index| {
            let point = point_of(topic, u32::try_from(index).ok()?);
            let replicas = self.place_one(point, &spread, &avoided, replica_count)?;
            spread.count(replicas[0]);
            self.count(&replicas);
            Some(replicas)
        });
        let mut sets: Vec<_> = sets.collect::<Option<_>>()?;
        self.even_out(&there, existing, &mut sets);
        Some(sets)
    }

    fn place_one(
        &self,
        point: u64,
        spread: &Spread,
        avoided: &[BrokerId],
        replica_count: usize,
    ) -> Option<Vec<BrokerId>> {
        if replica_count == 0 || replica_count > self.candidates.len() {
            return None;
        }
        let (mut walk, lost): (Vec<_>, Vec<_>) =
            self.walk(point).into_iter().partition(|broker| !self.candidates[broker].lost);
        if 2 * walk.len() <= replica_count {
            return None;
        }
        let has_capacity = self.has_capacity(replica_count);
        let leader_bound = self.bound(self.leader_total, 1);
        let may_lead = |broker: &BrokerId| self.candidates[broker].leader_count < leader_bound;

        let open: Vec<_> = walk.iter().copied().filter(|it| spread.may_lead(*it)).collect();
        let leader = (open.iter().find(|broker| has_capacity(broker) && may_lead(broker)))
            .or_else(|| open.iter().find(|broker| may_lead(broker)))
            .or_else(|| open.iter().min_by_key(|broker| self.candidates[*broker].leader_count))?;
        let mut replicas = vec![*leader];
        walk.retain(|broker| !avoided.contains(broker));
        self.fill(&mut replicas, replica_count, &[&walk, avoided]);
        self.fill(&mut replicas, replica_count, &[&lost]);
        Some(replicas)
    }

    /// Whether a broker has capacity for one of so many more replicas.
    fn has_capacity(&self, more: usize) -> impl Fn(&BrokerId) -> bool + '_ {
        let bound = self.bound(self.replica_total, more as u64);
        move |broker| self.candidates[broker].replica_count < bound
    }

    /// Adds brokers to a replica set until it has so many, those of the first list first.
    fn fill(&self, replicas: &mut Vec<BrokerId>, replica_count: usize, lists: &[&[BrokerId]]) {
        let has_capacity = self.has_capacity(replica_count);
        // A rack without a replica comes before the order of the lists and before capacity: a lost
        // rack costs more than load.
        let passes = |new_rack| {
            lists.iter().flat_map(move |it| [(it, new_rack, true), (it, new_rack, false)])
        };
        for (brokers, new_rack, needs_capacity) in passes(true).chain(passes(false)) {
            for broker in *brokers {
                let fits = replicas.len() < replica_count
                    && !replicas.contains(broker)
                    && (!new_rack || !self.shares_rack(*broker, replicas))
                    && (!needs_capacity || has_capacity(broker));
                if fits {
                    replicas.push(*broker);
                }
            }
        }
    }

    /// Counts a replica set that exists.
    pub fn count(&mut self, replicas: &[BrokerId]) {
        for (index, broker) in replicas.iter().enumerate() {
            // A broker that is not registered any more cannot take anything either.
            if let Some(candidate) = self.candidates.get_mut(broker) {
                candidate.replica_count += 1;
                self.replica_total += 1;
                if index == 0 {
                    candidate.leader_count += 1;
                    self.leader_total += 1;
                }
            }
        }
    }

    /// The most that one broker may carry once `more` has been added to `total`.
    fn bound(&self, total: u64, more: u64) -> u64 {
        let (total, count) = (total + more, self.candidates.len() as u64);
        total.div_ceil(count).max(total * LOAD_BOUND / (100 * count))
    }

    /// All brokers in the order in which they are met clockwise from `point`.
    fn walk(&self, point: u64) -> Vec<BrokerId> {
        let start = self.ring.partition_point(|(owned, _)| *owned < point);
        let (before, after) = self.ring.split_at(start);
        let mut seen = BTreeSet::new();
        let mut walk = Vec::with_capacity(self.candidates.len());
        for (_, broker) in after.iter().chain(before) {
            if seen.insert(*broker) {
                walk.push(*broker);
                if walk.len() == self.candidates.len() {
                    break;
                }
            }
        }
        walk
    }

    fn shares_rack(&self, broker: BrokerId, replicas: &[BrokerId]) -> bool {
        let rack = |broker: &BrokerId| self.candidates[broker].rack.as_deref();
        rack(&broker).is_some_and(|mine| replicas.iter().any(|other| rack(other) == Some(mine)))
    }
}

/// A partition's point on the ring.
pub(super) fn point_of(topic: TopicId, partition: u32) -> u64 {
    let bits = u128::from_be_bytes(topic.bytes());
    let (high, low) = ((bits >> 64) as u64, bits as u64);
    hash(hash(high) ^ low.rotate_left(32) ^ hash(u64::from(partition)))
}

/// A fixed mixing of 64 bits (the finalizer of splitmix64): placement must not depend on the
/// process or the version of the standard library.
fn hash(value: u64) -> u64 {
    let mut mixed = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests;
