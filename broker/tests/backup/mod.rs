//! Backups, restores and tiered storage on live brokers. Most tests use a directory as the store.

mod azurite;
mod cleanup;
mod combinations;
mod copies;
mod corruption;
mod faults;
mod minio;
mod partial;
mod positions;
mod restoring;
mod restricted_keys;
mod s3_options;
mod tiering;
mod whole_topics;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use synod_broker::local_cluster::brokers::Brokers;
use tempfile::TempDir;

use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::cluster::start_three;
use crate::support::requests::until_ok;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Options of `topic create` with which records leave the disk within seconds.
const TIERED: &str = "-c remote.storage.enable=true -c local.retention.ms=1";

const SETTINGS: [&str; 7] = [
    "--set=groups.offsets_partitions=2",
    "--set=transactions.state_partitions=1",
    "--set=groups.initial_rebalance_delay=0ms",
    "--set=storage.retention_check_interval=1s",
    "--set=object_store.cleanup_interval=1s",
    "--set=object_store.cleanup_grace_period=0s",
    "--kv-listen=127.0.0.1:0",
];

/// A cleanup then runs only on request, and after a backup is deleted.
const NO_CLEANUP: &str = "--set=object_store.cleanup_interval=1d";

/// An object store, and the arguments of the brokers that use it.
struct Store {
    directory: TempDir,
    args: Vec<String>,
}

impl Store {
    fn new() -> Store {
        let directory = tempfile::tempdir().expect("a directory");
        let args =
            vec![format!("--set=object_store.url=file://{}/store", directory.path().display())];
        Store { directory, args }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("store")
    }

    fn args<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        SETTINGS
            .into_iter()
            .chain(self.args.iter().map(String::as_str))
            .chain(more.to_vec())
            .collect()
    }

    fn start(&self, more: &[&str]) -> (Broker, Cli) {
        let broker = Broker::start_with(&self.args(more));
        let cli = Cli(broker.kafka().into());
        (broker, cli)
    }

    fn start_three(&self, more: &[&str]) -> (Brokers, Cli, TempDir) {
        let (brokers, directory) = start_three(&self.args(more), TIMEOUT);
        let cli = Cli(brokers.bootstrap().join(","));
        (brokers, cli, directory)
    }

    /// The objects whose names contain a text, the oldest first within a partition.
    fn objects(&self, text: &str) -> Vec<PathBuf> {
        let mut all = files(&self.path());
        all.retain(|it| it.to_string_lossy().contains(text));
        all.sort();
        all
    }
}

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|it| files(&it.path())).collect(),
        Err(_) => Vec::from_iter(path.is_file().then(|| path.into())),
    }
}

#[track_caller]
fn until(condition: impl Fn() -> bool) {
    until_ok(|| i16::from(!condition()));
}

impl Cli {
    fn topic_id(&self, topic: &str) -> String {
        json(&self.run(&format!("topic describe {topic} --json")))[0]["id"]
            .as_str()
            .expect("an id")
            .into()
    }

    fn cluster_id(&self) -> String {
        json(&self.run("backup status --json"))["cluster_id"].as_str().expect("an id").into()
    }

    /// Waits until only the object store has the records of a topic.
    #[track_caller]
    fn wait_until_remote(&self, topic: &str) {
        until(|| {
            let topics = json(&self.run("topic list --json"));
            topics.as_array().into_iter().flatten().any(|it| it["name"] == topic && it["size"] == 0)
        });
    }

    /// Fills the topics `ordinary` and `tiered`, and creates and verifies the backup `first`.
    fn back_up_two_topics(&self) {
        self.run(&format!("topic create tiered {TIERED}"));
        self.produce("tiered", 0..100);
        self.produce("ordinary", 0..100);
        self.wait_until_remote("tiered");
        self.run("backup create first --wait");
        self.run("backup verify first");
    }

    /// Compares the topics of [`Cli::back_up_two_topics`].
    #[track_caller]
    fn assert_has_topics_of(&self, original: &Cli) {
        for topic in ["ordinary", "tiered"] {
            let records = self.records(topic);
            assert_eq!(records.len(), 100, "{topic}");
            assert_eq!(records, original.records(topic));
        }
    }

    /// Ignores the other findings of `doctor`, which depend on the test machine.
    #[track_caller]
    fn assert_store_is_healthy(&self) {
        let (_, report, _) = self.attempt("doctor", "");
        let findings = Vec::from_iter(report.lines().filter(|it| it.contains("object-store")));
        let is_ok = |line: &&str| line.split_whitespace().any(|it| it == "ok");
        assert!(!findings.is_empty() && findings.iter().all(is_ok), "{report}");
    }

    /// Runs the jobs of the queue `jobs`, and returns their values and delivery counts.
    fn finish_jobs(&self) -> String {
        let job = r#"awk {print$0""ENVIRON["SYNOD_JOB_DELIVERY_COUNT"]}"#;
        self.run(&format!("queue work jobs --until-empty -- {job}")).replace('\n', " ")
    }
}
