//! Topic commands: units, sizes, patterns, suggestions, aliases and the replication factor.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{command, command_at, feed, json, printed, refused};
use crate::support::cluster::start_three;

const TIME_LIMIT: Duration = Duration::from_secs(60);

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(super) fn run(broker: &Broker, line: &str) -> String {
    printed(broker, &words(line))
}

#[track_caller]
pub(super) fn assert_fails(broker: &Broker, line: &str, code: i32, expected: &str) {
    let (found, error) = refused(broker, &words(line));
    assert!(found == code && error.contains(expected), "{line}: exit {found}: {error}");
}

/// One key of each object in a JSON array.
fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().expect("an array").iter().map(|row| row[key].clone()).collect()
}

fn settings(broker: &Broker, topic: &str) -> Value {
    column(&json(&run(broker, &format!("topic describe {topic} -J")))[0]["configs"], "value")
}

pub(super) fn start_with_groups() -> Broker {
    let settings = "--set groups.offsets_partitions=1 --set groups.initial_rebalance_delay=0ms";
    Broker::start_with(&words(settings))
}

#[test]
fn settings_with_units_reach_the_broker_as_plain_numbers() {
    let broker = Broker::start();
    run(&broker, "topic create t -c retention.ms=7d");
    run(&broker, "topic alter t --set segment.bytes=1GiB");
    assert_fails(&broker, "topic alter t --set retention.bytes=7d", 2, "takes a size");
    assert_eq!(settings(&broker, "t"), json!(["604800000", "1073741824"]));
    let file = b"[topic.t.config]\nretention.ms = '1w'\nsegment.bytes = '1024MiB'";
    let plan = feed(&broker, &words("topic apply -f - --dry-run"), file);
    assert!(plan.starts_with("= topic t\n"), "{plan}");
}

#[test]
fn a_pattern_selects_whole_names_and_changes_nothing_without_confirmation() {
    let broker = start_with_groups();
    run(&broker, "topic create log-a log-b syslog-a");
    let listed = |args| column(&json(&run(&broker, &format!("topic ls -J {args}"))), "name");
    assert_eq!(listed("--regex log-.*"), json!(["log-a", "log-b"]));
    assert_eq!(listed("--regex log"), json!([]));
    let described = json(&run(&broker, "topic describe -J --regex .*-a"));
    assert_eq!(column(&described, "name"), json!(["log-a", "syslog-a"]));
    for topic in ["log-b", "syslog-a"] {
        feed(&broker, &["topic", "produce", topic], topic.as_bytes());
    }
    assert_eq!(run(&broker, "topic consume -r log-.* --from-beginning -e"), "log-b\n");
    assert_eq!(run(&broker, "consume -r sys.* -g g -n 1"), "syslog-a\n");

    let alter = "topic alter --regex log-.* --set retention.ms=1h";
    assert_fails(&broker, alter, 2, "matches log-a, log-b; pass --yes");
    assert_eq!(settings(&broker, "log-a"), json!([]));
    let altered = json(&run(&broker, &format!("{alter} --yes -J")));
    assert_eq!(column(&altered, "topic"), json!(["log-a", "log-b"]));
    assert_eq!(settings(&broker, "log-b"), json!(["3600000"]));
    assert_eq!(settings(&broker, "syslog-a"), json!([]));

    assert_fails(&broker, "topic delete --regex log-.*", 2, "matches log-a, log-b; pass --yes");
    assert_fails(&broker, "topic delete --regex log --yes", 1, "no topic matches 'log'");
    assert_fails(&broker, "topic delete --regex * --yes", 2, "not a regular expression");
    assert_fails(&broker, "topic delete log-.* --yes", 1, "with --regex");
    assert_eq!(run(&broker, "topic delete --regex log --if-exists"), "");
    assert_eq!(run(&broker, "topic delete --regex .* --yes").lines().count(), 3);
    assert_eq!(listed("--internal"), json!(["__consumer_offsets"]));
}

