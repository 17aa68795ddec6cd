//! Copies of a cluster's disks that use the store of the original.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use super::corruption::MANIFEST;
use super::{NO_CLEANUP, Store, until};
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::metrics::{sample, scrape};

const FENCED: &str = "another copy of this cluster has written to the object store";
const CONTESTED: &str = "so nothing is deleted there";

/// Stops a broker, and copies its directory.
fn clone_disk(broker: &mut Broker) -> TempDir {
    broker.terminate();
    let copy = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("cp");
    let status = command.arg("-a").arg(broker.data_dir().join(".")).arg(copy.path()).status();
    assert!(status.expect("cp").success());
    copy
}

fn restart(broker: &mut Broker) -> Cli {
    broker.restart();
    Cli(broker.kafka().into())
}

impl Store {
    fn start_copy(&self, disk: &TempDir, more: &[&str]) -> (Broker, Cli) {
        let broker = Broker::start_in_with(disk.path(), &self.args(more));
        let cli = Cli(broker.kafka().into());
        (broker, cli)
    }
}

#[test]
fn stale_copy_neither_writes_nor_deletes_and_both_copies_report_it() {
    let store = Store::new();
    let (mut broker, original) = store.start(&[NO_CLEANUP]);
    original.add_remote_records();
    original.run("backup create first --wait");
    let disk = clone_disk(&mut broker);
    let original = restart(&mut broker);
    original.add_remote_records();
    let stored = || ["/topics/", "/claims/", "/backups/"].map(|it| store.objects(it));
    let before = stored();

    let (copied, copy) = store.start_copy(&disk, &[]);
    copy.produce("t", 100..150);
    for command in ["backup create second", "backup delete first", "backup cleanup", "doctor"] {
        copy.fails(command, FENCED);
    }
    assert_eq!(copy.records("t").len(), 60);
    assert_eq!(sample(&scrape(&copied), "synod_object_store_problems"), Some(1.0));
    until(|| copied.stderr().contains(FENCED) && !store.objects(".fenced").is_empty());
    assert_eq!(stored(), before);

    original.fails("backup delete first", CONTESTED);
    original.fails("doctor", CONTESTED);
    original.add_remote_records();
    original.run("backup take-over --yes");
    original.run("backup delete first");
    assert_eq!(json(&original.run("backup status --json"))["problems"], json("[]"));
    assert_eq!(original.records("t").len(), 30);
}

#[test]
fn copy_that_starts_first_deletes_nothing_and_the_original_never_serves_its_records() {
    let store = Store::new();
    let (mut broker, original) = store.start(&[NO_CLEANUP]);
    original.add_remote_records();
    let disk = clone_disk(&mut broker);
    let shared = store.objects("/topics/");
    let (_copied, copy) = store.start_copy(&disk, &[NO_CLEANUP]);
    copy.feed("produce t", "foreign");
    copy.wait_until_remote("t");

    let original = restart(&mut broker);
    original.feed("produce t", "own");
    original.until("backup status", FENCED);
    until(|| !store.objects(".fenced").is_empty());
    copy.run("topic delete t --purge --yes");
    for _ in 0..2 {
        copy.fails("backup cleanup", CONTESTED);
    }
    assert!(shared.iter().all(|object| object.exists()));

    original.fails("backup take-over", "--yes");
    original.run("backup take-over --yes");
    copy.fails("backup cleanup", FENCED);
    original.wait_until_remote("t");
    original.add_remote_records();
    let records = original.records("t");
    assert_eq!(records.len(), 21);

    // A rebuild finds the objects of both copies for offset 10.
    store.remove(MANIFEST);
    original.run("backup create rebuilt --full --wait");
    assert_eq!(original.records("t"), records);
    store.remove(MANIFEST);
    store.remove("own");
    original.run("backup create holed --full");
    original.until("backup status", "t-0 has unreadable records at offsets 10 to 10");
}

#[test]
fn restarts_and_a_read_only_copy_fence_nothing() {
    let store = Store::new();
    let (mut broker, cli) = store.start(&[]);
    cli.add_remote_records();
    let disk = clone_disk(&mut broker);
    let (_copied, copy) = store.start_copy(&disk, &["--set=object_store.access=read-only"]);
    copy.produce("t", 0..5);
    for _ in 0..2 {
        restart(&mut broker).add_remote_records();
        broker.kill();
    }
    let cli = restart(&mut broker);
    cli.until("backup cleanup", "deleted ");
    assert_eq!(json(&cli.run("backup status --json"))["problems"], json("[]"));
    assert_eq!([&cli, &copy].map(|it| it.records("t").len()), [30, 15]);
    let fence = store.path().join("clusters").join(cli.cluster_id()).join("fence");
    until(|| fs::read_dir(&fence).is_ok_and(|tokens| tokens.count() == 1));
}
