//! Recovery of partitions that have lost the majority of their voters.
//!
//! With two replicas a majority is both, so either has every decided batch. It continues alone
//! if the topic accepts acknowledgements from one disk, or in order to replace the other for good.
//! The other returns as an adding replica, and cannot be the survivor until it is fully added.

use std::collections::BTreeSet;

use synod_log::key::PartitionKey;
use synod_wire::messages::operate_cluster::Loss;

use super::leadership::Leadership;
use super::replicas::{aim, step};
use super::{ASSIGNMENTS_PER_BATCH, ControllerContext};
use crate::controller::plan::Survey;
use crate::failure_detection::connectivity::Connectivity;
use crate::kafka_config::TopicConfig;
use crate::metadata::{
    BrokerId, MetadataImage, MetadataRecord, PartitionImage, ReplicaChange, TopicId,
};
use crate::planted::{PlantedBug, is_planted};

/// Gives partitions voters that are there, wherever that loses nothing or an operator has agreed.
/// One of two replicas also continues alone if the other is on a `full` broker.
pub fn unblock(
    image: &MetadataImage,
    connectivity: &Connectivity,
    context: &ControllerContext,
    survey: &Survey,
    full: &BTreeSet<BrokerId>,
) -> Vec<MetadataRecord> {
    let leadership = Leadership::new(image, connectivity);
    let needs_both = |key| {
        let topic = image.stored_topic(TopicId::of(key));
        topic.is_none_or(|it| !TopicConfig::new(it, &context.configs(image)).allows_lone_replica)
    };
    let records = image.partitions().filter_map(|(key, known)| {
        let with_space = only_one_with_space(image, connectivity, known, full);
        if with_space.is_none() && image.has_live_majority(known.established()) {
            // The adding replicas went in the middle of a change: back to copying.
            let is_stuck = !image.has_live_majority(&known.replicas);
            return is_stuck.then(|| aim(&leadership, key, known, known.target().to_vec()))?;
        }
        match with_space.or_else(|| survivor(image, known)) {
            Some((alone, absent)) => {
                // Else it could never be replaced. Producers are refused as before.
                let is_gone = image.is_released(absent) || survey.abandoned.contains(&absent);
                let known = PartitionImage { absent: Some(absent), ..known.clone() };
                let change = match known.target() {
                    target if target == [alone] => ReplicaChange::Leaving(vec![absent]),
                    target => ReplicaChange::Copying(target.to_vec()),
                };
                (is_gone || !needs_both(key))
                    .then(|| step(&leadership, key, &known, vec![alone], change))?
            }
            None => recover(image, &leadership, key, known),
        }
    });
    records.take(ASSIGNMENTS_PER_BATCH).collect()
}

/// Of two replicas the one that is there, and the one that is not.
fn survivor(image: &MetadataImage, known: &PartitionImage) -> Option<(BrokerId, BrokerId)> {
    let (one, other) = match (known.established(), known.absent) {
        (&[one, other], _) => (one, other),
        (&[one], Some(other)) if is_planted(PlantedBug::BothAlone) => (one, other),
        _ => return None,
    };
    [(one, other), (other, one)].into_iter().find(|(it, _)| image.is_live(*it))
}

/// Of two replicas the one that can write, and the one whose disk is full.
fn only_one_with_space(
    image: &MetadataImage,
    connectivity: &Connectivity,
    known: &PartitionImage,
    full: &BTreeSet<BrokerId>,
) -> Option<(BrokerId, BrokerId)> {
    let &[one, other] = known.established() else { return None };
    let can_write = |it| image.is_live(it) && connectivity.status(it).is_some_and(|it| !it.is_full);
    [(one, other), (other, one)].into_iter().find(|(a, b)| full.contains(b) && can_write(*a))
}

/// Whether brokers that are there have all that a partition has decided.
pub(super) fn is_whole(image: &MetadataImage, known: &PartitionImage) -> bool {
    image.has_live_majority(known.established()) || survivor(image, known).is_some()
}

/// The brokers that a partition goes on with, if an operator has written off its majority.
fn remains(image: &MetadataImage, known: &PartitionImage) -> Option<Vec<BrokerId>> {
    let (membership, voters) = (image.membership()?, known.established());
    let is_left = |it: &BrokerId| !image.is_released(*it);
    let count = voters.iter().copied().filter(is_left).count();
    let is_lost = 2 * count <= voters.len() && (count, voters.len()) != (1, 2);
    let is_agreed = voters.iter().any(|it| membership.written_off.contains(it));
    (is_lost && is_agreed).then(|| known.hosts().filter(is_left).collect())
}

fn recover(
    image: &MetadataImage,
    leadership: &Leadership<'_>,
    key: PartitionKey,
    known: &PartitionImage,
) -> Option<MetadataRecord> {
    let mut replicas = remains(image, known)?;
    if replicas.is_empty() {
        replicas.push(image.brokers().find(|it| !it.lost)?.id);
    }
    // Each has to be heard, or the longest log might be passed over.
    let are_there = replicas.iter().all(|it| image.is_live(*it));
    let lost = known.target().iter().filter(|it| !replicas.contains(it));
    let target: Vec<BrokerId> =
        replicas.iter().chain(lost).copied().take(known.target().len()).collect();
    let known = PartitionImage { absent: None, ..known.clone() };
    are_there.then(|| step(leadership, key, &known, replicas, ReplicaChange::Copying(target)))?
}

/// The partitions whose majority is written off, and that have not gone on yet.
pub fn losses(image: &MetadataImage) -> Vec<(PartitionKey, Loss)> {
    let losses = image.partitions().filter_map(|(key, known)| {
        let survivors = remains(image, known)?.into_iter().map(BrokerId::as_wire).collect();
        let topic = image.stored_topic(TopicId::of(key))?.label().to_string();
        Some((key, Loss { topic, partition: key.partition.cast_signed(), survivors }))
    });
    losses.collect()
}
