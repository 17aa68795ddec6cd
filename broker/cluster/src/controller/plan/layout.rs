//! The replica layout that would result from the reassignments planned so far.

use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;

use super::{Move, Survey, hindrance};
use crate::controller::disks::Disks;
use crate::metadata::{BrokerId, MetadataImage, PartitionImage, TopicId, is_internal};

/// What an empty partition counts as, so that a few bytes decide nothing.
const LEAST_SIZE: u64 = 1 << 20;

const NO_BROKER: &str = "no other broker can take a replica of it";
pub(super) const NO_SPACE: &str = "a new replica would leave its broker too little disk space";

pub(super) struct Layout<'a> {
    image: &'a MetadataImage,
    pub(super) slots: Vec<Slot<'a>>,
    /// Of the brokers that may get replicas.
    pub(super) loads: BTreeMap<BrokerId, Load>,
    disks: &'a Disks,
    abandoned: &'a BTreeSet<BrokerId>,
    /// Bytes that running and planned moves bring to each broker. Bytes that leave are not
    /// subtracted: they may leave later than the others arrive.
    incoming: BTreeMap<BrokerId, u64>,
}

/// One partition.
pub(super) struct Slot<'a> {
    pub(super) key: PartitionKey,
    pub(super) known: &'a PartitionImage,
    pub(super) size: u64,
    /// The traffic of its leader.
    pub(super) rate: u64,
    pub(super) replicas: Vec<BrokerId>,
    /// Why one of its replicas stays although it has to go.
    stranded: Option<&'static str>,
}

impl Slot<'_> {
    /// The bytes of one replica.
    pub(super) fn stored_size(&self) -> u64 {
        self.size - LEAST_SIZE
    }
}

/// Replicas and their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    pub(super) count: f64,
    pub(super) size: f64,
}

impl Load {
    /// The bytes on the disk.
    fn stored_size(self) -> u64 {
        (self.size - self.count * LEAST_SIZE as f64) as u64
    }

    /// Both as one number: 2 at the mean.
    pub(super) fn weight(self, mean: Load) -> f64 {
        self.count / mean.count + self.size / mean.size
    }
}

impl<'a> Layout<'a> {
    pub(super) fn of(image: &'a MetadataImage, survey: &'a Survey) -> Self {
        let open = image
            .brokers()
            .filter(|it| !it.lost && !image.is_cordoned(it.id) && !image.is_in_maintenance(it.id));
        let loads = open.map(|it| (it.id, Load::default())).collect();
        let (disks, incoming) = (&survey.disks, BTreeMap::new());
        let mut layout = Layout {
            image,
            slots: Vec::new(),
            loads,
            disks,
            abandoned: &survey.abandoned,
            incoming,
        };
        for (key, known) in image.partitions() {
            // A soft-deleted topic carries no traffic, so it only moves off brokers that leave.
            let may_stay = || known.target().iter().all(|it| layout.loads.contains_key(it));
            if image.deleted_topic(TopicId::of(key)).is_some() && may_stay() {
                continue;
            }
            let size = LEAST_SIZE + survey.sizes.get(&key).unwrap_or(&0);
            known.target().iter().for_each(|broker| layout.count(*broker, 1.0, size));
            for broker in known.adding() {
                *layout.incoming.entry(broker).or_default() += size - LEAST_SIZE;
            }
            layout.slots.push(Slot {
                key,
                known,
                size,
                rate: survey.rates.get(&key).copied().unwrap_or(0),
                replicas: known.target().to_vec(),
                stranded: None,
            });
        }
        layout
    }

    fn count(&mut self, broker: BrokerId, replicas: f64, size: u64) {
        if let Some(load) = self.loads.get_mut(&broker) {
            load.count += replicas;
            load.size += replicas * size as f64;
        }
    }

    /// Never zero.
    pub(super) fn mean(&self) -> Load {
        let mean = |of: fn(&Load) -> f64| {
            self.loads.values().map(of).sum::<f64>().max(1.0) / self.loads.len().max(1) as f64
        };
        Load { count: mean(|it| it.count), size: mean(|it| it.size) }
    }

