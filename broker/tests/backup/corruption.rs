//! Missing and corrupt objects: their detection, their repair, and restores without them.

use std::fs;
use std::path::PathBuf;

use super::combinations::transact;
use super::{Store, until};
use crate::mirror::Cli;
use crate::support::cli::json;
use crate::support::metrics::{sample, scrape};

impl Store {
    /// The objects of partitions that contain a text.
    fn having(&self, text: &str) -> Vec<PathBuf> {
        let mut all = self.objects("/topics/");
        all.retain(|it| {
            fs::read(it).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
        });
        all
    }

    #[track_caller]
    pub(super) fn remove(&self, text: &str) {
        let removed = self.having(text).into_iter().flat_map(fs::remove_file);
        assert!(removed.count() > 0, "no object has {text}");
    }
}

/// Is in every manifest.
pub(super) const MANIFEST: &str = "max_timestamp";

#[test]
fn lost_manifests_are_rebuilt_from_the_data_objects() {
    let store = Store::new();
    let (mut broker, cli) = store.start(&[]);
    cli.add_remote_records();
    transact(&cli, "committed");
    cli.add_remote_records();
    store.remove(MANIFEST);
    let records = cli.records("t");
    assert_eq!(records.len(), 21);
    broker.kill();
    store.remove(MANIFEST);
    broker.restart();
    let cli = Cli(broker.kafka().into());
    cli.run("backup create after --full --wait");
    assert_eq!(cli.records("t"), records);

    // The same without any command, in a cluster that has inherited the objects.
    broker.kill();
    store.remove(MANIFEST);
    let (_restored, restored) = store.start(&["--restore=after"]);
    until(|| !store.having(MANIFEST).is_empty());
    assert_eq!(restored.records("t"), records);
}

#[test]
fn full_backup_replaces_a_corrupt_tiered_object_or_says_that_it_cannot() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run("topic create t -c remote.storage.enable=true");
    for value in ["first", "second"] {
        cli.feed("produce t", value);
        cli.run(&format!("backup create {value} --wait"));
    }
    fs::write(&store.having("first")[0], "corrupt").expect("an object");
    cli.run("backup create repaired --full --wait");
    cli.run("topic alter t --set local.retention.ms=1");
    cli.wait_until_remote("t");
    cli.run("backup verify repaired");
    assert_eq!(cli.run("consume t --exit"), "first\nsecond\n");

    store.remove("first");
    cli.fails("backup verify repaired", "is missing");
    cli.until("doctor", "t-0 has unreadable records at offsets 0 to 0");
    cli.run("topic trim t --offset 1");
    cli.run("backup create trimmed --wait");
    cli.run("backup verify trimmed");
    assert!(!cli.run("backup status --json").contains("unreadable"));
    store.remove("second");
    cli.fails(
        "backup create holed --full --wait",
        "t-0: offsets 1 to 1: tiered objects are corrupt",
    );
}

#[test]
fn incremental_backup_uploads_a_missing_shared_object_again_or_is_partial() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run("topic create tiered -c remote.storage.enable=true");
    for topic in ["plain", "tiered"] {
        cli.feed(&format!("produce {topic}"), &format!("{topic}-record"));
    }
    cli.run("backup create first --wait");
    let objects = store.objects("/topics/");
    cli.run("backup create unchanged --wait");
    assert_eq!(store.objects("/topics/"), objects, "intact objects are shared");
    assert!(!cli.run("backup status").contains("corrupt"));

    for (topic, previous) in [("plain", "unchanged"), ("tiered", "plain")] {
        store.remove(&format!("{topic}-record"));
        cli.run(&format!("backup create {topic} --wait"));
        cli.run(&format!("backup verify {topic}"));
        cli.until("backup status", &format!("backup {previous} is corrupt"));
    }

    cli.run("topic alter tiered --set local.retention.ms=1");
    cli.wait_until_remote("tiered");
    store.remove("tiered-record");
    for name in ["holed", "still-holed"] {
        let lack = "tiered-0: offsets 0 to 0: tiered objects are corrupt";
        cli.fails(&format!("backup create {name} --wait"), lack);
    }
}

#[test]
fn restore_skips_corrupt_only_on_request_and_names_it() {
    let store = Store::new();
    let (_broker, old) = store.start(&[]);
    old.run("topic create t");
    for value in ["one", "two", "three", "four"] {
        transact(&old, value);
        old.run(&format!("kv put {value} set"));
        old.run(&format!("backup create {value} --wait"));
    }
    store.remove("two");
    store.remove("four");
    let log = store.objects(&old.topic_id("__transaction_state"));
    fs::remove_file(&log[0]).expect("an object");
    old.fails("backup restore four --topic t --as copy", "--skip-corrupt");
    let (is_done, _, notes) =
        old.attempt("backup restore four --topic t --as copy --skip-corrupt", "");
    assert!(is_done && notes.contains("lacks records of t-0, offsets 4 to 7"), "{notes}");
    assert_eq!(old.run("consume copy --exit"), "one\nthree\n");

    let (broker, new) = store.start(&["--restore=four", "--skip-corrupt"]);
    until(|| broker.stderr().contains("lacks records of t-0, offsets 12 to 15"));
    transact(&new, "five");
    assert_eq!(new.until("consume t --exit", "five"), "one\nthree\nfive\n");
    assert!(new.run("kv get three").contains("set"));
}

#[test]
fn schedule_finds_a_hole_that_its_backups_share_and_a_backup_that_has_vanished() {
    let store = Store::new();
    let (broker, cli) = store.start(&["--set=backup.interval=1s", "--set=backup.retention=15m"]);
    let status = || json(&cli.run("backup status --json"));
    cli.feed("produce t", "shared");
    until(|| {
        !store.having("shared").is_empty() && broker.stderr().contains("verified a scheduled")
    });
    assert_eq!(sample(&scrape(&broker), "synod_object_store_problems"), Some(0.0));
    store.remove("shared");
    cli.until("backup list", "corrupt");
    assert!(sample(&scrape(&broker), "synod_object_store_problems") > Some(0.0));
    let last = || status()["last_backup"]["name"].as_str().unwrap_or("none").to_owned();
    until(|| {
        !store.having("shared").is_empty()
            && cli.attempt(&format!("backup verify {}", last()), "").0
    });

    let name = last();
    until(|| {
        store
            .objects(&name)
            .into_iter()
            .any(|it| it.extension() == Some("json".as_ref()) && fs::remove_file(it).is_ok())
    });
    for command in ["backup list", "doctor"] {
        cli.until(command, &format!("backup {name} has vanished"));
    }
}
