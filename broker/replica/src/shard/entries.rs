//! What a partition's entry in the metadata means for this broker's replica.

use synod_cluster::metadata::membership::nodes;
use synod_cluster::metadata::{BrokerId, PartitionImage, ReplicaChange};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_paxos::{Ballot, NodeId, ReplicaSet};

use crate::partition::Marks;
use crate::partition::open::Copies;

pub(super) fn hosts(partition: &PartitionImage, broker: BrokerId) -> bool {
    let is_hasty = is_planted(PlantedBug::DeletedEarly)
        && matches!(partition.change.as_deref(), Some(ReplicaChange::Leaving(left)) if left.contains(&broker));
    partition.is_hosted_by(broker) && !is_hasty
}

/// Whether other brokers could repair this broker's replica.
pub(super) fn copies(partition: &PartitionImage, broker: BrokerId) -> Copies {
    if partition.is_only_on(broker) { Copies::One } else { Copies::Several }
}

/// The durability policy. A single replica waits for its marks, because no peer can repair it.
pub(super) fn marks(partition: &PartitionImage) -> Marks {
    if partition.replicas.len() > 1 { Marks::Lazy } else { Marks::BeforeAnswers }
}

/// Converts a partition's replicas and reassignment step to the core's replica set.
pub(super) fn replica_set(partition: &PartitionImage) -> ReplicaSet {
    let voters = nodes(&partition.replicas);
    match partition.change.as_deref() {
        Some(ReplicaChange::Copying(_)) if is_planted(PlantedBug::ObserverVotes) => {
            ReplicaSet::new(&nodes(&partition.hosts().collect::<Vec<_>>()))
        }
        Some(ReplicaChange::Joint(_)) if is_planted(PlantedBug::JointSkipped) => {
            ReplicaSet::new(&voters)
        }
        None | Some(ReplicaChange::Leaving(_)) => ReplicaSet::new(&voters),
        Some(ReplicaChange::Copying(target)) => {
            ReplicaSet::new(&voters).with_observers(&nodes(target))
        }
        Some(ReplicaChange::Joint(before)) => ReplicaSet::joint(&voters, &nodes(before)),
    }
}

/// The initial promise of a replica that has none in the journal. This broker may have had an
/// earlier replica whose data was removed; a leader from that time that has missed the change must
/// not get its vote again.
pub(super) fn promised_by_adding_replicas(partition: &PartitionImage) -> Ballot {
    match partition.round.saturating_sub(1) {
        0 => Ballot::ZERO,
        round => Ballot::new(round, NodeId(u32::MAX)),
    }
}
