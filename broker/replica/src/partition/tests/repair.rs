//! Corrupt batches on several replicas at once.

use std::path::PathBuf;

use synod_cluster::limits::PROBE_TICKS;

use super::*;
use crate::testing::cluster::{Cluster, Node, Producer};

fn segment() -> PathBuf {
    Path::new("/data/partitions").join(KEY.to_string()).join(format!("{:020}.log", 0))
}

/// A cluster whose replicas all hold five batches, the last two from a second round.
fn written() -> (Cluster, Producer) {
    let (mut cluster, mut producer) = (Cluster::led(), Producer::default());
    for index in 0..5 {
        if index == 3 {
            cluster.assign_leader(1);
            cluster.run(3);
        }
        producer.send(cluster.node(1), format!("value-{index}"));
        cluster.run(3);
    }
    producer.hear();
    assert_eq!(producer.acked.len(), 5);
    (cluster, producer)
}

/// Flips a bit in the first or the last byte of a batch.
fn corrupt(node: &Node, index: u64, in_header: bool) {
    let size = plain(&["value-0"]).size() as u64;
    let position = index * size + if in_header { 0 } else { size - 1 };
    node.storage.flip_bit(&segment(), position, 0).expect("flipped");
}

/// Assigns another leader whenever the present one resigns, as the controller does.
fn run_led(cluster: &mut Cluster, mut leader: u32) {
    cluster.assign_leader(leader);
    for _ in 0..2 * PROBE_TICKS {
        cluster.run(1);
        let (round, resignations) = (cluster.round, &cluster.node(leader).effects.resignations);
        let has_resigned = resignations.iter().any(|it| it.round == round);
        let partition = cluster.partition(leader);
        if has_resigned || partition.role() == Role::Follower {
            leader = 1 + leader % 3;
            cluster.assign_leader(leader);
        }
    }
}

fn assert_repaired(cluster: &mut Cluster, producer: &Producer) {
    let all = [1, 2, 3].map(|id| cluster.partition(id).status());
    assert!((1..=3).any(|id| cluster.partition(id).is_ready()), "{all:?}");
    assert!((1..=3).all(|id| cluster.partition(id).fault().is_none()), "{all:?}");
    cluster.nodes.iter().for_each(|node| producer.check(node));
}

#[test]
fn replicas_that_start_with_different_corrupt_batches_repair_each_other() {
    for indexes in [[1, 2, 3], [4, 0, 2], [2, 2, 3]] {
        for (leader, in_header) in [(1, false), (2, true), (3, false), (3, true)] {
            println!("batches {indexes:?}, leader {leader}, in the header: {in_header}");
            let (mut cluster, producer) = written();
            for (node, index) in cluster.nodes.iter_mut().zip(indexes) {
                node.crash();
                corrupt(node, index, in_header);
                node.start();
            }
            run_led(&mut cluster, leader);
            assert_repaired(&mut cluster, &producer);
        }
    }
}

/// Copying everything after the first corrupt batch again would overwrite the last intact copies of
/// the later ones.
#[test]
fn corruption_found_during_a_repair_loses_no_records() {
    for leader in 1..=3 {
        let (mut cluster, producer) = written();
        cluster.nodes.iter().zip(1..).for_each(|(node, index)| corrupt(node, index, false));
        cluster.partition(1).handle_unreadable(1..5);
        run_led(&mut cluster, leader);
        for id in 1..=3 {
            cluster.node(id).with(|partition, effects| assert!(partition.scrub_next(effects)));
            run_led(&mut cluster, 1 + id % 3);
        }
        assert_repaired(&mut cluster, &producer);
    }
}

#[test]
fn a_lagging_candidate_leads_once_the_others_have_repaired_each_other() {
    let (mut cluster, mut producer) = (Cluster::led(), Producer::default());
    cluster.cut = vec![NodeId(3)];
    for index in 0..3 {
        producer.send(cluster.node(1), format!("value-{index}"));
        cluster.run(3);
    }
    producer.hear();
    for id in [1, 2] {
        cluster.node(id).crash();
        corrupt(cluster.node(id), u64::from(id), false);
        cluster.node(id).start();
    }
    cluster.cut.clear();
    cluster.assign_leader(3);
    cluster.quiesce();
    cluster.run(20);
    assert!(cluster.partition(3).is_ready());
    assert_repaired(&mut cluster, &producer);
}

#[test]
fn batch_corrupt_on_all_replicas_leaves_the_partition_unavailable_and_untruncated() {
    let (mut cluster, _) = written();
    for node in &mut cluster.nodes {
        node.crash();
        corrupt(node, 2, false);
        node.start();
    }
    run_led(&mut cluster, 1);
    for id in 1..=3 {
        let partition = cluster.partition(id);
        assert_eq!((partition.is_ready(), partition.log().end()), (false, 5));
    }
}

#[test]
fn overruled_tail_is_not_repaired_under_a_later_ballot_at_any_crash_point() {
    for crash_at in 0..8 {
        let (mut cluster, _) = written();
        cluster.cut = vec![NodeId(1)];
        let _lost = cluster.node(1).append(plain(&["value-5"]), Acks::All);
        cluster.run(2);
        let copy = cluster.partition(1).log().view().read(5, 0, true, 6).expect("read").batches;
        let (copy, _) = Batch::parse(copy[0].clone()).expect("a batch");
        cluster.node(1).crash();
        corrupt(cluster.node(1), 5, false);
        cluster.node(1).start();
        cluster.cut.clear();
        cluster.assign_leader(2);
        for _ in 0..crash_at {
            cluster.deliver_all();
            cluster.nodes.iter_mut().for_each(Node::write_journal);
            cluster.nodes.iter_mut().for_each(Node::change);
        }
        cluster.node(1).crash();
        cluster.node(1).start();
        let partition = cluster.partition(1);
        if partition.replica().accepted_ballot().node == NodeId(2) {
            assert!(!partition.log.repair(&[copy], 6).expect("log"), "crash at {crash_at}");
        } else {
            assert!(crash_at < 7, "the replica eventually accepts the new ballot");
        }
    }
}
