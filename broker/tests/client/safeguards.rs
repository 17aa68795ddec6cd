//! Safeguards against deleting data by accident.

use std::process::Command;
use std::time::Duration;

use super::topics::{assert_fails, run, words};
use crate::support::broker::Broker;
use crate::support::cli::{self, feed, json};
use crate::support::process;

#[test]
fn protected_topics_are_deleted_neither_directly_nor_with_their_mirror() {
    let source = Broker::start_with(&["--set=delete.topic.enable=false"]);
    run(&source, "topic create t");
    assert_fails(&source, "topic delete t --yes", 1, "delete.topic.enable=false");
    assert!(run(&source, "cluster config get delete.topic.enable").contains("false"));

    let broker = Broker::start();
    run(&broker, &format!("mirror create m --source {} --skip-acls", source.kafka()));
    run(&broker, "mirror status m --wait=60");
    run(&broker, "topic alter t --set deletion.protection=true");
    run(&broker, "topic create own -c deletion.protection=TRUE");
    run(&source, &format!("mirror create m --source {} --topics own", broker.kafka()));
    assert_fails(&source, "mirror delete m --delete-topics --yes", 1, "delete.topic.enable=false");
    for line in ["topic delete own --yes", "mirror delete m --delete-topics --yes"] {
        assert_fails(&broker, line, 1, "--unset deletion.protection");
    }
    run(&broker, "topic alter own --unset deletion.protection");
    run(&broker, "topic delete own --yes");
}

#[test]
fn deletions_are_logged_without_acls_unless_they_change_nothing() {
    let broker = Broker::start_with(&["--log-format=json", "--set=groups.offsets_partitions=1"]);
    run(&broker, "topic create t u");
    feed(&broker, &["produce", "t"], b"a\nb\nc\n");
    run(&broker, "group reset g -t t -t u --to-latest");
    for line in [
        "topic trim t --offset 2",
        "topic alter t --set retention.ms=1 --dry-run",
        "topic alter t --set retention.ms=1h --set segment.ms=1h",
        "cluster config set log.retention.bytes=1000000",
        "group offset-delete g -t u",
        "group delete g",
        "topic delete t --yes",
    ] {
        assert!(cli::run(&broker, &words(line)).status.success(), "{line}");
        cli::run(&broker, &words(line));
    }
    let log = broker.stderr();
    let events = log.lines().filter(|line| line.contains(r#""outcome":"#)).map(json).map(|it| {
        assert_eq!([&it["principal"], &it["host"]], ["User:ANONYMOUS", "127.0.0.1"], "{it}");
        ["message", "resource", "detail", "outcome"]
            .map(|key| it[key].as_str().unwrap_or(""))
            .join("|")
    });
    let mut events: Vec<_> = events.collect();
    // The coordinator does not report whether the offsets existed.
    events.dedup_by(|a, b| a == b && a.starts_with("offset"));
    let expected = [
        "record deletion|t|partition 0, offsets 0..2|done",
        "retention change|t|retention.ms: default -> 3600000|done",
        "retention change|all brokers|log.retention.bytes: default -> 1000000|done",
        "offset deletion|g|u|done",
        "group deletion|g||done",
        "topic deletion|t||done",
    ];
    assert_eq!(events, expected);
}

/// Topic `t` keeps three records of the year 2001, and a new one.
fn start_with_old_records() -> Broker {
    let broker = Broker::start();
    run(&broker, "topic create t -c retention.ms=-1");
    let old = "{\"value\": \"old\", \"timestamp\": 1000000000000}\n".repeat(3);
    feed(&broker, &words("produce t --json"), old.as_bytes());
    feed(&broker, &words("produce t"), b"new");
    broker
}

#[test]
fn shorter_retention_reports_the_records_that_it_deletes() {
    let broker = start_with_old_records();
    let warns = |line: &str, expected: &str| {
        let output = cli::run(&broker, &words(line));
        let warning = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && warning.contains(expected), "{line}: {warning}");
    };
    warns(
        "topic alter t --set retention.ms=1h --dry-run",
        "1h deletes up to 3 of 4 records (about",
    );
    warns("topic alter t --set retention.ms=7 --dry-run", "a retention of 7ms deletes");
    warns(
        "topic alter t --set retention.bytes=1 --dry-run",
        "1 B per partition deletes up to 4 of 4",
    );
    warns("topic alter t --unset retention.ms --dry-run", "168h deletes up to 3 of 4");
    warns("cluster config set log.retention.bytes=1 --dry-run", "up to 4 of 4");
    let applied = json(&feed(&broker, &words("topic apply -f - --dry-run -J"), b"[topic.t]"));
    assert_eq!(applied["topics"][0]["expiring"]["records"], 3, "{applied}");

    // `run` fails on any warning.
    run(&broker, "cluster config set log.retention.ms=2h");
    run(&broker, "topic alter t --set retention.bytes=1GiB --set retention.ms=9223372036854775807");
    run(&broker, "topic alter t --set cleanup.policy=compact --unset retention.ms");
    warns(
        "topic alter t --unset cleanup.policy",
        "2h and 1.0 GiB per partition deletes up to 3 of 4",
    );
    assert!(!run(&broker, "topic describe t").contains("compact"), "a script is not asked");
}

#[test]
#[ignore = "interop: needs script"]
fn shorter_retention_needs_confirmation_on_a_terminal() {
    let broker = start_with_old_records();
    let (synod, address) = (env!("CARGO_BIN_EXE_synod"), broker.kafka());
    let alter = format!("{synod} topic alter t --set retention.ms=7 --brokers {address}");
    for (answer, code, value) in [(b"n\n", 1, "-1"), (b"y\n", 0, "7")] {
        let mut script = Command::new("script");
        script.args(["-qec", &alter, "/dev/null"]);
        assert_eq!(process::run(script, answer, Duration::from_secs(60)).status.code(), Some(code));
        assert_eq!(json(&run(&broker, "topic describe t -J"))[0]["configs"][0]["value"], value);
    }
}
