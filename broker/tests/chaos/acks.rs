//! An acknowledgement needs a majority at every `acks` level but 0.

use super::cluster::TestCluster;
use crate::support::batch::Batch;
use crate::support::wire::{Connection, produce_request};

/// Whether broker 1 acknowledges a record. It may also close the connection.
fn is_acknowledged(connection: &mut Connection, topic: &str, acks: i16) -> bool {
    let request = produce_request(topic, 0, acks, Batch::of(&["a"]).encode()).with_timeout_ms(2000);
    let response = connection.try_call(10, &request);
    response.is_ok_and(|response| response.responses[0].partition_responses[0].error_code == 0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_without_a_second_disk_acknowledges_nothing_unless_the_topic_accepts_that() {
    let mut cluster = TestCluster::start(3).await;
    cluster.wait_all_there(cluster.admin().await.cluster()).await;
    for (topic, replicas) in [("three", &[1, 2, 3][..]), ("two", &[1, 2]), ("lone", &[1, 2])] {
        cluster.create_on(topic, replicas).await;
    }
    cluster.run("topic alter lone --set min.insync.replicas=1");
    let health = cluster.run("cluster health --wait=60s");
    assert!(health.contains("must both acknowledge): two\n"), "{health}");
    let address = cluster.kafka(1).to_string();
    let acknowledges = |topic, acks| is_acknowledged(&mut Connection::open(&address), topic, acks);
    assert!(acknowledges("three", 1) && acknowledges("two", 1));

    cluster.kill(2);
    cluster.until("the lone replica continues", |_| acknowledges("lone", -1));
    cluster.until("two of three continue", |_| acknowledges("three", 1));
    assert!(!acknowledges("two", 1) && !acknowledges("two", -1));

    // The leader cannot know yet that it has lost its last follower.
    let mut connection = Connection::open(&address);
    cluster.pause(3);
    assert!(!is_acknowledged(&mut connection, "three", 1));
    cluster.resume(3);
    cluster.restart(2);
    cluster.until("both replicas are back", |cluster| cluster.write("two", "b"));
}
