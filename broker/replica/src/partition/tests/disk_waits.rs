//! Replicas never wait for the disk. In a [`Cluster`] the simulated disk panics if one does.

use super::*;
use crate::testing::cluster::Cluster;
use crate::testing::cluster::Producer;

/// A cluster whose third broker has missed all records, which have left the page cache.
fn with_cold_backlog() -> (Cluster, Producer) {
    let (mut cluster, mut producer) = (Cluster::led(), Producer::default());
    cluster.cut = vec![NodeId(3)];
    for index in 0..20 {
        producer.send(cluster.node(1), index.to_string());
        cluster.run(1);
    }
    producer.hear();
    cluster.cut.clear();
    for node in &mut cluster.nodes {
        node.crash();
        node.start();
        node.storage.drop_page_cache();
    }
    (cluster, producer)
}

#[test]
#[should_panic(expected = "a shard waits for the disk: a cold read")]
fn cold_read_in_a_turn_is_detected() {
    with_cold_backlog().0.node(1).with(|it, _| drop(it.view().log().read(0, 0, true, 1)));
}

#[test]
#[should_panic(expected = "a shard waits for the disk: a sync")]
fn sync_in_a_turn_is_detected() {
    with_cold_backlog().0.node(1).with(|it, _| drop(it.log.roll()));
}

#[test]
fn follower_and_candidate_catch_up_from_a_cold_log() {
    // If no memory mapping is available, records are never reported as cached.
    for (leader, is_ever_resident) in [(1, true), (3, true), (1, false), (3, false)] {
        let (mut cluster, producer) = with_cold_backlog();
        cluster.nodes.iter().for_each(|node| node.storage.set_resident(is_ever_resident));
        cluster.assign_leader(leader);
        cluster.run(5);
        assert_eq!(cluster.partition(3).decided_end(), 20);
        producer.check(cluster.node(3));
    }
}

#[test]
fn replica_that_stops_before_its_change_runs_closes_its_log_cleanly() {
    let (mut cluster, _) = with_cold_backlog();
    let node = cluster.node(1);
    node.with(|partition, effects| assert!(!partition.prepare_append(None, effects)));
    node.partition.take().expect("up").stop().expect("a clean close");
    let operations = node.storage.operation_count();
    node.effects.changes.pop().expect("the preparation").1.run();
    assert_eq!(node.storage.operation_count(), operations);
}
