//! Java, librdkafka and franz-go run transactional pipelines, idempotent writes, a queue and a
//! KIP-848 group, next to an SQS FIFO queue, scheduled records, compare-and-set on the KV store,
//! schemas, a validated topic, tiering, backups and a mirror, while disks, clocks and links fail,
//! and brokers are killed, paused, joined, drained, replaced and removed. See
//! `docs/internals/testing.md`.

mod driver;
mod faults;
mod fifo;
mod judge;
mod outages;
mod progress;
mod queue;
mod regions;
mod register;
mod routes;
mod schedule;
mod schemas;
mod validated;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use synod_broker::demo::clients::Load;
use synod_broker::demo::workload::Workload;
use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::history::Guarantee;
use synod_client::producer::ProducerConfig;
use synod_log::random::Random;
use tempfile::NamedTempFile;

use self::driver::Driver;
use self::fifo::Fifo;
use self::register::Register;
use self::schedule::Schedule;
use self::schemas::Schemas;
use self::validated::Validated;
use crate::chaos::cluster::TestCluster;
use crate::chaos::scrape::until;
use crate::chaos::variable;
use crate::interop::client::Client;
use crate::mirror::Cli;
use crate::support::broker::Broker;

const CLIENTS: [Client; 3] = [Client::Java, Client::Confluent, Client::FranzGo];

/// All clients write to this topic, and each pipeline copies all of it to [`OUTPUT`].
const INPUT: &str = "input";
const OUTPUT: &str = "output";
const COMPACTED: &str = "compacted";

/// Deleted before the crashes and membership changes, and restored after them. The partial outages
/// come earlier, because a full disk purges deleted topics.
const UNDELETED: &str = "undeleted";

const PARTITIONS: i32 = 2;

/// Few internal partitions keep the reassignments short, and frequent heartbeats the rebalances.
/// Consumer groups keep their interval, which librdkafka also takes as the timeout of a heartbeat.
const BROKER_ARGS: [&str; 10] = [
    "--set=backup.interval=10s",
    "--set=backup.retention=2h",
    "--set=storage.retention_check_interval=2s",
    "--sqs-listen=127.0.0.1:0",
    "--registry-listen=127.0.0.1:0",
    "--kv-listen=127.0.0.1:0",
    "--set=groups.offsets_partitions=2",
    "--set=transactions.state_partitions=2",
    "--set=groups.initial_rebalance_delay=0ms",
    "--set=group.share.heartbeat.interval.ms=500",
];

/// Time between two writes of a client to a topic. Transactions, reads and swaps take four times as
/// long. The stall of a failover is enough to fill a client's five batches in flight.
fn pace_ms() -> u64 {
    // Less would saturate a development build on two cores, and its backlog would take half an
    // hour. `.ci/long` runs a release build at a higher rate.
    variable("TEST_COMBINED_PACE_MS", 100)
}

/// What a run does to the cluster under its workloads.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trial {
    Faults,
    Regions,
}

#[test]
#[ignore = "long"]
fn real_clients_work_across_regions_through_a_rolling_restart_and_a_reassignment() {
    CLIENTS.iter().for_each(|client| client.install());
    assert_eq!(failure_of(1, Trial::Regions), None);
}

#[test]
#[ignore = "interop: runs alone"]
fn guarantees_hold_for_real_clients_through_faults_and_membership_changes() {
    CLIENTS.iter().for_each(|client| client.install());
    let first = variable("TEST_LIVE_SEED", 1);
    let runs = variable("TEST_COMBINED_RUNS", 1);
    let is_done = AtomicBool::new(false);
    let failures: Vec<String> = thread::scope(|scope| {
        for _ in 0..variable("TEST_COMBINED_BUSY_THREADS", 0) {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop()
                }
            });
        }
        let failures = (first..first + runs).filter_map(|seed| failure_of(seed, Trial::Faults));
        let failures = failures.collect();
        is_done.store(true, Ordering::Relaxed);
        failures
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Prints one line that begins with `RUN`. A failed run does not end the series.
fn failure_of(seed: u64, trial: Trial) -> Option<String> {
    println!("TEST_LIVE_SEED={seed}");
    let started = Instant::now();
    let outcome = thread::spawn(move || {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().expect("a runtime");
        runtime.block_on(run(seed, trial))
    });
    let outcome = outcome.join();
    let summary = outcome.as_ref().map_or("FAILED", String::as_str);
    println!("RUN seed {seed}, {} s: {summary}", started.elapsed().as_secs());
    let panic = outcome.err()?;
    let cause = panic.downcast_ref().map(String::as_str).or(panic.downcast_ref().copied());
    Some(format!("TEST_LIVE_SEED={seed} failed: {}", cause.unwrap_or_default()))
}

