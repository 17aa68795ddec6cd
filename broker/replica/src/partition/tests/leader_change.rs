//! Producers that wait while the leadership moves to another broker.

use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::limits::{OUTCOME_TICKS, TAKE_OVER_TICKS};

use super::*;
use crate::testing::cluster::Cluster;

/// The batch's offset, or its error. `None` while its producer waits.
fn outcome(answer: &mpsc::Receiver<Vec<AppendOutcome>>) -> Option<Result<u64, AppendError>> {
    Some(answer.try_recv().ok()?[0].map(|appended| appended.base_offset))
}

#[test]
fn replaced_leader_does_not_acknowledge_what_too_few_replicas_hold() {
    let mut cluster = Cluster::led();
    let config = TopicConfig { min_in_sync_replicas: 3, ..topic_config() };
    cluster.partition(1).configure(shared(config), &Config::default());
    cluster.run(2);
    cluster.cut = vec![NodeId(3)];
    let answer = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.quiesce();
    assert_eq!(cluster.partition(1).decided_end(), 1);
    cluster.assign_leader(2);
    cluster.quiesce();
    assert_eq!(outcome(&answer), Some(Err(AppendError::NotEnoughReplicasAfterAppend)));
}

/// No tick passes here, so the new leader has to send its decision without one.
#[test]
fn replaced_leader_acknowledges_the_batches_that_the_next_one_decides() {
    let mut cluster = Cluster::led();
    let answer = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.assign_leader(2);
    cluster.deliver_all();
    while cluster.partition(1).role() != Role::Follower {
        cluster.node(2).sync();
        cluster.node(2).write_journal();
        cluster.deliver_all();
    }
    assert_eq!(outcome(&answer), None);
    cluster.quiesce();
    assert_eq!(outcome(&answer), Some(Ok(0)));
    assert!(cluster.partition(1).status().is_superseded());
}

#[test]
fn replaced_leader_does_not_acknowledge_another_batch_at_the_same_offset() {
    let mut cluster = Cluster::led();
    cluster.cut = vec![NodeId(1)];
    let answer = cluster.node(1).append(plain(&["overruled"]), Acks::All);
    cluster.assign_leader(2);
    cluster.quiesce();
    let other = cluster.node(2).append(plain(&["chosen"]), Acks::All);
    cluster.quiesce();
    assert_eq!(outcome(&other), Some(Ok(0)));
    cluster.cut.clear();
    cluster.run(5);
    assert_eq!(cluster.partition(1).decided_end(), 1);
    assert_eq!(outcome(&answer), Some(Err(AppendError::Unknown)));
}

#[test]
fn replaced_leader_reports_an_unknown_outcome_if_its_successor_is_unreachable() {
    let mut cluster = Cluster::led();
    let answer = cluster.node(1).append(plain(&["a"]), Acks::All);
    cluster.assign_leader(2);
    cluster.node(2).write_journal();
    cluster.deliver_all();
    assert_eq!(cluster.partition(1).role(), Role::Follower);
    cluster.cut = vec![NodeId(1)];
    cluster.run(OUTCOME_TICKS - 1);
    assert_eq!(outcome(&answer), None);
    assert_eq!(Arc::strong_count(&cluster.node(1).budget), 1, "its memory is free meanwhile");
    cluster.run(1);
    assert_eq!(outcome(&answer), Some(Err(AppendError::Unknown)));
}

#[test]
fn new_leader_awaits_a_slow_follower_for_a_limited_time() {
    for returns in [false, true] {
        let mut cluster = Cluster::led();
        cluster.cut = vec![NodeId(1)];
        cluster.assign_leader(2);
        cluster.run(3);
        let awaited = [1, 3].map(|id| cluster.partition(2).awaits_adoption(NodeId(id)));
        assert_eq!(awaited, [true, false]);
        cluster.cut.retain(|_| !returns);
        cluster.run(if returns { 3 } else { TAKE_OVER_TICKS });
        assert!(!cluster.partition(2).awaits_adoption(NodeId(1)));
    }
}

#[test]
fn leader_that_knows_of_its_successor_acknowledges_only_decided_batches() {
    for (cut, expected) in [(vec![], Ok(0)), (vec![NodeId(1)], Err(AppendError::Unknown))] {
        let mut cluster = Cluster::led();
        let config = TopicConfig { leader_acks: true, ..topic_config() };
        cluster.partition(1).configure(shared(config), &Config::default());
        cluster.cut = cut;
        cluster.assign_leader(2);
        let answer = cluster.node(1).append(plain(&["a"]), Acks::One);
        cluster.node(1).sync();
        assert_eq!(outcome(&answer), None);
        cluster.quiesce();
        cluster.cut.clear();
        cluster.run(5);
        assert_eq!(outcome(&answer), Some(expected));
    }
}
