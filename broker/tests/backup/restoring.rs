//! What a backup holds, and what a restore makes of it.

use std::fs;
use std::process::Command;

use super::{Store, TIERED, until};
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::metrics::{sample, scrape};
use crate::support::share::{ACCEPT, REJECT, RELEASE, Worker};

/// A store whose brokers keep ACLs.
pub(super) fn store_with_acls() -> Store {
    let mut store = Store::new();
    let settings = ["acl.enabled=true", "acl.super_users=User:ANONYMOUS", "kv.protocol=PLAINTEXT"];
    store.args.extend(settings.map(|it| format!("--set={it}")));
    let key_file = store.directory.path().join("key");
    std::fs::write(&key_file, "a-key-that-seals-the-access-keys").expect("a file");
    store.args.push(format!("--set=backup.key_file={}", key_file.display()));
    store
}

/// Gives a cluster some of every kind of state.
pub(super) fn fill(cli: &Cli) {
    cli.run("topic create orders -p 3 -c retention.ms=-1");
    cli.produce("orders -K :", 0..100);
    cli.run("topic create trimmed empty due -c retention.ms=-1");
    cli.produce("trimmed", 0..10);
    cli.run("topic trim trimmed --offset 4");
    cli.run("consume trimmed --group billing -o beginning --count 2");
    cli.run(&format!("topic create tiered {TIERED} -c retention.ms=-1"));
    cli.produce("tiered", 0..10);
    cli.run("queue create jobs --max-deliveries 7 --backoff 0");
    cli.feed("produce jobs", "a\nb\nc\nd\n");
    let leader = json(&cli.run("topic describe jobs --json"))[0]["partitions"][0]["leader"].take();
    let address = (1..).zip(cli.0.split(',')).find(|it| leader == it.0).expect("a leader").1;
    let mut worker = Worker::join(address, "jobs", "jobs");
    assert_eq!(worker.take(3), [(0, 2, 1)]);
    assert_eq!(worker.ack(&[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 2, REJECT)]), 0);
    cli.until("consume dlq.jobs --exit", "c");
    cli.run("topic alter jobs --set retention.ms=-1");
    cli.run("topic alter dlq.jobs --set retention.ms=-1");
    cli.run("topic create later -c schedule.target=due");
    cli.feed("produce later --delay 3000d --schedule-id far", "far");
    cli.feed("produce later", "near");
    cli.until("consume due --exit", "near");
    cli.run("kv put colour green");
    cli.feed("user create ann --new-password-file /dev/stdin", "ann-secret");
    cli.run("access-key create ann");
    cli.run("acl allow User:ann --consumer --topic orders --group billing");
    cli.run("quota set --for-user ann producer_byte_rate=12345");
    cli.run("cluster config set max.connections=4321");
    cli.wait_until_remote("tiered");
}

