//! Failing sources and invalid mirror configurations.

use std::process::{Command, Stdio};

use rustix::process::Signal;

use super::{Cli, SMALL, start};
use crate::support::broker::Broker;
use crate::support::cli::command_at;
use crate::support::metrics::{sample, scrape};

#[test]
fn bad_settings_are_rejected_with_their_reason() {
    let ((_source, old), (_target, new)) = (start(&[]), start(&[]));
    let source = &old.0;
    for (options, reason) in [
        (format!("m --source {}", new.0), "this cluster itself"),
        ("m --source host:port".into(), "is not host:port"),
        (format!("a/b --source {source}"), "A mirror's name"),
        (format!("m --source {source} --topics a)("), "regular expression for topics is invalid"),
        (format!("m --source {source} --rate 1"), "at least 1024"),
        (format!("m --source {source} --credentials ../password"), "the name of a file in"),
        (format!("m --source {source} --credentials none"), "cannot read"),
    ] {
        new.fails(&format!("mirror create {options}"), reason);
    }
    new.fails(&format!("mirror check --source {}", new.0), "this cluster itself");
    new.run(&format!("mirror create old --source {source}"));
    new.fails(&format!("mirror create old --source {source}"), "already exists");
    new.fails("mirror pause olde", "does not exist");
    new.fails("mirror promote old none --yes", "none is not a topic of mirror old");
    new.fails("mirror copy-back old --yes", "--reverse");
}

#[test]
fn a_conflict_a_loop_or_a_group_on_both_sides_is_reported_and_changes_nothing() {
    let ((_source, old), (_target, new)) = (start(&[]), start(&[]));
    for (cli, topic) in [(&old, "both"), (&new, "both"), (&old, "free")] {
        cli.run(&format!("topic create {topic}"));
    }
    new.produce("both", 0..1);
    old.produce("free", 0..9);
    let conflict = "topic both: a topic with this name exists here already";
    new.fails(&format!("mirror check --source {}", old.0), conflict);
    new.run(&format!("mirror create old --source {}", old.0));
    new.fails("mirror status old --wait=60", conflict);
    assert_eq!((new.records("both").len(), new.records("free").len()), (1, 9));
    old.fails(&format!("mirror check --source {} --topics free", new.0), "this would be a loop");

    let member = |cli: &Cli| {
        let mut command =
            command_at(&cli.0, &["consume", "free", "--group", "g", "-o", "beginning"]);
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it runs")
    };
    let members = [member(&old), member(&new)];
    let report =
        std::panic::catch_unwind(|| new.until("mirror status", "group g: it runs on both"));
    for mut member in members {
        member.kill().and_then(|()| member.wait()).expect("it ends");
    }
    assert!(report.is_ok());

    new.fails("mirror promote old --yes --wait=3", conflict);
    new.run("mirror alter old --topics free");
    new.run("mirror promote old --yes --wait=60");
}

/// The broker's data directory as it is now.
fn snapshot(source: &Broker) -> tempfile::TempDir {
    let backup = tempfile::tempdir().expect("a directory");
    source.signal(Signal::STOP);
    let copied =
        Command::new("cp").arg("-a").arg(source.data_dir().join(".")).arg(backup.path()).status();
    source.signal(Signal::CONT);
    assert!(copied.expect("cp runs").success());
    backup
}

#[test]
fn reversed_mirror_stops_if_its_shorter_log_has_other_records() {
    let ((mut source, old), (_target, new)) = (start(&[]), start(&[]));
    old.produce("t", 0..2);
    let backup = snapshot(&source);
    old.produce("t", 2..10);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    source.kill();
    new.run("mirror failover old --yes");
    let restored = Broker::start_in_with(backup.path(), &SMALL);
    let old = Cli(restored.kafka().into());
    old.produce("t", 100..103);
    old.run(&format!("mirror create old --source {} --reverse", new.0));
    old.fails("mirror status old --wait=60", "t-0: the source has other records at offsets 2 to 4");
    assert_eq!(old.records("t").len(), 5);
}

