//! Defaults that decide about data: the cluster's policy, replication factors, and `apply`.

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::cli::{feed, json, run};

fn synod(broker: &Broker, line: &str) -> String {
    let output = run(broker, &Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

fn join(first: &Broker, more: &[&str]) -> Broker {
    let broker = Broker::start_with(&[&["--join", first.peer()], more].concat());
    synod(&broker, "cluster health --wait=60s");
    broker
}

fn replica_count(broker: &Broker, topic: &str) -> usize {
    let described = json(&synod(broker, &format!("topic describe {topic} --json")));
    described[0]["partitions"][0]["replicas"].as_array().expect("a list").len()
}

/// The value of a setting on one broker.
fn setting(broker: &Broker, id: u32, name: &str) -> Value {
    let all = json(&synod(broker, &format!("cluster config get {name} --broker {id} --json")));
    all["settings"][0]["value"].clone()
}

#[test]
fn joining_brokers_inherit_the_policy_and_a_weaker_value_is_overruled_with_a_warning() {
    let first = Broker::start_with(&[
        "--set=topic_defaults.retention.ms=-1",
        "--set=groups.offsets_retention=30d",
        "--set=delete_topic_enable=false",
    ]);
    synod(&first, "topic create ledger");
    let silent = join(&first, &[]);
    let weaker = join(&first, &["--set=topic_defaults.retention.ms=1h"]);
    for id in 1..=3 {
        assert_eq!(setting(&first, id, "log.retention.ms"), "-1");
        assert_eq!(setting(&first, id, "offsets.retention.minutes"), "43200");
        assert_eq!(setting(&first, id, "delete.topic.enable"), "false");
    }
    assert!(!run(&silent, &["topic", "delete", "ledger", "--yes"]).status.success());
    let warning = "a safer value than this broker's";
    assert!(weaker.stderr().contains(warning), "{}", weaker.stderr());
    assert!(!first.stderr().contains(warning) && !silent.stderr().contains(warning));
}

#[test]
fn topics_and_queues_without_a_factor_gain_replicas_as_brokers_join() {
    let first = Broker::start();
    feed(&first, &["produce", "automatic"], b"kept\n");
    synod(&first, "topic create followed lowered");
    synod(&first, "topic create chosen --replication-factor 1");
    synod(&first, "queue create jobs");
    let followers = ["automatic", "followed", "jobs", "dlq.jobs", "jobs.delayed"];
    assert!(!synod(&first, "cluster health").contains("warning"), "a single broker");

    let _second = join(&first, &[]);
    assert_eq!(followers.map(|topic| replica_count(&first, topic)), [2; 5]);
    let health = synod(&first, "cluster health --wait=60s");
    assert!(health.contains("(one replica): chosen\n"), "{health}");
    assert!(health.contains("(two replicas, which must both acknowledge): "), "{health}");
    synod(&first, "topic alter lowered --replication-factor 1 --wait");

    let third = join(&first, &[]);
    assert_eq!(followers.map(|topic| replica_count(&first, topic)), [3; 5]);
    assert_eq!(["chosen", "lowered"].map(|topic| replica_count(&first, topic)), [1, 1]);
    assert_eq!(synod(&third, "consume automatic --exit"), "kept\n");
    synod(&first, "topic delete chosen lowered --yes");
    assert!(!synod(&first, "cluster health --wait=60s").contains("warning"));
}

#[test]
fn cluster_that_has_grown_to_two_brokers_can_return_to_one() {
    let first = Broker::start();
    feed(&first, &["produce", "orders"], b"kept\n");
    synod(&first, "consume orders --group readers --count 1");
    let _second = join(&first, &[]);
    assert_eq!(replica_count(&first, "__consumer_offsets"), 2);
    synod(&first, "cluster drain 2 --wait=60s");
    assert_eq!(["orders", "__consumer_offsets"].map(|topic| replica_count(&first, topic)), [1, 1]);
    assert_eq!(synod(&first, "consume orders --exit"), "kept\n");
}

#[test]
fn file_that_only_adds_partitions_keeps_a_longer_retention_and_resets_a_shorter_one() {
    let broker = Broker::start();
    synod(&broker, "topic create long --config retention.ms=-1");
    synod(&broker, "topic create short --config retention.ms=1h");
    let file = b"[topic.long]\npartitions = 2\n[topic.short]\npartitions = 2\n";
    let plan = feed(&broker, &["apply", "-", "--yes"], file);
    assert!(
        plan.contains("= retention.ms -1") && plan.contains("- retention.ms 3600000"),
        "{plan}"
    );
    assert!(synod(&broker, "topic describe long").contains("retention.ms"));
    assert!(!synod(&broker, "topic describe short").contains("retention.ms"));
}
