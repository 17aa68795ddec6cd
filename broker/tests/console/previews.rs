//! Every kind of plan in Chromium. Between the previews and their double-clicked confirmations the
//! objects change, and one of three brokers is killed.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use synod_client::producer::{ProducerConfig, TransactionalProducer};
use synod_client::{ClientConfig, Cluster};

use super::browser::script;
use crate::client::block_on;
use crate::client::transactions::record;
use crate::mirror::Cli;
use crate::support::cluster::{start, start_three};

const LETTERS: &str = "dlq.mail -H __dlq.errors.group=mail -H __dlq.errors.topic=mail \
                       -H __dlq.errors.partition=0 -H __dlq.errors.offset=0";

/// Runs `tabs.mjs`, which ends with its input.
struct Tabs {
    node: Child,
    responses: BufReader<ChildStdout>,
}

impl Tabs {
    fn start(http: &str) -> Tabs {
        let mut node = script("tabs.mjs", json!({"http": http}));
        let mut node = node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("node");
        let responses = BufReader::new(node.stdout.take().expect("a pipe"));
        Tabs { node, responses }
    }

    /// The second of two buttons submits the dialog that the first one opens.
    #[track_caller]
    fn preview(&mut self, link: &str, buttons: &[&str], fields: &[(&str, &str)], shows: &str) {
        let name = buttons[0];
        self.step(
            json!({"name": name, "link": link, "buttons": buttons, "fields": fields, "shows": shows}),
        );
    }

    /// Of the preview that began with this button.
    #[track_caller]
    fn confirm(&mut self, button: &str, shows: &str) {
        self.step(json!({"name": button, "shows": shows}));
    }

    #[track_caller]
    fn step(&mut self, step: Value) {
        writeln!(self.node.stdin.as_ref().expect("a pipe"), "{step}").expect("the script reads");
        let size = self.responses.read_line(&mut String::new()).expect("a line");
        assert_eq!(size, 1, "{step}");
    }
}

impl Drop for Tabs {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.node.wait();
    }
}

