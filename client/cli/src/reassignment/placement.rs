//! Chooses the replicas of a partition whose replication factor changes.

use std::collections::{BTreeMap, BTreeSet};

use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::Partition;
use synod_wire::ErrorCode;

use super::assignment::Assignment;
use super::reassign::metadata_of_each_broker;

/// A broker that can take replicas.
#[derive(Debug)]
struct Candidate {
    rack: Option<Box<str>>,
    replica_count: usize,
}

/// The reachable brokers that are neither drained nor in maintenance, by id.
#[derive(Debug)]
pub(crate) struct Placement(BTreeMap<i32, Candidate>);

impl Placement {
    pub(crate) async fn of_cluster(admin: &Admin) -> Result<Self, Error> {
        let topics = admin.topics().await?;
        let metadata = admin.cluster().metadata();
        // A broker that has just failed is still in the metadata, and in the ISR.
        let responsive = metadata_of_each_broker(admin, BTreeSet::new()).await;
        let candidates =
            metadata.brokers().filter(|it| responsive.contains_key(&it.id)).map(|it| {
                (it.id, Candidate { rack: it.rack.as_deref().map(Box::from), replica_count: 0 })
            });
        let mut candidates: BTreeMap<_, _> = candidates.collect();
        let statuses = match admin.registered_brokers().await {
            // Apache Kafka has no drained brokers.
            Err(error) if error.code() == Some(ErrorCode::UNSUPPORTED_VERSION) => Vec::new(),
            statuses => statuses?,
        };
        for status in statuses.iter().filter(|it| it.drained || it.maintenance || it.lost) {
            candidates.remove(&status.id);
        }
        for id in topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas) {
            candidates.entry(*id).and_modify(|it| it.replica_count += 1);
        }
        Ok(Self(candidates))
    }

    pub(crate) fn broker_count(&self) -> usize {
        self.0.len()
    }

    /// As [`Placement::resize`], for a partition that may be in a reassignment. A replica that was
    /// about to leave may stay, because it already has the data.
    pub(crate) fn retarget(&mut self, assignment: &Assignment, count: usize) -> Option<Vec<i32>> {
        let mut partition = assignment.target.clone();
        if partition.replicas.len() == count {
            return Some(partition.replicas);
        }
        for id in &assignment.origin {
            if self.0.contains_key(id) && !partition.replicas.contains(id) {
                partition.replicas.push(*id);
            }
        }
        self.resize(&partition, count)
    }

    /// `count` replicas for the partition, which copy as little as possible and span as many racks
    /// as possible. `None` if there are too few brokers.
    fn resize(&mut self, partition: &Partition, count: usize) -> Option<Vec<i32>> {
        let current = &partition.replicas;
        let (mut chosen, pool): (Vec<i32>, Vec<i32>) = match count < current.len() {
            true => (Vec::new(), current.clone()),
            false => (current.clone(), self.0.keys().copied().collect()),
        };
        while chosen.len() < count {
            let rest = pool.iter().filter(|id| !chosen.contains(id));
            chosen.push(*rest.min_by_key(|id| self.rank(partition, &chosen, **id))?);
        }
        // The replicas that stay keep their order, and so their preferred leader.
        chosen.sort_by_key(|id| current.iter().position(|it| it == id).unwrap_or(usize::MAX));
        for (id, it) in &mut self.0 {
            let (gains, had) = (chosen.contains(id).into(), current.contains(id).into());
            it.replica_count = it.replica_count.saturating_add(gains).saturating_sub(had);
        }
        Some(chosen)
    }

    /// Orders brokers as the next replica beside `chosen`; the least is the best.
    fn rank(&self, partition: &Partition, chosen: &[i32], id: i32) -> impl Ord + use<> {
        let rack = |id: &i32| self.0.get(id)?.rack.as_deref();
        let in_same_rack = chosen.iter().filter(|it| rack(it).is_some() && rack(it) == rack(&id));
        (
            !self.0.contains_key(&id),
            !partition.in_sync.contains(&id),
            in_same_rack.count(),
            partition.replicas.first() != Some(&id),
            self.0.get(&id).map(|it| it.replica_count),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brokers 1, 2, … with one letter each as their rack; `-` is none.
    fn brokers(racks: &str) -> Placement {
        let candidate = |rack: char| Candidate {
            rack: (rack != '-').then(|| rack.to_string().into()),
            replica_count: 10,
        };
        Placement((1..).zip(racks.chars().map(candidate)).collect())
    }

    fn partition(replicas: &[i32], in_sync: &[i32]) -> Partition {
        Partition {
            index: 0,
            leader: in_sync.first().copied(),
            leader_epoch: 0,
            replicas: replicas.into(),
            in_sync: in_sync.into(),
            offline: Vec::new(),
            error: ErrorCode::NONE,
        }
    }

    #[test]
    fn replica_that_was_leaving_stays_unless_its_broker_is_drained() {
        let moving = Assignment { target: partition(&[2], &[3]), origin: vec![3] };
        assert_eq!(brokers("---").retarget(&moving, 1), Some(vec![2]));
        assert_eq!(brokers("---").retarget(&moving, 2), Some(vec![2, 3]));
        assert_eq!(brokers("--").retarget(&moving, 2), Some(vec![2, 1]));
    }

    #[test]
    fn added_replicas_go_to_other_racks_and_then_to_the_emptiest_brokers() {
        let (mut placement, single) = (brokers("aabbc"), partition(&[2], &[2]));
        assert_eq!(placement.resize(&single, 3), Some(vec![2, 3, 5]));
        assert_eq!(placement.resize(&single, 3), Some(vec![2, 4, 5]));
        assert_eq!(placement.resize(&single, 6), None);
        let mut placement = brokers("---");
        assert_eq!(placement.resize(&single, 2), Some(vec![2, 1]));
        assert_eq!(placement.resize(&single, 2), Some(vec![2, 3]));
    }

    #[test]
    fn kept_replicas_are_in_sync_span_racks_and_include_the_preferred_leader() {
        let keep = |racks, in_sync: &[i32], count| {
            brokers(racks).resize(&partition(&[3, 2, 1], in_sync), count).unwrap()
        };
        assert_eq!(keep("---", &[1, 2, 3], 1), [3]);
        assert_eq!(keep("abb", &[1, 2, 3], 2), [3, 1]);
        assert_eq!(keep("aab", &[1, 2], 2), [2, 1]);
        // Broker 3 is drained.
        assert_eq!(keep("--", &[1, 2, 3], 2), [2, 1]);
    }
}
