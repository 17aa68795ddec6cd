//! Partition reassignment: changes the brokers that hold a partition's replicas.

use std::collections::{BTreeMap, BTreeSet};

use synod_log::key::PartitionKey;
use synod_paxos::MAX_VOTERS;

use super::ASSIGNMENTS_PER_BATCH;
use super::leadership::{Leadership, next_round};
use crate::controller::plan::{Move, hindrance};
use crate::controller::request::{
    AdvanceReplicas, ChangeReplicas, LedPartition, NewReplicas, Outcomes,
};
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::error::{AdminError, AdminErrorKind as Kind};
use crate::metadata::record::ConfigScope;
use crate::metadata::replica_change::without;
use crate::metadata::replication_factor::WANTED_REPLICAS;
use crate::metadata::{
    BrokerId, MetadataImage, MetadataRecord, PartitionImage, ReplicaChange, TopicId,
};

/// Partitions that the controller has one broker take at a time. It copies a few of them at once.
const MOVES_PER_BROKER: usize = 64;

/// Begins changes of replicas, gives them another aim, or takes them back.
pub fn change_replicas(
    image: &MetadataImage,
    request: &ChangeReplicas,
    connectivity: &Connectivity,
) -> (Vec<MetadataRecord>, Outcomes<()>) {
    let leadership = Leadership::new(image, connectivity);
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let outcomes = request.partitions.iter().map(|item| {
        if !seen.insert((&item.topic, item.partition)) {
            let message = "The partition is listed more than once.";
            return Err(AdminError::new(Kind::InvalidRequest, message));
        }
        records.extend(change(image, &leadership, item, request.may_change_count)?);
        records.extend(end_of_growth(image, item));
        // A cancellation pins too, or the rebalancer would start the same move again.
        let topic = image.topic(&item.topic);
        records
            .extend(topic.and_then(|it| MetadataImage::pinning(it.id, item.partition as usize, 1)));
        Ok(())
    });
    let outcomes = outcomes.collect();
    (records, outcomes)
}

/// An operator who changes a partition's number of replicas has chosen the topic's factor.
fn end_of_growth(image: &MetadataImage, item: &NewReplicas) -> Option<MetadataRecord> {
    let topic = image.topic(&item.topic).filter(|topic| topic.wanted_replicas().is_some())?;
    let known = topic.partition(u32::try_from(item.partition).ok()?)?;
    let count = item.replicas.as_ref().map_or(known.origin().len(), Vec::len);
    (count != known.target().len()).then(|| MetadataRecord::ConfigRemoved {
        resource: ConfigScope::Topic(topic.id),
        name: WANTED_REPLICAS.into(),
    })
}

fn change(
    image: &MetadataImage,
    leadership: &Leadership<'_>,
    item: &NewReplicas,
    may_change_count: bool,
) -> Result<Option<MetadataRecord>, AdminError> {
    let unknown = || AdminError::new(Kind::UnknownTopic, "The topic or partition does not exist.");
    let topic = image.topic(&item.topic).ok_or_else(unknown)?;
    let index = u32::try_from(item.partition).map_err(|_| unknown())?;
    let known = topic.partition(index).ok_or_else(unknown)?;
    let present = known.origin();
    let target = match &item.replicas {
        Some(target) => checked(image, target)?,
        None if known.reassignment().is_none() => {
            let message = "No partition reassignment is in progress.";
            return Err(AdminError::new(Kind::NoReassignment, message));
        }
        None => present.clone(),
    };
    if target == known.target() {
        return Ok(None);
    }
    if !may_change_count && target.len() != present.len() {
        let message = format!(
            "The replication factor is {} and would become {}, which the request forbids.",
            present.len(),
            target.len()
        );
        return Err(AdminError::new(Kind::InvalidReplicationFactor, message));
    }
    aim(leadership, topic.id.partition(index), known, target).map(Some).ok_or_else(|| {
        AdminError::new(Kind::EligibleLeadersNotAvailable, "No replica is currently able to lead.")
    })
}

/// The first step towards other replicas. Before the last step of a change, the replicas of before
/// may do without the new ones at any time.
pub(super) fn aim(
    leadership: &Leadership<'_>,
    key: PartitionKey,
    known: &PartitionImage,
    target: Vec<BrokerId>,
) -> Option<MetadataRecord> {
    let present = known.established();
    let is_same_set = target.len() == present.len() && without(&target, present).is_empty();
    let (replicas, change) = match is_same_set {
        // Only their order is new, or nothing. Whoever was to come has no vote any more.
        true => (target, ReplicaChange::Leaving(known.adding())),
        false => (present.to_vec(), ReplicaChange::Copying(target)),
    };
    step(leadership, key, known, replicas, change)
}