async fn run(seed: u64, trial: Trial) -> String {
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let mut cluster = TestCluster::start_faulty(3, &[&BROKER_ARGS[..], &[&url]].concat()).await;
    if trial == Trial::Regions {
        regions::spread(&cluster);
    }
    create_topics(&cluster).await;
    let running = NamedTempFile::new().expect("a temporary file");
    let bootstrap = cluster.bootstrap().join(",");
    let standby = Broker::start_with(&["--set=groups.offsets_partitions=1"]);
    let mirror = Cli(standby.kafka().into());
    mirror.run(&format!(
        "mirror create old --source {bootstrap} --topics {INPUT}|{OUTPUT}|{COMPACTED}"
    ));
    let admin = cluster.admin().await;
    let mut drivers = Vec::new();
    // One after the other: on a busy machine, Java would otherwise take minutes to start.
    for client in CLIENTS {
        let mut driver = Driver::start(client, &bootstrap, running.path());
        driver.wait_for_commit(&admin, &ends(admin.cluster(), INPUT).await).await;
        drivers.push(driver);
    }
    let register = Register::start(&cluster, seed);
    let fifo = Fifo::start(register.routes(), seed);
    let schemas = Schemas::start(register.routes(), seed);
    let validated = Validated::start(&cluster, register.routes(), seed).await;
    let schedule = Schedule::start(admin.cluster(), seed);

    let outages = match trial {
        Trial::Faults => {
            outages::inject(&mut cluster, &register, &mut drivers, &mut Random::new(seed)).await
        }
        Trial::Regions => Vec::new(),
    };
    let deleted = write_and_delete(&cluster).await;
    let changes = match trial {
        Trial::Faults => faults::inject(&mut cluster, &register, &mut Random::new(seed)),
        Trial::Regions => regions::operate(&mut cluster, &register),
    };
    let (version, ends) = (register.version(), ends(admin.cluster(), INPUT).await);
    for driver in &mut drivers {
        driver.wait_for_commit(&admin, &ends).await;
    }
    let scheduled = schedule.stop().await;
    let mut check_drivers = || drivers.iter_mut().for_each(Driver::assert_is_running);
    queue::wait_until_finished(&admin, &ends, &mut check_drivers).await;
    let delivered = scheduled.wait_until_consumed(&admin, &mut check_drivers).await;
    cluster.until("a swap succeeds", |_| register.version() > version);
    assert!(was_compacted(&admin).await, "{COMPACTED} was never compacted");

    drop(running);
    cluster.run(&format!("topic undelete {UNDELETED}"));
    cluster.judge(deleted).await;
    let (messages, schemas, swaps) = (fifo.judge(), schemas.judge(), register.judge());
    let valid = validated.judge(admin.cluster()).await;
    let results: Vec<_> = drivers.into_iter().map(Driver::finish).collect();
    let records = judge::topics(admin.cluster(), &results).await;
    let jobs = queue::judge(admin.cluster(), &results, &ends).await;
    let timers = scheduled.judge(&delivered, &results);
    assert_eq!(mirror.catch_up()["topics"].as_array().map(Vec::len), Some(3));
    mirror.run(&format!("mirror verify old --source {}", cluster.bootstrap().join(",")));
    verify_backups(&Cli(cluster.bootstrap().join(",")));
    let commits: Vec<_> = results.iter().map(|result| result.commits).collect();
    let failures: Vec<_> = results.iter().map(|result| result.failures.len()).collect();
    format!(
        "no anomaly; {outages:?}; {changes}; {records} records, {swaps} swaps, {jobs}, {timers}, \
         {messages} SQS messages, {schemas} schemas, {valid} validated records, \
         transactions committed {commits:?}, failed {failures:?}"
    )
}

async fn create_topics(cluster: &TestCluster) {
    let tiered =
        [("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("segment.ms", "2000")];
    cluster.create_with(&[(INPUT, PARTITIONS), (OUTPUT, PARTITIONS)], 3, &tiered).await;
    let compacted =
        [("cleanup.policy", "compact"), ("segment.ms", "2000"), ("min.cleanable.dirty.ratio", "0")];
    cluster.create_with(&[(COMPACTED, PARTITIONS)], 3, &compacted).await;
    queue::set_up(cluster).await;
    schedule::set_up(cluster).await;
}

async fn write_and_delete(cluster: &TestCluster) -> Workload {
    let mut workload = cluster.workload(&cluster.create(&[(UNDELETED, PARTITIONS)], 3).await);
    let load = Load { targets: vec![0, 1], value_size: 100, in_flight: 10, pace: None };
    workload.add_sender(Guarantee::Exact, ProducerConfig::default(), load).await.expect("a sender");
    until("records are written", || workload.counters().written() >= 100).await;
    workload.stop_senders().await.expect("no sender panics");
    cluster.admin().await.delete_topic(UNDELETED).await.expect("a deleted topic");
    workload
}

/// The high watermark of each partition.
async fn ends(cluster: &synod_client::Cluster, topic: &str) -> Vec<(TopicPartition, i64)> {
    let partitions = (0..PARTITIONS).map(|index| TopicPartition::new(topic, index));
    let ends = cluster.list_offsets(partitions, OffsetSpec::End, Isolation::ReadUncommitted).await;
    ends.into_iter().map(|(at, end)| (at, end.expect("a leader").expect("an end").offset)).collect()
}

async fn was_compacted(admin: &Admin) -> bool {
    let topic = admin.cluster().refresh_topic(COMPACTED).await.expect("the topic");
    let mut compactions = Vec::new();
    for broker in topic.partitions[0].replicas.iter() {
        compactions.extend(admin.compactions(*broker).await.expect("a response"));
    }
    compactions.iter().any(|(at, it)| &*at.topic == COMPACTED && it.end > 0)
}

fn verify_backups(cli: &Cli) {
    let backups = crate::support::cli::json(&cli.until("backup list --json", "auto-"));
    for backup in backups.as_array().expect("a list") {
        cli.until(
            &format!("backup verify {}", backup["name"].as_str().expect("a name")),
            "is intact",
        );
    }
}
