//! Why reassignments are stuck, where only the brokers involved know it: full disks and corruption.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use synod_client::admin::{Admin, Outlook, PlannedMove, ReplicaFault, ReplicaStatus};
use synod_client::cluster::TopicPartition;
use tokio::time::timeout;

/// A broker that takes longer to respond counts as healthy.
const RESPONSE_TIME: Duration = Duration::from_secs(2);

/// With fewer free bytes, a broker does not reopen a replica that ran out of disk space.
const LEAST_FREE_SIZE: u64 = 4 << 20;

/// What one broker reports.
#[derive(Debug, Default)]
struct Report {
    is_full: bool,
    replicas: BTreeMap<TopicPartition, ReplicaStatus>,
}

/// Adds the brokers' reasons to those that the controller knows.
pub(crate) async fn explain(admin: &Admin, outlook: &mut Outlook) {
    let is_unexplained = |it: &PlannedMove| it.running && it.stuck.is_none();
    let moves = outlook.moves.iter().filter(|it| is_unexplained(it));
    let brokers: BTreeSet<i32> =
        moves.flat_map(|it| it.from.iter().chain(&it.to)).copied().collect();
    let requests = brokers
        .into_iter()
        .map(async |id| (id, timeout(RESPONSE_TIME, report(admin, id)).await.unwrap_or_default()));
    let reports = join_all(requests).await.into_iter().collect();
    for it in outlook.moves.iter_mut().filter(|it| is_unexplained(it)) {
        it.stuck = reason(it, &reports);
        outlook.stuck_count += usize::from(it.stuck.is_some());
    }
}

async fn report(admin: &Admin, broker: i32) -> Report {
    let dirs = admin.log_dirs(broker).await.unwrap_or_default();
    Report {
        is_full: dirs.iter().filter_map(|dir| dir.usable_size).any(|size| size < LEAST_FREE_SIZE),
        replicas: admin.replicas(broker).await.unwrap_or_default().into_iter().collect(),
    }
}

fn reason(it: &PlannedMove, reports: &BTreeMap<i32, Report>) -> Option<String> {
    let partition = TopicPartition::new(&*it.topic, it.partition);
    let replica = |id: &i32| reports.get(id)?.replicas.get(&partition);
    let has = |id: &i32, fault| replica(id).is_some_and(|it| it.trouble == Some(fault));
    if let [only] = it.from[..]
        && let Some(offsets) = replica(&only).and_then(|it| it.unreadable.first())
    {
        return Some(format!(
            "the only replica is corrupt at offset {}; to discard the corrupt batches, stop \
             broker {only} and run synod log repair",
            offsets.start
        ));
    }
    let is_majority = |ids: &[&i32]| !ids.is_empty() && 2 * ids.len() >= it.from.len();
    let corrupt: Vec<_> = it.from.iter().filter(|id| has(id, ReplicaFault::Damaged)).collect();
    if is_majority(&corrupt) {
        return Some(
            "its replicas are corrupt and waiting for repair; see synod cluster health".into(),
        );
    }
    let lacks_space =
        |id: &&i32| has(id, ReplicaFault::Shortage) || reports.get(id).is_some_and(|it| it.is_full);
    let full: Vec<_> = it.from.iter().filter(lacks_space).collect();
    let needed = it.adding.iter().find(lacks_space).or_else(|| is_majority(&full).then(|| full[0]));
    needed.map(|id| format!("broker {id} is out of disk space or file descriptors"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faulty(fault: &str, unreadable: &str) -> Report {
        let text = format!(
            r#"{{"role":"follower","promised":{{"round":1,"node":1}},"log_start":0,"decided_end":0,
            "accepted":{{"round":1,"node":1}},"durable_end":9,"log_end":9,
            "trouble":"{fault}","unreadable":[{unreadable}]}}"#
        );
        let replica = serde_json::from_str(&text).expect("a replica");
        Report { is_full: false, replicas: [(TopicPartition::new("t", 0), replica)].into() }
    }

    fn reason_of(from: &[i32], reports: impl Into<BTreeMap<i32, Report>>) -> Option<String> {
        let (topic, from, adding) = ("t".into(), from.into(), vec![4]);
        reason(&PlannedMove { topic, from, adding, ..PlannedMove::default() }, &reports.into())
    }

    #[test]
    fn a_full_disk_is_the_reason_only_where_the_reassignment_needs_that_broker() {
        let full = || Report { is_full: true, ..Report::default() };
        let expected = |id| Some(format!("broker {id} is out of disk space or file descriptors"));
        assert_eq!(reason_of(&[1, 2, 3], [(4, full())]), expected(4));
        assert_eq!(reason_of(&[1, 2, 3], [(4, faulty("shortage", ""))]), expected(4));
        assert_eq!(reason_of(&[1, 2, 3], [(2, full())]), None);
        assert_eq!(reason_of(&[1, 2, 3], [(2, full()), (3, full())]), expected(2));
        assert_eq!(reason_of(&[1], [(1, full())]), expected(1));
    }

    #[test]
    fn corruption_is_the_reason_unless_a_majority_is_intact() {
        let corrupt = || faulty("damaged", r#"{"start":5,"end":7}"#);
        let only = reason_of(&[1], [(1, corrupt())]).expect("stuck");
        assert!(only.contains("at offset 5") && only.contains("synod log repair"), "{only}");
        assert_eq!(reason_of(&[1, 2, 3], [(1, corrupt())]), None);
        let most = reason_of(&[1, 2, 3], [(1, corrupt()), (3, corrupt())]).expect("stuck");
        assert!(most.contains("waiting for repair"), "{most}");
    }
}