#[test]
fn divergence_still_stops_a_reversed_mirror_after_a_second_failover() {
    let (_east, east) = start(&[]);
    let (_west, west) = start(&[]);
    east.produce("t", 0..10);
    west.run(&format!("mirror create old --source {}", east.0));
    west.catch_up();
    west.run("mirror failover old --yes");
    // A batch of the longer log begins where the shorter log ends.
    east.produce("t", 100..105);
    east.produce("t", 105..110);
    west.produce("t", 200..205);
    east.run(&format!("mirror create old --source {} --reverse", west.0));
    east.until("mirror status old", "never got offsets 10 to 19");
    east.run("mirror failover old --yes");

    west.run("mirror delete old");
    west.run(&format!("mirror create old --source {} --reverse", east.0));
    west.until("mirror status old", "never got offsets 10 to 14");
    west.fails("mirror status old", "needs attention");
    west.fails("mirror promote old --yes --wait=60", "some partitions have stopped");
    west.run("mirror resume old");
    let directory = tempfile::tempdir().expect("a directory");
    let rewind = format!("mirror rewind old t --save {}/saved", directory.path().display());
    assert!(west.run(&rewind).starts_with("saved 5 records "));
    west.catch_up();
    assert_eq!(west.records("t"), east.records("t"));
}

