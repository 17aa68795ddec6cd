//! Failover: the controller's handling of failed brokers and leaders.

use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;

use super::Census;
use super::leadership::Leadership;
use crate::controller::{
    pacing::Pacing,
    request::{ResignReason, Resigned},
};
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::{
    BrokerId, MetadataImage, MetadataRecord,
    image::{BrokerImage, PartitionImage},
};

/// Leader assignments of one batch: a larger failover takes several, one after the other.
pub const ASSIGNMENTS_PER_BATCH: usize = 4096;

/// Where nobody's links are steadier, a leader gets this long to find its majority again, in ticks
/// of 50 ms: 1 s. What is lost for half a second, over and over, is there again before.
const TIMEOUT_TICKS: u64 = 20;

/// Resignations that still ask for another leader, by partition.
pub type Resignations = BTreeMap<PartitionKey, Resigned>;

/// Makes the records that the state of the cluster asks for: brokers that are lost and that
/// return, and a new leader for each partition whose leader is lost, has no link to a majority of
/// its replicas, cannot have heard that it leads, or resigned. Empty as long as all is well, or
/// nothing can be done.
///
/// Being wrong about who is alive costs a round, never safety.
#[must_use]
pub fn failover(
    image: &MetadataImage,
    connectivity: &Connectivity,
    pacing: &Pacing,
    resignations: &Resignations,
    census: &mut Census,
) -> Vec<MetadataRecord> {
    if !connectivity.is_informed(&image.voters()) {
        // It is this controller that is lost, or was a moment ago. What it sees of the others is
        // too little to judge.
        return Vec::new();
    }
    let mut records = comings_and_goings(image, connectivity, pacing);
    let mut ahead = image.clone();
    for record in &records {
        let applied = ahead.apply(ahead.end(), record);
        assert!(applied.is_ok(), "brokers come and go as the image says: {applied:?}");
    }
    let mut suspects = suspects(&ahead, connectivity);
    // The released stay so for ever, and lead nothing as a rule.
    let looks_at_all = connectivity.tick().is_multiple_of(TIMEOUT_TICKS);
    suspects.retain(|broker, _| {
        looks_at_all || !ahead.is_released(*broker) || census.was_replaceable_leader(*broker)
    });
    suspects.retain(|broker, _| census.is_replaceable_leader(image, *broker));
    if suspects.is_empty() && resignations.is_empty() {
        return records;
    }
    let mut leadership = None;
    let first_assignment = records.len();
    for topic in ahead.stored_topics() {
        for (index, partition) in (0u32..).zip(&topic.partitions) {
            let key = topic.id.partition(index);
            let resigned = resignations.get(&key).filter(|resigned| resigned.is_of(partition));
            let suspect = suspects.get(&partition.leader);
            let broken = suspect.is_some_and(|why| why.holds(connectivity, partition));
            let resigned = resigned.filter(|it| !is_caused_by_disks(it, connectivity, partition));
            if resigned.is_none() && !broken || !pacing.may_assign(key) {
                continue;
            }
            let leadership =
                leadership.get_or_insert_with(|| Leadership::new(&ahead, connectivity));
            let may =
                |broker: BrokerId| broker != partition.leader && !pacing.is_unfit(key, broker);
            let steady = |broker| may(broker) && leadership.is_steady(broker, &partition.replicas);
            let fit = leadership.choose_among(key, &partition.replicas, steady);
            let is_brief = || suspect.is_some_and(|why| why.is_brief(connectivity, partition));
            if fit.is_none() && resigned.is_none() && is_brief() {
                continue;
            }
            let fit = fit.or_else(|| leadership.choose_among(key, &partition.replicas, may));
            let successor = successor(leadership, key, partition, broken, resigned, fit);
            let Some((leader, promised)) = successor else { continue };
            records.extend(leadership.assign_leader(key, partition, leader, promised));
            if records.len() - first_assignment >= ASSIGNMENTS_PER_BATCH {
                return records;
            }
        }
    }
    records
}

/// Whether a leader gets no responses only because too many disks were full or stalled. No other
/// leader would have got any, and this one can still serve reads.
fn is_caused_by_disks(
    resigned: &Resigned,
    connectivity: &Connectivity,
    partition: &PartitionImage,
) -> bool {
    let PartitionImage { leader, replicas, .. } = partition;
    let can_write = |broker: &&BrokerId| {
        connectivity.is_linked(*leader, **broker) && !connectivity.had_disk_fault(**broker)
    };
    resigned.reason == ResignReason::QuorumLost
        && connectivity.reaches_majority(*leader, replicas)
        && 2 * replicas.iter().filter(can_write).count() <= replicas.len()
}

