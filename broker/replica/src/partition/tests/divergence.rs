//! The journaled decided end, and a leader that reuses its round.

use synod_cluster::metadata::{DEFAULTS_LEVEL, MetadataImage, MetadataRecord};

use super::*;
use crate::testing::cluster::Cluster;

fn image(version: u16) -> MetadataImage {
    let mut image = MetadataImage::default();
    let formed = MetadataRecord::ClusterFormed { cluster_id: "c".into(), version };
    image.apply(0, &formed).expect("the first record");
    image
}

/// A cluster that has decided one record, and the `Accept` that brought it to broker 2.
fn with_record(value: &str) -> (Cluster, Outgoing) {
    let mut cluster = Cluster::led();
    cluster.node(1).append(plain(&[value]), Acks::All);
    cluster.collect();
    let is_accept = |it: &&Outgoing| it.to == NodeId(2) && !it.message.payload.is_empty();
    let accept = cluster.in_flight.iter().map(|it| &it.1).find(is_accept).expect("sent").clone();
    cluster.run(5);
    assert_eq!(cluster.partition(2).decided_end(), 1);
    (cluster, accept)
}

#[test]
fn decided_end_is_journaled_once_and_only_from_cluster_version_10() {
    let (mut cluster, _) = with_record("a");
    let follower = cluster.partition(2);
    assert_eq!(follower.poll_decided_record(&image(DEFAULTS_LEVEL - 1)), None);
    let record = follower.poll_decided_record(&image(DEFAULTS_LEVEL));
    assert_eq!(record, Some(JournalRecord::Decided { key: KEY, end: 1 }));
    assert_eq!(follower.poll_decided_record(&image(DEFAULTS_LEVEL)), None);
    let node = cluster.node(2);
    node.effects.journal.extend(record);
    node.write_journal();
    node.crash();
    node.start();
    assert_eq!(cluster.partition(2).replica().protected_end(), 1);
}

#[test]
fn follower_stops_if_its_leader_resends_another_batch_but_not_for_a_duplicate() {
    let (mut cluster, duplicate) = with_record("a");
    let (_, other) = with_record("b");
    let bytes = cluster.node(2).bytes(1);
    cluster.deliver(NodeId(1), duplicate);
    assert_eq!(cluster.partition(2).fault(), None);
    cluster.deliver(NodeId(1), other);
    assert_eq!(cluster.partition(2).fault(), Some(ReplicaFault::Diverged));
    assert_eq!(cluster.node(2).bytes(1), bytes);
}