/// Begins planned moves as far as their brokers have capacity, and takes them out of the plan
/// together with those that are outdated.
pub fn begin_moves(
    image: &MetadataImage,
    connectivity: &Connectivity,
    plan: &mut Vec<Move>,
) -> Vec<MetadataRecord> {
    let leadership = Leadership::new(image, connectivity);
    let mut busy = BTreeMap::<BrokerId, usize>::new();
    let running = image
        .partitions()
        .filter(|(_, it)| it.change.is_some() && hindrance(image, it, it.target()).is_none());
    running
        .flat_map(|(_, it)| it.adding())
        .for_each(|broker| *busy.entry(broker).or_default() += 1);
    let mut records = Vec::new();
    plan.retain(|Move { key, from, to, stuck }| {
        let Some(known) = image.partition(TopicId::of(*key), key.partition) else { return false };
        let is_ending = !matches!(known.change.as_deref(), None | Some(ReplicaChange::Copying(_)));
        if stuck.is_some() || known.target() != from || is_ending {
            return false;
        }
        let taker = *to.iter().find(|it| !from.contains(it)).unwrap_or(&to[0]);
        let count = busy.entry(taker).or_default();
        *count += 1;
        let waits = *count > MOVES_PER_BROKER || records.len() >= ASSIGNMENTS_PER_BATCH;
        if !waits {
            records.extend(aim(&leadership, *key, known, to.clone()));
        }
        waits
    });
    records
}

/// A replica set that somebody wants.
fn checked(image: &MetadataImage, target: &[i32]) -> Result<Vec<BrokerId>, AdminError> {
    let refused = |message: String| Err(AdminError::new(Kind::InvalidReplicaAssignment, message));
    let mut checked = Vec::with_capacity(target.len().min(MAX_VOTERS));
    for id in target {
        let Some(broker) = image.numbered(*id) else {
            return refused(format!("Broker {id} is not registered."));
        };
        if checked.contains(&broker) {
            return refused(format!("Broker {id} is listed more than once."));
        }
        if checked.len() == MAX_VOTERS {
            return refused(format!("A partition can have at most {MAX_VOTERS} replicas."));
        }
        checked.push(broker);
    }
    if checked.is_empty() {
        return refused("A partition needs at least one replica.".into());
    }
    Ok(checked)
}

/// Takes the next step of changes whose leaders say that the last one is through.
pub fn advance_replicas(
    image: &MetadataImage,
    request: &AdvanceReplicas,
    connectivity: &Connectivity,
) -> (Vec<MetadataRecord>, Result<(), AdminError>) {
    let leadership = Leadership::new(image, connectivity);
    let mut records = Vec::new();
    let told: BTreeSet<_> = request.partitions.iter().collect();
    for LedPartition { topic, partition, round } in told {
        let Some(known) = image.partition(*topic, *partition) else { continue };
        if (known.leader, known.round) != (request.broker, *round) {
            continue;
        }
        let next = match known.change.as_deref() {
            None => continue,
            // The leader spoke before they were lost, or given up.
            Some(_) if !image.has_live_majority(known.target()) => continue,
            // It would block the other replica again.
            Some(ReplicaChange::Copying(target))
                if known
                    .absent
                    .is_some_and(|it| target.contains(&it) && connectivity.is_full(it)) =>
            {
                continue;
            }
            Some(ReplicaChange::Copying(target)) => {
                Some((target.clone(), ReplicaChange::Joint(known.replicas.to_vec())))
            }
            Some(ReplicaChange::Joint(before)) => {
                let left = without(before, &known.replicas);
                Some((known.replicas.to_vec(), ReplicaChange::Leaving(left)))
            }
            Some(ReplicaChange::Leaving(_)) => None,
        };
        let (topic, partition) = (*topic, *partition);
        records.extend(match next {
            Some((replicas, change)) => {
                step(&leadership, topic.partition(partition), known, replicas, change)
            }
            None => Some(MetadataRecord::ReplicasSettled { topic, partition }),
        });
    }
    (records, Ok(()))
}

/// The record of a step, with a leader among those that vote from then on. `None`: none can lead.
pub(super) fn step(
    leadership: &Leadership<'_>,
    key: PartitionKey,
    known: &PartitionImage,
    replicas: Vec<BrokerId>,
    change: ReplicaChange,
) -> Option<MetadataRecord> {
    let stays = Some(known.leader).filter(|leader| replicas.contains(leader));
    let leader = stays.or_else(|| leadership.choose(key, &replicas, None))?;
    let round = next_round(known, 0)?;
    let absent = known.absent.filter(|_| !matches!(change, ReplicaChange::Leaving(_)));
    let (topic, partition) = (TopicId::of(key), key.partition);
    Some(MetadataRecord::ReplicasChanged {
        topic,
        partition,
        leader,
        round,
        replicas,
        change,
        absent,
    })
}