fn comings_and_goings(
    image: &MetadataImage,
    connectivity: &Connectivity,
    pacing: &Pacing,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for known in image.brokers() {
        let (broker, incarnation) = (known.id, known.incarnation);
        let steady_ticks = connectivity.steady_ticks(broker);
        if !known.lost && connectivity.is_gone(known) {
            records.push(MetadataRecord::BrokerLost { broker, incarnation, is_stopping: false });
        } else if known.lost
            // A new controller still hears a stopping broker, which would then be lost as crashed.
            && !known.is_stopping
            && connectivity.is_up(known)
            && pacing.may_return(broker, incarnation, steady_ticks)
        {
            records.push(MetadataRecord::BrokerReturned { broker, incarnation });
        }
    }
    records
}

/// Why a broker's leaderships have to be looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Suspect {
    /// It leads nothing any more.
    Lost,
    /// It has no link to some broker that is there.
    Unlinked,
    /// It has none to this one, and learns of nothing in the metadata log from there on.
    Detached { end: u64 },
}

impl Suspect {
    pub(super) fn holds(self, connectivity: &Connectivity, partition: &PartitionImage) -> bool {
        let alone = || !connectivity.reaches_majority(partition.leader, &partition.replicas);
        match self {
            Self::Lost => true,
            Self::Unlinked => alone(),
            Self::Detached { end } => partition.since >= end || alone(),
        }
    }

    /// Whether the leader has lost its majority so lately that it may be back in a moment.
    fn is_brief(self, connectivity: &Connectivity, partition: &PartitionImage) -> bool {
        let PartitionImage { leader, replicas, .. } = partition;
        match connectivity.alone_ticks(*leader, replicas) {
            // In this very tick, when the successors' word of their own links is older.
            0 => self != Self::Lost && !connectivity.reaches_majority(*leader, replicas),
            ticks => ticks < TIMEOUT_TICKS,
        }
    }
}

/// Brokers that some partition may need another leader than.
///
/// A leader that is linked to every broker that is there reaches whatever any other could, so only
/// links to those matter. One that is not linked to the controller need not be disturbed for that:
/// it leads on whatever it knows that it leads, as long as others say that it is there.
pub(super) fn suspects(
    image: &MetadataImage,
    connectivity: &Connectivity,
) -> BTreeMap<BrokerId, Suspect> {
    let is_there = |it: &&BrokerImage| {
        connectivity.is_up(it) || !it.lost && connectivity.detached_end(it).is_some()
    };
    let there: BTreeSet<BrokerId> =
        image.brokers().filter(is_there).map(|broker| broker.id).collect();
    let hubs: BTreeSet<BrokerId> =
        there.iter().copied().filter(|it| connectivity.is_hub(*it)).collect();
    let released = image.membership().into_iter().flat_map(|membership| &membership.released);
    let mut suspects: BTreeMap<_, _> = released.map(|id| (*id, Suspect::Lost)).collect();
    for broker in image.brokers() {
        let linked = |other: &BrokerId| connectivity.is_linked(broker.id, *other);
        let there = if hubs.contains(&broker.id) { &there } else { &hubs };
        if broker.lost {
            suspects.insert(broker.id, Suspect::Lost);
        } else if let Some(end) = connectivity.detached_end(broker) {
            suspects.insert(broker.id, Suspect::Detached { end });
        } else if connectivity.is_reliable(broker.id) && !there.iter().all(linked) {
            suspects.insert(broker.id, Suspect::Unlinked);
        }
    }
    suspects
}

/// Who shall lead instead: `fit`, if need be one that could not lead lately; and the round that the
/// leader assignment has to exceed besides the last one.
fn successor(
    leadership: &Leadership<'_>,
    key: PartitionKey,
    partition: &PartitionImage,
    broken: bool,
    resigned: Option<&Resigned>,
    fit: Option<BrokerId>,
) -> Option<(BrokerId, u32)> {
    let (leader, replicas) = (partition.leader, &partition.replicas);
    // Who could not lead lately may be able to by now, and is better than nobody.
    let another = || fit.or_else(|| leadership.choose(key, replicas, Some(leader)));
    let Some(resigned) = resigned else { return Some((another()?, 0)) };
    let same = || Some(leader).filter(|it| !broken && leadership.can_lead(*it, replicas));
    match resigned.reason {
        // Only its round was too low.
        ResignReason::Stale { promised_round } => Some((same().or_else(another)?, promised_round)),
        ResignReason::Faulty => Some((another()?, 0)),
        ResignReason::QuorumLost | ResignReason::PromisesMissing => {
            Some((another().or_else(same)?, 0))
        }
    }
}
