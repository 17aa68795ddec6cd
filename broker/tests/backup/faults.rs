//! Stores that are absent, corrupt or shared, and brokers that are killed.

use std::fs;

use super::{NO_CLEANUP, Store, TIERED, TIMEOUT, until};
use crate::console::http::Http;
use crate::console::pages::Browser;
use crate::support::cli::json;
use crate::support::metrics::{sample, scrape};

#[test]
fn verify_names_each_bad_object_and_a_full_backup_replaces_them() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    let topics = ["missing", "truncated", "flipped", "intact"];
    topics.iter().for_each(|it| cli.produce(it, 0..10));
    cli.run("backup create first --wait");
    let [missing, truncated, flipped, _] =
        topics.map(|it| store.objects(&cli.topic_id(it)).remove(0));
    let mut bytes = fs::read(&flipped).expect("an object");
    bytes[20] ^= 1;
    fs::remove_file(&missing)
        .and(fs::write(truncated, &bytes[..9]))
        .and(fs::write(flipped, bytes))
        .expect("files");
    let report = cli.fails("backup verify first", "has 3 problems");
    let name = missing.strip_prefix(store.path()).expect("an object").display();
    for text in [
        &format!("missing-0, offsets 0 to 9: object {name} is missing"),
        "is truncated to 9 of",
        "has a wrong checksum",
    ] {
        assert!(report.contains(text), "{report}");
    }
    cli.fails("backup restore first --topic flipped --as copy", "has a wrong checksum");
    cli.run("backup restore first --topic intact --as copy");
    cli.run("backup create second --full --wait");
    cli.run("backup verify second");

    let (_other, other) = store.start(&[]);
    fs::write(&store.objects("backups/second")[0], r#"{"format":2,"value":0}"#).expect("a file");
    cli.fails("backup verify second", "is missing or corrupt");
    other.fails("backup verify second", "has format 2; use a newer release");
    store.objects("/contents/").iter().for_each(|it| fs::write(it, "").expect("a file"));
    cli.fails("backup verify first", "is truncated to 0");
}

#[test]
fn without_the_store_producers_go_on_nothing_is_dropped_and_consumers_wait() {
    let store = Store::new();
    let (broker, cli) = store.start(&[NO_CLEANUP]);
    cli.run(&format!("topic create t {TIERED}"));
    cli.produce("t", 0..10);
    cli.wait_until_remote("t");
    // A shared directory is no longer mounted.
    let (clusters, unmounted) =
        (store.path().join("clusters"), store.directory.path().join("unmounted"));
    fs::rename(&clusters, &unmounted).expect("a directory");
    cli.produce("t", 10..20);
    std::thread::scope(|scope| {
        let consumer = scope.spawn(|| cli.run("consume t -o beginning --count 20"));
        until(|| {
            ["cannot read tiered records", "cannot upload a tiered"]
                .iter()
                .all(|it| broker.stderr().contains(it))
        });
        cli.fails("backup create first", "Correct object_store.url");
        cli.fails("doctor", "Correct object_store.url");
        let browser = Browser(Http::new(broker.http()));
        until(|| browser.open("").shows("Correct object_store.url"));
        assert!(sample(&scrape(&broker), "synod_tiered_upload_lag_bytes") > Some(0.0));
        assert_eq!(cli.run("consume t --offset 10 --exit").lines().count(), 10);
        until(|| fs::rename(&unmounted, &clusters).is_ok());
        assert!(consumer.join().expect("a consumer").starts_with("0:0\n"));
    });
    cli.wait_until_remote("t");
    assert_eq!(cli.records("t").len(), 20);
}

#[test]
fn brokers_with_different_directories_upload_nothing() {
    let (store, other) = (Store::new(), Store::new());
    let (first, cli) = store.start(&[]);
    let _second = other.start(&["--join", first.peer()]);
    cli.produce("t", 0..1);
    cli.fails("backup create first", "same bucket or shared directory on all brokers");
}

#[test]
fn clusters_with_one_prefix_delete_only_their_own_or_adopted_objects() {
    let store = Store::new();
    let ((mut broker, old), (_other, other)) = (store.start(&[]), store.start(&[]));
    old.run(&format!("topic create t {TIERED}"));
    old.produce("t", 0..10);
    old.wait_until_remote("t");
    old.run("backup create same --wait");
    other.produce("t", 0..3);
    other.run("backup create same --wait");
    let old_id = old.cluster_id();
    let (_new, new) = store.start(&["--restore", &format!("same@{old_id}")]);
    new.fails("backup verify same", "several clusters have a backup of this name");
    other.run("backup delete same");
    old.fails(
        "backup delete same",
        &format!("has the tiered records of cluster {}", new.cluster_id()),
    );
    new.fails("backup delete same", "synod backup adopt");
    broker.kill();
    new.run(&format!("backup adopt {old_id} --yes"));
    new.run("backup delete same");
    until(|| store.objects("/contents/").is_empty());
    assert_eq!(new.records("t").len(), 10);
    new.run("topic delete t --purge --yes");
    until(|| store.objects("/topics/").is_empty());
}

#[test]
fn backup_and_restore_continue_after_all_brokers_are_killed() {
    let store = Store::new();
    let (mut brokers, cli, _directory) = store.start_three(&[]);
    cli.run("topic create t -p 9");
    cli.produce("t -K :", 0..20_000);
    for (direction, command) in
        [("copy", "create first"), ("fetch", "restore first --topic t --as copy --no-wait")]
    {
        let limit = format!("remote.log.manager.{direction}.max.bytes.per.second");
        cli.run(&format!("cluster config set {limit}=4000"));
        cli.run(&format!("backup {command}"));
        let job = || json(&cli.run("backup status --json"))["jobs"][0].take();
        until(|| job()["total_bytes"] != 0);
        assert!(job()["state"] == "running" && !cli.run("topic list").contains("copy"));
        cli.fails("backup create second", "is running");
        brokers.kill_all();
        brokers.start_all(TIMEOUT).expect("a restart");
        cli.run(&format!("cluster config unset {limit}"));
        until(|| job()["state"] == "succeeded");
    }
    assert_eq!(cli.records("copy"), cli.records("t"));
}
