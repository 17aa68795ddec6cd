//! The soak test: three brokers age quickly under faults. It fails if a resource grows, a workload
//! stalls, a broker exits, or an acknowledged record is lost.

mod churn;
mod growth;

use std::time::Duration;

use synod_broker::demo::clients::Load;
use synod_client::history::Guarantee;
use synod_client::producer::ProducerConfig;
use synod_log::random::Random;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::churn::{Churn, WORKLOADS};
use self::growth::{RESOURCES, Sample, Trend};
use super::cluster::{TestCluster, WAIT_TIMEOUT};
use super::faults::Fault;
use super::variable;
use crate::support::random::seeded_random;

/// Everything expires within a minute.
const BROKER_ARGS: &[&str] = &[
    "--shards=2",
    "--kv-listen=127.0.0.1:0",
    "--set=auto_create_topics=false",
    "--set=deleted_topic_retention=20s",
    "--set=producer_id_expiration=1m",
    "--set=storage.retention_check_interval=2s",
    "--set=storage.wal_size=2MiB",
    "--set=groups.offsets_partitions=2",
    "--set=groups.initial_rebalance_delay=0ms",
    "--set=groups.offsets_retention=1m",
    "--set=groups.offsets_retention_check_interval=5s",
    "--set=group.consumer.heartbeat.interval.ms=500",
    "--set=group.share.heartbeat.interval.ms=500",
    "--set=transactions.state_partitions=2",
    "--set=transactions.id_expiration=30s",
    "--set=kv.history_size=256KiB",
];

/// A restart hides a leak, so only this broker gets the fault that ends a process.
const RESTARTED: u32 = 3;

/// The first quarter must cover the warm-up. For more than ten minutes the allocator's per-thread
/// heaps grow, and so do the fetch sessions that clients have abandoned.
const SECONDS: u64 = 45 * 60;

const ROUND_TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "manual: takes 45 minutes; a step of .ci/long"]
async fn no_resource_grows_while_a_cluster_ages_under_faults() {
    let mut random = seeded_random();
    let mut cluster = TestCluster::start_faulty(3, BROKER_ARGS).await;
    churn::set_up(&cluster).await;
    let one_segment = [("segment.ms", "31536000000")];
    let mut ledger = cluster.workload(&cluster.create_with(&[("kept", 3)], 3, &one_segment).await);
    let pace = Some(Duration::from_millis(200));
    let load = Load { targets: vec![0, 1, 2], value_size: 20, in_flight: 5, pace };
    ledger.add_sender(Guarantee::Exact, ProducerConfig::default(), load).await.expect("a sender");

    let started = Instant::now();
    let end = started + Duration::from_secs(variable("TEST_SOAK_SECONDS", SECONDS));
    let mut workloads = JoinSet::new();
    for (churn, pause) in WORKLOADS {
        let kv = cluster.kv(1).expect("a KV listener").to_owned();
        workloads.spawn(repeat(churn, Duration::from_millis(pause), cluster.bootstrap(), kv, end));
    }
    let mut samples: [Vec<Sample>; 3] = Default::default();
    println!("samples of each broker: {:?}", RESOURCES.map(|(name, _)| name));
    for fault in Fault::ALL.into_iter().cycle().take_while(|_| Instant::now() < end) {
        let node = if fault == Fault::FailingDisk { RESTARTED } else { 1 + random.below(3) as u32 };
        println!("{} s: {fault:?} on broker {node}", started.elapsed().as_secs());
        endure(&mut cluster, node, fault, &mut random).await;
        for _ in 0..3 {
            sleep(Duration::from_secs(5)).await;
            for (node, process) in cluster.nodes().zip(cluster.process_ids()) {
                assert!(cluster.is_running(node), "broker {node} has exited");
                samples[node as usize - 1].push(growth::sample(process, &cluster.data_dir(node)));
            }
        }
        println!("    {:?}", samples.each_ref().map(|it| it[it.len() - 1]));
    }
    let mut failures: Vec<String> = workloads.join_all().await.into_iter().flatten().collect();
    failures.extend(cluster.nodes().zip(&samples).flat_map(|(node, it)| grown(node, it)));
    cluster.run("cluster health --wait=60");
    cluster.judge(ledger).await;
    assert!(failures.is_empty(), "{failures:#?}");
}

async fn endure(cluster: &mut TestCluster, node: u32, fault: Fault, random: &mut Random) {
    cluster.inject(node, fault);
    if fault == Fault::FailingDisk {
        cluster.until("the broker exits", |it| !it.is_running(node));
        cluster.repair(node);
        cluster.restart(node);
    } else {
        sleep(Duration::from_millis(1000 + random.below(11_000))).await;
        cluster.repair(node);
    }
}

/// Runs rounds until `end`. Returns a failure if none succeeded for [`WAIT_TIMEOUT`].
async fn repeat(
    churn: Churn,
    pause: Duration,
    bootstrap: Vec<String>,
    kv: String,
    end: Instant,
) -> Option<String> {
    let (mut rounds, mut failed, mut stall, mut succeeded) = (0, 0, Duration::ZERO, Instant::now());
    while Instant::now() < end {
        rounds += 1;
        let outcome = timeout(ROUND_TIMEOUT, churn.round(&bootstrap, &kv, rounds)).await;
        stall = stall.max(succeeded.elapsed());
        match outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(()) => succeeded = Instant::now(),
            Err(error) => {
                failed += 1;
                println!("    {churn:?} {rounds}: {error}");
            }
        }
        sleep(pause).await;
    }
    let figure = format!("{churn:?}: {rounds} rounds, {failed} failed, longest stall {stall:.1?}");
    println!("FIGURE {figure}");
    (stall > WAIT_TIMEOUT).then_some(figure)
}

/// Prints the trend of each resource, and returns those that grow.
fn grown(node: u32, samples: &[Sample]) -> Vec<String> {
    let judge = |(index, (name, allowance)): (usize, _)| {
        let trend = Trend::of(samples.iter().map(|sample| sample[index]).collect());
        let figure = format!("broker {node}, {name} in each quarter: {:?}", trend.0);
        println!("FIGURE {figure}");
        trend.grows(allowance).then_some(figure)
    };
    RESOURCES.into_iter().enumerate().filter_map(judge).collect()
}
