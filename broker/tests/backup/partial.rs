//! Backups that cannot save everything, or cannot proceed at all.

use std::fs;
use std::time::{Duration, Instant};

use super::{NO_CLEANUP, Store, until};
use crate::support::cli::json;
use crate::support::metrics::{sample, scrape};

const UPLOAD_LIMIT: &str = "remote.log.manager.copy.max.bytes.per.second";

#[test]
#[ignore = "slow"]
fn offline_partition_makes_a_partial_backup_with_its_earlier_records() {
    let store = Store::new();
    let (mut brokers, cli, _directory) = store.start_three(&[]);
    for topic in ["orders", "scratch"] {
        cli.produce(topic, 0..10);
    }
    cli.run("topic reassign scratch --to 3 --wait");
    cli.run("backup create whole --wait");
    for topic in ["orders", "scratch"] {
        cli.produce(topic, 10..20);
    }
    brokers.kill(3);
    cli.until("backup create partial", "has begun");
    cli.until("backup status", "is kept as a partial backup");
    let lack = "scratch-0: any from offset 10 on: it has no leader";
    cli.fails("backup verify partial", lack);
    assert_eq!(json(&cli.run("backup list --json"))[1]["lacks"], "scratch-0");
    assert_eq!(json(&cli.run("backup status --json"))["last_backup"]["name"], "whole");
    let (broker, new) = store.start(&["--restore=partial"]);
    assert_eq!(["orders", "scratch"].map(|it| new.records(it).len()), [20, 10]);
    until(|| broker.stderr().contains(lack));
}

#[test]
#[ignore = "slow"]
fn backup_whose_store_fails_lets_retention_go_on_and_completes_later() {
    let store = Store::new();
    let (broker, cli) = store.start(&[NO_CLEANUP]);
    cli.run("topic create t");
    cli.run("backup create empty --wait");
    cli.produce("t", 0..10);
    // The cut succeeds, but no partition can be uploaded.
    let obstacle = store.path().join("clusters").join(cli.cluster_id()).join("topics");
    fs::write(&obstacle, "").expect("a file");
    cli.run("backup create stuck");
    until(|| sample(&scrape(&broker), "synod_backup_retrying") == Some(1.0));
    cli.run("topic alter t --set retention.ms=1");
    until(|| cli.records("t").is_empty());
    let job = || json(&cli.run("backup status --json"))["jobs"][0].take();
    // Until then, an upload that has read the records before their deletion could still succeed.
    until(|| job()["notes"].to_string().contains("it has a later one"));
    fs::remove_file(obstacle).expect("a file");
    until(|| job()["state"] == "succeeded");
    assert!(job()["notes"].to_string().contains("it has a later one"));
}

#[test]
fn deletion_during_a_backup_leaves_it_complete() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    // More partitions than are uploaded at once.
    cli.run("topic create others -p 40");
    cli.feed("produce others -K :", &String::from_iter((0..1000).map(|it| format!("{it}:x\n"))));
    cli.produce("t", 0..100);
    cli.run(&format!("cluster config set {UPLOAD_LIMIT}=5000"));
    cli.run("backup create first");
    let job = || json(&cli.run("backup status --json"))["jobs"][0].take();
    until(|| job()["total_bytes"] != 0);
    let began = Instant::now();
    cli.run("topic trim t --offset 60 --timeout 60");
    let has_timed_out = began.elapsed() >= Duration::from_secs(10);
    until(|| job()["state"] == "succeeded");
    let has_first_cut = job()["notes"] == json("[]");
    assert!(has_first_cut || has_timed_out, "the deletion has not waited for the upload");
    cli.run("backup restore first --topic t --as copy");
    assert_eq!(cli.records("copy").len(), if has_first_cut { 100 } else { 40 });
}
