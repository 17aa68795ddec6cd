//! Planned moves of leadership: to the preferred replica, on request, and away from a broker that
//! is about to stop.

use std::collections::BTreeSet;

use super::leadership::{Fitness, Leadership};
use crate::controller::request::{
    ElectLeaders, ElectionOutcome, LedPartition, ReturnLeadership, ShutDown,
};
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::{
    BrokerId, MetadataImage, MetadataRecord,
    error::{AdminError, AdminErrorKind as Kind},
};

/// Gives partitions back to their preferred leaders, as far as the present leader nominates them
/// and they have been there for a while, and did not come and go before. The rest stays as it is.
pub fn return_leadership(
    image: &MetadataImage,
    request: &ReturnLeadership,
    connectivity: &Connectivity,
) -> (Vec<MetadataRecord>, Result<(), AdminError>) {
    let mut leadership = Leadership::new(image, connectivity);
    let mut records = Vec::new();
    let nominated: BTreeSet<_> = request.partitions.iter().collect();
    for LedPartition { topic, partition, round } in nominated {
        let Some(known) = image.partition(*topic, *partition) else { continue };
        let preferred = image.preferred_leader(*topic, known);
        if known.leader == request.broker
            && known.round == *round
            && preferred != known.leader
            && leadership.fitness(preferred) == Fitness::Fit
            && connectivity.is_calm(preferred, &known.replicas)
            && leadership.can_lead(preferred, &known.replicas)
        {
            records.extend(leadership.assign_leader(
                topic.partition(*partition),
                known,
                preferred,
                0,
            ));
        }
    }
    (records, Ok(()))
}

/// Moves everything that a broker leads to others, as evenly as possible, and takes it for lost
/// from then on, so that it gets nothing new before it stops. What nobody else can lead stays.
pub fn shut_down(
    image: &MetadataImage,
    request: &ShutDown,
    connectivity: &Connectivity,
) -> (Vec<MetadataRecord>, Result<(), AdminError>) {
    let (broker, incarnation) = (request.broker, request.incarnation);
    let Some(known) = image.broker(broker).filter(|it| it.incarnation == incarnation) else {
        let message = format!("another incarnation of broker {broker} is registered");
        return (Vec::new(), Err(AdminError::new(Kind::StaleIncarnation, message)));
    };
    let mut records = hand_over(image, broker, connectivity, false);
    if !known.lost {
        records.push(MetadataRecord::BrokerLost { broker, incarnation, is_stopping: true });
    }
    (records, Ok(()))
}

/// Moves the leaderships of a broker that is full or in maintenance. The latter still takes
/// writes, so it waits for successors that have caught up.
pub fn relieve(
    image: &MetadataImage,
    broker: BrokerId,
    connectivity: &Connectivity,
) -> Vec<MetadataRecord> {
    hand_over(image, broker, connectivity, !connectivity.is_full(broker))
}

/// Assigns other leaders wherever a broker leads and another can.
fn hand_over(
    image: &MetadataImage,
    broker: BrokerId,
    connectivity: &Connectivity,
    can_wait: bool,
) -> Vec<MetadataRecord> {
    let mut leadership = Leadership::new(image, connectivity);
    let fitness = leadership.fitness(broker);
    let led = image.partitions().filter(|(_, partition)| partition.leader == broker);
    led.filter_map(|(key, partition)| {
        // A new round needs a majority that can write. Without one, the present leader at least
        // serves reads and deletes expired records.
        let can_write = |it: &&BrokerId| image.is_live(**it) && !connectivity.is_full(**it);
        let writer_count = partition.replicas.iter().filter(can_write).count();
        if fitness == Fitness::Full && 2 * writer_count <= partition.replicas.len() {
            return None;
        }
        let is_better = |it| fitness == Fitness::Fit || leadership.fitness(it) < fitness;
        let successor = leadership.choose_among(key, &partition.replicas, |it| {
            it != broker && is_better(it) && !(can_wait && leadership.lags(it, key))
        })?;
        leadership.assign_leader(key, partition, successor, 0)
    })
    .collect()
}

