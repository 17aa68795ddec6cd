//! Corrupt or missing files that no other broker can repair: `log check` and `log repair`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::broker::Broker;
use crate::support::cli::{feed, json, printed, run};

const METADATA: &str = "partitions/00000000000000000000000000000001-0";
const SEGMENT: &str = "00000000000000000000.log";

/// The exit code of `synod log COMMAND DIR …`, and all that it prints.
fn log(command: &str, dir: &Path, args: &[&str]) -> (Option<i32>, String) {
    let mut binary = Command::new(env!("CARGO_BIN_EXE_synod"));
    let output = binary.args(["log", command]).arg(dir).args(args).output().expect("it runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.code(), text)
}

fn stop(broker: &mut Broker) {
    let (status, _, stderr) = broker.terminate();
    assert!(status.success(), "{stderr}");
}

/// A stopped broker whose topics `orders` and `other` each have three batches. They have chosen one
/// replica, or the controller would begin reassignments of its own when a broker joins.
fn stopped_broker() -> Broker {
    let mut broker = Broker::start();
    for topic in ["orders", "other"] {
        printed(&broker, &["topic", "create", topic, "--partitions=1", "--replication-factor=1"]);
        for value in ["first\n", "second\n", "third\n"] {
            feed(&broker, &["produce", topic], value.as_bytes());
        }
    }
    stop(&mut broker);
    broker
}

fn directory_of(dir: &Path, partition: &str) -> PathBuf {
    let all = json(&log("list", dir, &["--json"]).1);
    let found = all.as_array().into_iter().flatten().find(|it| it["partition"] == partition);
    found.and_then(|it| it["directory"].as_str()).expect("a directory").into()
}

/// Flips these bits of the first byte of `text` in a log's first segment.
fn corrupt(log: &Path, text: &str, mask: u8) {
    let mut bytes = fs::read(log.join(SEGMENT)).expect("a segment");
    let at = bytes.windows(text.len()).position(|it| it == text.as_bytes()).expect("the text");
    bytes[at] ^= mask;
    fs::write(log.join(SEGMENT), bytes).expect("written");
}

fn read(broker: &Broker, topic: &str, from: &str) -> String {
    printed(broker, &["consume", topic, "-o", from, "-e"])
}

#[test]
fn check_fails_for_each_missing_or_cut_file() {
    let broker = stopped_broker();
    let (dir, away) = (broker.data_dir(), broker.data_dir().with_extension("away"));
    let orders = directory_of(dir, "orders-0");
    let fails = |what: &Path, words: &str| {
        let (code, text) = log("check", dir, &[]);
        assert!(code == Some(1) && text.contains(words), "{what:?}: {text}");
    };
    for (path, words) in [
        (
            orders.clone(),
            "the directory is missing, although records were acknowledged up to offset 3",
        ),
        (orders.join(SEGMENT), "acknowledged up to 3"),
        (dir.join(METADATA), "the directory is missing"),
        (dir.join("partitions"), "has lost its partitions"),
        (dir.join("journal"), "has lost its journal"),
        (dir.join("meta"), "has lost its meta"),
    ] {
        fs::rename(&path, &away).expect("moved away");
        fails(&path, words);
        fs::rename(&away, &path).expect("moved back");
    }
    for (path, size, words) in [
        (dir.join("journal"), 1100, "the file is truncated"),
        (dir.join("journal"), 0, "not a journal"),
        (dir.join(METADATA).join(SEGMENT), 0, "acknowledged up to"),
    ] {
        let whole = fs::read(&path).expect("read");
        fs::write(&path, &whole[..size]).expect("cut");
        fails(&path, words);
        fs::write(&path, whole).expect("restored");
    }
    assert_eq!(log("check", dir, &[]).0, Some(0));
}

#[test]
fn a_flipped_bit_in_the_only_metadata_log_is_corrected_at_startup() {
    let mut broker = stopped_broker();
    corrupt(&broker.data_dir().join(METADATA), "orders", 0x10);
    broker.restart();
    assert_eq!(read(&broker, "orders", "beginning"), "first\nsecond\nthird\n");
}

#[test]
fn a_corrupt_or_missing_metadata_log_is_rebuilt_and_keeps_every_topic() {
    let mut broker = stopped_broker();
    let dir = broker.data_dir().to_owned();
    let rebuild = |recovered_count: usize| {
        let refusal = Broker::try_start(&dir, &[]).expect_err("it cannot start").stderr;
        assert!(refusal.contains("synod log repair"), "{refusal}");
        assert_eq!(log("repair", &dir, &[]).0, Some(1), "nobody agreed");
        let plan = json(&log("repair", &dir, &["--dry-run", "--json"]).1);
        assert_eq!(plan["lost"][0]["partition"], "__cluster_metadata-0");
        let names = plan["recovered_topics"].as_array().expect("a list");
        assert_eq!(names.len(), recovered_count, "{plan}");
        let rename = format!("{}=saved", names[0].as_str().expect("a name"));
        let (code, text) = log("repair", &dir, &["--yes", "--rename", &rename]);
        assert!(code == Some(0) && text.contains("ACLs"), "{text}");
        let (code, text) = log("check", &dir, &[]);
        assert_eq!(code, Some(0), "{text}");
    };
    corrupt(&dir.join(METADATA), "orders", 0xff);
    rebuild(1);
    broker.restart();
    for topic in ["saved", "other"] {
        feed(&broker, &["produce", topic], b"fourth\n");
        assert_eq!(read(&broker, topic, "beginning"), "first\nsecond\nthird\nfourth\n");
    }
    stop(&mut broker);
    fs::remove_dir_all(dir.join(METADATA)).expect("removed");
    rebuild(2);
    broker.restart();
    assert_eq!(read(&broker, "saved", "3"), "fourth\n");
}

#[test]
fn repair_of_the_metadata_pauses_retention_until_the_operator_resumes_it() {
    let paused = |broker: &Broker| {
        let preview = run(broker, &["backup", "resume-retention", "--dry-run", "--json"]).stdout;
        json(&String::from_utf8_lossy(&preview))["paused"].as_bool().expect("a flag")
    };
    let mut broker = stopped_broker();
    corrupt(&directory_of(broker.data_dir(), "other-0"), "second", 0xff);
    assert_eq!(log("repair", broker.data_dir(), &["--yes"]).0, Some(0));
    broker.restart();
    assert!(!paused(&broker), "the repair of a partition changes no setting");

    printed(&broker, &["topic", "alter", "orders", "--set", "retention.ms=987654321000"]);
    stop(&mut broker);
    corrupt(&broker.data_dir().join(METADATA), "987654321000", 0xff);
    let (code, text) = log("repair", broker.data_dir(), &["--yes"]);
    assert!(code == Some(0) && text.contains("resume-retention"), "{text}");
    broker.restart();
    assert!(paused(&broker));
    assert!(run(&broker, &["backup", "resume-retention", "--yes"]).status.success());
    assert!(!paused(&broker));
}

#[test]
fn the_only_replica_serves_while_its_reassignment_is_stuck_and_moves_after_a_repair() {
    let mut first = stopped_broker();
    corrupt(&directory_of(first.data_dir(), "orders-0"), "second", 0xff);
    first.restart();
    let _second = Broker::start_with(&["--join", first.peer(), "--set=auto_rebalance=false"]);
    let waited = run(&first, &["topic", "move", "orders", "--to", "2", "--wait=2"]);
    let stderr = String::from_utf8_lossy(&waited.stderr);
    let reason = "the only replica is corrupt at offset 1";
    assert!(!waited.status.success() && stderr.contains(reason), "{stderr}");
    assert!(printed(&first, &["cluster", "moves"]).contains(reason));
    feed(&first, &["produce", "orders"], b"fourth\n");
    assert_eq!(read(&first, "orders", "2"), "third\nfourth\n");
    printed(&first, &["topic", "move", "orders", "--cancel"]);
    feed(&first, &["produce", "orders"], b"fifth\n");
    printed(&first, &["topic", "move", "orders", "--to", "2"]);
    stop(&mut first);
    let (code, text) = log("repair", first.data_dir(), &["--yes"]);
    assert_eq!((code, &*text), (Some(0), "orders-0: offsets 1 to 1 are lost\n"));
    first.restart();
    assert!(run(&first, &["cluster", "moves", "--wait=60"]).status.success());
    assert_eq!(read(&first, "orders", "beginning"), "first\nthird\nfourth\nfifth\n");
}

#[test]
fn cancelling_a_stuck_reassignment_skips_the_partitions_that_have_finished() {
    let mut first = stopped_broker();
    corrupt(&directory_of(first.data_dir(), "orders-0"), "second", 0xff);
    first.restart();
    printed(&first, &["topic", "add-partitions", "orders", "--to", "2"]);
    let _second = Broker::start_with(&["--join", first.peer(), "--set=auto_rebalance=false"]);
    printed(&first, &["topic", "move", "orders", "-p", "1", "--to", "2", "--wait=60"]);
    printed(&first, &["topic", "move", "orders", "--to", "2"]);
    let cancelled = printed(&first, &["topic", "move", "orders", "--cancel", "--wait=60"]);
    assert_eq!(cancelled, "partition 0 of topic orders keeps its previous replicas\n");
    let again = run(&first, &["topic", "move", "orders", "--cancel"]);
    assert!(String::from_utf8_lossy(&again.stderr).contains("NO_REASSIGNMENT_IN_PROGRESS"));
}
