//! The HTTP port of a live broker: readiness, and metrics that follow what clients do.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use synod_broker::local_cluster::brokers::Brokers;
use synod_broker::local_cluster::proxy::Link;
use synod_client::admin::{Admin, NewTopic};
use synod_client::cluster::TopicPartition;
use synod_client::consumer::CommittedOffset;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::{ClientConfig, Cluster};

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cluster::start_three;
use crate::support::wire::{
    Connection, READ_TIMEOUT, create_topic, produce_request, read_partition, topic_name,
};

/// Status and body of a GET.
pub(super) fn get(address: &str, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("the HTTP port takes connections");
    stream.set_read_timeout(Some(READ_TIMEOUT)).expect("a time-out");
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an answer");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.expect("a status"), body.to_owned())
}

/// Series and values of a scrape.
pub(crate) fn scrape(address: &str) -> BTreeMap<String, f64> {
    let (status, body) = get(address, "/metrics");
    assert_eq!(status, 200);
    let samples = body.lines().filter(|line| !line.starts_with('#'));
    samples
        .map(|line| {
            let (series, value) = line.rsplit_once(' ').expect("a value");
            (series.to_owned(), value.parse().expect("a number"))
        })
        .collect()
}

#[test]
fn a_ready_broker_says_so() {
    let broker = Broker::start();
    assert_eq!(get(broker.http(), "/readyz"), (200, "ready\n".to_owned()));
    assert_eq!(get(broker.http(), "/healthz"), (200, "ok\n".to_owned()));
    assert_eq!(get(broker.http(), "/").0, 200);
    assert_eq!(get(broker.http(), "/nothing").0, 404);
}

#[test]
fn metrics_follow_what_clients_do() {
    let broker = Broker::start();
    let mut connection = Connection::open(broker.kafka());
    create_topic(&mut connection, "orders", 2, &[]);
    let batch = Batch::of(&["a", "b", "c"]).encode();
    let size = batch.len() as f64;
    let response = connection.call(7, &produce_request("orders", 1, -1, batch));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    let wrong = connection.call(7, &produce_request("orders", 7, -1, Batch::of(&["x"]).encode()));
    assert_eq!(wrong.responses[0].partition_responses[0].error_code, 3);
    assert_eq!(read_partition(&mut connection, "orders", 1, 0).len(), 3);

    let series = scrape(broker.http());
    let value = |name: &str| *series.get(name).unwrap_or_else(|| panic!("no series {name}"));
    assert_eq!(value("synod_topic_received_records_total{topic=\"orders\"}"), 3.0);
    assert_eq!(value("synod_topic_received_bytes_total{topic=\"orders\"}"), size);
    assert_eq!(value("synod_topic_sent_records_total{topic=\"orders\"}"), 3.0);
    assert_eq!(value("synod_topic_sent_bytes_total{topic=\"orders\"}"), size);
    assert_eq!(value("synod_request_duration_seconds_count{api=\"Produce\"}"), 2.0);
    assert!(value("synod_request_duration_seconds_count{api=\"Fetch\"}") >= 1.0);
    let refused = "{api=\"Produce\",error=\"UNKNOWN_TOPIC_OR_PARTITION\"}";
    assert_eq!(value(&format!("synod_request_errors_total{refused}")), 1.0);
    assert!(value("synod_sync_duration_seconds_count") >= 1.0);
    assert_eq!(value("synod_connections"), 1.0);
    assert!(value("synod_received_bytes_total") > size);
    assert!(value("synod_sent_bytes_total") > size);
    assert_eq!(value("synod_connections_accepted_total"), 1.0);
    assert!(value("synod_request_memory_limit_bytes") > 0.0);
    let partition = "{topic=\"orders\",partition=\"1\"}";
    for (name, expected) in [
        ("synod_partition_log_start_offset", 0.0),
        ("synod_partition_log_end_offset", 3.0),
        ("synod_partition_high_watermark", 3.0),
        ("synod_partition_size_bytes", size),
        ("kafka_topic_partition_current_offset", 3.0),
        ("kafka_topic_partition_oldest_offset", 0.0),
        ("kafka_topic_partition_leader", 1.0),
        ("kafka_topic_partition_replicas", 1.0),
        ("kafka_topic_partition_in_sync_replica", 1.0),
        ("kafka_topic_partition_under_replicated_partition", 0.0),
    ] {
        assert_eq!(value(&format!("{name}{partition}")), expected, "{name}");
    }
    assert_eq!(value("kafka_topic_partitions{topic=\"orders\"}"), 2.0);
    assert_eq!(value("kafka_brokers"), 1.0);
}

