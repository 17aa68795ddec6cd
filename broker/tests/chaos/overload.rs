//! More load than the disks, the links or the threads can take, and a wrong MTU.

use std::thread;
use std::time::Duration;

use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use synod_client::cluster::Topic;

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::faults::Fault;
use super::scrape::{has_said, metric, until};
use crate::support::batch::Batch;
use crate::support::wire::{Connection, produce_request};

const BULK_COUNT: usize = 40;
const BULK_SIZE: usize = 500_000;

fn connect(cluster: &TestCluster, node: u32) -> Connection {
    Connection::open(&cluster.kafka(node).to_string())
}

fn send(connection: &mut Connection, topic: &str, acks: i16, size: usize) {
    let request = produce_request(topic, 0, acks, Batch::of(&[vec![7; size]]).encode());
    connection.send(9, &request.with_timeout_ms(WAIT_TIMEOUT.as_millis() as i32)).expect("sent");
}

/// The offset of the next response, or its error code.
fn outcome(connection: &mut Connection) -> Result<usize, i16> {
    let (_, response) = connection.receive::<ProduceRequest>(9).expect("a response");
    let partition = &response.responses[0].partition_responses[0];
    if partition.error_code == 0 {
        Ok(partition.base_offset as usize)
    } else {
        Err(partition.error_code)
    }
}

fn assert_no_failover(cluster: &TestCluster) {
    for node in cluster.nodes() {
        for words in ["assigned new partition leaders", "lost contact", "the disk is stalled"] {
            assert!(!has_said(cluster, node, &[words]), "broker {node}: {words}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn bulk_producer_waits_while_a_quiet_one_goes_on_and_no_leader_changes() {
    for (fault, acks) in
        [(Fault::NarrowLinks, 1), (Fault::SlowDisk(Duration::from_millis(300)), -1)]
    {
        let cluster = TestCluster::start_faulty(3, &["--shards=1"]).await;
        cluster.create_on("bulk", &[1, 2, 3]).await;
        cluster.create_on("quiet", &[1, 2, 3]).await;
        cluster.nodes().for_each(|node| cluster.inject(node, fault));
        let mut bulk = connect(&cluster, 1);
        let mut quiet = connect(&cluster, 1);
        let delayed_count = || metric(&cluster, 1, "synod_produce_delayed_total", "");
        send(&mut quiet, "quiet", -1, 10);
        assert_eq!((outcome(&mut quiet), delayed_count()), (Ok(0), 0), "{fault:?}");

        let load = thread::spawn(move || {
            (0..BULK_COUNT).for_each(|_| send(&mut bulk, "bulk", acks, BULK_SIZE));
            Vec::from_iter((0..BULK_COUNT).map(|_| outcome(&mut bulk)))
        });
        until("a delayed request", || delayed_count() > 0).await;
        send(&mut quiet, "quiet", -1, 10);
        assert_eq!(outcome(&mut quiet), Ok(1), "{fault:?}");
        assert!(!load.is_finished(), "{fault:?}: the quiet producer waited for the whole load");
        assert_eq!(load.join().unwrap(), Vec::from_iter((0..BULK_COUNT).map(Ok)), "{fault:?}");
        assert_no_failover(&cluster);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn flood_of_metadata_requests_changes_no_leader() {
    const DEPTH: usize = 20;
    let cluster = TestCluster::start_with(3, &["--shards=1"]).await;
    cluster.create(&[("t", 500)], 3).await;
    cluster.run("cluster health --wait=60");
    let mut clients = Vec::from_iter((0..500).map(|_| connect(&cluster, 1)));
    let request = MetadataRequest::default().with_topics(None);
    for client in &mut clients {
        (0..DEPTH).for_each(|_| _ = client.send(9, &request).expect("sent"));
    }
    for client in &mut clients {
        (0..DEPTH).for_each(|_| _ = client.receive_frame().expect("a response"));
    }
    assert_no_failover(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn leader_whose_large_packets_are_dropped_is_replaced() {
    let cluster = TestCluster::start_faulty(3, &[]).await;
    cluster.create_on("t", &[2, 1, 3]).await;
    let admin = cluster.admin().await;
    cluster.inject(2, Fault::WrongMtu);
    let mut stuck = connect(&cluster, 2);
    send(&mut stuck, "t", -1, 10_000);
    let has_moved = |topic: &Topic| topic.partitions[0].leader.is_some_and(|leader| leader != 2);
    let took = cluster.wait_for(admin.cluster(), "t", "another leader", has_moved).await;
    assert!(took < Duration::from_secs(10), "{took:?}");
    let takes_record = |node| {
        let mut connection = connect(&cluster, node);
        send(&mut connection, "t", -1, 10_000);
        outcome(&mut connection) == Ok(0)
    };
    until("an acknowledgement", || [1, 3].into_iter().any(takes_record)).await;
    cluster.repair(2);
    cluster.wait_whole(admin.cluster(), "t").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn large_metadata_response_repeats_in_each_version_until_a_topic_changes() {
    let cluster = TestCluster::start(1).await;
    cluster.create(&[("t", 1001)], 1).await;
    let mut client = connect(&cluster, 1);
    let request = MetadataRequest::default().with_topics(None);
    for version in [1, 9, 12] {
        let first = client.call(version, &request);
        assert_eq!(first.topics[0].partitions.len(), 1001);
        assert_eq!(client.call(version, &request), first);
    }
    cluster.run("topic add-partitions t --to 1002");
    assert_eq!(client.call(12, &request).topics[0].partitions.len(), 1002);
}
