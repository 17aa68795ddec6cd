//! Today's brokers start on data directories that released versions wrote.
//!
//! `broker/tests/fixtures/write` shows the data written with the sixth release. Each earlier one
//! got the same without the features of the later cluster versions.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;
use synod_cluster::metadata::queue_configs::{MAX_IN_FLIGHT, MAX_RATE, PAUSED};

use super::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::interop::life::build_previous;
use crate::support::broker::Broker;
use crate::support::cli::{feed, printed};

/// The fixtures are older than the default retention times, which apply at startup.
const KEEP_OLD_DATA: [&str; 2] =
    ["--set=topic_defaults.retention.ms=-1", "--set=groups.offsets_retention=3650d"];

async fn unpack_fixture(directory: &Path, name: &str, args: &[&str]) -> TestCluster {
    let cluster = TestCluster::prepare(directory, 3, &[&KEEP_OLD_DATA, args].concat()).await;
    let fixture = format!("{}/tests/fixtures/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let tar =
        Command::new("tar").args(["xzf", &fixture]).current_dir(directory.join("brokers")).status();
    assert!(tar.expect("tar runs").success());
    cluster
}

async fn start_on_fixture(directory: &Path, name: &str, args: &[&str]) -> TestCluster {
    let mut cluster = unpack_fixture(directory, name, args).await;
    cluster.start_all(WAIT_TIMEOUT).expect("they start");
    cluster
}

/// The first release wrote two topics and two groups, and all three brokers were killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_releases_killed_cluster_has_every_record_offset_and_topic() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let cluster = start_on_fixture(directory.path(), "0cb0778-killed", &[]).await;
    assert!(cluster.read("numbers").lines().eq((0..1_000).map(|it| it.to_string())));
    for partition in 0..3 {
        let read = cluster.read(&format!("letters -p {partition}"));
        assert!(read.lines().eq((1..=50).map(|it| format!("{partition}-{it}"))), "{read}");
    }
    for (group, expected) in [("readers", &[300][..]), ("spellers", &[50; 3])] {
        let told = cluster.ask(&format!("group describe {group}"));
        let offsets = told[0]["partitions"].as_array().unwrap_or_else(|| panic!("{told}"));
        assert!(offsets.iter().map(|it| &it["committed_offset"]).eq(expected), "{told}");
    }
}

