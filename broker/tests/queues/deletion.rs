//! Deleting and restoring queues.

use std::time::Duration;

use serde_json::json;

use super::{ARGS, Site, start, until};
use crate::chaos::cluster::TestCluster;
use crate::support::share::Worker;

#[test]
fn queue_with_a_running_job_is_not_deleted_and_no_finished_job_runs_again() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs --backoff 1s");
    site.send("jobs", &["held", "done", "waiting"]);
    let (_, held) = site.take("jobs");
    site.finish("jobs", &site.take("jobs").1);
    site.cli.fails("group delete jobs", "NON_EMPTY_GROUP");
    site.cli.fails("queue delete jobs", "has 1 running jobs");
    site.release("jobs", &held);
    site.cli.run("group delete jobs");
    assert_eq!(site.api("POST", "/jobs/receive", "").0, 404);
    assert!(site.cli.run("group config jobs").contains("1000"), "Kafka keeps a group's configs");
    assert_eq!(site.listed("group list", "group"), "");
    let (_, _, notice) = site.cli.attempt("queue create jobs", "");
    assert!(notice.contains("stay finished"), "{notice}");
    assert_eq!(site.drain("jobs"), ["held", "waiting"]);
    let _worker = Worker::join(&site.cli.0, "jobs", "jobs");
    site.cli.fails("queue delete jobs", "has members");
}

#[test]
fn sqs_deletes_no_topic_that_it_has_not_created_and_revives_no_deleted_message() {
    let (_broker, site) = start();
    site.cli.feed("produce orders", "old\n");
    let before = site.cli.run("topic describe orders");
    site.create("orders", json!({}));
    assert_eq!(site.waiting_count("orders"), 1);
    site.sqs("DeleteQueue", "orders", json!({}));
    assert_eq!(site.cli.run("topic describe orders"), before);
    site.sqs_fails("GetQueueUrl", "orders", json!({}), "QueueDoesNotExist");
    site.cli.feed("produce orders", "new\n");
    site.create("orders", json!({}));
    assert_eq!(site.drain("orders"), ["new"]);
}

#[test]
fn topic_that_another_queue_reads_outlives_the_queue_that_created_it() {
    let (_broker, site) = start();
    site.cli.run("queue create orders");
    site.cli.run("queue create audit --topic orders");
    site.cli.feed("produce orders", "one");
    let (_, _, notice) = site.cli.attempt("queue delete orders --with-topics", "");
    assert!(notice.contains("kept topic orders, because another queue uses it"), "{notice}");
    assert_eq!(site.listed("topic list", "name"), "dlq.audit orders orders.delayed");
    assert_eq!(site.drain("audit"), ["one"]);
    site.cli.run("queue undelete orders");
    assert_eq!(site.drain("orders"), ["one"]);
    site.cli.fails("queue undelete orders", "Queue orders exists");
    site.cli.fails("queue undelete other", "No deleted queue");
}

#[test]
fn deleted_queue_is_in_no_list_and_returns_with_its_topic() {
    let (mut broker, site) = start();
    site.create("mail", json!({"VisibilityTimeout": "77"}));
    site.send("mail", &["done", "waiting"]);
    site.sqs("SendMessage", "mail", json!({"MessageBody": "later", "DelaySeconds": 900}));
    site.finish("mail", &site.take("mail").1);
    site.sqs("DeleteQueue", "mail", json!({}));
    assert_eq!(["queue list", "group list"].map(|it| site.listed(it, "group")), ["", ""]);
    broker.restart();
    let site = Site::of(&broker);
    // An application creates its queues when it starts.
    site.create("mail", json!({}));
    site.cli.fails("queue undelete mail", "--replace");
    site.cli.run("topic undelete mail --replace");
    let attributes = site.attributes("mail");
    assert_eq!(attributes["VisibilityTimeout"], "77");
    assert_eq!(attributes["ApproximateNumberOfMessagesDelayed"], "1");
    assert_eq!(site.drain("mail"), ["waiting"]);
}

#[test]
fn waiting_poll_ends_with_its_queue_and_does_not_start_the_group_again() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs");
    site.send("jobs", &["retrying"]);
    let receipt = site.api("POST", "/jobs/receive?wait=20s", "").1["jobs"][0]["receipt"].take();
    let receipt = json!({"receipt": receipt}).to_string();
    assert_eq!(site.api("POST", "/jobs/release?delay=1h", &receipt).0, 200);
    std::thread::scope(|scope| {
        let poll =
            scope.spawn(|| site.try_sqs("ReceiveMessage", "jobs", json!({"WaitTimeSeconds": 20})));
        until(|| site.describe("jobs")["workers"].as_array().is_some_and(|it| it.len() == 2));
        site.cli.run("queue delete jobs");
        assert!(poll.join().expect("a response").is_err_and(|it| it.contains("QueueDoesNotExist")));
    });
    assert_eq!(site.listed("group list", "group"), "");
    site.cli.run("queue undelete jobs");
    assert_eq!(site.drain("jobs"), ["retrying"]);
}

#[test]
fn protected_topic_keeps_its_whole_queue() {
    let (_broker, site) = start();
    site.cli.run("queue create jobs");
    site.cli.run("topic alter dlq.jobs --set deletion.protection=true");
    site.cli.fails("queue delete jobs --with-topics", "protected from deletion");
    assert_eq!(site.listed("topic list", "name"), "dlq.jobs jobs jobs.delayed");
    assert_eq!(site.describe("jobs")["kind"], "jobs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_that_the_controller_has_decided_succeeds_without_the_coordinator() {
    let args =
        [ARGS[0], "--set=groups.offsets_partitions=1", "--set=groups.offsets_replication_factor=1"];
    let mut cluster = TestCluster::start_with(3, &args).await;
    let site = Site::of_node(&cluster, 1);
    site.create("jobs", json!({}));
    site.send("jobs", &["old"]);
    let offsets = cluster.ask("topic describe __consumer_offsets");
    let coordinator = offsets[0]["partitions"][0]["leader"].as_u64().expect("a leader") as u32;
    let site = Site::of_node(&cluster, 1 + coordinator % 3);
    assert!(cluster.stop(coordinator, Duration::from_secs(60)).is_some());

    site.sqs("DeleteQueue", "jobs", json!({}));
    assert!(site.try_sqs("GetQueueUrl", "jobs", json!({})).is_err());

    cluster.restart(coordinator);
    site.create("jobs", json!({}));
    site.send("jobs", &["new"]);
    assert_eq!(site.drain("jobs"), ["new"]);
}
