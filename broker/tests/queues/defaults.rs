//! With its defaults, a queue neither drops a job nor runs one that it should not.

use serde_json::{Value, json};
use synod_client::producer::{ProducerConfig, ProducerRecord, TransactionalProducer};
use synod_client::{ClientConfig, Cluster};
use synod_wire::partition_for_key;

use super::{Site, arn, start, until};
use crate::support::share::{RELEASE, Worker, configure};
use crate::support::wire::Connection;

impl Site {
    /// Waits for a job over HTTP.
    #[track_caller]
    fn receive(&self, queue: &str, lock: &str) -> Value {
        let path = format!("/{queue}/receive?wait=60s&lock={lock}");
        self.api("POST", &path, "").1["jobs"][0].take()
    }

    /// Makes the next job a dead letter, and waits until that is written.
    #[track_caller]
    fn reject(&self, queue: &str) {
        let receipt = json!({"receipt": self.receive(queue, "1h")["receipt"]}).to_string();
        assert_eq!(self.api("POST", &format!("/{queue}/reject"), &receipt).0, 200);
        until(|| self.describe(queue)["archiving"] == 0);
    }

    /// Finishes all jobs, and returns their values.
    #[track_caller]
    fn work(&self, queue: &str) -> String {
        self.cli.run(&format!("queue work {queue} --until-empty -- cat"))
    }
}

#[test]
fn worker_takes_the_name_of_its_queue_and_reads_all_its_topics() {
    let (_broker, site) = start();
    site.cli.run("queue create wide --topic a --topic b");
    for topic in ["a", "b"] {
        site.cli.feed(&format!("produce {topic}"), "x");
    }
    site.cli.fails("queue work a -- true", "queue a does not exist");
    assert_eq!(site.work("wide"), "xx");
    assert_eq!(site.listed("group list", "group"), "wide");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_of_an_aborted_transaction_reaches_only_a_plain_share_group() {
    let (broker, site) = start();
    site.cli.run("queue create jobs");
    site.cli.run("queue create members --topic jobs");
    let cluster = Cluster::connect(ClientConfig::new([broker.kafka()])).await.expect("a cluster");
    let producer = TransactionalProducer::new(cluster, "id", ProducerConfig::default());
    let mut producer = producer.await.expect("a producer");
    let transaction = producer.begin().await.expect("a transaction");
    transaction.send(ProducerRecord::new("jobs").value("aborted")).await.expect("accepted");
    transaction.flush().await;
    transaction.abort().await.expect("aborted");
    let transaction = producer.begin().await.expect("a transaction");
    transaction.send(ProducerRecord::new("jobs").value("committed")).await.expect("accepted");
    transaction.commit().await.expect("committed");

    assert!(!site.cli.until("queue peek jobs", "committed").contains("aborted"));
    assert_eq!(site.take("jobs").0, "committed");
    assert_eq!(Worker::join(broker.kafka(), "members", "jobs").take(1), [(2, 2, 1)]);
    configure(&mut Connection::open(broker.kafka()), "plain", &[]);
    assert_eq!(Worker::join(broker.kafka(), "plain", "jobs").take(1), [(0, 0, 1)]);
}

#[test]
fn failed_job_waits_for_the_default_backoff() {
    let (broker, site) = start();
    site.cli.run("queue create jobs");
    site.send("jobs", &["failing"]);
    let mut worker = Worker::join(broker.kafka(), "jobs", "jobs");
    assert_eq!(worker.take(1), [(0, 0, 1)]);
    let began = std::time::Instant::now();
    assert_eq!(worker.ack(&[(0, 0, RELEASE)]), 0);
    assert_eq!(site.receive("jobs", "1h")["delivery_count"], 2);
    assert!(began.elapsed().as_millis() >= 4990, "{:?}", began.elapsed());
}

#[test]
fn backoff_follows_an_expired_http_lock_but_no_visibility_timeout() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs --backoff 1h");
    site.send("jobs", &["a"]);
    for _ in 0..2 {
        let input = json!({"WaitTimeSeconds": 20, "VisibilityTimeout": 0});
        assert_eq!(site.sqs("ReceiveMessage", "jobs", input)["Messages"][0]["Body"], "a");
    }
    assert_eq!(site.receive("jobs", "1ms")["delivery_count"], 3);
    until(|| site.describe("jobs")["retrying"] == 1);
    assert_eq!(site.drain("jobs"), [""; 0]);
}

