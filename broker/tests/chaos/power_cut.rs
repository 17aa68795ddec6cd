//! Power cuts. `kill -9` cannot test durability, because the page cache survives it.
//!
//! All brokers keep their data on one file system, so that one cut hits all in the same moment.

use std::fs;
use std::path::Path;
use std::time::Duration;

use synod_broker::demo::clients::Load;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::history::Guarantee;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use tokio::time::{Instant, sleep, timeout};

use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::chaos::disk::Disk;
use crate::chaos::faults::Fault;
use crate::chaos::figures::Figures;
use crate::chaos::scrape::{metric, says, until};
use crate::chaos::variable;
use crate::support::random::seeded_random;

/// A busy log zero-fills its segment in chunks of this size.
const CHUNK_SIZE: usize = 128 << 10;

const SEGMENT_SIZE: usize = 1 << 20;

/// How the brokers sync when the power is cut.
#[derive(Clone, Copy)]
enum Syncs {
    Quick,
    OverlappingSegments,
    OverlappingWal,
    Grouped,
}

async fn run(broker_count: u32, syncs: Syncs) {
    let mut random = seeded_random();
    let (disk, tools) = (Disk::new(), tempfile::tempdir().expect("a temporary directory"));
    let (args, delay_ms): (&[_], _) = match syncs {
        // Each topic then uses two WALs, whatever the number of cores.
        Syncs::Quick => (&["--shards=4"], 0),
        Syncs::OverlappingSegments => (&["--set=storage.wal_size=0"], 1),
        Syncs::OverlappingWal => (&["--shards=1", "--set=storage.wal_size=1MiB"], 10),
        // Without a WAL to measure the latency, the broker takes the delay for a queue.
        Syncs::Grouped => (&["--shards=4", "--set=storage.wal_size=0"], 10),
    };
    let mut cluster =
        TestCluster::start_faulty_in(&disk.path(), tools.path(), broker_count, args).await;
    let slow = Fault::SlowDisk(Duration::from_millis(delay_ms));
    if delay_ms > 0 {
        cluster.nodes().for_each(|node| cluster.inject(node, slow));
        // A broker remembers its quickest sync.
        cluster.kill_all();
        cluster.start_all(WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{error}"));
    }
    let replicas = broker_count.min(3) as i16;
    let segment_size = SEGMENT_SIZE.to_string();
    let small = [("segment.bytes", segment_size.as_str())];
    let partitions = cluster.create_with(&[("exact", 4), ("plain", 1)], replicas, &small).await;
    let mut workload = cluster.workload(&partitions);
    for target in 0..5 {
        let guarantee = if target < 4 { Guarantee::Exact } else { Guarantee::AtLeastOnce };
        let (value_size, in_flight) = match target {
            // Large enough for direct writes of the WAL.
            0 => (1500, 50),
            // Small enough for a log without a WAL to zero-fill.
            1 => (1500, 4),
            _ => (300, 50),
        };
        let load = Load { targets: vec![target], value_size, in_flight, pace: None };
        let config = ProducerConfig::default().delivery_timeout(WAIT_TIMEOUT);
        workload.add_sender(guarantee, config, load).await.expect("a sender");
    }
    workload.add_reader().await.expect("a reader");
    let admin = cluster.admin().await;
    let counters = workload.counters();
    let mut back = Figures::default();
    for cut in 1..=variable("TEST_POWER_CUTS", 3) {
        sleep(Duration::from_millis(500 + random.below(2000))).await;
        wait_for_syncs(&cluster, syncs).await;
        // All shards wait for one group commit, so a fault must not leave it unfinished.
        if matches!(syncs, Syncs::Grouped) && cut == 1 {
            cluster.inject(1, Fault::HungSyncs);
            until("a stalled disk", || metric(&cluster, 1, "synod_disk_stalled", "") == 1).await;
            cluster.inject(1, slow);
            wait_for_syncs(&cluster, syncs).await;
            cluster.inject(1, Fault::FullDisk);
            says(&cluster, 1, &["No space left"]).await;
            cluster.inject(1, slow);
            cluster.run("cluster health --wait=60");
            wait_for_syncs(&cluster, syncs).await;
        }
        let written = counters.written();
        disk.cut();
        cluster.kill_all();
        disk.restore();
        let started = Instant::now();
        cluster.start_all(WAIT_TIMEOUT).unwrap_or_else(|error| panic!("{error}"));
        for topic in ["exact", "plain"] {
            cluster.wait_led(admin.cluster(), topic).await;
        }
        println!("cut {cut} after {written} records; back after {:?}", started.elapsed());
        back.add(started.elapsed());
    }
    println!("FIGURE power cut on {broker_count} at once: led again after {back}");
    cluster.judge(workload).await;
    // The brokers end before their file system does.
    drop(cluster);
}

async fn wait_for_syncs(cluster: &TestCluster, syncs: Syncs) {
    let grouped_size = || metric(cluster, 1, "synod_sync_grouped_bytes_total", "");
    let (data_dir, before) = (cluster.data_dir(1), grouped_size());
    let is_reached = || match syncs {
        Syncs::Quick => true,
        Syncs::OverlappingSegments => has_zero_filled_chunk(&data_dir),
        Syncs::OverlappingWal => has_overlapping_wal(&data_dir),
        Syncs::Grouped => grouped_size() > before,
    };
    until("the broker syncs as intended", is_reached).await;
}

/// Whether the header of a WAL file has the format for overlapping frames.
fn has_overlapping_wal(data_dir: &Path) -> bool {
    fs::read(data_dir.join("carrier/0-1")).is_ok_and(|it| it.starts_with(b"SYNODCAR\x03"))
}

/// Whether a segment that can still grow ends with a whole chunk of zeros.
fn has_zero_filled_chunk(data_dir: &Path) -> bool {
    let list = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    let files = list(&data_dir.join("partitions")).flat_map(|dir| list(&dir));
    let mut segments = files.filter(|it| it.extension() == Some("log".as_ref()));
    segments.any(|path| {
        let is_growing = fs::metadata(&path).is_ok_and(|it| it.len() < SEGMENT_SIZE as u64);
        let bytes = if is_growing { fs::read(path).unwrap_or_default() } else { Vec::new() };
        bytes.ends_with(&[0; CHUNK_SIZE])
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: needs loop devices, mkfs.ext4 and python3"]
async fn power_cut_of_one_broker() {
    run(1, Syncs::Quick).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: needs loop devices, mkfs.ext4 and python3"]
async fn power_cut_of_three_brokers() {
    run(3, Syncs::Quick).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: needs loop devices, mkfs.ext4 and python3"]
async fn power_cut_of_three_brokers_with_overlapping_syncs() {
    run(3, Syncs::OverlappingSegments).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: needs loop devices, mkfs.ext4 and python3"]
async fn power_cut_of_one_broker_with_overlapping_wal_syncs() {
    run(1, Syncs::OverlappingWal).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: needs loop devices, mkfs.ext4 and python3"]
async fn power_cut_of_three_brokers_with_grouped_syncs() {
    run(3, Syncs::Grouped).await;
}

/// The broker exits because a sync fails, and restarts with the page cache kept.
async fn fail_a_sync_before_the_cut(args: &[&str]) {
    // By then the log zero-fills whole chunks, which the page cache keeps in large folios.
    const FAILED: u8 = 60;
    let disk = Disk::new();
    let mut cluster = TestCluster::start_in(&disk.path(), 1, args).await;
    cluster.create(&[("t", 1)], 1).await;
    let client = cluster.admin().await.cluster().clone();
    let config = ProducerConfig::default().delivery_timeout(WAIT_TIMEOUT);
    let producer = Producer::new(client.clone(), config).expect("a producer");
    let value = |number: u8| vec![number; 12_000];
    let write = |number| producer.write(ProducerRecord::new("t").value(value(number)));
    for number in 0..FAILED {
        write(number).await.expect("acknowledged");
    }
    let failing = disk.fail_writes();
    let (retried, ()) = tokio::join!(write(FAILED), async {
        until("the broker exits (is TMPDIR on ext4?)", || !cluster.is_running(1)).await;
        drop(failing);
        assert!(!cluster.data_dir(1).join("suspect").exists(), "the disk took no marker");
        cluster.restart(1);
    });
    retried.expect("the retry is acknowledged");
    disk.cut();
    cluster.kill_all();
    disk.restore();
    cluster.restart(1);
    let mut consumer = Consumer::new(client, ConsumerConfig::default()).expect("a consumer");
    consumer.assign([(TopicPartition::new("t", 0), Start::Beginning)]).await.expect("assigned");
    for number in 0..=FAILED {
        let record = timeout(WAIT_TIMEOUT, consumer.next()).await.expect("in time").expect("read");
        assert!(record.value.as_deref() == Some(&value(number)), "record {number} differs");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "root: needs loop devices, mkfs.ext4, chattr and python3"]
async fn a_retry_after_a_failed_sync_survives_a_power_cut() {
    fail_a_sync_before_the_cut(&["--set=storage.wal_size=0"]).await;
    fail_a_sync_before_the_cut(&[]).await;
}