#[test]
fn turns_of_a_millisecond_and_more_are_counted_and_no_others() {
    let broker = Broker::start();
    let turns = || {
        let series = scrape(broker.http());
        ["count", "sum", "bucket{le=\"0.0005\"}"]
            .map(|part| series[&format!("synod_long_turn_duration_seconds_{part}")])
    };
    let [count, sum, _] = turns();
    // No processor reads and answers so many names in a millisecond.
    let named = |number| Some(topic_name(&format!("unknown-{number}")));
    let topics = (0..50_000).map(|it| MetadataRequestTopic::default().with_name(named(it)));
    let request = MetadataRequest::default()
        .with_topics(Some(topics.collect()))
        .with_allow_auto_topic_creation(false);
    let mut connection = Connection::open(broker.kafka());
    connection.call(9, &request);
    // A turn is noted after its answer is sent.
    let deadline = Instant::now() + READ_TIMEOUT;
    while !matches!(turns(), [more, longer, _] if more > count && longer >= sum + 0.001) {
        assert!(Instant::now() < deadline, "no long turn is counted");
    }
    assert_eq!(turns()[2], 0.0, "short turns are not counted");
}

#[test]
fn bytes_that_are_no_request_are_counted() {
    let broker = Broker::start();
    let mut connection = Connection::open(broker.kafka());
    connection.send_bytes(b"GET / HTTP/1.1\r\n\r\n").expect("sent");
    assert!(connection.is_closed_silently());
    // The client may see the end before it is counted.
    let deadline = Instant::now() + READ_TIMEOUT;
    while scrape(broker.http())["synod_connections_closed_total{reason=\"invalid\"}"] != 1.0 {
        assert!(Instant::now() < deadline, "never counted");
    }
}

/// How long a cluster may take to become what a test waits for.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Partitions of the topic that is spread over the cluster, one replica each.
const SPREAD: i32 = 6;

/// Three brokers, and a group that stands somewhere in a topic that is spread over them.
struct Spread {
    brokers: Brokers,
    runtime: tokio::runtime::Runtime,
    admin: Admin,
    producer: Producer,
    _directory: tempfile::TempDir,
}

impl Spread {
    fn start() -> Spread {
        let (brokers, directory) = start_three(&[], WAIT_TIMEOUT);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let config = ClientConfig::new(brokers.bootstrap());
        let cluster = runtime.block_on(Cluster::connect(config)).expect("a broker answers");
        let admin = Admin::new(cluster.clone());
        let topic = NewTopic::new("spread").partitions(SPREAD).replicas(1);
        runtime.block_on(admin.create_topic(topic)).expect("a topic");
        let producer =
            runtime.block_on(async { Producer::new(cluster, ProducerConfig::default()) });
        let producer = producer.expect("a producer");
        Spread { brokers, runtime, admin, producer, _directory: directory }
    }

    /// Writes so many records to each partition.
    fn write(&self, count: usize) {
        self.runtime.block_on(async {
            for partition in (0..SPREAD).cycle().take(count * SPREAD as usize) {
                let record = ProducerRecord::new("spread").partition(partition).value("x");
                drop(self.producer.send(record).await.expect("taken"));
            }
            self.producer.flush().await;
        });
    }