/// Moves leaders on an operator's request: to the preferred replicas, or, where the leader cannot
/// lead, to any that can. No election here ever loses records, whatever its type is called.
pub fn elect_leaders(
    image: &MetadataImage,
    request: &ElectLeaders,
    connectivity: &Connectivity,
) -> (Vec<MetadataRecord>, Vec<ElectionOutcome>) {
    let mut leadership = Leadership::new(image, connectivity);
    let mut records = Vec::new();
    let mut outcomes = Vec::new();
    let all = request.partitions.is_none();
    let asked = match &request.partitions {
        Some(partitions) => partitions.clone(),
        None => every_partition(image),
    };
    let mut seen = BTreeSet::new();
    for (topic, partition) in asked {
        if !seen.insert((topic.clone(), partition)) {
            continue;
        }
        let outcome = elect(image, &mut leadership, request, &topic, partition);
        let outcome = outcome.map(|record| records.push(record));
        // Whoever asks for all wants to hear of those that were moved, or should have been.
        let needless = |error: &AdminError| error.kind == Kind::ElectionNotNeeded;
        if !(all && outcome.as_ref().is_err_and(needless)) {
            outcomes.push(ElectionOutcome { topic, partition, outcome });
        }
    }
    (records, outcomes)
}

fn every_partition(image: &MetadataImage) -> Vec<(String, i32)> {
    let of_topic = |topic: &crate::metadata::TopicImage| {
        let name = topic.name.to_string();
        (0..topic.partitions.len())
            .filter_map(move |index| Some((name.clone(), i32::try_from(index).ok()?)))
    };
    image.topics().flat_map(|topic| of_topic(topic).collect::<Vec<_>>()).collect()
}

fn elect(
    image: &MetadataImage,
    leadership: &mut Leadership<'_>,
    request: &ElectLeaders,
    topic: &str,
    partition: i32,
) -> Result<MetadataRecord, AdminError> {
    let unknown = || AdminError::new(Kind::UnknownTopic, "The topic or partition does not exist.");
    let topic = image.topic(topic).ok_or_else(unknown)?;
    let index = u32::try_from(partition).map_err(|_| unknown())?;
    let known = topic.partition(index).ok_or_else(unknown)?;
    let leads = leadership.can_lead(known.leader, &known.replicas);
    let (chosen, missing) = if request.preferred {
        let first = image.preferred_leader(topic.id, known);
        // A lagging replica would serve nothing until it has copied the rest of the log.
        let is_in_sync = match &request.in_sync {
            Some(in_sync) => in_sync.contains(&(topic.id, index, first)),
            None => !leadership.is_slow(first),
        };
        let may_take_over = is_in_sync && leadership.fitness(first) == Fitness::Fit;
        let able =
            leadership.can_lead(first, &known.replicas) && (first == known.leader || may_take_over);
        let message = "The preferred leader was not available.";
        (able.then_some(first), (Kind::PreferredLeaderNotAvailable, message))
    } else {
        let other =
            || leadership.choose(topic.id.partition(index), &known.replicas, Some(known.leader));
        let message = "No replica that can reach a majority of the replicas was available.";
        let chosen = if leads { Some(known.leader) } else { other() };
        (chosen, (Kind::EligibleLeadersNotAvailable, message))
    };
    let chosen = chosen.ok_or_else(|| AdminError::new(missing.0, missing.1))?;
    if chosen == known.leader && leads {
        let message = "Leader election not needed for topic partition.";
        return Err(AdminError::new(Kind::ElectionNotNeeded, message));
    }
    let used_up =
        || AdminError::new(Kind::LimitExceeded, "The partition's leader epochs are exhausted.");
    leadership.assign_leader(topic.id.partition(index), known, chosen, 0).ok_or_else(used_up)
}
