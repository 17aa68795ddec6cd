//! Apache Kafka's `StreamsSmokeTest` runs exactly-once while brokers and the application fail. Its
//! driver produces the input, and verifies the results of all aggregations and joins.

use std::collections::HashSet;
use std::fs;
use std::time::{Duration, Instant};

use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use tokio::time::timeout;

use super::install;
use super::program::Program;
use crate::chaos::cluster::TestCluster;
use crate::chaos::faults::Fault;

const MAIN_CLASS: &str = "org.apache.kafka.streams.tests.StreamsSmokeTest";

const TOPICS: &str = "data fk echo max min min-suppressed min-raw sum dif sws-raw sws-suppressed \
                      cnt avg tagg";

/// The driver produces for a minute and a half, and verifies for up to six minutes.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(600);

/// Covers a request timeout and the rebalance that may follow it.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(180);

/// Records that are committed between two faults. The driver produces 5,000.
const STEP_COUNT: usize = 500;

const PARTITION_COUNT: i32 = 3;

/// Waits until `count` input records are copied to `echo` and committed. Fails on a duplicate.
async fn wait_for_output(echo: &mut Consumer, seen: &mut HashSet<String>, count: usize) {
    while seen.len() < count {
        let record = timeout(OUTPUT_TIMEOUT, echo.next()).await.expect("more output in time");
        let record = record.expect("a record");
        let content = format!("{:?} {:?}", record.key, record.value);
        assert!(seen.insert(content), "duplicate: {record:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: has its own step in .ci/long"]
async fn kafkas_smoke_test_verifies_its_results_after_faults() {
    let class_path = install::streams_tests();
    let mut cluster = TestCluster::start_faulty(3, &[]).await;
    let topics: Vec<_> = TOPICS.split(' ').map(|name| (name, PARTITION_COUNT)).collect();
    cluster.create(&topics, 3).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("streams.properties").display().to_string();
    let properties = [
        &format!("bootstrap.servers={}", cluster.bootstrap().join(",")),
        "processing.guarantee=exactly_once_v2",
        "replication.factor=3",
        "commit.interval.ms=1000",
        "session.timeout.ms=10000",
    ];
    fs::write(&file, properties.join("\n")).expect("a properties file");
    let start = |command: &str| {
        let directory = directory.path().join(command);
        Program::start_on(&class_path, &directory, &[MAIN_CLASS, &file, command])
    };
    let client = cluster.admin().await.cluster().clone();
    let mut echo = Consumer::new(client, ConsumerConfig::default()).expect("a consumer");
    let partitions = (0..PARTITION_COUNT).map(|index| TopicPartition::new("echo", index));
    echo.assign(partitions.map(|partition| (partition, Start::Beginning))).await.expect("a topic");
    let mut seen = HashSet::new();
    let began = Instant::now();
    let mut make_progress = async || {
        let count = seen.len() + STEP_COUNT;
        wait_for_output(&mut echo, &mut seen, count).await;
        println!("{count} records are committed after {:?}", began.elapsed());
    };
    let application = start("process");
    while !application.line().contains("SMOKE-TEST-CLIENT-STARTED") {}
    let driver = start("run");
    make_progress().await;

    for node in 1..=3 {
        println!("killing broker {node}");
        cluster.kill(node);
        make_progress().await;
        cluster.restart(node);
    }
    println!("isolating broker 1");
    cluster.inject(1, Fault::Isolated);
    make_progress().await;
    cluster.repair(1);
    println!("killing the application");
    application.kill();
    let application = start("process");

    let lines = driver.remaining_lines(DRIVER_TIMEOUT);
    let has_line = |text| lines.iter().any(|line| line == text);
    assert!(has_line("ALL-RECORDS-DELIVERED") && has_line("SUCCESS"));
    assert!(!has_line("PROCESSED-MORE-THAN-GENERATED"));
    application.kill();
}
