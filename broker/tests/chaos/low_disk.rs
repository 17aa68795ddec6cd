//! A broker whose disk is filling up, among others that have space.

use std::fs;

use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_server::metrics::DiskSpace;

use super::cluster::TestCluster;
use super::full_disk::SmallDisk;
use super::scrape::{has_said, until};

const MIB: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: mounts a file system"]
async fn low_disk_gives_replicas_away_and_gets_no_new_ones() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut disks = Vec::new();
    let args = ["--shards=1", "--set=storage.wal_size=0"];
    let mut cluster = TestCluster::prepare(directory.path(), 3, &args).await;
    disks.extend(cluster.nodes().map(|it| SmallDisk::mount_sized(cluster.data_dir(it), 256 << 20)));
    cluster.start_all(super::cluster::WAIT_TIMEOUT).expect("a cluster");
    let client = cluster.admin().await.cluster().clone();
    let producer = Producer::new(client.clone(), ProducerConfig::default()).expect("a producer");
    let topics = ["a", "b", "c"];
    for topic in topics {
        cluster.create_on(topic, &[1]).await;
        for _ in 0..24 {
            let record = ProducerRecord::new(topic).value(vec![7; 900_000]);
            producer.write(record).await.expect("an append");
        }
    }
    let free = |node| DiskSpace::of(&cluster.data_dir(node)).expect("a file system").free_size;
    let leave = |name: &str, size| {
        let ballast = vec![0; (free(1) - size) as usize];
        fs::write(cluster.data_dir(1).join(name), ballast).expect("free space");
    };
    let count_on_first = async |topic| {
        let topic = client.refresh_topic(topic).await.expect("metadata");
        topic.partitions.iter().filter(|it| it.replicas.contains(&1)).count()
    };

    leave("ballast", 35 * MIB);
    until("a fifth of the disk is free", || free(1) >= 256 * MIB / 5).await;
    cluster.wait_whole(&client, "a").await;
    let mut kept = 0;
    for topic in topics {
        kept += count_on_first(topic).await;
        let partition = &cluster.ask(&format!("topic describe {topic}"))[0]["partitions"][0];
        assert_eq!([&partition["start_offset"], &partition["end_offset"]], [0, 24]);
    }
    assert_eq!(kept, 2, "one move is enough");
    assert!(cluster.nodes().any(|it| has_said(&cluster, it, &["low on disk space", "broker=1"])));

    // With no target for further moves, the disk stays low.
    for node in [2, 3] {
        let ballast = vec![0; (free(node) - 70 * MIB) as usize];
        fs::write(cluster.data_dir(node).join("ballast"), ballast).expect("free space");
    }
    leave("more", 35 * MIB);
    // The controller learns that from a later heartbeat.
    let mut names = (0..).map(|number| format!("new-{number}"));
    until("new partitions avoid the low disk", || {
        let name = names.next().expect("a name");
        cluster.run(&format!("topic create {name} -p 3 -r 2"));
        let topic = cluster.ask(&format!("topic describe {name}"));
        (0..3).all(|it| {
            !topic[0]["partitions"][it]["replicas"].as_array().expect("ids").contains(&1.into())
        })
    })
    .await;
}
