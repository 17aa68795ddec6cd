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
fn record_protection_rejects_trims_purges_and_deletion_until_it_is_lifted() {
    let broker = Broker::start_with(&["--set=groups.offsets_partitions=1"]);
    run(&broker, "topic create t -c record.protection=true");
    run(&broker, "queue create t");
    feed(&broker, &words("produce t"), b"a\nb\n");
    let losses = [
        "topic trim t --offset end",
        "queue purge t",
        "topic alter t --set retention.ms=1d",
        "topic delete t --purge",
    ];
    for line in losses {
        assert_fails(&broker, line, 1, "record.protection");
    }
    // `run` fails on the warning about a topic that follows this default.
    run(&broker, "cluster config set log.retention.bytes=1");
    assert_eq!(run(&broker, "consume t --exit"), "a\nb\n");

    run(&broker, "topic alter t --unset record.protection");
    run(&broker, "topic alter t.delayed --set record.protection=true");
    assert_fails(&broker, "queue purge t", 1, "t.delayed --unset record.protection");
    run(&broker, "topic alter t.delayed --unset record.protection");
    for line in losses {
        assert!(cli::run(&broker, &words(line)).status.success(), "{line}");
    }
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
fn apply_keeps_what_a_file_omits_of_a_protected_topic_and_then_finds_no_change() {
    let broker = start_with_old_records();
    run(&broker, "topic alter t --set deletion.protection=true");
    let file = b"[topic.t]
        partitions = 2
        [topic.new.config]
        record.protection = 'TRUE'
        cleanup.policy = 'compact, delete'
        min.cleanable.dirty.ratio = 0.50";
    feed(&broker, &words("apply - --yes"), file);
    let again = feed(&broker, &words("apply - --yes"), file);
    for text in ["= deletion.protection true", "= retention.ms -1", "changes: 0"] {
        assert!(again.contains(text), "{again}");
    }
    assert!(feed(&broker, &words("topic apply -f - --yes"), file).contains("2 unchanged"));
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
    let plan = |file: &[u8]| json(&feed(&broker, &words("topic apply -f - --dry-run -J"), file));
    assert_eq!(plan(b"[topic.t]")["topics"][0]["kept"]["retention.ms"], "-1");
    let applied = plan(b"[topic.t]\nconfig.retention.ms = '7d'");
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

#[test]
#[ignore = "interop: needs script"]
fn irreversible_commands_ask_only_where_a_user_sees_the_question() {
    let broker = start_with_old_records();
    run(&broker, "queue create q");
    let letter = "produce dlq.q -H __dlq.errors.group=q -H __dlq.errors.topic=q \
                  -H __dlq.errors.partition=0 -H __dlq.errors.offset=0";
    feed(&broker, &words(letter), b"dead");
    super::block_on(async {
        let mut producer = super::transactions::producer(&broker, "id").await;
        let open = producer.begin().await.expect("a transaction");
        open.send(super::transactions::record("q", 0, "open")).await.expect("a record");
        open.flush().await;
    });
    let declined = |line: &str| {
        let mut script = Command::new("script");
        let command = format!("{} {line}", env!("CARGO_BIN_EXE_synod"));
        script.args(["-qec", &command, "/dev/null"]).env("SYNOD_BROKERS", broker.kafka());
        process::run(script, b"n\n", Duration::from_secs(60))
    };
    let is_asked = |line: &str| {
        let output = declined(line);
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("[y/N]") && text.contains("nothing was changed"), "{line}: {text}");
        assert_eq!(output.status.code(), Some(1), "{line}");
    };
    for line in [
        "topic trim t --offset end",
        "topic add-partitions t --num 1",
        "topic alter t --set cleanup.policy=compact",
        "topic alter q.delayed --unset schedule.target",
        "cluster config set log.cleanup.policy=compact",
        "cluster replace 1",
        "cluster upgrade",
        "group delete g",
        "group offset-delete g -t t",
        "queue delete q",
        "queue discard q 0",
        "queue purge q",
        "queue redrive q",
        "queue reset q --to-latest",
        "transaction abort id",
        "kv delete --prefix a",
        "kv compact 1",
        "lease revoke 1",
        "user delete ann",
        "access-key delete id",
    ] {
        is_asked(line);
    }
    assert_eq!(run(&broker, "consume t --exit").lines().count(), 4);
    for line in [
        "topic alter t --set delete.retention.ms=1",
        "queue reset q --to-latest --dry-run",
        "topic trim t --offset 1 --yes",
        "topic trim t --offset 2 2> /dev/null",
        "topic trim t --offset 3 < /dev/null",
    ] {
        assert!(declined(line).status.success(), "{line}");
    }
    assert_eq!(run(&broker, "consume t --exit"), "new\n");

    // The only broker cannot be decommissioned, which the plan shows before any question.
    let _second = Broker::start_with(&["--join", broker.peer()]);
    is_asked("cluster decommission 2");
}
