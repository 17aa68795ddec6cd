//! Deleted topics in a cluster whose brokers fail, join and leave.

use serde_json::json;

use super::cluster::TestCluster;
use super::faults::Fault;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn deleted_topics_survive_a_replaced_disk_and_a_decommissioned_broker() {
    let mut cluster = TestCluster::start(3).await;
    cluster.create_on("shared", &[3, 2, 1]).await;
    cluster.create_on("single", &[3]).await;
    assert!(cluster.write("shared", "a\nb\n") && cluster.write("single", "c\n"));
    cluster.lose_disk(2);
    cluster.wait_lost("2");
    cluster.run("topic delete shared single");
    cluster.run("cluster replace 2");
    cluster.restart(2);
    cluster.join();
    cluster.run("cluster decommission 3 --wait=120");
    cluster.kill(3);
    cluster.run("cluster reassignments --wait=120");
    cluster.run("cluster health --wait=60");
    // No disk that the records were written to remains.
    cluster.kill(1);
    cluster.wait_lost("1");
    cluster.run("topic undelete shared single");
    assert_eq!(cluster.read("shared"), "a\nb\n");
    cluster.restart(1);
    assert!(cluster.write("single", "d\n"));
    assert_eq!(cluster.read("single"), "c\nd\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_full_disk_purges_only_its_own_deleted_topics_and_a_wrong_clock_purges_none() {
    let mut cluster = TestCluster::start_faulty(3, &[]).await;
    let controller = cluster.wait_all_there(cluster.admin().await.cluster()).await;
    let full = controller % 3 + 1;
    cluster.create_on("kept", &[controller]).await;
    cluster.create_on("purged", &[full]).await;
    cluster.run("topic delete kept purged");
    cluster.inject(controller, Fault::WrongClock(8 * 86_400));
    cluster.inject(full, Fault::FullDisk);
    cluster.until("it is purged", |it| it.ask("topic list purged --deleted") == json!([]));
    cluster.run("topic undelete kept");
}
