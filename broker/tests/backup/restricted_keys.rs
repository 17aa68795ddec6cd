//! Keys that cannot delete or cannot write, with the policies of the manual.

use std::fs;

use super::minio::{self, mc};
use super::{Store, TIERED, until};
use crate::support::broker::Broker;
use crate::support::metrics::{sample, scrape};

const MANUAL: &str = include_str!("../../../docs/object-store.md");

/// Creates a user with the manual's policy for this `object_store.access`. Returns the arguments
/// for its keys and for that access.
fn create_user(store: &Store, access: &str) -> [String; 2] {
    let (_, section) = MANUAL.split_once(&format!("for `{access}`:\n\n```json")).expect("a policy");
    let (policy, _) = section.split_once("```").expect("its end");
    let policy = policy.replace("backups/synod", "bucket/a/prefix").replace("backups", "bucket");
    fs::write(store.directory.path().join("policy.json"), policy).expect("a file");
    mc(store, &format!("admin user add minio {access} dummy-secret"));
    mc(store, &format!("admin policy create minio {access} policy.json"));
    mc(store, &format!("admin policy attach minio {access} --user {access}"));
    let path = store.directory.path().join(access);
    let keys = format!("AWS_ACCESS_KEY_ID={access}\nAWS_SECRET_ACCESS_KEY=dummy-secret");
    fs::write(&path, keys).expect("a file");
    [
        format!("--set=object_store.credentials_file={}", path.display()),
        format!("--set=object_store.access={access}"),
    ]
}

#[track_caller]
fn assert_no_request_has_failed(broker: &Broker) {
    let error_count = sample(&scrape(broker), "synod_object_store_errors_total");
    assert_eq!(error_count, Some(0.0), "{}", broker.stderr());
}

#[test]
#[ignore = "interop"]
fn backups_and_tiering_work_with_keys_that_cannot_delete() {
    let (store, _minio) = minio::start();
    let [keys, access] = create_user(&store, "no-delete");
    let (mut broker, cli) = store.start(&[&keys, &access]);
    cli.back_up_two_topics();
    cli.fails("backup delete first", "object_store.access");
    // This leaves unused objects.
    cli.run(&format!("topic create temporary {TIERED}"));
    cli.produce("temporary", 0..10);
    cli.wait_until_remote("temporary");
    cli.run("topic delete temporary --purge --yes");
    cli.run("backup create second --full --wait");
    let schedule = ["--set=backup.interval=1s", "--set=backup.retention=1s"];
    let (restored_broker, restored) =
        store.start(&[&keys, &access, "--restore=second", schedule[0], schedule[1]]);
    restored.assert_has_topics_of(&cli);
    until(|| restored.run("backup list").matches("auto-").count() > 3);
    for (broker, cli) in [(&broker, &cli), (&restored_broker, &restored)] {
        cli.assert_store_is_healthy();
        assert_no_request_has_failed(broker);
    }
    broker.kill();

    let (_misconfigured, cli) = store.start(&[&keys]);
    cli.fails("doctor", "set object_store.access to no-delete");
}

#[test]
#[ignore = "interop"]
fn drill_with_read_only_keys_reads_ordinary_and_tiered_topics() {
    let (store, _minio) = minio::start();
    let (_original, original) = store.start(&[]);
    original.back_up_two_topics();
    let [keys, access] = create_user(&store, "read-only");
    let (broker, drill) = store.start(&[&keys, &access, "--restore=first"]);
    drill.assert_has_topics_of(&original);
    drill.produce("tiered", 100..110);
    assert_eq!(drill.records("tiered").len(), 110);
    drill.run("backup verify first");
    drill.fails("backup create second", "object_store.access");
    drill.assert_store_is_healthy();
    assert_no_request_has_failed(&broker);

    let (_misconfigured, cli) = store.start(&[&keys]);
    cli.fails("doctor", "AccessDenied");
}
