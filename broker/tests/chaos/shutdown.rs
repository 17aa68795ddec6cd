//! What a broker does between SIGTERM and its exit.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::scrape::{has_said, metric, until};

/// Stops broker 2 while it leads a partition, and returns how long that took.
async fn stop_leader(cluster: &mut TestCluster, client_count: u64) -> Duration {
    cluster.create_on("orders", &[2, 1, 3]).await;
    let has_clients = |count| metric(cluster, 2, "synod_connections", "") == count;
    until("the earlier clients have left", || has_clients(0)).await;
    let connect = |_| TcpStream::connect(cluster.kafka(2).to_string()).expect("a connection");
    let _clients = Vec::from_iter((0..client_count).map(connect));
    until("the clients are connected", || has_clients(client_count)).await;
    let asked = Instant::now();
    assert!(cluster.stop(2, WAIT_TIMEOUT).is_some_and(|status| status.success()));
    asked.elapsed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_gives_its_clients_time_to_connect_to_the_new_one() {
    let mut cluster = TestCluster::start(3).await;
    let duration = stop_leader(&mut cluster, 1).await;
    // A slow machine only makes it longer.
    assert!(duration >= Duration::from_millis(500), "{duration:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopping_leader_without_clients_does_not_wait_for_them() {
    let mut cluster = TestCluster::start(3).await;
    stop_leader(&mut cluster, 0).await;
    assert!(!has_said(&cluster, 2, &["waiting for clients"]), "{}", cluster.log_tail(2));
}
