//! A client's process that runs the job `combined`.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread;
use std::time::Instant;

use serde::Deserialize;
use serde_json::json;
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use tempfile::TempDir;

use super::progress::Progress;
use super::queue::Delivery;
use super::{PARTITIONS, pace_ms};
use crate::chaos::cluster::{LOOK_PAUSE, WAIT_TIMEOUT};
use crate::interop::client::Client;

/// A record as it was read: topic, partition, offset and value.
pub(super) type Row = (String, i32, i64, String);

/// What a client saw. The README of the drivers describes the fields.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Observed {
    pub(super) acked: Vec<Row>,
    pub(super) read: Vec<Row>,
    pub(super) followed: Vec<Row>,
    pub(super) jobs: Vec<Delivery>,
    pub(super) copied: Vec<i64>,
    pub(super) commits: u64,
    pub(super) failures: Vec<String>,
}

/// The process is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Driver {
    client: Client,
    child: Child,
    output: TempDir,
}

impl Driver {
    /// The client works for as long as the file `running` exists.
    pub(super) fn start(client: Client, bootstrap: &str, running: &Path) -> Driver {
        let output = tempfile::tempdir().expect("a temporary directory");
        let file = |name| File::create(output.path().join(name)).expect("a file");
        let mut command = client.command();
        command.stdin(Stdio::piped()).stdout(file("stdout")).stderr(file("stderr"));
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let job = json!({
            "do": "combined", "id": client.name(), "partitions": PARTITIONS, "pace_ms": pace_ms(),
            "running": running,
        });
        let input = json!({ "bootstrap": bootstrap, "jobs": [job] }).to_string();
        let mut stdin = child.stdin.take().expect("a pipe to the client");
        stdin.write_all(input.as_bytes()).expect("the client reads");
        Driver { client, child, output }
    }

    /// Also its group and its transactional id.
    fn name(&self) -> &'static str {
        self.client.name()
    }

    /// Waits until the pipeline has committed input beyond these offsets.
    pub(super) async fn wait_for_commit(&mut self, admin: &Admin, ends: &[(TopicPartition, i64)]) {
        for (at, end) in ends {
            let mut progress = Progress::new(self.name());
            while let offsets = admin.group_offsets(self.name()).await.unwrap_or_default()
                && let offset = offsets.get(at).map_or(0, |it| it.offset)
                && offset <= *end
            {
                self.assert_is_running();
                progress.check(offset, (at, end));
                tokio::time::sleep(10 * LOOK_PAUSE).await;
            }
        }
    }

    pub(super) fn assert_is_running(&mut self) {
        assert!(self.is_running(), "{} has exited:\n{}", self.name(), self.last_errors());
    }

    fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("a child process").is_none()
    }

    pub(super) fn finish(mut self) -> Observed {
        let started = Instant::now();
        while self.is_running() {
            assert!(started.elapsed() < WAIT_TIMEOUT, "{} does not end", self.name());
            thread::sleep(LOOK_PAUSE);
        }
        let status = self.child.wait().expect("a child process");
        assert!(status.success(), "{}: {status}:\n{}", self.name(), self.last_errors());
        let [observed]: [Observed; 1] = serde_json::from_str(&self.read("stdout")).expect("JSON");
        for failure in &observed.failures {
            println!("a transaction of {} failed: {failure}", self.name());
        }
        observed
    }

    fn last_errors(&self) -> String {
        let errors = self.read("stderr");
        let lines: Vec<&str> = errors.lines().collect();
        lines[lines.len().saturating_sub(12)..].join("\n")
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.output.path().join(name)).unwrap_or_default()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        let _ = (self.child.kill(), self.child.wait());
        if thread::panicking() {
            println!("--- standard error of {}:\n{}", self.name(), self.read("stderr"));
        }
    }
}
