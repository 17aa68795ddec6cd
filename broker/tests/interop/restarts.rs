//! librdkafka's clients must not hang when brokers stop, although version 2.16 can do so on Kafka.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::Deserialize;

use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::chaos::scrape::metric;
use crate::chaos::variable;
use crate::interop::install;

/// The clients of `restarts.py`. They do not outlive their test.
struct Clients {
    process: Child,
    output: BufReader<ChildStdout>,
}

#[derive(Debug, Deserialize)]
struct Report {
    hung: u64,
    bootstraps: u64,
}

impl Clients {
    /// Creates their topic, and waits until they work.
    async fn start(cluster: &TestCluster, kind: &str, count: u32) -> Clients {
        cluster.create(&[("orders", 1)], 3).await;
        let mut command = Command::new("python3");
        command.arg(install::drivers().join("python/restarts.py"));
        command.args([kind, &cluster.bootstrap().join(","), &count.to_string()]);
        command.env("PYTHONPATH", install::python("confluent-kafka.txt"));
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = process.expect("Python runs");
        let output = BufReader::new(process.stdout.take().expect("a pipe"));
        let mut clients = Clients { process, output };
        assert_eq!(clients.work(0).hung, 0);
        clients
    }

    /// Has each client read a new record, or commit a transaction after a pause.
    fn work(&mut self, pause_seconds: u32) -> Report {
        let input = self.process.stdin.as_mut().expect("a pipe");
        writeln!(input, "{pause_seconds}").expect("the clients run");
        let mut line = String::new();
        self.output.read_line(&mut line).expect("text");
        serde_json::from_str(&line).expect("a report")
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: takes minutes; a step of .ci/long"]
async fn rolling_restarts_hang_no_librdkafka_consumer() {
    let restart_count = variable("TEST_RESTARTS", 200);
    let mut cluster = TestCluster::start(3).await;
    let mut consumers = Clients::start(&cluster, "consumers", 40).await;
    for node in (1..=3).cycle().take(restart_count as usize) {
        assert!(cluster.stop(node, WAIT_TIMEOUT).is_some_and(|status| status.success()));
        cluster.restart(node);
        let (is_healthy, out, err) = cluster.attempt("cluster health --wait=60");
        assert!(is_healthy, "{out}{err}");
    }
    let Report { hung, bootstraps } = consumers.work(0);
    println!("FIGURE {restart_count} restarts: {bootstraps} new bootstraps, {hung} of 40 hung");
    assert_eq!(hung, 0);
    // Only a few in a hundred new bootstraps deadlock, so their number is the earlier signal.
    assert!(bootstraps <= restart_count / 5, "{bootstraps} new bootstraps");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "interop: needs confluent-kafka"]
async fn transactions_continue_after_the_group_coordinator_has_left_the_metadata() {
    let mut cluster = TestCluster::start(3).await;
    let mut producers = Clients::start(&cluster, "transactions", 12).await;
    cluster.kill(3);
    cluster.wait_lost("3");
    assert_eq!(producers.work(0).hung, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "interop: needs confluent-kafka"]
async fn slow_commit_after_the_offsets_closes_no_connection() {
    let cluster = TestCluster::start(3).await;
    let mut producers = Clients::start(&cluster, "transactions", 1).await;
    let closed_count = || -> u64 {
        let closed = |node| metric(&cluster, node, "synod_connections_closed_total", "stalled");
        cluster.nodes().map(closed).sum()
    };
    // The first transaction may have waited for the creation of `__consumer_offsets`.
    let before = closed_count();
    assert_eq!(producers.work(4).hung, 0);
    assert_eq!(closed_count(), before);
}
