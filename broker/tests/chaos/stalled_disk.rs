//! A disk that stops responding: on one broker of three, on all of them, and on a single broker.

use kafka_protocol::messages::ProduceRequest;

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::faults::Fault;
use super::health::findings;
use super::scrape::{liveness, metric, readiness, until};
use crate::support::batch::Batch;
use crate::support::cli;
use crate::support::wire::{Connection, produce_request};

const STALLED: &str = "the disk is stalled";

/// Sends a record to a broker, without waiting for the response.
fn send(cluster: &TestCluster, node: u32) -> Connection {
    let mut connection = Connection::open(&cluster.kafka(node).to_string());
    let request = produce_request("t", 0, -1, Batch::of(&["record"]).encode());
    connection.send(9, &request.with_timeout_ms(WAIT_TIMEOUT.as_millis() as i32)).expect("sent");
    connection
}

fn is_acked(mut connection: Connection) -> bool {
    let response = connection.receive::<ProduceRequest>(9);
    response.is_ok_and(|(_, it)| it.responses[0].partition_responses[0].error_code == 0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn broker_whose_disk_alone_is_stalled_is_replaced_and_names_the_disk() {
    for fault in [Fault::HungDisk, Fault::HungSyncs] {
        let cluster = TestCluster::start_faulty(3, &[]).await;
        cluster.create_on("t", &[2, 1, 3]).await;
        cluster.run("cluster health --wait=60");
        let http = cluster.http(2).expect("it is ready");
        let mut idle = Connection::open(&cluster.kafka(2).to_string());
        cluster.inject(2, fault);
        assert!(send(&cluster, 2).drain(), "{fault:?}: a producer stays connected");
        assert!(idle.drain(), "{fault:?}: an idle client stays connected");

        assert!(liveness(http).contains("503"));
        let cause = format!("{STALLED} ({})", cluster.data_dir(2).display());
        assert!(readiness(http).contains(&cause), "{}", readiness(http));
        assert_eq!(metric(&cluster, 2, "synod_disk_stalled", ""), 1);
        until("a new leader", || [1, 3].iter().any(|it| is_acked(send(&cluster, *it)))).await;
        let diagnosis = cli::json(&cluster.attempt("doctor --json").1);
        assert!(findings(&diagnosis, "state")[0].contains(&cause), "{diagnosis:#}");

        cluster.repair(2);
        cluster.run("cluster health --wait=60");
        assert!(liveness(http).contains("200 OK"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn stall_of_all_brokers_or_of_the_only_one_keeps_connections_and_liveness() {
    for nodes in [&[1][..], &[1, 2, 3]] {
        let cluster = TestCluster::start_faulty(nodes.len() as u32, &[]).await;
        cluster.create_on("t", nodes).await;
        cluster.run("cluster health --wait=60");
        let http = |node: &u32| cluster.http(*node).expect("it is ready");
        nodes.iter().for_each(|node| cluster.inject(*node, Fault::HungSyncs));
        let waiting = send(&cluster, 1);
        // A broker that stalls alone has been replaced by then.
        until("a stall of five seconds", || {
            assert!(nodes.iter().all(|it| liveness(http(it)).contains("200 OK")));
            let text = readiness(http(&1));
            text.contains(STALLED) && (5..60).any(|it| text.contains(&format!("for {it} s")))
        })
        .await;
        nodes.iter().for_each(|node| cluster.repair(*node));
        assert!(is_acked(waiting));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn hung_shard_of_the_only_broker_fails_liveness_until_it_continues() {
    let cluster = TestCluster::start_faulty(1, &[]).await;
    cluster.create_on("t", &[1]).await;
    let http = cluster.http(1).expect("it is ready");
    cluster.inject(1, Fault::HungDisk);
    let _waiting = send(&cluster, 1);
    until("liveness fails", || liveness(http).contains("503 Service")).await;
    cluster.repair(1);
    until("liveness passes", || liveness(http).contains("200 OK")).await;
}
