//! Safeguards against deleting data by mistake.

use super::topics::{assert_fails, run, words};
use crate::support::broker::Broker;
use crate::support::cli::{self, feed, json};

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
