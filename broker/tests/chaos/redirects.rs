//! The responses of a broker that is cut off from its peers.

use kafka_protocol::ResponseError::NotLeaderOrFollower;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};

use super::cluster::TestCluster;
use super::faults::Fault;
use crate::support::batch::Batch;
use crate::support::wire::{Connection, fetch_request, produce_request, text};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn redirected_clients_are_reset_but_franz_go_gets_error_codes_without_a_leader_hint() {
    let mut cluster = TestCluster::start(3).await;
    cluster.wait_all_there(cluster.admin().await.cluster()).await;
    cluster.create_on("t", &[1, 2, 3]).await;
    let (address, fetch) = (cluster.kafka(1).to_string(), fetch_request("t", 0, 0, 0));
    let open = || Connection::open(&address);
    let mut stuck = open();
    cluster.inject(1, Fault::Isolated);
    cluster.until("the consumer is disconnected", |_| stuck.try_call(12, &fetch).is_err());

    let produce = produce_request("t", 0, -1, Batch::of(&["a"]).encode());
    assert!(open().try_call(12, &fetch).is_err() && open().try_call(10, &produce).is_err());

    let mut admin = open();
    let versions = ApiVersionsRequest::default().with_client_software_name(text("librdkafka"));
    admin.call(3, &versions.with_client_software_version(text("2")));
    assert_eq!(admin.call(9, &MetadataRequest::default().with_topics(None)).topics.len(), 1);

    let (mut franz_go, expected) = (open(), (NotLeaderOrFollower.code(), -1));
    let versions = ApiVersionsRequest::default().with_client_software_name(text("kgo"));
    franz_go.call(3, &versions.with_client_software_version(text("1")));
    let fetched = &franz_go.call(12, &fetch).responses[0].partitions[0];
    assert_eq!((fetched.error_code, fetched.current_leader.leader_id.0), expected);
    let produced = &franz_go.call(10, &produce).responses[0].partition_responses[0];
    assert_eq!((produced.error_code, produced.current_leader.leader_id.0), expected);
    assert!(franz_go.try_call(9, &MetadataRequest::default()).is_err());
}