#[test]
fn job_with_a_scheduling_header_is_delayed_or_rejected() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs");
    for header in ["delay=30d", "deliver-at=2100-01-01T00:00:00Z", "schedule-id=a"] {
        let (is_sent, _, error) = site.cli.attempt(&format!("produce jobs -H synod-{header}"), "x");
        assert!(!is_sent && error.contains("produce it to jobs.delayed"), "{error}");
        site.cli.feed(&format!("produce plain -H synod-{header}"), "x");
    }
    assert_eq!(site.api("POST", "/jobs/send?header=synod-delay=30d", "later").0, 200);
    until(|| site.describe("jobs")["delayed"] == 1);
    site.cli.feed("produce jobs -H synod-deliver-at=2001-01-01T00:00:00Z", "due");
    assert_eq!(site.work("jobs"), "due");
}

#[test]
fn dead_letter_of_a_delayed_job_returns_without_its_delay() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs");
    site.cli.feed("produce jobs --delay 1ms --schedule-id a", "job");
    site.reject("jobs");
    site.cli.run("queue redrive jobs");
    assert_eq!(site.work("jobs"), "job");
}

#[test]
fn partitions_are_added_only_while_no_ordered_queue_has_unfinished_jobs() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs --ordering key --partitions 1");
    site.cli.run("queue create unordered --topic jobs");
    let key = ('a'..).find(|key| partition_for_key(&[*key as u8], 2) == 1).expect("a key");
    site.cli.feed(&format!("produce jobs --key {key}"), "dead\nrunning\n");
    site.reject("jobs");
    let reason = "ordered queue jobs has 1 unfinished jobs";
    site.cli.fails("topic add-partitions jobs --to 2", reason);
    let (_, running) = site.take("jobs");
    let (is_applied, plan, error) =
        site.cli.attempt("apply - --yes", "[topic.jobs]\npartitions = 2");
    assert!(!is_applied && (plan + &error).contains(reason), "{error}");
    site.finish("jobs", &running);
    site.cli.run("topic add-partitions jobs --to 2");

    site.cli.run("queue redrive jobs");
    let partitions = site.cli.run("queue work jobs --until-empty -- printenv SYNOD_JOB_PARTITION");
    assert_eq!(partitions, "1\n", "the dead letter follows its key");
}

#[test]
fn job_that_is_sent_or_redriven_to_one_queue_is_for_that_queue_alone() {
    let (_broker, site) = start();
    for queue in ["charge", "mail"] {
        site.cli.run(&format!("queue create {queue} --topic orders"));
    }
    site.cli.feed("produce orders", "order");
    assert_eq!(site.work("charge"), "order");
    site.reject("mail");
    site.cli.run("queue redrive mail");
    site.reject("mail");
    site.sqs("StartMessageMoveTask", "", json!({"SourceArn": arn("dlq.mail")}));
    let moved = site.take("mail");
    assert_eq!(moved.0, "order");
    site.finish("mail", &moved.1);

    site.cli.run("queue send mail 1 --delay 1ms");
    site.cli.until("consume orders --exit", "1");
    site.cli.run("queue send mail 2");
    site.send("mail", &["3"]);
    for (queue, job) in [("mail", "4"), ("mail", "repeated"), ("charge", "5")] {
        assert_eq!(site.api("POST", &format!("/{queue}/send?deduplication_id=a"), job).0, 200);
    }
    site.cli.feed("produce orders", "6");
    site.cli.run("queue create later --topic orders");
    assert_eq!(site.listed("queue peek charge", "value"), "5 6");
    assert_eq!(["charge", "mail", "later"].map(|it| site.work(it)), ["56", "12346", "order6"]);
}

#[test]
fn dead_letters_in_a_former_dead_letter_topic_are_redriven() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs");
    let changes =
        ["queue alter jobs --dead-letter-topic second", "queue alter jobs --no-dead-letters"];
    for (job, change) in ["a", "b"].into_iter().zip(changes) {
        site.send("jobs", &[job]);
        site.reject("jobs");
        site.cli.run(change);
    }
    let (_, report, _) = site.cli.attempt("doctor", "");
    assert!(report.contains("failed jobs wait"), "{report}");
    assert!(site.cli.run("queue redrive jobs").contains("moved 2"));
    assert_eq!(site.work("jobs"), "ab");
    site.cli.run("topic delete dlq.jobs --yes");
    assert!(site.cli.run("queue redrive jobs").contains("moved 0 dead letters from second"));
}