fn open_previews(tabs: &mut Tabs, cli: &Cli, schema: &str) {
    for topic in ["orders", "trimmed", "deleted", "paid"] {
        cli.run(&format!("topic create {topic} --partitions 1"));
    }
    cli.run("topic create moved --partitions 1 --replication-factor 1");
    cli.run("topic reassign moved --to 1 --wait=60");
    cli.run("topic create later --partitions 1 -c schedule.target=paid");
    cli.run("queue create mail --partitions 1");
    cli.run("queue create purged --partitions 3");
    for topic in ["orders", "trimmed", "purged", LETTERS] {
        cli.produce(topic, 0..4);
    }
    cli.run("group reset billing --topic orders --to-earliest");
    cli.feed("produce later --delay 1h --schedule-id a", "first\n");
    fs::write(schema, r#""int""#).expect("a file");
    cli.run(&format!("schema register sizes {schema}"));

    let latest = [("target", "to-latest")];
    tabs.preview("group?id=billing", &["Reset offsets", "Preview"], &latest, "skips 4 records");
    tabs.preview("topic?name=trimmed", &["Empty topic"], &[], "the oldest 4 records");
    tabs.preview("queue?id=purged", &["Purge"], &[], "drops 4 jobs");
    tabs.preview("dead-letters?id=mail", &["Redrive 4"], &[], "returns 4 dead letters");
    tabs.preview("dead-letters?id=mail", &["Discard 4"], &[], "discards 4 dead letters");
    tabs.preview("topic-settings?name=deleted", &["Delete topic"], &[], "and all records");
    tabs.preview("schedule?name=later", &["Cancel"], &[], "topic cancel later 0:0");
    tabs.preview("schema?name=sizes", &["Delete subject"], &[], "hides 1 version");
    tabs.preview("brokers", &["Drain"], &[], "Broker 1 then has no replicas");
    let target = [("topic", "moved"), ("to", "1 3")];
    tabs.preview("reassignments", &["Reassign partitions", "Reassign"], &target, "from 1 to 2");
}

fn change_their_objects(cli: &Cli, schema: &str) {
    for topic in ["orders", "trimmed", "purged", LETTERS] {
        cli.produce(topic, 4..9);
    }
    cli.run("topic delete deleted");
    cli.run("topic create deleted --partitions 1");
    cli.feed("produce later --delay 1h --schedule-id a", "second\n");
    fs::write(schema, r#""long""#).expect("a file");
    cli.run(&format!("schema register sizes {schema}"));
    cli.run("topic reassign moved --to 3 --wait=60");
}

fn confirm_previews(tabs: &mut Tabs, cli: &Cli) {
    tabs.confirm("Reset offsets", "Reset offsets: done");
    assert_eq!(cli.offsets("billing"), [4]);
    tabs.confirm("Empty topic", "Empty topic: done");
    assert_eq!(cli.records("trimmed").len(), 5);
    tabs.confirm("Purge", "dropped 4 jobs");
    assert!(cli.run("queue purge purged").contains("dropped 5 jobs"));
    tabs.confirm("Redrive 4", "moved 4 dead letters");
    assert_eq!(cli.records("mail").len(), 4);
    tabs.confirm("Discard 4", "nothing was changed");
    assert!(cli.run("queue redrive mail").contains("moved 5 dead letters"));
    tabs.confirm("Delete topic", "created again");
    cli.run("topic describe deleted");
    tabs.confirm("Cancel", "has no pending record at offset 0");
    assert!(cli.run("topic pending later").contains("second"));
    tabs.confirm("Delete subject", "versions have changed");
    cli.run("schema show sizes 1");
    tabs.confirm("Drain", "further replicas");
    assert!(!cli.run("cluster brokers").contains("drain"));
    tabs.confirm("Reassign partitions", "the replicas have changed");
    assert_eq!(cli.run("cluster reassignments"), "no reassignment is in progress\n");
}

#[test]
#[ignore = "interop: needs Chromium and Node.js"]
fn confirmations_apply_their_previews_once_after_changes_and_a_failover() {
    let args = [
        "--shards=1",
        "--set=auto_rebalance=false",
        "--set=groups.offsets_partitions=3",
        "--set=transactions.state_partitions=3",
    ];
    let (mut brokers, directory) = start_three(&args, Duration::from_secs(60));
    let cli = Cli(brokers.kafka(1).to_string());
    let schema = directory.path().join("size.avsc").display().to_string();
    let mut tabs = Tabs::start(brokers.http(1).expect("an HTTP port"));
    open_previews(&mut tabs, &cli, &schema);
    block_on(async {
        let cluster = Cluster::connect(ClientConfig::new([&cli.0])).await.expect("a broker");
        let producer = TransactionalProducer::new(cluster, "shop", ProducerConfig::default());
        let mut producer = producer.await.expect("a producer");
        let first = producer.begin().await.unwrap();
        first.send(record("paid", 0, "first")).await.unwrap();
        first.flush().await;
        tabs.preview("transactions", &["Abort"], &[], "discards the records");
        first.commit().await.unwrap();

        change_their_objects(&cli, &schema);
        brokers.kill(2);
        cli.until("cluster health", "broker 2");
        let second = producer.begin().await.unwrap();
        second.send(record("paid", 0, "second")).await.unwrap();
        second.flush().await;
        tabs.confirm("Abort", "the transaction has ended");
        second.commit().await.unwrap();
    });
    confirm_previews(&mut tabs, &cli);
    assert_eq!(cli.records("paid").len(), 2);
}

#[test]
#[ignore = "interop: needs Chromium and Node.js"]
fn confirmations_about_brokers_and_backups_fail_once_their_previews_are_outdated() {
    let store = tempfile::tempdir().expect("a directory");
    let url = format!("--set=object_store.url=file://{}", store.path().display());
    let args = ["--shards=1", "--set=auto_rebalance=false", &url];
    let (mut brokers, _directory) = start(4, &args, Duration::from_secs(60));
    let cli = Cli(brokers.kafka(1).to_string());
    let mut tabs = Tabs::start(brokers.http(1).expect("an HTTP port"));
    cli.run("cluster drain 4 --wait=60");
    tabs.preview("brokers", &["Decommission"], &[], "Broker 4 is then removed");
    tabs.preview("brokers", &["Rebalance"], &[], "reassigns 0 partitions");

    cli.run("topic create spread --partitions 24 --replication-factor 1");
    cli.run("topic create single --partitions 1 --replication-factor 1");
    cli.run("cluster undrain 4");
    cli.run("topic reassign single --to 4 --wait=60");
    cli.produce("single", 0..4);
    tabs.confirm("Rebalance", "has grown");
    assert_eq!(cli.run("cluster reassignments"), "no reassignment is in progress\n");

    // Without its only replica, no backup can end.
    brokers.kill(4);
    cli.until("cluster health", "broker 4");
    tabs.confirm("Decommission", "further replicas");
    cli.run("backup create first");
    tabs.preview("backups", &["Cancel"], &[], "backup first ends without a result");
    cli.run("backup cancel");
    cli.run("backup create second");
    tabs.confirm("Cancel", "that job has ended");
    assert_eq!(cli.run("backup cancel"), "cancelled the backup second\n");
}
