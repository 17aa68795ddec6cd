//! A disk that was rolled back or lost must not begin a second history unnoticed.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::Value;
use synod_log::journal::{JournalRecord, JournalStore};
use synod_log::key::PartitionKey;
use synod_log::{DataDir, OsStorage};
use synod_replica::metadata_quorum::METADATA_KEY;

use super::{Kept, Place, WAIT_TIMEOUT, copy_tree, refused, says, synod, unhealthy};
use crate::support::broker::Broker;
use crate::support::metrics::{sample, scrape};

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !is_so() {
        assert!(Instant::now() < deadline, "not reached: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

fn assert_healthy(broker: &Broker) {
    synod(broker, &["cluster", "health", "--wait=60"], "");
}

/// Starts two brokers that wait for each other.
fn start_pair(start: impl Fn(u32) -> Broker + Sync, nodes: [u32; 2]) -> [Broker; 2] {
    let start = &start;
    thread::scope(|scope| {
        let starting = nodes.map(|node| scope.spawn(move || start(node)));
        starting.map(|broker| broker.join().expect("started"))
    })
}

/// Starts a cluster with the record `old`, and stops broker 3.
fn without_third(place: &Place) -> Vec<Broker> {
    let mut brokers = place.start_all();
    synod(&brokers[0], &["topic", "create", "kept", "-r", "3"], "");
    synod(&brokers[0], &["produce", "kept"], "old\n");
    assert_healthy(&brokers[0]);
    brokers[2].terminate();
    brokers
}

/// Waits until broker 2 has journaled that all metadata so far is decided. The metadata log and the
/// partitions do that independently.
fn wait_for_witness_of_metadata(place: &Place, witness: &Broker) {
    let listing = synod(witness, &["cluster", "paxos", "__cluster_metadata", "--json"], "");
    let replicas: Vec<Value> = serde_json::from_str(&listing).expect("JSON");
    let ends = replicas.iter().filter_map(|replica| replica["decided_end"].as_u64());
    let end = ends.max().expect("a replica responds");
    wait_until("the metadata's decided end is journaled", || {
        let journal = JournalStore::read(&OsStorage, &place.dir("2").join("journal"));
        journal.is_ok_and(|journal| journal[&METADATA_KEY].decided_end >= end)
    });
}

/// Writes the record `lost`, and kills broker 2 once it has journaled that it is decided.
fn kill_witness(place: &Place, brokers: &mut [Broker]) -> PartitionKey {
    synod(&brokers[0], &["produce", "kept"], "lost\n");
    let decided = || {
        let journal = JournalStore::read(&OsStorage, &place.dir("2").join("journal")).ok()?;
        let mut replicas = journal.into_iter().filter(|(key, _)| *key != METADATA_KEY);
        replicas.find(|(_, it)| it.decided_end == 2).map(|(key, _)| key)
    };
    wait_until("the decided end is journaled", || decided().is_some());
    brokers[1].kill();
    decided().expect("it stays")
}

/// Starts brokers 1 and 3, which acknowledge the record `new`.
fn continue_without_witness(place: &Place) -> [Broker; 2] {
    let survivors = start_pair(|node| place.start(node), [1, 3]);
    synod(&survivors[0], &["produce", "kept"], "new\n");
    survivors
}

/// Rolls one replica of a stopped broker back to before its creation. A rollback of the whole
/// directory would also lose any metadata that happened to be written meanwhile.
fn forget_replica(directory: &Path, key: PartitionKey) {
    let identity = DataDir::inspect(&OsStorage, directory).expect("a data directory");
    let journal = JournalStore::open(Arc::new(OsStorage), &directory.join("journal"), identity);
    journal.expect("opened").0.write(&[JournalRecord::Forget { key }]).expect("written");
    fs::remove_dir_all(directory.join("partitions").join(key.to_string())).expect("removed");
}

#[test]
fn diverged_replica_stops_and_keeps_its_records_even_if_it_is_reassigned() {
    let place = Place::new();
    let mut brokers = without_third(&place);
    let key = kill_witness(&place, &mut brokers);
    brokers[0].terminate();
    forget_replica(&place.dir("1"), key);
    let [first, _third] = continue_without_witness(&place);
    let witness = place.start(2);
    says(&witness, &["ERROR", "has diverged", "kept-0"]);
    unhealthy(&first, "diverged");
    let series = r#"synod_impaired_replicas{cause="diverged"}"#;
    wait_until("the alert's metric", || sample(&scrape(&witness), series) == Some(1.0));
    assert_eq!(synod(&first, &["consume", "kept", "-e"], ""), "old\nnew\n");

    synod(&first, &["topic", "reassign", "kept", "--to", "1,3", "--wait"], "");
    says(&witness, &["a diverged replica was reassigned"]);
    let directories = fs::read_dir(place.dir("2").join("partitions")).expect("listed");
    let mut directories = directories.map(|entry| entry.expect("an entry").path());
    let aside = directories.find(|it| it.extension().is_some_and(|it| it == "corrupt"));
    let segment = fs::read(aside.expect("set aside").join(format!("{:020}.log", 0)));
    assert!(segment.expect("a segment").windows(4).any(|bytes| bytes == b"lost"));
    synod(&first, &["topic", "reassign", "kept", "--to", "1,2,3", "--wait"], "");
    assert_healthy(&first);
}

#[test]
#[ignore = "slow"]
fn broker_with_diverged_metadata_does_not_serve_and_unsafe_recovery_restores_its_history() {
    let place = Place::new();
    let mut brokers = without_third(&place);
    brokers[0].signal(Signal::STOP);
    copy_tree(&place.dir("1"), &place.dir("snapshot"));
    brokers[0].signal(Signal::CONT);
    synod(&brokers[1], &["topic", "create", "later", "-r", "2"], "");
    wait_for_witness_of_metadata(&place, &brokers[1]);
    kill_witness(&place, &mut brokers);
    brokers[0].kill();
    fs::remove_dir_all(place.dir("1")).expect("removed");
    fs::rename(place.dir("snapshot"), place.dir("1")).expect("rolled back");
    let survivors = continue_without_witness(&place);
    let args = ["--node-id=2", "--cluster", &place.list()];
    place.logs("2", &args, &["this replica has diverged", "its metadata log has diverged"]);
    assert_eq!(synod(&survivors[0], &["consume", "kept", "-e"], ""), "old\nnew\n");

    drop(survivors);
    let mut recover = Command::new(env!("CARGO_BIN_EXE_synod"));
    recover.args(["cluster", "unsafe-recover", "1,3", "--yes", "--data-dir"]).arg(place.dir("2"));
    let output = recover.output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    ["1", "3"].iter().for_each(|it| fs::remove_dir_all(place.dir(it)).expect("removed"));
    let witness = place.start(2);
    let _others = start_pair(|node| place.start(node), [1, 3]);
    assert_healthy(&witness);
    assert_eq!(synod(&witness, &["consume", "kept", "-e"], ""), "old\nlost\n");
}

/// A single broker that two others have joined, and the records that it has written.
fn grow(place: &Place) -> (Broker, [Broker; 2], Kept) {
    let first = Broker::start_in_with(&place.dir("1"), &["--peer-listen", &place.addresses[0]]);
    let joined = [2, 3].map(|node| join(place, node));
    assert_healthy(&first);
    let records = Kept::write(&first);
    wait_until("all three vote", || {
        let membership = fs::read(place.dir("3").join("enrolment")).expect("read");
        String::from_utf8_lossy(&membership).contains(r#""voters":[1,2,3],"old_voters":[]"#)
    });
    assert_healthy(&first);
    (first, joined, records)
}

fn join(place: &Place, node: u32) -> Broker {
    let own = &place.addresses[node as usize - 1];
    let args = ["--join", &place.addresses[0], "--peer-listen", own];
    Broker::start_in_with(&place.dir(&node.to_string()), &args)
}

#[test]
fn first_broker_of_a_grown_cluster_waits_to_be_replaced_only_after_losing_its_disk() {
    let place = Place::new();
    let (mut first, joined, mut records) = grow(&place);
    first.restart();
    records.check(&first);
    first.kill();
    fs::remove_dir_all(place.dir("1")).expect("removed");
    let args = ["--peer-listen", &place.addresses[0]];
    place.logs("1", &args, &["the data was lost", "synod cluster replace 1"]);
    unhealthy(&joined[0], "broker 1");
    synod(&joined[0], &["cluster", "replace", "1"], "");
    first.restart();
    records.check(&first);
    first.restart();
    records.check(&first);
}

#[test]
fn second_cluster_of_a_first_broker_stops_when_the_other_brokers_return() {
    let place = Place::new();
    let (mut first, joined, mut records) = grow(&place);
    drop(joined);
    first.kill();
    fs::remove_dir_all(place.dir("1")).expect("removed");
    first.restart();
    let joined = start_pair(|node| join(&place, node), [2, 3]);
    let (status, _, log) = first.wait();
    assert!(status.code() == Some(1) && log.contains("it holds a second cluster"), "{log}");
    let restarted = Broker::try_start(&place.dir("1"), &["--peer-listen", &place.addresses[0]]);
    refused(restarted, &["it holds a second cluster", "synod cluster replace"]);
    records.check(&joined[0]);
}

#[test]
fn copy_from_before_the_cluster_grew_is_rejected() {
    let place = Place::new();
    Broker::start_in(&place.dir("1")).terminate();
    copy_tree(&place.dir("1"), &place.dir("copy"));
    let (mut first, joined, mut records) = grow(&place);
    first.kill();
    let start = || Broker::try_start(&place.dir("copy"), &["--peer-listen", &place.addresses[0]]);
    if let Ok(mut copy) = start() {
        assert_eq!(copy.wait().0.code(), Some(1));
    }
    refused(start(), &["older copy"]);
    records.check(&joined[0]);
}

#[test]
fn initial_brokers_form_no_second_cluster_while_an_added_broker_dials_them() {
    let place = Place::new();
    let brokers = place.start_all();
    let added = ["--node-id", "4", "--cluster", &place.list()];
    let _fourth = Broker::start_in_with(&place.dir("4"), &added);
    drop(brokers);
    let args = ["--node-id=1", "--cluster", &place.list()];
    place.logs("empty", &args, &["broker 4 at", "waiting to join"]);
}
