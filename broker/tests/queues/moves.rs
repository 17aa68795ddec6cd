//! SQS's message move tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::{ARGS, Site, arn, redrive_policy, start, until};
use crate::support::cluster::start_three;

impl Site {
    /// Creates a queue whose messages have all become dead letters.
    fn fail_all(&self, queue: &str, dead: &str, bodies: &[&str]) {
        self.create(dead, json!({}));
        self.create(queue, redrive_policy(dead, 1));
        let before = self.waiting_count(dead);
        self.send(queue, bodies);
        bodies.iter().for_each(|_| self.release(queue, &self.take(queue).1));
        until(|| self.waiting_count(dead) == before + bodies.len());
    }

    fn last_task(&self, source: &str) -> Value {
        let listed = self.try_sqs("ListMessageMoveTasks", "", json!({"SourceArn": arn(source)}));
        listed.unwrap_or_default()["Results"][0].clone()
    }
}

#[test]
fn task_returns_each_message_to_its_queue_or_moves_it_to_the_destination() {
    let (_broker, site) = start();
    site.fail_all("a.fifo", "dead.fifo", &["1", "2", "3"]);
    site.fail_all("b.fifo", "dead.fifo", &["4"]);
    site.create("standard", json!({}));
    let from = |more: Value| json!({"SourceArn": arn("dead.fifo"), "DestinationArn": more});
    for (input, reason) in [
        (json!({"SourceArn": arn("a.fifo")}), "must be the dead-letter queue"),
        (json!({"SourceArn": arn("missing")}), "ResourceNotFoundException"),
        (json!({"SourceArn": "dead.fifo"}), "The ARN of a queue"),
        (from(arn("standard").into()), "of the same type"),
        (from(arn("missing.fifo").into()), "ResourceNotFoundException"),
    ] {
        site.sqs_fails("StartMessageMoveTask", "", input, reason);
    }
    site.sqs("StartMessageMoveTask", "", from(Value::Null));
    until(|| site.last_task("dead.fifo")["Status"] == "COMPLETED");
    assert_eq!(site.last_task("dead.fifo")["ApproximateNumberOfMessagesMoved"], 4);
    assert_eq!(
        ["a.fifo", "b.fifo", "dead.fifo"].map(|it| site.drain(it).concat()),
        ["123", "4", ""]
    );

    site.send("dead.fifo", &["5"]);
    site.sqs("StartMessageMoveTask", "", from(Value::Null));
    until(|| site.last_task("dead.fifo")["Status"] == "FAILED");
    assert!(site.last_task("dead.fifo")["FailureReason"].to_string().contains("DestinationArn"));
    site.sqs("StartMessageMoveTask", "", from(arn("b.fifo").into()));
    assert_eq!(site.take("b.fifo").0, "5");
}

#[test]
fn cancelled_task_leaves_the_other_messages_in_the_dead_letter_queue() {
    let (_broker, site) = start();
    site.fail_all("jobs", "dead", &["x"; 100]);
    let input = json!({"SourceArn": arn("dead"), "MaxNumberOfMessagesPerSecond": 1});
    let handle = site.sqs("StartMessageMoveTask", "", input.clone());
    site.sqs_fails("StartMessageMoveTask", "", input, "already has a running task");
    until(|| site.waiting_count("jobs") > 0);
    assert_eq!(site.last_task("dead")["TaskHandle"], handle["TaskHandle"]);
    site.sqs("CancelMessageMoveTask", "", handle.clone());
    until(|| site.last_task("dead")["Status"] == "CANCELLED");
    let [moved, left] = ["jobs", "dead"].map(|it| site.waiting_count(it));
    assert!(left > 0 && moved + left == 100, "{moved} moved, {left} left");
    assert_eq!(site.last_task("dead")["ApproximateNumberOfMessagesMoved"], moved);
    for handle in [handle, json!({"TaskHandle": "?"})] {
        site.sqs_fails("CancelMessageMoveTask", "", handle, "ResourceNotFoundException");
    }
}

#[test]
#[ignore = "slow"]
fn task_continues_when_its_broker_is_killed() {
    let (mut brokers, _directory) = start_three(&ARGS, Duration::from_secs(60));
    let site = Site::of_node(&brokers, 1);
    let bodies = Vec::from_iter((0..40).map(|it| it.to_string()));
    site.fail_all("jobs", "dead", &Vec::from_iter(bodies.iter().map(String::as_str)));
    site.sqs(
        "StartMessageMoveTask",
        "",
        json!({"SourceArn": arn("dead"), "MaxNumberOfMessagesPerSecond": 5}),
    );
    until(|| site.waiting_count("jobs") > 0);
    let cluster = crate::support::cli::json(&site.cli.run("cluster info --json"));
    let controller = cluster["controller"].as_u64().expect("a controller") as u32;
    brokers.kill(controller);
    let site = Site::of_node(&brokers, controller % 3 + 1);
    until(|| site.last_task("dead")["Status"] == "COMPLETED");
    assert_eq!(BTreeSet::from_iter(site.drain("jobs")), BTreeSet::from_iter(bodies));
}
