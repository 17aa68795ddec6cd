//! Leader selection: which replicas are eligible to lead a partition, and which is the best choice.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;

use crate::failure_detection::{connectivity::Connectivity, link_history::CALM_TICKS};
use crate::metadata::{
    BrokerId, MetadataImage, MetadataRecord, PartitionImage, ReplicaChange, TopicId,
};
use crate::planted::{PlantedBug, is_planted};

/// Whether a broker should lead, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    Fit,
    InMaintenance,
    Full,
}

/// Chooses leaders, one partition after the other, counting what it has chosen.
#[derive(Debug)]
pub(super) struct Leadership<'a> {
    image: &'a MetadataImage,
    connectivity: &'a Connectivity,
    /// Brokers that are registered, heard and neither lost nor leaving.
    able: BTreeSet<BrokerId>,
    /// Partitions that each broker leads in the image; counted only when there is a choice to make.
    counts: OnceCell<BTreeMap<BrokerId, i64>>,
    /// How the assignments since then have changed these counts.
    changes: BTreeMap<BrokerId, i64>,
}

impl<'a> Leadership<'a> {
    pub(super) fn new(image: &'a MetadataImage, connectivity: &'a Connectivity) -> Self {
        let able = image.brokers().filter(|it| !it.lost && connectivity.is_up(it));
        let able = able.map(|broker| broker.id).collect();
        Self { image, connectivity, able, counts: OnceCell::new(), changes: BTreeMap::new() }
    }

    /// How many partitions a broker leads.
    fn load(&self, broker: BrokerId) -> i64 {
        let counts = self.counts.get_or_init(|| {
            let mut counts = BTreeMap::new();
            for partition in self.image.topics_by_id().flat_map(|topic| &topic.partitions) {
                *counts.entry(partition.leader).or_default() += 1;
            }
            counts
        });
        [counts, &self.changes].iter().filter_map(|it| it.get(&broker)).sum()
    }

    /// Whether `broker` could lead these replicas: it is there and linked to a majority of them.
    pub(super) fn can_lead(&self, broker: BrokerId, replicas: &[BrokerId]) -> bool {
        let reaches = self.connectivity.reaches_majority(broker, replicas)
            || is_planted(PlantedBug::ConnectivityIgnored);
        self.able.contains(&broker) && reaches
    }

    /// Whether its links to this controller and to a majority were not lost lately.
    pub(super) fn is_steady(&self, broker: BrokerId, replicas: &[BrokerId]) -> bool {
        self.connectivity.is_steady(broker, replicas)
    }

    /// The preferred leader, or else the replica in the topic's best rack that has the least to
    /// do; not `unfit`, and none that is still copying or came back just now if there is
    /// another: some clients do not reach that one yet.
    pub(super) fn choose(
        &self,
        key: PartitionKey,
        replicas: &[BrokerId],
        unfit: Option<BrokerId>,
    ) -> Option<BrokerId> {
        self.choose_among(key, replicas, |broker| Some(broker) != unfit)
    }

    /// The same among those that `may` lead.
    pub(super) fn choose_among(
        &self,
        key: PartitionKey,
        replicas: &[BrokerId],
        may: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let fit = |broker: &&BrokerId| may(**broker) && self.can_lead(**broker, replicas);
        let topic = TopicId::of(key);
        let racks = self.image.leader_racks(topic);
        // Any other choice costs a second change of leader.
        let preferred = self.image.preferred_among(topic, replicas);
        // Of several minima `min_by_key` takes the first: the replicas' order decides.
        replicas
            .iter()
            .filter(fit)
            .min_by_key(|it| {
                let fitness = self.fitness(**it);
                // Either stops the partition's writes, which maintenance does not.
                let obstacles = (fitness == Fitness::Full, self.lags(**it, key));
                let readiness = (obstacles, fitness, self.is_slow(**it), self.returned_at(**it));
                (readiness, **it != preferred, racks.rank(self.image, **it), self.load(**it))
            })
            .copied()
    }

    /// Whether a replica would have to copy a backlog before it could serve as the leader.
    pub(super) fn lags(&self, broker: BrokerId, key: PartitionKey) -> bool {
        // It is a choice only once its leader says that it has caught up. The reports are older.
        let is_added = |known: &PartitionImage| {
            matches!(known.change.as_deref(), Some(ReplicaChange::Copying(_)))
                && !known.replicas.contains(&broker)
        };
        self.connectivity.lagging.contains(broker, key)
            && !self.image.partition(TopicId::of(key), key.partition).is_some_and(is_added)
    }

    /// Whether a broker reports a stalled disk, or replicas that are still catching up.
    pub(super) fn is_slow(&self, broker: BrokerId) -> bool {
        let status = self.connectivity.status(broker);
        status.is_some_and(|status| status.is_stalled || status.is_catching_up)
    }

    pub(super) fn fitness(&self, broker: BrokerId) -> Fitness {
        match (self.connectivity.is_full(broker), self.image.is_in_maintenance(broker)) {
            (true, _) => Fitness::Full,
            (false, true) => Fitness::InMaintenance,
            (false, false) => Fitness::Fit,
        }
    }

    /// The metadata offset at which a broker came back, if that may have been within
    /// [`CALM_TICKS`]. A controller that has just restarted has heard no broker for that long, and
    /// knows only from the log which came back last.
    fn returned_at(&self, broker: BrokerId) -> Option<u64> {
        let known = self.image.broker(broker)?;
        let is_first_startup = known.start <= 1 && self.connectivity.tick() < CALM_TICKS;
        (!is_first_startup && !self.connectivity.has_stayed(broker)).then_some(known.since)
    }

    /// The record that assigns `leader`, in a round above the last one and above `promised`. Once
    /// per partition. `None` when the partition's rounds are used up.
    pub(super) fn assign_leader(
        &mut self,
        key: PartitionKey,
        image: &PartitionImage,
        leader: BrokerId,
        promised: u32,
    ) -> Option<MetadataRecord> {
        assert!(image.replicas.contains(&leader), "a leader is one of the replicas");
        let round = next_round(image, promised)?;
        *self.changes.entry(image.leader).or_default() -= 1;
        *self.changes.entry(leader).or_default() += 1;
        let replicas = image.replicas.to_vec();
        let (topic, partition) = (TopicId::of(key), key.partition);
        Some(MetadataRecord::LeaderAssigned { topic, partition, leader, round, replicas })
    }
}

/// The partition's next round, above `promised`; `None` when its rounds are used up.
pub(super) fn next_round(image: &PartitionImage, promised: u32) -> Option<u32> {
    let last = image.round - u32::from(is_planted(PlantedBug::RoundAssignedTwice));
    let round = last.max(promised).checked_add(1);
    round.filter(|round| *round <= crate::metadata::image::MAX_ROUND)
}
