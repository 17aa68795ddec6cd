//! The administration of queues: `synod queue …`, `synod group config`, and their metrics.

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{self, feed, printed, refused, run};
use crate::support::metrics::{sample, scrape};
use crate::support::requests::until_ok;
use crate::support::share::{ACCEPT, REJECT, RELEASE, Worker};

fn start(more: &[&str]) -> Broker {
    let few = ["--set=groups.offsets_partitions=1", "--set=transactions.state_partitions=1"];
    Broker::start_with(&[&few, more].concat())
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').chain(["--timeout=60"]).collect()
}

fn synod(broker: &Broker, line: &str) -> Value {
    cli::json(&printed(broker, &words(&format!("{line} --json"))))
}

/// Waits until the queue `jobs` has these numbers of waiting, in-flight, retrying and dead records.
#[track_caller]
fn await_counts(broker: &Broker, expected: [i64; 4]) -> Value {
    let mut queue = Value::Null;
    until_ok(|| {
        queue = synod(broker, "queue describe jobs")[0].take();
        let counts = ["waiting", "in_flight", "retrying", "dead"].map(|it| queue[it].as_i64());
        i16::from(counts != expected.map(Some))
    });
    queue
}

/// The keys, values and headers of a topic's committed records from an offset on.
fn records(broker: &Broker, topic: &str, from: usize) -> Vec<Value> {
    let line = format!("consume {topic} --exit --json");
    let text = printed(broker, &words(&line));
    let record = |line| ["key", "value", "headers"].map(|it| cli::json(line)[it].take()).into();
    text.lines().skip(from).map(record).collect()
}

#[test]
fn describe_and_metrics_count_the_records_of_a_queue_by_state() {
    let broker = start(&[]);
    synod(&broker, "queue create jobs --backoff 1h --lock-duration 60s");
    feed(&broker, &words("produce jobs"), b"a\nb\nc\nd\n");
    assert_eq!(await_counts(&broker, [4, 0, 0, 0])["configs"]["share.retry.backoff.ms"], "3600000");
    let mut worker = Worker::join(broker.kafka(), "jobs", "jobs");
    let mut taken = 0;
    while taken < 4 {
        taken = worker.take(4).last().expect("records").1 + 1;
    }
    feed(&broker, &words("produce jobs"), b"e\nf\n");
    assert_eq!(worker.ack(&[(0, 0, RELEASE), (1, 1, ACCEPT), (2, 2, REJECT)]), 0);
    let queue = await_counts(&broker, [2, 1, 1, 1]);
    assert!(queue["oldest_seconds"].as_f64().is_some_and(|it| it > 0.0), "{queue}");
    assert_eq!(synod(&broker, "queue list")[0]["members"][0]["id"], *worker.member);
    until_ok(|| {
        let text = scrape(&broker);
        let values = ["lag", "in_flight", "retrying", "dead_total"].map(|name| {
            sample(&text, &format!(r#"synod_queue_{name}{{consumergroup="jobs",topic="jobs"}}"#))
        });
        i16::from(values != [4.0, 1.0, 1.0, 1.0].map(Some))
    });
    assert!(refused(&broker, &words("queue reset jobs --to start")).1.contains("has members"));
}

#[test]
fn queue_survives_a_restart_and_is_reset_and_deleted() {
    let mut broker = start(&[]);
    feed(&broker, &words("produce jobs"), b"a\nb\nc\n");
    synod(&broker, "queue create jobs --ordering key");
    let moved = json!([{"topic": "jobs", "partition": 0, "before": 0, "after": 2}]);
    assert_eq!(synod(&broker, "queue reset jobs --shift 2 --dry-run"), moved);
    assert_eq!(synod(&broker, "queue reset jobs --shift 2"), moved);
    synod(&broker, "queue create jobs");
    broker.restart();
    assert_eq!(await_counts(&broker, [1, 0, 0, 0])["configs"]["share.ordering"], "key");
    synod(&broker, "queue delete jobs");
    assert_eq!(synod(&broker, "queue list"), json!([]));
    let configs = synod(&broker, "group config jobs");
    assert!(
        configs.as_array().expect("a list").iter().all(|it| it["default"] == true),
        "{configs}"
    );
}

#[test]
fn invalid_configs_are_rejected_before_any_topic_is_created() {
    let broker = start(&["--set=group.share.max.delivery.count.limit=20"]);
    feed(&broker, &words("produce orders"), b"a\n");
    printed(&broker, &words("consume orders --group billing --exit"));
    for (line, reason) in [
        ("queue create jobs --max-deliveries 21", "group.share.max.delivery.count.limit (20)"),
        ("queue create jobs --dead-letter-topic orders", "must start with 'dlq.'"),
        ("queue create billing", "is a consumer group"),
        ("group config jobs --set share.order=key", "did you mean share.ordering?"),
        ("queue describe jobs", "GROUP_ID_NOT_FOUND"),
        ("queue delete billing", "GROUP_ID_NOT_FOUND"),
        ("queue redrive jobs", "has no dead-letter topic"),
    ] {
        let (code, message) = refused(&broker, &words(line));
        assert!(code == 1 && message.contains(reason), "{line}: {message}");
    }
    assert_eq!(synod(&broker, "topic list").as_array().map(Vec::len), Some(1));
}

/// Produces a record for each key, and has the group reject them all.
fn reject(broker: &Broker, worker: &mut Worker, keys: &[&str], dead: i64) {
    for key in keys {
        feed(broker, &words(&format!("produce jobs --key {key} --header trace={key}")), b"job\n");
        let (first, last, _) = worker.take(1)[0];
        assert_eq!(worker.ack(&[(first, last, REJECT)]), 0);
    }
    until_ok(|| {
        let queue = &synod(broker, &format!("queue describe {}", worker.group))[0];
        i16::from(queue["dead"] != dead || queue["lag"] != 0)
    });
}

#[test]
fn redrive_moves_copies_and_header_only_dead_letters_once() {
    let broker = start(&[]);
    synod(&broker, "queue create jobs");
    let mut worker = Worker::join(broker.kafka(), "jobs", "jobs");
    reject(&broker, &mut worker, &["gone"], 1);
    synod(&broker, "queue alter jobs --set errors.deadletterqueue.copy.record.enable=false");
    reject(&broker, &mut worker, &["lost", "kept"], 3);
    let jobs = records(&broker, "jobs", 0);
    printed(&broker, &words("topic trim jobs --offset 2"));
    feed(&broker, &words("produce dlq.jobs --header __dlq.errors.group=other"), b"foreign\n");

    for flag in ["--dry-run", "--keep"] {
        let output = run(&broker, &words(&format!("queue redrive jobs --json {flag}")));
        let report = cli::json(&String::from_utf8_lossy(&output.stdout));
        assert_eq!((output.status.code(), report), (Some(1), json!({"moved": 2, "skipped": 1})));
    }
    assert_eq!(records(&broker, "dlq.jobs", 0).len(), 4);
    assert_eq!(synod(&broker, "queue redrive jobs"), json!({"moved": 0, "skipped": 0}));
    assert_eq!(records(&broker, "jobs", 1), [jobs[0].clone(), jobs[2].clone()]);
    let left = records(&broker, "dlq.jobs", 0);
    assert!(left.len() == 1 && left[0][1] == "foreign", "{left:?}");
}
