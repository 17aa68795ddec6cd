//! Brokers whose system clocks are wrong by more than the retention of their topics.

use std::time::{Duration, Instant, UNIX_EPOCH};

use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_wire::schedule::DELAY;

use super::cluster::TestCluster;
use super::faults::Fault;
use super::scrape::{metric, says, until};

const EIGHT_DAYS: i64 = 8 * 24 * 3600;

/// Broker 1 has the only replica of `fresh`, with one record, and of `expiring`.
async fn start(broker_count: u32) -> TestCluster {
    // Retention waits for records that are only in the WAL.
    let args =
        ["--shards=1", "--set=storage.wal_size=0", "--set=storage.retention_check_interval=1s"];
    let cluster = TestCluster::start_faulty(broker_count, &args).await;
    for topic in ["fresh", "expiring"] {
        cluster.create_on(topic, &[1]).await;
    }
    cluster.run("topic alter expiring --set retention.ms=1");
    write(&cluster, "fresh").await;
    cluster
}

/// Returns the record's timestamp.
async fn write(cluster: &TestCluster, topic: &str) -> i64 {
    let client = cluster.admin().await.cluster().clone();
    let producer = Producer::new(client, ProducerConfig::default()).expect("a producer");
    producer.write(ProducerRecord::new(topic).value("x")).await.expect("an append").timestamp
}

/// Retention goes on, and spares the fresh record.
async fn check_retention(cluster: &TestCluster) {
    let is_empty = |topic: &str| {
        let partition = &cluster.ask(&format!("topic describe {topic}"))[0]["partitions"][0];
        partition["start_offset"].as_u64().expect("an offset") == partition["end_offset"]
    };
    write(cluster, "expiring").await;
    until("the short retention deletes its record", || is_empty("expiring")).await;
    assert!(!is_empty("fresh"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn wrong_clock_is_outvoted_and_reported() {
    let mut cluster = start(3).await;
    cluster.inject(1, Fault::WrongClock(EIGHT_DAYS));
    check_retention(&cluster).await;
    says(&cluster, 1, &["WARN", "the system clock has jumped"]).await;
    let offset = |node| metric(&cluster, node, "synod_clock_offset_seconds", "").cast_signed();
    assert!(offset(1).abs_diff(EIGHT_DAYS) <= 2 && offset(2) == 0);
    cluster.refused("doctor", "s from the local clock");

    for seconds in [EIGHT_DAYS, -EIGHT_DAYS] {
        // Without the saved time, only the peers know better.
        cluster.kill(1);
        std::fs::write(cluster.data_dir(1).join("clock"), "corrupt").expect("a directory");
        cluster.inject(1, Fault::WrongClock(seconds));
        cluster.restart(1);
        if seconds > 0 {
            check_retention(&cluster).await;
        }
    }
    // By its own clock, the broker would reject this record as too far in the future.
    write(&cluster, "fresh").await;
    cluster.run("topic alter fresh --set message.timestamp.type=LogAppendTime");
    let stamped_ms = write(&cluster, "fresh").await.unsigned_abs();
    assert!(UNIX_EPOCH.elapsed().expect("a clock").as_secs().abs_diff(stamped_ms / 1000) < 60);
    cluster.repair(1);
    says(&cluster, 1, &["the system clock is trusted again"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn single_broker_distrusts_a_jump_also_after_a_restart() {
    let mut cluster = start(1).await;
    cluster.inject(1, Fault::WrongClock(EIGHT_DAYS));
    check_retention(&cluster).await;
    says(&cluster, 1, &["WARN", "the system clock has jumped"]).await;
    cluster.kill(1);
    cluster.restart(1);
    check_retention(&cluster).await;
    says(&cluster, 1, &["or its clock has jumped ahead"]).await;
}

/// Schedules a record with a delay of a second, and waits for it as the target's record `number`.
async fn check_delay(cluster: &TestCluster, number: u64) {
    let client = cluster.admin().await.cluster().clone();
    let producer = Producer::new(client, ProducerConfig::default()).expect("a producer");
    let record = ProducerRecord::new("later").value("x").header(DELAY, Some("1s".into()));
    let sent = Instant::now();
    producer.write(record).await.expect("an append");
    until("the delivery", || {
        cluster.ask("topic describe jobs")[0]["partitions"][0]["end_offset"] == number
    })
    .await;
    // The broker rounds its clocks to milliseconds.
    assert!(sent.elapsed() >= Duration::from_millis(995));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn delay_is_kept_after_a_sleep_and_after_a_run_with_a_wrong_clock() {
    let mut cluster = TestCluster::start_faulty(1, &[]).await;
    cluster.create_on("jobs", &[1]).await;
    cluster.run("topic create later --config schedule.target=jobs");
    cluster.inject(1, Fault::WrongClock(EIGHT_DAYS));
    check_delay(&cluster, 1).await;

    cluster.kill(1);
    let saved = cluster.data_dir(1).join("clock");
    std::fs::write(&saved, "").expect("a directory");
    cluster.restart(1);
    until("the wrong time is saved", || saved.metadata().is_ok_and(|file| file.len() > 0)).await;
    check_delay(&cluster, 2).await;

    cluster.kill(1);
    cluster.repair(1);
    cluster.restart(1);
    check_delay(&cluster, 3).await;
}