    /// Whether nothing is wrong with a partition, and nothing is in progress.
    pub(super) fn is_at_rest(&self, slot: &Slot<'_>) -> bool {
        slot.known.change.is_none() && slot.replicas.iter().all(|it| self.image.is_live(*it))
    }

    /// Whether a partition may move only to improve the balance.
    pub(super) fn is_movable(&self, slot: &Slot<'_>) -> bool {
        !slot.known.is_pinned && self.is_at_rest(slot)
    }

    pub(super) fn shift(&mut self, index: usize, from: BrokerId, to: BrokerId) {
        let Slot { replicas, size, .. } = &mut self.slots[index];
        replicas.iter_mut().filter(|it| **it == from).for_each(|it| *it = to);
        let size = *size;
        self.count(from, -1.0, size);
        self.receive(index, to);
    }

    fn receive(&mut self, index: usize, to: BrokerId) {
        self.incoming.insert(to, self.incoming_with(&self.slots[index], to));
        self.count(to, 1.0, self.slots[index].size);
    }

    /// The bytes that would be on their way to a broker if it took a replica of this partition too.
    fn incoming_with(&self, slot: &Slot<'_>, to: BrokerId) -> u64 {
        let size = if slot.known.is_hosted_by(to) { 0 } else { slot.stored_size() };
        self.incoming.get(&to).unwrap_or(&0) + size
    }

    /// Whether a broker has the disk space for a replica, in place of the one on `from`.
    fn fits(&self, slot: &Slot<'_>, from: Option<BrokerId>, to: BrokerId) -> bool {
        let incoming_size = self.incoming_with(slot, to);
        if !self.disks.can_hold(to, incoming_size) {
            return false;
        }
        // No operator has requested this copy, and a full disk would stop more partitions than it
        // protects. All clients depend on the internal topics, so those may use the headroom.
        let is_automatic =
            from.is_some_and(|id| self.abandoned.contains(&id) && !self.image.is_drained(id));
        if !is_automatic
            || slot.known.is_hosted_by(to)
            || is_of_internal_topic(self.image, slot.key)
        {
            return true;
        }
        let stored_size = self.loads.get(&to).map_or(0, |load| load.stored_size());
        self.disks.leaves_headroom(to, incoming_size, stored_size + slot.stored_size())
    }

    pub(super) fn is_ample(&self, slot: &Slot<'_>, to: BrokerId) -> bool {
        self.disks.is_ample(to, self.incoming_with(slot, to))
    }

    pub(super) fn may_balance(&self, slot: &Slot<'_>, from: BrokerId, to: BrokerId) -> bool {
        self.disks.may_balance(from, to, self.incoming_with(slot, to))
    }

    /// How many replicas other than `from` stand in a broker's rack.
    pub(super) fn neighbours(&self, slot: &Slot<'_>, from: BrokerId, broker: BrokerId) -> usize {
        let rack = |id| self.image.broker(id).and_then(|it| it.rack.as_deref());
        let others = slot.replicas.iter().filter(|it| **it != from);
        rack(broker).map_or(0, |own| others.filter(|it| rack(**it) == Some(own)).count())
    }

    /// The best broker to take a replica: in another rack, with the data, with free space, with
    /// little load. Without `from` it is an additional replica.
    pub(super) fn substitute(
        &self,
        slot: &Slot<'_>,
        from: Option<BrokerId>,
        mean: Load,
    ) -> Option<BrokerId> {
        let free = self
            .loads
            .iter()
            .filter(|(id, _)| !slot.replicas.contains(id) && self.fits(slot, from, **id));
        let ranked = free.map(|(id, load)| {
            // Floats that are not negative are ordered as their bits are.
            (
                self.neighbours(slot, from.unwrap_or(*id), *id),
                !slot.known.is_hosted_by(*id),
                !self.is_ample(slot, *id),
                load.weight(mean).to_bits(),
                *id,
            )
        });
        ranked.min().map(|(.., id)| id)
    }

