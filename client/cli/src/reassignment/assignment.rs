//! The replicas of partitions that may be in a reassignment.
//!
//! During a reassignment, Metadata lists the old and the new replicas together, so their number is
//! not the replication factor. Only a second request distinguishes them, and the controller may
//! start or finish a reassignment between the two.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_client::Error;
use synod_client::admin::{Admin, Reassignment};
use synod_client::cluster::{Partition, Topic};
use synod_wire::ErrorCode;

use crate::inspection::deadline::Deadline;
use crate::terminal::output::Failure;

/// The replicas of one partition at one moment.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// The partition with the replicas that it will have after its reassignment, if it has one.
    pub(crate) target: Partition,
    /// Its replicas before that reassignment.
    pub(crate) origin: Vec<i32>,
}

impl Assignment {
    pub(crate) fn replication_factor(&self) -> usize {
        self.target.replicas.len()
    }

    /// `listed` was read between `before` and `after`. Returns `None` if the metadata may include a
    /// reassignment that the list has missed.
    fn of(
        before: Option<&Partition>,
        listed: Option<&Reassignment>,
        after: &Partition,
    ) -> Option<Self> {
        let mut target = after.clone();
        if let Some(listed) = listed {
            target.replicas = without(&listed.replicas, &listed.removing);
            return Some(Self { target, origin: without(&listed.replicas, &listed.adding) });
        }
        let before = before?;
        let is_stable =
            before.replicas == after.replicas && before.leader_epoch == after.leader_epoch;
        is_stable.then(|| Self { target, origin: after.replicas.clone() })
    }
}

/// The current assignments of a topic's partitions, in their order.
pub(crate) async fn read(admin: &Admin, topic: &Arc<Topic>) -> Result<Vec<Assignment>, Failure> {
    let deadline = Deadline::new(admin.cluster().config().operation_timeout);
    let mut before = Arc::clone(topic);
    let mut assignments = BTreeMap::new();
    loop {
        let listed = reassignments(admin, &topic.name).await?;
        let after = admin.topic(&topic.name).await?;
        for partition in &after.partitions {
            let index = partition.index;
            let found = Assignment::of(before.partition(index), listed.get(&index), partition);
            assignments.extend(found.map(|assignment| (index, assignment)));
        }
        if assignments.len() >= after.partitions.len() {
            return Ok(assignments.into_values().collect());
        }
        if deadline.is_over() {
            return Err(Failure::failed(format!(
                "the replicas or leaders of topic {} keep changing: see synod cluster health",
                topic.name
            )));
        }
        before = after;
    }
}

/// A topic as it will be after the reassignments that are in progress.
pub(crate) async fn settled(admin: &Admin, topic: &Arc<Topic>) -> Result<Topic, Failure> {
    let assignments = read(admin, topic).await?;
    let partitions = assignments.into_iter().map(|assignment| assignment.target).collect();
    Ok(Topic { partitions, ..Topic::clone(topic) })
}

/// A topic's reassignments by partition index.
async fn reassignments(admin: &Admin, topic: &str) -> Result<BTreeMap<i32, Reassignment>, Error> {
    // Managing one's own topics must not need a permission on the cluster.
    const UNAVAILABLE: [ErrorCode; 2] =
        [ErrorCode::CLUSTER_AUTHORIZATION_FAILED, ErrorCode::UNSUPPORTED_VERSION];
    let mut all = match admin.cluster().retry(|| admin.reassignments()).await {
        Err(error) if error.code().is_some_and(|code| UNAVAILABLE.contains(&code)) => Vec::new(),
        result => result?,
    };
    all.retain(|listed| *listed.partition.topic == *topic);
    Ok(all.into_iter().map(|listed| (listed.partition.partition, listed)).collect())
}

fn without(all: &[i32], others: &[i32]) -> Vec<i32> {
    all.iter().filter(|id| !others.contains(id)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(replicas: &[i32], leader_epoch: i32) -> Partition {
        Partition {
            index: 0,
            leader: Some(1),
            leader_epoch,
            replicas: replicas.into(),
            in_sync: vec![1],
            offline: Vec::new(),
            error: ErrorCode::NONE,
        }
    }

    #[test]
    fn unlisted_partition_counts_only_if_it_was_the_same_before_and_after_the_list() {
        let after = partition(&[2, 1], 5);
        assert_eq!(Assignment::of(None, None, &after), None);
        assert_eq!(Assignment::of(Some(&partition(&[1], 5)), None, &after), None);
        assert_eq!(Assignment::of(Some(&partition(&[2, 1], 2)), None, &after), None);
        let stable = Assignment::of(Some(&after), None, &after).unwrap();
        assert_eq!(stable.replication_factor(), 2);
    }
}
