//! Producers that wait while the leadership moves to another broker.

use super::cluster::Cluster;
use super::*;
use crate::kafka_config::TopicConfig;

/// The batch's offset, or its error. `None` while its producer waits.
fn outcome(answer: &mpsc::Receiver<Vec<AppendOutcome>>) -> Option<Result<u64, AppendError>> {
    Some(answer.try_recv().ok()?[0].map(|appended| appended.base_offset))
}

#[test]
fn replaced_leader_does_not_acknowledge_what_too_few_replicas_hold() {
    let mut cluster = Cluster::led();
    let config = TopicConfig { min_in_sync_replicas: 3, ..topic_config() };
    cluster.partition(1).configure(&Arc::new(config), &Config::default());
    cluster.run(2);
    cluster.cut = vec![NodeId(3)];
    let answer = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.quiesce();
    assert_eq!(cluster.partition(1).decided_end(), 1);
    cluster.assign_leader(2);
    cluster.quiesce();
    assert_eq!(outcome(&answer), Some(Err(AppendError::NotEnoughReplicasAfterAppend)));
}