    /// Lets partitions that follow the number of brokers do without their drained ones, so that a
    /// cluster that has grown to two brokers can return to one.
    pub(super) fn drop_drained(&mut self, factors: &BTreeMap<PartitionKey, usize>) {
        for slot in &mut self.slots {
            let Some(factor) = factors.get(&slot.key) else { continue };
            let mut kept = slot.replicas.clone();
            kept.retain(|id| !self.image.is_drained(*id));
            if kept.len() >= *factor && !kept.is_empty() {
                slot.replicas = kept;
            }
        }
    }

    /// Gives away all replicas of these brokers: to their next directories, if they get any.
    pub(super) fn evacuate(&mut self, leavers: &BTreeSet<BrokerId>) {
        let (mean, membership) = (self.mean(), self.image.membership());
        for index in 0..self.slots.len() {
            for from in self.slots[index].replicas.clone().iter().filter(|it| leavers.contains(it))
            {
                let slot = &self.slots[index];
                let heir = membership.and_then(|it| it.numbered(from.as_wire())).map(|it| it.id);
                let heir = heir.filter(|it| !leavers.contains(it) && !slot.replicas.contains(it));
                let to = match heir {
                    Some(heir) => self.fits(slot, Some(*from), heir).then_some(heir),
                    None => self.substitute(slot, Some(*from), mean),
                };
                let has_broker =
                    heir.is_some() || self.loads.keys().any(|id| !slot.replicas.contains(id));
                match to {
                    Some(to) => self.shift(index, *from, to),
                    None if has_broker => self.slots[index].stranded = Some(NO_SPACE),
                    None => self.slots[index].stranded = Some(NO_BROKER),
                }
            }
        }
    }

    /// Brings partitions up to these replication factors, as far as brokers can take replicas.
    pub(super) fn add_replicas(&mut self, factors: &BTreeMap<PartitionKey, usize>) {
        let mean = self.mean();
        for index in 0..self.slots.len() {
            let Some(factor) = factors.get(&self.slots[index].key) else { continue };
            while let slot = &self.slots[index]
                && slot.replicas.len() < *factor
                && self.is_at_rest(slot)
                && let Some(to) = self.substitute(slot, None, mean)
            {
                self.receive(index, to);
                self.slots[index].replicas.push(to);
            }
        }
    }

    /// Parts replicas that share a rack without need.
    pub(super) fn spread_over_racks(&mut self) {
        let mean = self.mean();
        for index in 0..self.slots.len() {
            for place in (0..self.slots[index].replicas.len()).rev() {
                let slot = &self.slots[index];
                let from = slot.replicas[place];
                let crowd = self.neighbours(slot, from, from);
                if crowd > 0
                    && self.is_movable(slot)
                    && let Some(to) = self.substitute(slot, Some(from), mean)
                    && self.neighbours(slot, from, to) < crowd
                    && self.may_balance(slot, from, to)
                {
                    self.shift(index, from, to);
                }
            }
        }
    }

    pub(super) fn into_moves(self) -> Vec<Move> {
        let image = self.image;
        let moves =
            self.slots.into_iter().filter_map(|Slot { key, known, replicas, stranded, .. }| {
                let stuck = match replicas == known.target() {
                    true => Some(stranded?.into()),
                    false => hindrance(image, known, &replicas),
                };
                Some(Move { key, from: known.target().to_vec(), to: replicas, stuck })
            });
        let mut moves: Vec<Move> = moves.collect();
        moves.sort_by_cached_key(|planned| !is_of_internal_topic(image, planned.key));
        moves
    }
}

fn is_of_internal_topic(image: &MetadataImage, key: PartitionKey) -> bool {
    image.topic_by_id(TopicId::of(key)).is_some_and(|topic| is_internal(&topic.name))
}