    fn commit(&self, offset: i64) {
        let place = |at| (TopicPartition::new("spread", at), CommittedOffset::new(offset));
        let places = (0..SPREAD).map(place).collect();
        let done = self.admin.alter_group_offsets("reader", &places);
        let done = self.runtime.block_on(done).expect("a coordinator answers");
        assert!(done.values().all(Result::is_ok), "{done:?}");
    }

    /// All that the brokers tell of the group in one family, as sorted values.
    fn told(&self, family: &str) -> Vec<f64> {
        let mut values = Vec::new();
        for node in self.brokers.nodes() {
            let told = scrape(self.brokers.http(node).expect("it is ready")).into_iter();
            let own = told.filter(|(series, _)| {
                let labels = series.strip_prefix(family).unwrap_or_default();
                labels.starts_with('{') && labels.contains("consumergroup=\"reader\"")
            });
            values.extend(own.map(|(_, value)| value));
        }
        values.sort_by(f64::total_cmp);
        values
    }

    /// Waits until the lag in each partition is told, once, and this.
    fn until_lag_is(&self, lag: f64) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let told = self.told("kafka_consumergroup_lag");
            if told == [lag; SPREAD as usize] {
                return;
            }
            assert!(Instant::now() < deadline, "{told:?} and not {lag} each");
        }
    }
}

#[test]
fn lag_is_told_of_partitions_wherever_they_are() {
    let spread = Spread::start();
    spread.write(10);
    spread.commit(7);
    let group = spread.runtime.block_on(spread.admin.group("reader")).expect("a group");
    let topic = spread.runtime.block_on(spread.admin.topic("spread")).expect("a topic");
    let elsewhere =
        topic.partitions.iter().filter(|it| !it.replicas.contains(&group.coordinator)).count();
    assert!(elsewhere > 0, "all partitions are beside the coordinator: {topic:?}");
    spread.until_lag_is(3.0);
    let seconds = spread.told("synod_group_lag_seconds");
    assert_eq!(seconds.len(), SPREAD as usize);
    assert!(seconds.iter().all(|seconds| (0.001..600.0).contains(seconds)), "{seconds:?}");
    spread.write(5);
    spread.until_lag_is(8.0);
    spread.commit(15);
    spread.until_lag_is(0.0);
    assert_eq!(spread.told("synod_group_lag_seconds"), [0.0; SPREAD as usize]);
}

/// A cluster whose brokers are killed one after the other, and what all of them tell.
struct Dying {
    brokers: Brokers,
    _directory: tempfile::TempDir,
}

impl Dying {
    /// Every series of the brokers that live, with all that they tell of it.
    fn told(&self) -> BTreeMap<String, Vec<f64>> {
        let mut told = BTreeMap::<String, Vec<f64>>::new();
        for address in self.brokers.nodes().filter_map(|node| self.brokers.http(node)) {
            for (series, value) in scrape(address) {
                told.entry(series).or_default().push(value);
            }
        }
        told
    }

    /// Waits until the living tell of so many brokers, and of each partition once: that it is led,
    /// and whether it lacks a replica.
    fn until_told(&self, living: f64, lacks: f64) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let told = self.told();
            let each = |family: &str, is_so: &dyn Fn(&[f64]) -> bool| {
                let all =
                    (0..6).map(|at| format!("{family}{{topic=\"orders\",partition=\"{at}\"}}"));
                all.into_iter().all(|series| told.get(&series).is_some_and(|values| is_so(values)))
            };
            let is_so = told["kafka_brokers"] == vec![living; living as usize]
                && told["kafka_topic_partitions{topic=\"orders\"}"] == [6.0]
                && each("kafka_topic_partition_leader", &|it| it.len() == 1 && it[0] > 0.0)
                && each("kafka_topic_partition_under_replicated_partition", &|it| it == [lacks]);
            if is_so {
                return;
            }
            assert!(Instant::now() < deadline, "{living} brokers: {told:#?}");
        }
    }

    /// Exit code and lines of a command of the one binary.
    fn run(&self, args: &[&str]) -> (Option<i32>, Vec<String>) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
        let bootstrap = self.brokers.bootstrap().join(",");
        let output = command.args(args).args(["-b", &bootstrap]).output().expect("it runs");
        let text = String::from_utf8(output.stdout).expect("text");
        (output.status.code(), text.lines().map(str::to_owned).collect())
    }
}