/// Three directories that the first release wrote: the first stopped in order, the others were
/// killed. Its group had read 300 of 1,000 numbers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_releases_cluster_starts_and_grows() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = start_on_fixture(directory.path(), "0cb0778", &[]).await;
    let numbers = |from| (from..1_000).map(|it| format!("{it}\n")).collect::<String>();
    assert_eq!(cluster.read("numbers"), numbers(0));
    let node_identity = cluster.data_dir(1).join("enrolment");
    let has_format = |format| fs::read_to_string(&node_identity).expect("text").contains(format);
    assert!(has_format("format 1"));
    cluster.join();
    cluster.run("cluster drain 1 --wait=60");
    assert!(has_format("format 4"));
    assert_eq!(cluster.attempt("consume numbers -g readers -c 700").1, numbers(300));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_clusters_serve_although_a_registered_broker_never_returns() {
    for name in ["0cb0778-killed", "244b34a-killed", "fb3dffb", "5e79b63-killed"] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let mut cluster = unpack_fixture(directory.path(), name, &[]).await;
        for node in [1, 2] {
            cluster.start(node).expect("it starts");
        }
        for node in [1, 2] {
            cluster.wait_ready(node, WAIT_TIMEOUT).expect("it serves");
        }
        let numbers = cluster.read("numbers");
        assert!(numbers.lines().eq((0..1_000).map(|it| it.to_string())), "{name}: {numbers}");
        assert!(cluster.write("numbers", "1000"), "{name}");
        cluster.refused("cluster upgrade", "Broker 3 supports only cluster version 9");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_second_releases_data_is_complete_after_a_clean_stop() {
    check_second_release("244b34a").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_second_releases_data_is_complete_after_a_kill() {
    check_second_release("244b34a-killed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_third_releases_data_is_complete_after_a_clean_stop() {
    check_third_release("fb3dffb").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_third_releases_data_is_complete_after_a_kill() {
    check_third_release("fb3dffb-killed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fourth_releases_data_is_complete_after_a_clean_stop() {
    check_fourth_release("5e79b63").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fourth_releases_data_is_complete_after_a_kill() {
    check_fourth_release("5e79b63-killed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fifth_releases_data_is_complete_after_a_clean_stop() {
    check_fifth_release("a290637d").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fifth_releases_data_is_complete_after_a_kill() {
    check_fifth_release("a290637d-killed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sixth_releases_data_is_complete_after_a_clean_stop() {
    check_sixth_release("0.5.0").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sixth_releases_data_is_complete_after_a_kill() {
    check_sixth_release("0.5.0-killed").await;
}

#[tokio::test]
async fn the_sixth_releases_backup_restores_a_cluster_with_its_sealed_access_keys() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let _stopped = unpack_fixture(directory.path(), "0.5.0", &[]).await;
    let store = store_setting(directory.path());
    let key_file = directory.path().join("brokers/backup.key");
    let key_file = format!("--set=backup.key_file={}", key_file.display());
    let broker = Broker::start_with(&["--restore=monday", &store, &key_file]);
    printed(&broker, &["cluster", "health", "--wait=60"]);
    let numbers = printed(&broker, &["consume", "numbers", "-o", "beginning", "-e"]);
    assert!(numbers.lines().eq((0..1_000).map(|it| it.to_string())), "{numbers}");
    assert!(printed(&broker, &["access-key", "list"]).contains("alice"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: builds the previous version, which takes minutes"]
async fn previous_release_at_version_8_is_upgraded_and_rolled_back_under_load() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = store_setting(directory.path());
    let mut cluster = unpack_fixture(directory.path(), "5e79b63", &[&store]).await;
    let previous = build_previous();
    cluster.set_binary(&previous);
    cluster.start_all(WAIT_TIMEOUT).expect("they start");
    let protect = "topic alter numbers --set record.protection=true";
    cluster.refused(protect, "needs cluster version 9");
    let workload = cluster.load(&cluster.create(&[("orders", 3)], 3).await).await;

    let newer = Path::new(env!("CARGO_BIN_EXE_synod"));
    for binary in [newer, &previous, newer] {
        cluster.set_binary(binary);
        cluster.roll();
        cluster.goes_on(&workload);
    }
    cluster.run(protect);
    check_records(&mut cluster);
    check_queue(&cluster);
    cluster.judge(workload).await;
}

fn store_setting(directory: &Path) -> String {
    format!("--set=object_store.url=file://{}", directory.join("brokers/store").display())
}

async fn check_second_release(name: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    check_kv_store(&start_and_check(directory.path(), name, &[]).await, 2);
}

async fn check_third_release(name: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = start_and_check(directory.path(), name, &[]).await;
    check_versions_6_and_7(&mut cluster, directory.path());

    // The startup has raised the cluster version to one that has this setting.
    cluster.run("topic alter numbers --set record.protection=true");
}

async fn check_fourth_release(name: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    check_up_to_version_8(directory.path(), name).await;
}

async fn check_fifth_release(name: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    check_up_to_version_9(directory.path(), name).await;
}

async fn check_sixth_release(name: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let cluster = check_up_to_version_9(directory.path(), name).await;

    // These brokers inherit the cluster-wide value of nine days.
    let inherited = cluster.run("cluster config get log.cleaner.delete.retention.ms --json");
    assert!(inherited.contains(r#""value": "777600000""#), "{inherited}");

    let configs = cluster.ask("group config held");
    for (name, value) in [(PAUSED, "true"), (MAX_RATE, "50"), (MAX_IN_FLIGHT, "2")] {
        let config = json!({ "name": name, "value": value, "default": false });
        assert!(configs.as_array().is_some_and(|all| all.contains(&config)), "{configs}");
    }
    cluster.run("queue resume held");
    let (_, jobs, errors) = cluster.attempt("queue work held --until-empty -- cat");
    assert_eq!(jobs, "firstthird", "{errors}");
}

async fn check_up_to_version_9(directory: &Path, name: &str) -> TestCluster {
    let cluster = check_up_to_version_8(directory, name).await;
    cluster.refused("topic trim ledger --offset end", "POLICY_VIOLATION");
    assert_eq!(cluster.read("ledger"), "entry\n");
    assert_eq!(cluster.read("notes --decode"), "\"valid\"\n");
    assert!(!cluster.write("notes", "no schema"));
    assert_eq!(cluster.read("dlq.mail"), "65\n");
    let (_, jobs, errors) = cluster.attempt("queue work mail --until-empty -- cat");
    assert_eq!(jobs, "waiting", "{errors}");
    cluster
}

/// Also raises the cluster version.
async fn check_up_to_version_8(directory: &Path, name: &str) -> TestCluster {
    let store = store_setting(directory);
    let args = [&store, "--registry-listen=127.0.0.1:0"];
    let mut cluster = start_and_check(directory, name, &args).await;
    check_versions_6_and_7(&mut cluster, directory);

    cluster.refused("topic delete guarded --yes", "deletion.protection");
    let guarded = cluster.ask("topic describe guarded");
    assert_eq!(guarded[0]["partitions"][0]["replicas"], json!([3, 1, 2]));
    assert!(cluster.run("access-key list").contains("alice"));
    assert!(cluster.read("tiered").starts_with("only-in-the-store\nlater\n"));

    cluster.run("cluster upgrade");
    cluster.run("backup restore monday --topic numbers --as monday");
    let numbers = cluster.read("numbers");
    cluster.until("the backup is restored", |cluster| cluster.read("monday") == numbers);
    cluster
}

fn check_versions_6_and_7(cluster: &mut TestCluster, directory: &Path) {
    // After a restore, revisions continue from the time in microseconds.
    assert_eq!(cluster.ask("kv get restored")["keys"][0]["value"], "yes");
    let revision = cluster.ask("kv get colour")["keys"][0]["create_revision"].as_u64();
    check_kv_store(cluster, revision.filter(|it| *it > 1 << 50).expect("a restored revision"));
    assert_eq!(cluster.ask("group describe modern")[0]["partitions"][0]["committed_offset"], 200);
    check_queue(cluster);
    check_schedules(cluster);
    check_mirror(cluster, &directory.join("brokers/source"));
}

/// Checks the data that all releases from the second on have in common.
async fn start_and_check(directory: &Path, name: &str, more_args: &[&str]) -> TestCluster {
    let args = [
        "--kv-listen=127.0.0.1:0",
        "--set=kv.protocol=PLAINTEXT",
        "--set=acl.enabled=true",
        "--set=acl.super_users=User:ANONYMOUS",
    ];
    let mut cluster = start_on_fixture(directory, name, &[&args, more_args].concat()).await;
    cluster.run("cluster health --wait=60");
    check_records(&mut cluster);
    check_security(&cluster);
    cluster
}

fn check_records(cluster: &mut TestCluster) {
    assert!(cluster.read("numbers").lines().eq((0..1_000).map(|it| it.to_string())));
    for partition in 0..3 {
        let read = cluster.read(&format!("letters -p {partition}"));
        assert!(read.lines().eq((1..=50).map(|it| format!("{partition}-{it}"))), "{read}");
    }
    assert!(!cluster.run("topic list").contains("deleted"));

    // The release had compacted `a=1` and `b=1` away. Whether `a=2` is left depends on the time.
    let latest = cluster.read("latest -K =");
    let mut values: Vec<_> = latest.lines().filter(|line| *line != "a=2").collect();
    values.dedup();
    assert_eq!(values, ["b=2", "c=1", "a=3"]);

    // The open transaction has timed out. It hides the plain record until it is aborted.
    cluster.until("the open transaction ends", |it| it.read("payments").ends_with("plain\n"));
    assert_eq!(cluster.read("payments"), "committed\nplain\n");
    let all = cluster.read("payments --isolation read-uncommitted");
    assert_eq!(all, "committed\naborted\nopen\nplain\n");
    for (group, offset) in [("readers", 300), ("pipeline", 10)] {
        let described = cluster.ask(&format!("group describe {group}"));
        assert_eq!(described[0]["partitions"][0]["committed_offset"], offset, "{described}");
    }
}

fn check_security(cluster: &TestCluster) {
    let users = cluster.ask("user list");
    assert_eq!(users[0]["name"], "alice", "{users}");
    assert_eq!(users[0]["credentials"].as_array().map(Vec::len), Some(2), "{users}");
    let acl = json!({
        "resource_type": "topic", "pattern_type": "literal", "name": "numbers",
        "principal": "User:alice", "host": "*", "operation": "read", "permission": "allow",
    });
    assert_eq!(cluster.ask("acl list"), json!([acl]));
    let quota = json!({ "entity": { "user": "alice" }, "key": "producer_byte_rate", "value": 1e6 });
    assert_eq!(cluster.ask("quota list"), json!([quota]));
}

fn check_kv_store(cluster: &TestCluster, first_revision: u64) {
    assert_eq!(cluster.ask("kv get colour")["keys"][0]["value"], "green");
    let first = cluster.ask(&format!("kv get colour --revision {first_revision}"));
    assert_eq!(first["keys"][0]["value"], "red");
    cluster.refused("kv get deleted", "deleted");
    let leased = cluster.ask("kv get leased");
    assert_eq!(cluster.ask("lease list"), json!([leased["keys"][0]["lease"]]));
    cluster.run("kv put colour blue");
    assert_eq!(cluster.ask("kv get colour")["keys"][0]["mod_revision"], first_revision + 5);
}

fn check_queue(cluster: &TestCluster) {
    let limit = json!({ "name": "share.delivery.count.limit", "value": "7", "default": false });
    let configs = cluster.ask("group config jobs");
    assert!(configs.as_array().is_some_and(|all| all.contains(&limit)), "{configs}");
    let (_, jobs, errors) = cluster.attempt("queue work jobs --group jobs --until-empty -- cat");
    assert_eq!(jobs, "thirdfourth", "{errors}");
    assert_eq!(cluster.read("dlq.jobs"), "65\n");
}

fn check_schedules(cluster: &mut TestCluster) {
    cluster.until("one record is pending", |it| {
        let schedule = &it.ask("topic describe later")[0]["partitions"][0]["schedule"];
        schedule["pending"] == 1 && schedule["next_due_ms"] == 2_111_702_400_000_i64
    });
    assert_eq!(cluster.read("due"), "delivered\n");
}

fn check_mirror(cluster: &TestCluster, source: &Path) {
    assert_eq!(cluster.read("copied"), "1\n2\n3\n4\n5\n");
    let source = Broker::start_in(source);
    feed(&source, &["produce", "copied"], b"6");
    cluster.run(&format!("mirror alter old --source {}", source.kafka()));
    cluster.run("mirror resume old");
    cluster.run("mirror status old --wait=60");
    assert_eq!(cluster.read("copied"), "1\n2\n3\n4\n5\n6\n");
}
