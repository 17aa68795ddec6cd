//! Moves leaderships off a broker whose disk or links are much slower than its followers'.
//!
//! Only leaders can measure that, so they report it. The controller acts if the reports go on, and
//! if a majority of the replicas is well without that broker. So when all are equally busy, or one
//! move has not helped, no leader changes.

use super::leadership::{Fitness, Leadership};
use super::pacing::Pacing;
use super::request::{LedPartition, SlowLeader};
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::{BrokerId, MetadataImage, MetadataRecord, PartitionImage};

/// Notes a report, and keeps only those of its partitions that should get another leader now.
pub fn select(
    image: &MetadataImage,
    report: &mut SlowLeader,
    connectivity: &Connectivity,
    pacing: &mut Pacing,
) {
    let broker = report.broker;
    let has_lasted = pacing.note_slow(broker);
    let leadership = Leadership::new(image, connectivity);
    let is_well = |other: BrokerId, replicas: &[BrokerId]| {
        let known = image.broker(other);
        other != broker
            && leadership.can_lead(other, replicas)
            && leadership.fitness(other) == Fitness::Fit
            && connectivity.is_steady(other, replicas)
            && !connectivity.had_disk_fault(other)
            && !pacing.is_slow(other)
            && known.is_some_and(|known| !pacing.is_on_probation(other, known.incarnation))
    };
    let has_well_majority = |PartitionImage { replicas, .. }: &PartitionImage| {
        2 * replicas.iter().filter(|other| is_well(**other, replicas)).count() > replicas.len()
    };
    report.partitions.retain(|led| {
        has_lasted
            && pacing.may_assign(led.topic.partition(led.partition))
            && still_led(image, broker, led).is_some_and(has_well_majority)
    });
}

/// Assigns other leaders to the [selected](select) partitions.
pub(super) fn relieve(
    image: &MetadataImage,
    report: &SlowLeader,
    connectivity: &Connectivity,
) -> Vec<MetadataRecord> {
    let mut leadership = Leadership::new(image, connectivity);
    let partitions = std::collections::BTreeSet::from_iter(&report.partitions);
    let assignments = partitions.into_iter().filter_map(|led| {
        let known = still_led(image, report.broker, led)?;
        let key = led.topic.partition(led.partition);
        let successor = leadership.choose(key, &known.replicas, Some(report.broker))?;
        leadership.assign_leader(key, known, successor, 0)
    });
    assignments.collect()
}

fn still_led<'a>(
    image: &'a MetadataImage,
    broker: BrokerId,
    led: &LedPartition,
) -> Option<&'a PartitionImage> {
    let known = image.partition(led.topic, led.partition)?;
    (known.leader == broker && known.round == led.round && known.change.is_none()).then_some(known)
}
