//! Throttling of clients that exceed a quota. The quotas are so low that any machine exceeds them.

use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};

use super::site::{metric, until};
use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::printed;
use crate::support::wire::{
    Connection, create_topic, fetch_request, new_topic_request, produce_request,
};

/// A broker with the topic `t`, and a connection to it.
fn start(quota: &str) -> (Broker, Connection) {
    let broker = Broker::start();
    let mut connection = Connection::open(broker.kafka());
    create_topic(&mut connection, "t", 1, &[]);
    printed(&broker, &format!("quota set {quota}").split(' ').collect::<Vec<_>>());
    (broker, connection)
}

/// Returns how long the producer is to wait.
fn produce(connection: &mut Connection, size: usize) -> i32 {
    let answer =
        connection.call(9, &produce_request("t", 0, -1, Batch::of(&[vec![0; size]]).encode()));
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    answer.throttle_time_ms
}

#[test]
fn a_producer_is_answered_at_once_and_then_not_heard() {
    let (broker, mut connection) = start("--for-user ANONYMOUS producer_byte_rate=10000");
    assert_eq!(produce(&mut connection, 100), 0);
    let began = Instant::now();
    produce(&mut connection, 120_000);
    let wait_ms = produce(&mut connection, 1_000_000);
    assert!(began.elapsed() >= Duration::from_secs(1), "it has used twelve seconds of eleven");
    assert!((60_000..101_000).contains(&wait_ms), "{wait_ms}");
    assert!(produce(&mut Connection::open(broker.kafka()), 1) > 0, "the quota is the user's");
    printed(&broker, &["quota", "delete", "--for-user", "ANONYMOUS", "producer_byte_rate"]);
    assert_eq!(produce(&mut Connection::open(broker.kafka()), 1), 0);
}

#[test]
fn a_consumer_gets_one_batch_however_large_and_then_none() {
    let (broker, mut connection) = start("--for-user ANONYMOUS consumer_byte_rate=100");
    assert_eq!([20_000; 2].map(|size| produce(&mut connection, size)), [0; 2]);
    let fetch = || Connection::open(broker.kafka()).call(12, &fetch_request("t", 0, 0, 60_000));
    let first = fetch();
    let size = first.responses[0].partitions[0].records.as_ref().map_or(0, |it| it.len());
    assert_eq!(size / 20_000, 1);
    assert!(first.throttle_time_ms > 100_000);
    let second = fetch();
    assert!(second.responses.is_empty(), "an empty partition would look like a compacted gap");
    assert!(second.throttle_time_ms > 100_000);
}

#[test]
fn partitions_are_refused_to_clients_that_know_the_error() {
    let (broker, _) = start("--for-user ANONYMOUS controller_mutation_rate=0.01");
    for (version, name, code) in [(7, "a", 0), (7, "b", 89), (5, "b", 0)] {
        let answer =
            Connection::open(broker.kafka()).call(version, &new_topic_request(name, 2, &[]));
        assert_eq!((answer.topics[0].error_code, answer.throttle_time_ms > 100_000), (code, true));
    }
}

#[tokio::test]
async fn time_for_requests_costs_a_second_at_most() {
    let (broker, mut connection) = start("--for-user ANONYMOUS request_percentage=0.000001");
    let mut wait_ms = || connection.call(9, &MetadataRequest::default()).throttle_time_ms;
    until("a wait", async || (1..=1000).contains(&wait_ms())).await;
    assert!(metric(&broker, "synod_throttled_total") > 0);
}

#[test]
fn connections_beyond_the_rate_are_closed() {
    let (broker, _) = start("--each-ip connection_creation_rate=1");
    let mut all: Vec<_> = (0..100).map(|_| Connection::open(broker.kafka())).collect();
    let served =
        all.iter_mut().flat_map(|it| it.try_call(0, &ApiVersionsRequest::default())).count();
    assert!((12..70).contains(&served), "{served}");
}
