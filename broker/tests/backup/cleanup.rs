//! What the cleanup deletes and keeps, also when several clusters share the store.

use std::cell::RefCell;
use std::fs;

use super::{NO_CLEANUP, Store, TIERED, until};
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;

impl Cli {
    /// Appends ten records to the tiered topic `t`, and waits until they have left the disk.
    pub(super) fn add_remote_records(&self) {
        self.run(&format!("topic create t {TIERED} --if-not-exists"));
        self.produce("t", 0..10);
        self.wait_until_remote("t");
    }

    /// Runs enough passes to delete all that this cluster takes for unused.
    fn clean_up(&self) {
        for _ in 0..2 {
            self.until("backup cleanup", "deleted ");
        }
    }
}

#[test]
fn unused_object_is_deleted_only_by_a_second_pass_after_its_grace_period() {
    let store = Store::new();
    let (mut first, cli) = store.start(&[NO_CLEANUP, "--set=object_store.cleanup_grace_period=1d"]);
    cli.add_remote_records();
    cli.run("topic delete t --purge --yes");
    let objects = store.objects("/topics/");
    let count = objects.len();
    for _ in 0..2 {
        assert!(cli.run("backup cleanup").contains(&format!("deleted 0 objects; {count} unused")));
    }
    first.kill();

    // The candidates outlast the controller.
    let second = Broker::start_in_with(first.data_dir(), &store.args(&[NO_CLEANUP]));
    let cli = Cli(second.kafka().into());
    assert!(cli.run("backup cleanup --dry-run").contains(&format!("would delete {count} object")));
    assert_eq!(store.objects("/topics/"), objects);
    cli.run("backup cleanup");
    assert!(store.objects("/topics/").is_empty());
    until(|| second.stderr().contains("deleting unused objects"));
}

#[test]
fn restore_of_a_restore_and_a_second_adoption_cost_no_cluster_its_records() {
    let store = Store::new();
    let (mut lost, a) = store.start(&[]);
    for name in ["older", "newer"] {
        a.add_remote_records();
        a.run(&format!("backup create {name} --wait"));
    }
    let adopt = format!("backup adopt {} --yes", a.cluster_id());
    lost.kill();
    let (_b, b) = store.start(&["--restore=newer"]);
    b.run(&adopt);
    b.run("backup create fresh --wait");
    let (_audit, audit) = store.start(&["--restore=older"]);
    audit.fails(&adopt, &format!("cluster {} has already adopted", b.cluster_id()));
    let (_c, c) = store.start(&["--restore=fresh"]);

    b.run("topic delete t --purge --yes");
    b.run("backup delete older newer fresh --force");
    b.clean_up();
    assert!(store.objects("/contents/").is_empty());
    assert_eq!([&audit, &c].map(|it| it.records("t").len()), [10, 20]);
    for cluster in [&audit, &c] {
        cluster.run("topic delete t --purge --yes");
    }
    until(|| store.objects("/topics/").is_empty());
}

#[test]
fn running_cluster_cancels_its_adoption() {
    let store = Store::new();
    let (_original, original) = store.start(&[NO_CLEANUP]);
    original.add_remote_records();
    original.run("backup create first --wait");
    original.add_remote_records();
    original.run("backup cleanup");
    let (_drill, drill) = store.start(&["--restore=first", NO_CLEANUP]);
    drill.run(&format!("backup adopt {} --yes", original.cluster_id()));
    assert!(!drill.run("backup cleanup").contains("; 0 unused"));
    original.run("backup cleanup");
    drill.clean_up();
    drill.fails("backup delete first", "belongs to cluster");
    assert_eq!(original.records("t").len(), 20);
}

#[test]
fn backups_of_a_drill_can_be_deleted_after_its_directory_was_removed() {
    let store = Store::new();
    let (_original, original) = store.start(&[]);
    original.add_remote_records();
    original.run("backup create first --wait");
    let (mut broker, drill) = store.start(&["--restore=first"]);
    drill.run("backup create drilled --wait");
    let id = drill.cluster_id();
    broker.kill();
    original.run("backup cleanup");
    fs::remove_dir_all(store.path().join("clusters").join(&id)).expect("a directory");
    original.until("doctor", &format!("run `synod backup adopt {id}`"));
    original.run(&format!("backup adopt {id} --yes"));
    original.fails("backup cleanup", &format!("run `synod backup delete drilled@{id}`"));
    original.run("backup delete drilled first");
    original.run("backup cleanup");
    assert_eq!(json(&original.run("backup status --json"))["problems"], json("[]"));
}

#[test]
fn restricted_access_changes_no_more_than_it_allows() {
    let store = Store::new();
    let (mut broker, cli) = store.start(&["--set=object_store.access=no-delete"]);
    cli.add_remote_records();
    cli.run("backup create first --wait");
    for command in ["backup delete first", "backup cleanup"] {
        cli.fails(command, "object_store.access is no-delete");
    }
    broker.kill();
    let before = store.objects("");
    let (_drill, drill) = store.start(&[
        "--restore=first",
        "--set=object_store.access=read-only",
        "--set=backup.interval=1s",
    ]);
    drill.produce("t", 0..5);
    assert_eq!(drill.records("t").len(), 15);
    drill.run("backup verify first");
    drill.fails("backup create second", "object_store.access is read-only");
    drill.until("doctor", "all running brokers can");
    assert_eq!(store.objects(""), before);
}

#[test]
fn object_that_cannot_be_deleted_is_reported_and_holds_up_no_other() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[NO_CLEANUP]);
    cli.add_remote_records();
    cli.run(&format!("topic create u {TIERED}"));
    cli.produce("u", 0..10);
    cli.wait_until_remote("u");
    cli.run("topic delete t u --purge --yes");
    let protected = store.objects("/topics/").into_iter().min().expect("an object");
    fs::remove_file(&protected).expect("a file");
    fs::create_dir_all(protected.join("not-empty")).expect("a directory");
    until(|| {
        let (_, printed, errors) = cli.attempt("backup cleanup", "");
        (printed + &errors).contains("cannot delete") && store.objects("/topics/").is_empty()
    });
}

#[test]
fn backups_that_follow_each_other_leave_time_for_the_cleanup() {
    let store = Store::new();
    let (_broker, cli) = store.start(&["--set=backup.interval=1s", "--set=backup.retention=1s"]);
    cli.run("cluster config set remote.log.manager.copy.max.bytes.per.second=20000");
    cli.add_remote_records();
    let objects = store.objects("/topics/");
    let last_job = RefCell::new(None);
    // Each backup has records to upload for longer than the interval.
    let feed_next_backup = || {
        let job = json(&cli.run("backup status --json"))["jobs"][0]["id"].as_u64();
        if last_job.replace(job) != job {
            cli.feed("produce other", &"x".repeat(50_000));
        }
    };
    cli.feed("produce other", &"x".repeat(50_000));
    cli.run("topic delete t --purge --yes");
    until(|| {
        feed_next_backup();
        objects.iter().all(|object| !object.exists())
    });
}