pub(super) fn assert_filled(cli: &Cli) {
    assert_eq!(
        ["orders", "trimmed", "empty", "tiered"].map(|it| cli.records(it).len()),
        [100, 6, 0, 10]
    );
    assert_eq!(cli.run("consume trimmed --group billing --count 1"), "6:6\n");
    // A retry and a new job take turns, and a delivery that is taken back has had its turn.
    let jobs = cli.finish_jobs();
    assert!(matches!(&*jobs, "b2 d1 " | "d1 b2 "), "{jobs}");
    assert_eq!(cli.run("consume dlq.jobs --exit"), "c\n");
    assert!(
        cli.feed("produce later --schedule-id far --json", "replaced")
            .contains(r#""matched":true"#)
    );
    assert_eq!(cli.until("consume due --exit", "replaced"), "near\nreplaced\n");
    for (command, text) in [
        ("kv get colour", "green"),
        ("user list", "ann"),
        ("access-key list", "ann"),
        ("acl list", "User:ann"),
        ("quota list --json", "12345"),
        ("cluster config get", "4321"),
        ("group config jobs", "7"),
    ] {
        assert!(cli.run(command).contains(text), "{command}");
    }
    // The queue of an earlier release is migrated in the background.
    cli.until("queue describe jobs", "topic jobs has its jobs");
}

#[test]
fn cluster_of_another_size_has_every_kind_of_state_as_of_the_backup() {
    let store = store_with_acls();
    let (mut brokers, old, _directory) = store.start_three(&[]);
    fill(&old);
    old.run("backup create first --wait");
    if let Ok(path) = std::env::var("TEST_WRITE_BACKUP_FIXTURE") {
        assert!(
            Command::new("tar")
                .args(["--numeric-owner", "-czf", &path, "store"])
                .current_dir(&store.directory)
                .status()
                .expect("tar")
                .success()
        );
    }
    let (orders, revision) = (old.records("orders"), |cli: &Cli| {
        json(&cli.run("kv get colour --json"))["revision"].as_i64()
    });
    old.run("topic delete orders tiered --purge --yes");
    old.run("kv put colour red");
    let (last_revision, old_id) = (revision(&old), old.cluster_id());
    brokers.kill_all();

    let contents = || {
        Vec::from_iter(
            store
                .objects(&format!("clusters/{old_id}"))
                .into_iter()
                .map(|it| (fs::read(&it).ok(), it)),
        )
    };
    let before = contents();
    let (mut broker, new) = store.start(&["--restore", "first"]);
    assert!(
        new.records("orders") == orders
            && new.cluster_id() != old_id
            && revision(&new) > last_revision
    );
    new.run("backup create second --wait");
    assert_filled(&new);
    new.produce("orders", 0..5);
    broker.kill();
    broker.restart();
    assert_eq!(Cli(broker.kafka().into()).records("orders").len(), 105);
    let (_brokers, third, _directory) = store.start_three(&["--restore", "second"]);
    assert_filled(&third);
    assert!(contents() == before, "a drill has changed the original's objects");
}

#[test]
fn backup_of_format_1_is_restored() {
    let (store, fixture) =
        (store_with_acls(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/backup-1.tar.gz"));
    assert!(
        Command::new("tar")
            .args(["-xzf", fixture])
            .current_dir(&store.directory)
            .status()
            .expect("tar")
            .success()
    );
    let (_broker, cli) = store.start(&["--restore=first", "--set=groups.offsets_retention=3650d"]);
    cli.run("backup verify first");
    assert_filled(&cli);
}

#[test]
fn later_backup_uploads_only_new_records_and_deleting_all_frees_the_store() {
    let store = Store::new();
    let (broker, cli) = store.start(&[]);
    let uploaded =
        || sample(&scrape(&broker), "synod_object_store_uploaded_bytes_total").expect("a metric");
    cli.produce("t", 0..50_000);
    cli.run("backup create first --wait");
    let (size, first) = (uploaded(), cli.records("t"));
    cli.produce("t", 0..10);
    cli.run("backup create second --wait");
    assert!(size > 500_000.0 && uploaded() < size + 10_000.0, "{size}, {}", uploaded());
    let second = cli.records("t");
    cli.run("topic trim t --offset 50005");
    cli.run("backup create third --wait");
    cli.run("backup restore first --topic t --as old");
    assert_eq!(cli.records("old"), first);
    cli.run("topic delete t --purge --yes");
    cli.run("backup delete first");
    until(|| store.objects("/contents/").len() == 2);
    cli.run("backup restore second --topic t");
    assert_eq!(cli.records("t"), second);
    cli.run("backup create fourth --wait");
    cli.run("backup delete second third fourth");
    let kept = ["/markers/", "/claims/", "/cleanup/", "/fence/"];
    until(|| store.objects("").len() == 4 && kept.iter().all(|it| store.objects(it).len() == 1));
}

#[test]
fn schedule_makes_backups_and_deletes_only_its_own_old_ones() {
    let store = Store::new();
    let (mut broker, cli) = store.start(&[]);
    cli.produce("t", 0..10);
    cli.run("backup create manual --wait");
    broker.kill();
    let broker = Broker::start_in_with(
        broker.data_dir(),
        &store.args(&["--set=backup.interval=1s", "--set=backup.retention=1s"]),
    );
    let cli = Cli(broker.kafka().into());
    let first = json(&cli.until("backup list --json", "auto-"))[1]["name"].to_string();
    until(|| !cli.run("backup list --json").contains(&first));
    assert!(["manual", "auto-"].iter().all(|it| cli.run("backup list").contains(it)));
}

#[test]
fn invalid_commands_are_rejected_with_their_remedy() {
    let (store, plain) = (Store::new(), Broker::start());
    Cli(plain.kafka().into()).fails("backup create a", "object_store.url is not set");
    Cli(plain.kafka().into()).fails(&format!("topic create t {TIERED}"), "set object_store.url");
    let (mut broker, cli) = store.start(&[]);
    cli.produce("t", 0..1);
    cli.run("kv put a b");
    cli.run("backup create first --wait");
    for (command, reason) in [
        ("create first", "already exists"),
        ("create ../up", "ASCII letters"),
        ("verify frist", "there is no backup frist; the newest are first"),
        ("restore first --topic t", "already exists"),
        ("restore first --topic u", "the backup has no topic u"),
        ("restore first --topic t --as a/b", "Topic name is invalid"),
        ("restore first --topic __synod_kv --as kv", "internal topics"),
        ("cancel", "no backup or restore is running"),
        ("adopt nobody --yes", "no other cluster"),
    ] {
        cli.fails(&format!("backup {command}"), reason);
    }
    broker.kill();
    for (args, reason) in [
        (store.args(&["--restore=first"]), "This cluster is not new"),
        (store.args(&["--restore=other"]), "there is no backup other"),
        (vec!["--restore=first"], "unless object_store.url is set"),
        (vec!["--set=object_store.url=/var/backups"], "file:///DIR"),
        (vec!["--set=object_store.url=s3://key:hidden@bucket"], "without credentials"),
    ] {
        let stderr = Broker::try_start(broker.data_dir(), &args).expect_err("a failure").stderr;
        assert!(stderr.contains(reason) && !stderr.contains("hidden"), "{stderr}");
    }
}

#[test]
fn commands_need_permissions_on_the_cluster() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[
        "--set=acl.enabled=true",
        "--set=kv.protocol=PLAINTEXT",
        "--set=acl.super_users=User:admin",
    ]);
    for command in [
        "list",
        "status",
        "create a",
        "verify a",
        "restore a --topic t",
        "delete a",
        "cancel",
        "cleanup --dry-run",
        "resume-retention",
        "adopt a --yes",
    ] {
        cli.fails(&format!("backup {command}"), "CLUSTER_AUTHORIZATION_FAILED");
    }
}

#[test]
fn restore_pauses_retention_until_the_operator_has_seen_what_it_deletes() {
    let store = Store::new();
    let (_broker, old) = store.start(&["--set=topic_defaults.retention.ms=-1"]);
    assert_eq!(old.run("backup resume-retention"), "retention is not paused\n");
    old.run(&format!("topic create tiered {TIERED}"));
    old.run("queue create jobs");
    for topic in ["plain", "tiered", "jobs"] {
        old.feed(&format!("produce {topic} --json"), r#"{"value":"old","timestamp":1000}"#);
    }
    old.wait_until_remote("tiered");
    old.run("backup create first --wait");

    let (mut broker, _) =
        store.start(&["--restore=first", "--set=topic_defaults.retention.ms=604800000"]);
    let changed = "retention.ms was -1 in the old cluster, and is now 604800000";
    until(|| broker.stderr().contains(changed));
    // The old cluster would have ended the job at once.
    Cli(broker.kafka().into()).run("group config jobs --set share.record.max.age.ms=1000");
    broker.kill();
    broker.restart();
    let new = Cli(broker.kafka().into());
    // Records that leave the disk show that retention has been checked since.
    new.produce("tiered", 0..1);
    new.wait_until_remote("tiered");
    let (_, preview, warnings) = new.attempt("backup resume-retention --dry-run --json", "");
    assert!(warnings.contains(changed) && warnings.contains("drops the jobs"), "{warnings}");
    assert_eq!(json(&preview)["expiring"]["plain"]["records"], 1);
    assert_eq!(json(&preview)["expiring"]["tiered"]["records"], 1);
    assert_eq!(sample(&scrape(&broker), "synod_retention_paused"), Some(1.0));
    new.until("doctor", "resume-retention");
    let counts = || ["plain", "tiered"].map(|it| new.records(it).len());
    assert_eq!(counts(), [1, 2]);
    assert_eq!(new.finish_jobs(), "old1 ");
    new.run("backup resume-retention");
    until(|| counts() == [0, 1]);
}

#[test]
fn backups_are_listed_and_verified_without_a_cluster() {
    let store = Store::new();
    let (mut broker, cli) = store.start(&[]);
    cli.produce("t", 0..10);
    cli.run("backup create first --wait");
    let listed = cli.run("backup list --json");
    broker.kill();
    let url = format!("file://{}", store.path().display());
    let file = store.directory.path().join("synod.toml");
    fs::write(&file, format!("object_store.url = '{url}'")).expect("a file");
    let before = store.objects("");
    assert_eq!(cli.run(&format!("backup list --json --store {url}")), listed);
    cli.run(&format!("backup verify first --store-config {}", file.display()));
    cli.fails(&format!("backup verify frist --store {url}"), "the newest are first");
    cli.fails(&format!("backup list --store {url}/typo"), "No such file or directory");
    cli.fails("backup list --store /plain/path", "file:///DIR");
    cli.fails("backup list --store-config /dev/null", "does not set object_store.url");
    assert_eq!(store.objects(""), before);
    fs::remove_file(&store.objects("/topics/")[0]).expect("an object");
    cli.fails(&format!("backup verify first --store {url}"), "t-0, offsets 0 to 9");
}
