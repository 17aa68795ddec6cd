//! Mirrors between Synod clusters. `interop::mirror` has Apache Kafka as the source.

mod clusters;
mod copying;
mod faults;
mod positions;
mod security;

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::cli::{command_at, json};
use crate::support::process::{RUN_TIMEOUT, run};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

const SMALL: [&str; 3] = [
    "--set=groups.offsets_partitions=1",
    "--set=transactions.state_partitions=1",
    "--set=groups.initial_rebalance_delay=0ms",
];

/// The command line for the cluster at these addresses. Words are separated by spaces.
#[derive(Clone)]
pub(crate) struct Cli(pub(crate) String);

impl Cli {
    /// Whether a command succeeds, its output, and its errors.
    pub(crate) fn attempt(&self, line: &str, input: &str) -> (bool, String, String) {
        let command = command_at(&self.0, &line.split_whitespace().collect::<Vec<_>>());
        let output = run(command, input.as_bytes(), RUN_TIMEOUT);
        let [out, errors] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).expect("text"));
        (output.status.success(), out, errors)
    }

    #[track_caller]
    pub(crate) fn feed(&self, line: &str, input: &str) -> String {
        let (is_done, out, errors) = self.attempt(line, input);
        assert!(is_done, "{line}: {out}{errors}");
        out
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        self.feed(line, "")
    }

    #[track_caller]
    pub(crate) fn fails(&self, line: &str, reason: &str) -> String {
        let (is_done, out, errors) = self.attempt(line, "");
        let all = out + &errors;
        assert!(!is_done && all.contains(reason), "{line}: {all}");
        all
    }

    /// Repeats a command until it prints `text`.
    #[track_caller]
    pub(crate) fn until(&self, line: &str, text: &str) -> String {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let (_, out, errors) = self.attempt(line, "");
            let all = out + &errors;
            if all.contains(text) {
                return all;
            }
            assert!(Instant::now() < deadline, "{line} does not print {text}: {all}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Produces the numbers of a range, with a key if `options` has `-K :`.
    #[track_caller]
    pub(crate) fn produce(&self, options: &str, numbers: std::ops::Range<u32>) {
        let lines: String = numbers.map(|it| format!("{}:{it}\n", it % 7)).collect();
        self.feed(&format!("produce {options}"), &lines);
    }

    /// All committed records with their partitions and offsets.
    #[track_caller]
    pub(crate) fn records(&self, topic: &str) -> Vec<String> {
        let text = self.run(&format!("consume {topic} -o beginning -e -f %p@%o,%T,%k,%s\\n"));
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }

    /// A group's committed offsets, by topic and partition.
    #[track_caller]
    pub(crate) fn offsets(&self, group: &str) -> Vec<i64> {
        let described = json(&self.run(&format!("group describe {group} --json")));
        let partitions = described[0]["partitions"].as_array().into_iter().flatten();
        partitions.filter_map(|it| it["committed_offset"].as_i64()).collect()
    }

    /// Waits until the mirror `old` has what its source has now.
    #[track_caller]
    pub(crate) fn catch_up(&self) -> Value {
        json(&self.run("mirror status old --wait=60 --json"))[0].take()
    }
}

/// A cluster of one broker.
fn start(args: &[&str]) -> (Broker, Cli) {
    let broker = Broker::start_with(&[&SMALL, args].concat());
    let cli = Cli(broker.kafka().into());
    (broker, cli)
}
