//! Producers fill the disks, but not the space that is reserved for metadata and internal topics.

use std::fs;

use kafka_protocol::ResponseError::KafkaStorageError;
use synod_server::metrics::DiskSpace;

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::full_disk::SmallDisk;
use super::scrape::{has_said, until};
use crate::mirror::Cli;
use crate::support::batch::Batch;
use crate::support::wire::{Connection, produce_request};

const MIB: usize = 1 << 20;

/// Sends a large record to each broker, and returns the error codes.
fn produce(cluster: &TestCluster) -> Vec<i16> {
    let batch = Batch::of(&[&"x".repeat(MIB / 4)]).encode();
    let request = produce_request("t", 0, -1, batch).with_timeout_ms(2000);
    let send = |node| {
        let response = Connection::open(&cluster.kafka(node).to_string()).try_call(9, &request);
        Some(response.ok()?.responses[0].partition_responses[0].error_code)
    };
    cluster.nodes().filter_map(send).collect()
}

fn free_size(cluster: &TestCluster, node: u32) -> usize {
    DiskSpace::of(&cluster.data_dir(node)).expect("a file system").free_size as usize
}

/// Its fields are dropped in order, so the brokers end before their file systems.
struct SmallCluster {
    cluster: TestCluster,
    _disks: Vec<SmallDisk>,
    _directory: tempfile::TempDir,
}

async fn start(nodes: &[u32]) -> SmallCluster {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = format!("--set=object_store.url=file://{}/store", directory.path().display());
    let args = [
        &store,
        "--set=object_store.upload_interval=1s",
        "--set=storage.retention_check_interval=1s",
    ];
    let mut cluster = TestCluster::prepare(directory.path(), nodes.len() as u32, &args).await;
    let mount = |node| SmallDisk::mount_sized(cluster.data_dir(node), 64 * MIB);
    let disks = cluster.nodes().map(mount).collect();
    cluster.start_all(WAIT_TIMEOUT).expect("a cluster");
    cluster.create_on("t", nodes).await;
    SmallCluster { cluster, _disks: disks, _directory: directory }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn full_cluster_serves_a_new_group_changes_metadata_and_frees_space() {
    for nodes in [&[1][..], &[1, 2, 3]] {
        let SmallCluster { cluster, .. } = &start(nodes).await;
        until("full disks", || produce(cluster).contains(&KafkaStorageError.code())).await;
        assert!(cluster.nodes().all(|node| free_size(cluster, node) > 8 * MIB));
        for offset in 0..2 {
            let printed = cluster.run("consume t --group new --count 1 --format <%o>");
            assert!(printed.contains(&format!("<{offset}>")));
        }
        cluster.run("topic create other");
        cluster.run("topic trim t --offset end");
        until("free space", || cluster.nodes().all(|node| free_size(cluster, node) > 32 * MIB))
            .await;
        until("an append", || produce(cluster).contains(&0)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn last_of_the_reserve_is_kept_for_changes_that_free_space() {
    let SmallCluster { cluster, .. } = &start(&[1, 2, 3]).await;
    until("full disks", || produce(cluster).contains(&KafkaStorageError.code())).await;
    for node in cluster.nodes() {
        let ballast = vec![0; free_size(cluster, node) - 3 * MIB];
        fs::write(cluster.data_dir(node).join("ballast"), ballast).expect("free space");
    }
    let cli = Cli(cluster.kafka(1).to_string());
    let is_rejected = |line| cli.attempt(line, "").2.contains("is full");
    until("a rejection", || is_rejected("topic alter t --set max.message.bytes=2MB")).await;
    cli.run("topic alter t --set retention.ms=1 --yes");
    until("free space", || cluster.nodes().all(|node| free_size(cluster, node) > 16 * MIB)).await;
    until("a change", || cli.attempt("topic create other --if-not-exists", "").0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn full_follower_keeps_its_reserve_and_frees_space_after_a_trim() {
    let SmallCluster { cluster, .. } = &start(&[1, 2, 3]).await;
    fs::write(cluster.data_dir(3).join("ballast"), vec![0; 24 * MIB]).expect("free space");
    until("the follower stops", || {
        produce(cluster);
        has_said(cluster, 3, &["the replica is offline"])
    })
    .await;
    assert!(free_size(cluster, 3) > 4 * MIB);
    cluster.run("topic trim t --offset end");
    until("free space", || free_size(cluster, 3) > 24 * MIB).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts small file systems"]
async fn tiering_frees_space_on_full_disks_and_keeps_the_records() {
    let SmallCluster { cluster, .. } = &start(&[1, 2, 3]).await;
    until("full disks", || produce(cluster).contains(&KafkaStorageError.code())).await;
    cluster.run("topic alter t --set remote.storage.enable=true --set local.retention.ms=1");
    until("free space", || cluster.nodes().all(|node| free_size(cluster, node) > 32 * MIB)).await;
    until("an append", || produce(cluster).contains(&0)).await;
    let printed = cluster.run("consume t --group new --count 100 --format <%o>");
    assert!((0..100).all(|offset| printed.contains(&format!("<{offset}>"))), "{printed}");
}
