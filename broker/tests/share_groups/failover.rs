//! The state of a share partition follows its leadership.

use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest, MetadataRequest,
};

use super::{GROUP, NOT_LEADER_OR_FOLLOWER, TOPIC, produce};
use crate::support::cluster::start_three;
use crate::support::requests::until_ok;
use crate::support::share::{ACCEPT, REJECT, RELEASE, Worker, configure};
use crate::support::wire::{Connection, create_topic_on, fetch_request, topic_name};

/// Follows the leader hints from the broker at `address` until a leader other than `old` responds.
fn find_leader(mut address: String, old: &str) -> String {
    until_ok(|| {
        let mut worker = Worker::new(Connection::open(&address), "probe", TOPIC);
        let request = worker.fetch_request(&[]);
        let response = worker.connection.call(1, &request);
        let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let Some(partition) = partitions.find(|it| it.error_code == NOT_LEADER_OR_FOLLOWER) else {
            return i16::from(address == old);
        };
        let leader = response.node_endpoints.first().map(|leader| {
            assert_eq!(leader.node_id, partition.current_leader.leader_id);
            format!("{}:{}", leader.host, leader.port)
        });
        address = leader.filter(|leader| leader != old).unwrap_or(address.clone());
        partition.error_code
    });
    address
}

/// Waits until the broker at `address` leads as the only replica. It has led before that, but each
/// step of a reassignment starts a leader epoch, which fails the waiting fetches.
fn await_last_step(address: &str) {
    let mut connection = Connection::open(address);
    until_ok(|| {
        let topics = connection.call(12, &MetadataRequest::default().with_topics(None)).topics;
        let topic = topics.iter().find(|it| it.name == Some(topic_name(TOPIC)));
        let partition = &topic.expect("the topic").partitions[0];
        let mut fetch = fetch_request(TOPIC, 0, 0, 0);
        fetch.topics[0].partitions[0].current_leader_epoch = partition.leader_epoch;
        let error_code = connection.call(11, &fetch).responses[0].partitions[0].error_code;
        if partition.replica_nodes.len() == 1 { error_code } else { 1 }
    });
}

#[test]
fn locks_and_acknowledgements_survive_a_reassignment_and_a_killed_leader() {
    let args = ["--set=groups.offsets_partitions=1"];
    let (mut brokers, _directory) = start_three(&args, Duration::from_secs(60));
    let [one, two, three] = [1, 2, 3].map(|node| brokers.kafka(node).to_string());
    let connection = &mut Connection::open(&one);
    create_topic_on(connection, TOPIC, 1, &[], &[1]);
    configure(connection, GROUP, &[("share.record.lock.duration.ms", "43200000")]);
    produce(connection, 0, &["job"; 6]);
    let mut first = Worker::join(&one, GROUP, TOPIC);
    assert_eq!(first.take(500), [(0, 5, 1)]);
    assert_eq!(first.ack(&[(0, 0, ACCEPT), (2, 2, RELEASE), (3, 3, REJECT)]), 0);

    let mut reassign = |replicas: &[i32]| {
        let replicas = replicas.iter().map(|&id| id.into()).collect();
        let partitions = vec![ReassignablePartition::default().with_replicas(Some(replicas))];
        let topic =
            ReassignableTopic::default().with_name(topic_name(TOPIC)).with_partitions(partitions);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = connection.call(0, &request.with_timeout_ms(10_000));
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
    };
    reassign(&[2]);
    assert_eq!(find_leader(three.clone(), &one), two);
    await_last_step(&two);
    let mut second = Worker::join(&two, GROUP, TOPIC);
    assert_eq!(second.take(500), [(2, 2, 2)]);
    assert_eq!(second.ack(&[(2, 2, ACCEPT)]), 0);
    assert_eq!(first.ack(&[(5, 5, ACCEPT)]), 0, "the former leader forwards it");

    reassign(&[2, 3, 1]);
    until_ok(|| {
        let topic = connection.call(12, &MetadataRequest::default().with_topics(None)).topics;
        let moving =
            connection.call(0, &ListPartitionReassignmentsRequest::default().with_topics(None));
        let in_sync = topic.iter().flat_map(|it| &it.partitions).all(|it| it.isr_nodes.len() == 3);
        i16::from(!in_sync || !moving.topics.is_empty())
    });
    brokers.kill(2);
    let mut third = Worker::new(Connection::open(&find_leader(three, &two)), GROUP, TOPIC);
    until_ok(|| first.ack(&[(4, 4, RELEASE)]));
    assert_eq!(third.take(500), [(4, 4, 2)]);
}