/// Dashboards sum over what all brokers tell. Without a majority the cause is named everywhere,
/// first, and once.
#[test]
fn a_cluster_is_told_once_and_so_is_what_ails_it() {
    let (brokers, _directory) = start_three(&[], WAIT_TIMEOUT);
    let mut dying = Dying { brokers, _directory };
    assert_eq!(dying.run(&["topic", "create", "orders", "-p", "6"]).0, Some(0));
    assert_eq!(dying.run(&["cluster", "health", "--wait=60"]).0, Some(0));
    dying.until_told(3.0, 0.0);
    dying.brokers.kill(1);
    dying.until_told(2.0, 1.0);
    let (code, lines) = dying.run(&["cluster", "health"]);
    assert_eq!((code, lines.len()), (Some(1), 1), "{lines:?}");
    assert!(
        lines[0].starts_with("broker 1: unreachable from the controller, and 6 partitions"),
        "{lines:?}"
    );

    dying.brokers.kill(2);
    let cause = "2 of 3 brokers are gone (1, 2): nothing can be written until one is back";
    let left = dying.brokers.http(3).expect("it is ready").to_owned();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let log = dying.brokers.log(3).to_owned();
    let log = || std::fs::read_to_string(&log).expect("a log");
    while get(&left, "/readyz") != (503, format!("impaired: {cause}\n")) || !log().contains(cause) {
        assert!(Instant::now() < deadline, "{:?}, {}", get(&left, "/readyz"), log());
    }
    assert_eq!(dying.run(&["cluster", "health"]), (Some(1), vec![cause.to_owned()]));
    let (code, lines) = dying.run(&["doctor"]);
    assert_eq!(code, Some(1), "{lines:#?}");
    assert!(lines[1].starts_with("PROBLEM") && lines[1].ends_with(cause), "{lines:#?}");
    assert!(lines.len() < 14, "{lines:#?}");
    let log = log();
    assert_eq!(log.matches(cause).count(), 1, "{log}");
    assert!(log.matches("cannot lead").count() < 10, "{log}");

    dying.brokers.start(2).expect("it starts");
    assert_eq!(dying.run(&["cluster", "health", "--wait=1"]).0, Some(1), "one is still gone");
    dying.brokers.start(1).expect("it starts");
    assert_eq!(dying.run(&["cluster", "health", "--wait=60"]).0, Some(0));
    until_ready(&left, &|status, _| status == 200);
}

/// Waits until the broker says this of its readiness.
fn until_ready(address: &str, is_so: &dyn Fn(u16, &str) -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let (status, said) = get(address, "/readyz");
        if is_so(status, &said) {
            return;
        }
        assert!(Instant::now() < deadline, "{status} {said}");
    }
}

/// Whoever restarts brokers one after the other waits for its replicas. Whoever restarts those that
/// are dead must not.
#[test]
fn a_broker_whose_replicas_are_behind_is_alive_and_not_ready() {
    let (brokers, _directory) = start_three(&[], WAIT_TIMEOUT);
    let cluster = Dying { brokers, _directory };
    assert_eq!(cluster.run(&["topic", "create", "orders", "-p", "6"]).0, Some(0));
    // Until then the first may not lead its share, or the third not know of it.
    assert_eq!(cluster.run(&["cluster", "health", "--wait=60"]).0, Some(0));
    let address = cluster.brokers.http(3).expect("it is ready");
    until_ready(address, &|status, _| status == 200);
    // Each still hears the second one, so nobody is gone.
    cluster.brokers.links().set_both(1, 3, Link::Cut);
    until_ready(address, &|status, said| status == 503 && said.contains("lagging"));
    assert_eq!(get(address, "/healthz"), (200, "ok\n".to_owned()));
    cluster.brokers.links().heal();
    until_ready(address, &|status, _| status == 200);
}
