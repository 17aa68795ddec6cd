//! The administration of queues: `synod queue …`, `synod group config`, and their metrics.

use serde_json::{Value, json};

use crate::mirror::Cli;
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

/// The keys, values and headers of a topic's committed records from an offset on. The ids of
/// jobs are random, so their header is left out.
fn records(broker: &Broker, topic: &str, from: usize) -> Vec<Value> {
    let line = format!("consume {topic} --exit --json");
    let text = printed(broker, &words(&line));
    let record = |line| {
        let mut parts = ["key", "value", "headers"].map(|it| cli::json(line)[it].take());
        parts[2].as_array_mut().expect("a list").retain(|it| it["name"] != "synod-job-id");
        parts.into()
    };
    text.lines().skip(from).map(record).collect()
}

/// One of [`records`] after a redrive of the queue `jobs`.
fn redriven(record: &Value) -> Value {
    let mut record = record.clone();
    let headers = record[2].as_array_mut().expect("a list");
    headers.push(json!({"name": "synod-queue", "value": "jobs/jobs"}));
    record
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
fn peek_shows_the_sent_jobs_until_they_are_finished_and_locks_none() {
    let broker = start(&[]);
    synod(&broker, "queue create mail --topic letters");
    let peeked = |line| {
        let jobs = synod(&broker, line);
        Vec::from_iter(jobs.as_array().expect("a list").iter().map(|job| job["value"].clone()))
    };
    assert_eq!(peeked("queue peek mail"), [""; 0]);
    let sent = synod(&broker, "queue send mail first --key ann --header trace=1");
    let id = synod(&broker, "queue job mail 0")["id"].take();
    assert_eq!(sent, json!({"id": id, "topic": "letters", "partition": 0, "offset": 0}));
    feed(&broker, &words("queue send mail"), b"two\nlines\x1b");
    synod(&broker, "queue send mail third");
    assert_eq!(synod(&broker, "queue send mail later --delay 1h")["topic"], "letters.delayed");
    until_ok(|| i16::from(synod(&broker, "queue describe mail")[0]["delayed"] != 1));
    assert_eq!(peeked("queue peek mail --count 2"), ["first", "two\nlines\x1b"]);
    let table = printed(&broker, &words("queue peek mail"));
    assert!(table.lines().count() == 4 && !table.contains('\x1b'), "{table}");
    let mut worker = Worker::join(broker.kafka(), "mail", "letters");
    assert_eq!(worker.take(3), [(0, 2, 1)]);
    assert_eq!(worker.ack(&[(1, 1, ACCEPT)]), 0);
    assert_eq!(peeked("queue peek mail"), ["first", "third"]);

    synod(&broker, "queue create wide --topic a --topic b --partitions 2");
    for (topic, value) in [("b", "1"), ("a", "2"), ("b", "3")] {
        synod(&broker, &format!("queue send wide {value} --topic {topic}"));
    }
    assert_eq!(peeked("queue peek wide --count 2"), ["1", "2"]);
    for (line, reason) in [
        ("queue send wide job", "with --topic: a, b"),
        ("queue send mail job --topic a", "with --topic: letters"),
        ("queue send mail", "as an argument or on standard input"),
        ("queue send mial job", "queue mial does not exist"),
        ("queue peek mial", "queue mial does not exist"),
    ] {
        let (_, message) = refused(&broker, &words(line));
        assert!(message.contains(reason), "{line}: {message}");
    }
}

#[test]
fn duration_without_a_unit_is_rejected_unless_it_is_zero_or_its_name_has_one() {
    let broker = start(&[]);
    for flag in ["--lock-duration", "--backoff", "--max-backoff"] {
        let (code, message) = refused(&broker, &words(&format!("queue create jobs {flag} 300")));
        assert!(code == 2 && message.contains("needs a unit: write 300ms, 300s"), "{message}");
    }
    printed(&broker, &words("queue create jobs --lock-duration 300s --backoff 0"));
    printed(&broker, &words("queue alter jobs --set share.retry.backoff.ms=300"));
    assert_eq!(await_counts(&broker, [0; 4])["configs"]["share.retry.backoff.ms"], "300");
}

#[test]
fn invalid_configs_are_rejected_before_any_topic_is_created() {
    let broker = start(&[
        "--set=group.share.max.delivery.count.limit=20",
        "--set=errors.deadletterqueue.topic.name.prefix=dlq.",
    ]);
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
    // A later run keeps the skipped dead letter, and reports it again.
    Cli(broker.kafka().into()).fails("queue redrive jobs", "skipped dead letter 0:1");
    assert_eq!(records(&broker, "dlq.jobs", 0).len(), 3);
    assert_eq!(synod(&broker, "queue discard jobs 1")["discarded"], 1);
    assert_eq!(records(&broker, "jobs", 1), [&jobs[0], &jobs[2]].map(redriven));
    let left = records(&broker, "dlq.jobs", 0);
    assert!(left.len() == 1 && left[0][1] == "foreign", "{left:?}");
}

/// Has `queue work` reject these jobs with the error `no such customer`.
fn fail_jobs(broker: &Broker, options: &str, lines: &str) {
    feed(broker, &words(format!("produce jobs {options}").trim()), lines.as_bytes());
    let script = "echo no such customer >&2; exit 65";
    let output = run(broker, &["queue", "work", "jobs", "-e", "--", "sh", "-c", script]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("now a dead letter"), "{output:?}");
}

/// The values of the jobs that are left, which it finishes.
fn finish_jobs(broker: &Broker) -> String {
    Cli(broker.kafka().into()).run("queue work jobs --until-empty -- cat")
}

#[test]
fn single_dead_letters_have_their_error_and_are_retried_or_discarded() {
    let broker = start(&[]);
    synod(&broker, "queue create jobs --dead-letter-topic failed");
    fail_jobs(&broker, "", "a\nb\nc\nd\n");
    let letter = records(&broker, "failed", 0)[0].to_string();
    assert!(letter.contains("65: no such customer"), "{letter}");
    synod(&broker, "queue retry jobs 2");
    synod(&broker, "queue discard jobs 0:1");
    assert_eq!(finish_jobs(&broker), "c");
    Cli(broker.kafka().into()).fails("queue retry jobs 1 2 9", "skipped 3 dead letters");
    synod(&broker, "queue redrive jobs");
    assert_eq!((&*finish_jobs(&broker), records(&broker, "failed", 0).len()), ("ad", 0));
}

#[test]
fn redrive_moves_letters_with_the_same_offsets_from_a_topic_that_was_created_again() {
    let broker = start(&[]);
    synod(&broker, "queue create jobs");
    fail_jobs(&broker, "", "a\nb\n");
    synod(&broker, "topic delete jobs");
    synod(&broker, "queue create jobs");
    fail_jobs(&broker, "", "a\nc\n");
    assert_eq!(synod(&broker, "queue redrive jobs")["moved"], 4);
    assert_eq!(finish_jobs(&broker), "abac");
}

#[test]
fn large_job_without_a_key_passes_through_a_small_compacted_dead_letter_topic() {
    let broker = start(&[]);
    synod(&broker, "queue create jobs");
    synod(&broker, "topic alter jobs --set max.message.bytes=3MiB");
    synod(
        &broker,
        "topic alter dlq.jobs --set max.message.bytes=1000 --set cleanup.policy=compact",
    );
    fail_jobs(&broker, "", &format!("{}\nsmall\n", "x".repeat(2 << 20)));
    let jobs = records(&broker, "jobs", 0);
    assert_eq!(synod(&broker, "queue redrive jobs --keep")["moved"], 2);
    assert!(records(&broker, "jobs", 2) == Vec::from_iter(jobs.iter().map(redriven)));
}

#[test]
fn purge_drops_waiting_and_delayed_jobs_and_only_deletion_counts_as_expiry() {
    let broker = start(&[]);
    let cli = Cli(broker.kafka().into());
    cli.run("queue create jobs --max-deliveries unlimited");
    cli.feed("produce jobs --delay 1h", "later");
    cli.feed("produce jobs --delay PT0.2S", "soon");
    assert_eq!(cli.run("queue work jobs --count 1 -- cat"), "soon");
    cli.until("topic describe jobs.delayed --json", r#""pending": 1"#);
    cli.feed("produce jobs", "a\nb\n");
    assert_eq!(synod(&broker, "queue purge jobs"), json!({"jobs": 2, "delayed": 1}));
    cli.feed("produce jobs", "c\nd\ne\nf\n");
    cli.run("topic trim jobs --offset 6");
    let series = r#"synod_queue_expired_total{consumergroup="jobs",topic="jobs"}"#;
    until_ok(|| i16::from(sample(&scrape(&broker), series) != Some(3.0)));
    assert_eq!(finish_jobs(&broker), "f");
    cli.fails("queue alter jbos --backoff 1s", "jbos does not exist");
}

#[test]
fn group_that_starts_at_the_end_gets_the_first_jobs_of_an_added_partition() {
    let broker = start(&[]);
    let cli = Cli(broker.kafka().into());
    cli.feed("produce jobs", "old");
    cli.run("group config jobs --set share.auto.offset.reset=latest");
    let mut worker = Worker::join(broker.kafka(), "jobs", "jobs");
    until_ok(|| {
        let request = worker.fetch_request(&[]);
        worker.connection.call(1, &request);
        i16::from(synod(&broker, "queue describe jobs")[0]["partitions"][0]["start_offset"] != 1)
    });
    cli.run("topic add-partitions jobs --to 2");
    cli.feed("produce jobs --partition 1", "first");
    drop(worker);
    cli.run("queue create jobs");
    assert_eq!(cli.run("queue work jobs --count 1 -- cat"), "first");
}
