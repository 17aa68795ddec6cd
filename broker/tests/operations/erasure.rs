//! Deleted records are erased from every file of every broker, even if nothing more is produced.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

use crate::support::cli::command_at;
use crate::support::cluster::start_three;
use crate::support::process;

const TIME_LIMIT: Duration = Duration::from_secs(90);

/// The files below `path` that contain `text`. The brokers delete files meanwhile.
fn files_with(path: &Path, text: &str) -> Vec<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().flat_map(|it| files_with(&it.path(), text)).collect();
    }
    let has_it = fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text));
    has_it.then(|| path.to_owned()).into_iter().collect()
}

fn wait_for_files(root: &Path, text: &str, is_done: impl Fn(&[PathBuf]) -> bool) {
    let deadline = Instant::now() + TIME_LIMIT;
    // A single scan can miss a file that is being renamed.
    while !(0..2).all(|_| is_done(&files_with(root, text))) {
        assert!(Instant::now() < deadline, "{text} is in {:?}", files_with(root, text));
        thread::sleep(Duration::from_millis(250));
    }
}

fn segment_count(files: &[PathBuf]) -> usize {
    files.iter().filter(|file| file.extension().is_some_and(|it| it == "log")).count()
}

#[test]
#[ignore = "slow"]
fn expired_trimmed_and_compacted_records_of_quiet_topics_leave_all_files() {
    let (brokers, root) = start_three(&["--set=storage.retention_check_interval=1s"], TIME_LIMIT);
    let synod = |line: &str, input: &str| {
        let args: Vec<_> = line.split(' ').collect();
        let command = command_at(&brokers.bootstrap().join(","), &args);
        let output = process::run(command, input.as_bytes(), TIME_LIMIT);
        assert!(output.status.success(), "{line}: {output:?}");
    };
    // The records of a single replica always pass through the WAL.
    for (topic, replicas) in [("expired", 3), ("trimmed", 3), ("compacted", 3), ("single", 1)] {
        synod(&format!("topic create {topic} --partitions 1 --replication-factor {replicas}"), "");
        synod(&format!("produce {topic} --key-delimiter :"), "key:erase-this-value\n");
    }
    synod("produce compacted --key-delimiter :", "key:keep-this-value\n");
    wait_for_files(root.path(), "erase-this-value", |files| segment_count(files) == 10);

    synod("topic alter expired --set retention.ms=1s --yes", "");
    synod("topic alter single --set retention.ms=1s --yes", "");
    synod("topic trim trimmed --offset end", "");
    synod("topic alter compacted --set cleanup.policy=compact --yes", "");
    synod("topic alter compacted --set max.compaction.lag.ms=1s", "");
    wait_for_files(root.path(), "erase-this-value", <[_]>::is_empty);
    wait_for_files(root.path(), "keep-this-value", |files| segment_count(files) == 3);
}