#[test]
fn every_command_suggests_the_nearest_name_for_a_mistyped_topic() {
    let broker = Broker::start_with(&words(
        "--set auto_create_topics=false --set groups.offsets_partitions=1",
    ));
    run(&broker, "topic create orders offers");
    for line in [
        "topic list ordres",
        "topic describe ordres",
        "topic alter ordres --set retention.ms=1",
        "topic alter ordres --replication-factor 1",
        "topic add-partitions ordres --to 2",
        "topic add-partitions ordres --num 1",
        "topic reassign ordres --to 1",
        "topic reassign ordres --to 1 --partition 0",
        "topic trim ordres --offset end",
        "topic delete ordres",
        "consume ordres",
        "produce ordres --timeout 2 --file /proc/version",
        "group reset g --topic ordres --to-latest",
        "group offset-delete g --topic ordres",
        "transaction abort --topic ordres --partition 0",
        "cluster paxos ordres",
        "bench consume --topic ordres --as-is",
    ] {
        assert_fails(&broker, line, 1, "did you mean orders?");
    }
}

#[test]
fn watch_prints_the_lag_again_as_it_changes_until_interrupted() {
    let broker = start_with_groups();
    feed(&broker, &["produce", "t"], b"a\nb\n");
    let seek = |to| json(&run(&broker, &format!("group seek g --topics t --to {to} -J")));
    for (to, offset) in [("end", 2), ("1700000000", 0), ("9700000000000", 2), ("start", 0)] {
        assert_eq!(seek(to)[0]["after"], offset, "{to}");
    }
    let mut watch = command(&broker, &words("group lag g --watch --interval 0.05 --json"));
    let mut watch = watch.stdout(Stdio::piped()).spawn().expect("it runs");
    let lines = BufReader::new(watch.stdout.take().expect("a pipe")).lines();
    let mut lags = lines.map(|it| json(&it.expect("text"))[0]["partitions"][0]["lag"].clone());
    assert_eq!(lags.next(), Some(json!(2)));
    feed(&broker, &["produce", "t"], b"c\n");
    assert!(lags.by_ref().take(1000).any(|lag| lag == 3));
    kill_process(Pid::from_child(&watch), Signal::INT).expect("it is running");
    assert!(watch.wait().expect("it ends").success());
}

#[test]
fn the_replication_factor_goes_up_and_down_through_a_failover_and_keeps_all_records() {
    let (mut brokers, directory) = start_three(&["--shards", "1"], TIME_LIMIT);
    let bootstrap = brokers.bootstrap().join(",");
    let output = |line: &str| {
        let mut command = command_at("unused", &words(&format!("-b {bootstrap} {line}")));
        command.current_dir(directory.path()).stdin(Stdio::null()).output().expect("it runs")
    };
    let run = |line: &str| {
        let output = output(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let assert_in_sync = |factor: usize| {
        let described = json(&run("topic describe t -J"));
        for partition in described[0]["partitions"].as_array().expect("partitions") {
            let count = |key| partition[key].as_array().map(Vec::len);
            assert_eq!([count("replicas"), count("in_sync")], [Some(factor); 2], "{partition}");
        }
        let size = json(&run("topic list t -J"))[0]["size"].as_u64().expect("a size");
        assert!((100_000..200_000).contains(&size), "one copy of the records: {size}");
    };
    let records = format!("{}\n", "x".repeat(1000)).repeat(100);
    std::fs::write(directory.path().join("records"), &records).expect("written");
    run("cluster health --wait 60");
    run("topic create t -p 3 -r 1");
    run("produce t --file records");
    let too_many = output("topic alter t -r 4 --set retention.ms=1");
    assert!(String::from_utf8_lossy(&too_many.stderr).contains("too few brokers"), "{too_many:?}");
    let plan = json(&run("topic alter t -r 3 --dry-run -J"));
    assert_eq!(column(&plan["reassignments"], "partition"), json!([0, 1, 2]));
    let unchanged = &json(&run("topic describe t -J"))[0];
    assert_eq!(unchanged["configs"], json!([]));
    assert_eq!(
        column(&unchanged["partitions"], "replicas"),
        column(&plan["reassignments"], "from")
    );

    assert_eq!(run("topic alter t -r 3 --wait 60"), "topic t now has replication factor 3\n");
    assert_in_sync(3);
    assert_eq!(run("topic alter t -r 3"), "topic t already has replication factor 3\n");
    let reordered = run("topic reassign t -p 1 --to 3,2,1 --wait 60");
    assert_eq!(reordered, "partition 1 of topic t is now on [3, 2, 1]\n");
    assert_eq!(run("cluster voter 1"), "broker 1 is selected as a voter\n");

    let controller = json(&run("cluster info -J"))["controller"].as_u64().expect("a controller");
    brokers.kill(u32::try_from(controller).expect("an id"));
    run("topic alter t -r 2 --wait 60");
    assert_in_sync(2);
    assert_eq!(run("consume t -e"), records);
}
