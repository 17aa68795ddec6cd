//! The files under `deploy/` in a real Prometheus that scrapes a cluster.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use synod_broker::local_cluster::port::Port;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_server::metrics::DiskSpace;
use tokio::time::timeout;

use crate::interop::install;
use crate::interop::world::{WAIT_TIMEOUT, World};

/// Time over which rates are taken; what the dashboard leaves to Grafana.
const RATE_INTERVAL: &str = "4s";

/// A Prometheus with the shipped alerts.
struct Prometheus {
    child: Child,
    address: SocketAddr,
    _port: Port,
}

impl Prometheus {
    /// Starts it in `directory` with the shipped configuration, aimed at the brokers.
    fn start(world: &World, directory: &Path) -> Prometheus {
        let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
        let http = |node| world.brokers.http(node).expect("it is ready").to_owned();
        let targets: Vec<String> = world.brokers.nodes().map(http).collect();
        let shipped = fs::read_to_string(deploy.join("prometheus.yml")).expect("a configuration");
        let config = shipped
            .replace(r#"["127.0.0.1:9644"]"#, &format!("{targets:?}"))
            .replace("scrape_interval: 15s", "scrape_interval: 250ms");
        assert!(config.contains(&targets[0]) && config.contains("250ms"), "{config}");
        let config = format!("global:\n  evaluation_interval: 250ms\n{config}");
        fs::create_dir_all(directory).expect("a directory");
        fs::write(directory.join("prometheus.yml"), config).expect("written");
        fs::copy(deploy.join("alerts.yml"), directory.join("alerts.yml")).expect("copied");
        let port = Port::reserve().expect("a free port");
        let log = File::create(directory.join("prometheus.log")).expect("a log");
        let child = Command::new(install::prometheus().join("usr/bin/prometheus"))
            .arg(format!("--config.file={}/prometheus.yml", directory.display()))
            .arg(format!("--storage.tsdb.path={}/data", directory.display()))
            .arg(format!("--web.listen-address={}", port.address()))
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("Prometheus starts");
        Prometheus { child, address: port.address(), _port: port }
    }

    /// What it answers on a path of its API; nothing until it serves.
    fn ask(&self, path: &str) -> Option<Value> {
        let mut stream = TcpStream::connect(self.address).ok()?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a time-out");
        let request = format!("GET /api/v1/{path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
        stream.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        let body: Value = serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()?;
        assert!(
            body["status"] == "success" || body["errorType"] == "unavailable",
            "{path}: {body}"
        );
        Some(body["data"].clone())
    }

    /// The values of a query's result, in order. Without a result there are none.
    fn values(&self, query: &str) -> Vec<f64> {
        let text: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let found = self.ask(&format!("query?query={text}")).unwrap_or_default();
        let samples = found["result"].as_array().cloned().unwrap_or_default();
        let value = |sample: &Value| sample["value"][1].as_str().and_then(|text| text.parse().ok());
        let mut values: Vec<f64> = samples.iter().filter_map(value).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    /// The alerts that have begun, whether or not they have lasted long enough to be sent, with
    /// what they are about; `None` until every rule was evaluated.
    fn alerts(&self) -> Option<BTreeSet<(String, String)>> {
        let rules = self.ask("rules")?;
        let rules = rules["groups"][0]["rules"].as_array()?.clone();
        assert!(rules.iter().all(|rule| rule["health"] != "err"), "{rules:#?}");
        if rules.is_empty() || rules.iter().any(|rule| rule["health"] != "ok") {
            return None;
        }
        let alerts = rules.iter().flat_map(|rule| rule["alerts"].as_array().cloned());
        let alerts = alerts.flatten().map(|alert| {
            let label = |name: &str| alert["labels"][name].as_str().unwrap_or_default().to_owned();
            let about = match label("topic") {
                topic if topic.is_empty() => label("instance"),
                topic => format!("{topic}-{}", label("partition")),
            };
            (label("alertname"), about)
        });
        Some(alerts.collect())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Title and query of everything that the dashboard shows.
fn panels() -> Vec<(String, String)> {
    let text = include_str!("../../../deploy/grafana.json");
    let dashboard: Value = serde_json::from_str(text).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels").clone();
    let queries = panels.iter().flat_map(|panel| {
        let title = panel["title"].as_str().expect("a title").to_owned();
        panel["targets"].as_array().expect("queries").iter().map(move |target| {
            let query = target["expr"].as_str().expect("a query");
            let query = query.replace("$instance", ".*");
            (title.clone(), query.replace("$__rate_interval", RATE_INTERVAL))
        })
    });
    queries.collect()
}

/// A client that does a little of everything again and again.
struct Traffic {
    producer: Producer,
    consumer: Consumer,
}

impl Traffic {
    fn start(world: &World) -> Traffic {
        let cluster = world.admin.cluster();
        world.runtime.block_on(async {
            let producer = Producer::new(cluster.clone(), ProducerConfig::default());
            let mut consumer =
                Consumer::new(cluster.clone(), ConsumerConfig::default()).expect("settings");
            let all = (0..6).map(|at| (TopicPartition::new("orders", at), Start::Offset(0)));
            consumer.assign(all).await.expect("the topic is there");
            Traffic { producer: producer.expect("settings"), consumer }
        })
    }

    /// Does no more than fits in a second: a leader may be dying.
    fn go_on(&mut self, world: &World) {
        let round = async {
            for partition in 0..6 {
                let record = ProducerRecord::new("orders").partition(partition).value("x");
                drop(self.producer.send(record).await.expect("taken"));
            }
            self.producer.flush().await;
            self.consumer.poll(Duration::from_millis(100)).await.expect("records");
            let nowhere = world.admin.cluster().refresh_topic("nowhere").await;
            nowhere.expect_err("there is no such topic");
        };
        let _ = world.runtime.block_on(async { timeout(Duration::from_secs(1), round).await });
    }
}

#[test]
#[ignore = "interop"]
fn alerts_fire_for_failing_queues_and_mirrors() {
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop/alerts_test.yml");
    let promtool = install::prometheus().join("usr/bin/promtool");
    let output =
        Command::new(promtool).args(["test", "rules"]).arg(rules).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "interop"]
fn dashboard_and_alerts_tell_of_a_cluster_what_is_so() {
    let mut world = World::start();
    world.create("orders", 6);
    world.create("payments", 3);
    let mut traffic = Traffic::start(&world);
    let prometheus = Prometheus::start(&world, &world.directory.path().join("prometheus"));
    let mut until = |what: &str, world: &World, is_so: &dyn Fn() -> Result<(), String>| {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while let Err(seen) = is_so() {
            assert!(Instant::now() < deadline, "{what}: {seen}");
            traffic.go_on(world);
        }
    };
    let shows = |brokers: f64, short: f64| {
        let panels = panels();
        assert!(panels.len() >= 16, "{panels:?}");
        for (title, query) in panels {
            let values = prometheus.values(&query);
            let expected = match title.as_str() {
                "Brokers" => brokers,
                "Partitions" => 9.0,
                "Under-replicated" => short,
                _ if !values.is_empty() && values.iter().all(|value| value.is_finite()) => continue,
                _ => return Err(format!("{title}: {query} gives {values:?}")),
            };
            if values != [expected] {
                return Err(format!("{title}: {values:?}, not {expected}"));
            }
        }
        Ok(())
    };
    // The disk is the machine's, and may be slow or nearly full.
    let disk = DiskSpace::of(world.directory.path()).expect("a file system");
    let is_filling = disk.free_size < disk.total_size / 10;
    let about_disk = |(name, _): &(String, String)| {
        name == "SynodSlowDisk" || is_filling && name == "SynodDiskFillingUp"
    };
    let alerts = |expected: &BTreeSet<(String, String)>| match prometheus.alerts() {
        Some(mut alerts) => {
            alerts.retain(|alert| !about_disk(alert));
            if alerts == *expected { Ok(()) } else { Err(format!("{alerts:?}")) }
        }
        None => Err("not every rule was evaluated".into()),
    };
    until("the dashboard of a healthy cluster", &world, &|| shows(3.0, 0.0));
    until("its alerts", &world, &|| alerts(&BTreeSet::new()));
    // Without a value an alert would be silent, too.
    for query in [
        "abs(synod_time_seconds - timestamp(synod_time_seconds))",
        "abs(synod_clock_offset_seconds)",
        "synod_disk_free_bytes / synod_disk_size_bytes",
        r#"process_open_fds{job="synod"} / process_max_fds{job="synod"}"#,
    ] {
        let values = prometheus.values(query);
        let is_small = values.iter().all(|value| (0.0..2.0).contains(value));
        assert!(values.len() == 3 && is_small, "{query}: {values:?}");
    }

    let alert = |name: &str, about: String| (name.to_owned(), about);
    let gone = world.brokers.http(1).expect("it was ready").to_owned();
    world.kill(1);
    let partitions = [("orders", 6), ("payments", 3)].into_iter();
    let all =
        partitions.flat_map(|(topic, count)| (0..count).map(move |at| format!("{topic}-{at}")));
    let short = all.map(|at| alert("SynodUnderReplicated", at));
    let mut expected: BTreeSet<_> = short.chain([alert("SynodDown", gone)]).collect();
    until("the alerts with a dead broker", &world, &|| alerts(&expected));
    until("the dashboard with a dead broker", &world, &|| shows(2.0, 9.0));

    // Without a majority nothing can be written, and nobody but the last broker can tell.
    drop(traffic);
    let (gone, left) = (world.brokers.http(2), world.brokers.http(3));
    expected.insert(alert("SynodDown", gone.expect("it was ready").to_owned()));
    expected.insert(alert("SynodMajorityLost", left.expect("it is ready").to_owned()));
    world.kill(2);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !prometheus.alerts().is_some_and(|seen| expected.is_subset(&seen)) {
        assert!(Instant::now() < deadline, "{:?}", prometheus.alerts());
    }
}