#[test]
fn rewind_saves_the_divergent_end_and_does_not_fetch_the_shared_records_again() {
    let ((_source, old), (target, new)) = (start(&[]), start(&[]));
    old.run("topic create t -p 2");
    old.produce("t -K :", 0..20_000);
    old.run("group reset readers --topic t --to-offset 5");
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("mirror failover old --yes");
    old.feed("produce t -p 1", "lost");
    new.produce("t -K :", 0..10);
    old.run(&format!("mirror create old --source {} --reverse", new.0));
    old.fails("mirror status old --wait=60", "synod mirror rewind");
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("saved");
    let rewind = format!("mirror rewind old t --save {}", file.display());
    old.until(&format!("{rewind}/absent"), "cannot write");
    assert!(old.run(&rewind).starts_with("saved 1 record "));
    assert!(std::fs::read_to_string(file).expect("a file").contains(r#""value":"lost""#));
    old.catch_up();
    let sent = sample(&scrape(&target), r#"synod_topic_sent_records_total{topic="t"}"#);
    assert!(sent.expect("a metric") < 100.0, "{sent:?}");
    assert!(old.records("t") == new.records("t") && old.offsets("readers") == [5, 5]);
    old.fails(&rewind, "is not known to have diverged");
}

#[test]
fn each_lost_part_of_the_source_stops_its_partition_and_no_other() {
    let ((mut source, old), (target, new)) = (start(&[]), start(&[]));
    let topics = ["trimmed", "deleted", "recreated", "truncated", "healthy"];
    for topic in topics {
        old.run(&format!("topic create {topic}"));
        old.produce(topic, 0..10);
    }
    let backup = snapshot(&source);
    old.produce("truncated", 10..15);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    let before = topics.map(|it| new.records(it));
    source.kill();
    new.until("mirror status", "healthy-0: cannot read from the source");

    let restored = Broker::start_in_with(backup.path(), &SMALL);
    let old = Cli(restored.kafka().into());
    old.run("topic delete deleted recreated --yes");
    old.run("topic create recreated");
    for topic in ["trimmed", "recreated", "truncated", "healthy"] {
        old.produce(topic, 100..130);
    }
    old.run("topic trim trimmed --offset 20");
    new.run(&format!("mirror alter old --source {}", old.0));
    let status = new.fails("mirror status old --wait=60", "some partitions have stopped");
    for reason in [
        "trimmed-0: the source deleted offsets 10 to 19 before they were copied",
        "deleted-0: the source no longer has this topic",
        "recreated-0: the source has deleted this topic and created another",
        "truncated-0: the source has diverged: it has lost copied records from offset 10 up to offset 15",
    ] {
        assert!(status.contains(reason), "{reason}: {status}");
    }
    assert_eq!(topics.map(|it| new.records(it))[..4], before[..4]);
    assert_eq!(new.records("healthy").len(), 40);
    assert_eq!(
        sample(&scrape(&target), "synod_mirror_stopped_partitions{mirror=\"old\"}"),
        Some(4.0)
    );
    new.fails("mirror verify old truncated", "truncated-0: the values at offset 10 differ");

    new.run("mirror alter old --skip-deleted");
    new.run("topic delete recreated truncated --yes");
    let (is_done, _, warnings) = new.attempt("mirror failover old deleted --yes", "");
    assert!(is_done && warnings.contains("deleted-0: the source no longer has"), "{warnings}");
    new.until("mirror status", "mirroring, 5 topics, no lag");
    new.catch_up();
    for topic in ["trimmed", "recreated", "truncated"] {
        assert_eq!(new.records(topic), old.records(topic), "{topic}");
    }
    assert_eq!(new.records("deleted"), before[1]);
}

#[test]
fn another_cluster_at_the_same_address_is_not_copied() {
    // No other test binds a port of this address.
    let ((mut source, old), (_target, new)) = (start(&["--listen", "127.0.41.1:0"]), start(&[]));
    old.run("topic create t");
    old.produce("t", 0..3);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    source.kill();
    let (_other, other) = start(&["--listen", &old.0]);
    other.run("topic create t foreign");
    other.produce("t", 0..9);
    new.until("mirror status", "t-0: another cluster");
    new.fails("mirror verify old", "does not lead to cluster");
    assert_eq!(new.records("t").len(), 3);
    assert!(!new.run("topic list").contains("foreign"));
    new.fails("mirror delete old --delete-topics", "--yes");
    new.run("mirror delete old --delete-topics --yes");
    new.fails("topic describe t", "UNKNOWN_TOPIC");
}

#[test]
fn copy_with_record_protection_follows_no_trim_or_shorter_retention_and_can_be_promoted() {
    let (_source, old) = start(&[]);
    let (_target, new) = start(&[]);
    old.produce("t", 0..10);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("topic alter t --set record.protection=true");
    assert!(!new.catch_up().to_string().contains("record.protection"));
    old.run("topic trim t --offset end");
    old.run("topic alter t --set retention.ms=1h --set max.message.bytes=54321");
    old.produce("t", 10..12);
    new.until("mirror status old", "retention.ms=3600000 is not copied");
    new.run("mirror promote old --yes --wait=60");
    assert_eq!(new.records("t").len(), 12);
    assert!(new.run("topic describe t").contains("54321"));
}

#[test]
fn topics_have_the_protections_of_their_source_after_a_promotion_or_a_failover() {
    for command in ["promote old --yes --wait=60", "failover old --yes"] {
        let (mut source, old) = start(&[]);
        let (_target, new) = start(&[]);
        old.run("topic create kept lifted -c deletion.protection=true");
        for topic in ["ledger", "fenced"] {
            old.produce(topic, 0..3);
        }
        old.run("topic alter fenced --set fence.lock=billing");
        new.run(&format!("mirror create old --source {}", old.0));
        new.catch_up();
        old.run("topic alter ledger --set record.protection=true");
        old.run("topic alter lifted --unset deletion.protection");
        // A copy can still be repaired in this way.
        new.run("topic delete kept --yes");
        new.until("topic list", "kept");
        new.catch_up();
        if command.starts_with("failover") {
            source.kill();
        }
        new.run(&format!("mirror {command}"));
        new.fails("topic delete kept --yes", "is protected from deletion");
        new.fails("topic trim ledger --offset end", "POLICY_VIOLATION");
        assert!(new.run("topic describe fenced").contains("billing"));
        assert_eq!(new.records("fenced").len(), 3);
        new.run("topic delete lifted --yes");
    }
}
