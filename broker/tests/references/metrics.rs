//! The metrics that a running broker exports.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use crate::markdown::{code, codes, prose, table};
use crate::support::broker::Broker;
use crate::support::{cli, metrics};

const TIMEOUT: Duration = Duration::from_secs(60);

/// One metric of each set that the broker exports only once it uses the feature.
const CONDITIONAL: [&str; 4] =
    ["synod_kv_connections", "synod_kv_revision", "synod_peer_connected", "synod_sqs_connections"];

struct Family {
    kind: String,
    help: String,
    /// `None` while the family has no sample.
    labels: Option<Vec<String>>,
}

/// Labels appear only on samples, so the broker uses every feature before it is scraped.
pub(crate) fn all() -> String {
    let store = tempfile::tempdir().expect("a directory");
    let broker = Broker::start_with(&[
        &format!("--set=object_store.url=file://{}", store.path().display()),
        "--kv-listen=127.0.0.1:0",
        "--sqs-listen=127.0.0.1:0",
        "--set=auto_rebalance=false",
        "--set=groups.initial_rebalance_delay=0",
        "--set=groups.offsets_partitions=1",
    ]);
    let run = |line: &str, input: &[u8]| {
        cli::feed(&broker, &line.split(' ').chain(["--timeout=60"]).collect::<Vec<_>>(), input)
    };
    run("produce orders", b"apples\n");
    run("consume orders --group billing --exit", b"");
    run("queue create jobs", b"");
    run("topic create later --config schedule.target=orders", b"");
    let counting = "-c confluent.value.schema.validation=true -c schema.validation.mode=count";
    run(&format!("topic create checked {counting}"), b"");
    run("produce checked", b"no schema\n");
    run("kv quota locks/ 1MiB", b"");
    let source = Broker::start();
    run(&format!("mirror create old --source {}", source.kafka()), b"");
    cli::refused(&broker, &["topic", "describe", "unknown"]);
    let mut sqs = TcpStream::connect(broker.sqs()).expect("the SQS port");
    sqs.write_all(b"POST / HTTP/1.1\r\n\r\n").expect("a request without an operation");
    let _peer = Broker::start_with(&["--join", broker.peer()]);

    let deadline = Instant::now() + TIMEOUT;
    let families = loop {
        let families = parse(&metrics::scrape(&broker));
        let has_sample = |name: &str| families.get(name).is_some_and(|it| it.labels.is_some());
        let names = families.keys().map(String::as_str).chain(CONDITIONAL);
        let missing: Vec<_> = names.filter(|name| !has_sample(name)).map(String::from).collect();
        if missing.is_empty() {
            break families;
        }
        assert!(Instant::now() < deadline, "metrics without a sample: {missing:?}");
        thread::sleep(Duration::from_millis(50));
    };
    let rows = families.into_iter().map(|(name, Family { kind, help, labels })| {
        [code(&name), kind, codes(labels.unwrap_or_default()), prose(&help)]
    });
    table(["metric", "type", "labels", "description"], rows)
}

/// The families in Prometheus' text format, by name.
fn parse(text: &str) -> BTreeMap<String, Family> {
    let family = |text: &str| {
        let mut lines = text.lines();
        let (name, help) = lines.next()?.split_once(' ')?;
        let (_, kind) = lines.next()?.rsplit_once(' ')?;
        let family =
            Family { kind: kind.into(), help: help.into(), labels: lines.next().map(labels) };
        Some((name.to_owned(), family))
    };
    text.split("# HELP ").skip(1).map(|text| family(text).expect("HELP, then TYPE")).collect()
}

/// The names of a sample's labels, without that of a histogram's buckets.
fn labels(sample: &str) -> Vec<String> {
    let pairs = sample.split_once('{').map_or("", |(_, pairs)| pairs).split("\",");
    let names = pairs.filter_map(|pair| Some(pair.split_once('=')?.0));
    names.filter(|name| *name != "le").map(String::from).collect()
}
