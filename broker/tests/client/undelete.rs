//! Restoring and purging deleted topics on one broker.

use serde_json::Value;

use super::block_on;
use super::schedules::{rejected, schedule, start, synod, until, until_pending, values};
use super::transactions::{committed, producer, record};
use crate::support::broker::Broker;
use crate::support::cli::{feed, json, run};
use crate::support::metrics::scrape;

fn deleted(broker: &Broker) -> Vec<Value> {
    serde_json::from_str(&synod(broker, "topic list --deleted --json")).expect("a list")
}

fn directory_count(broker: &Broker) -> usize {
    broker.data_dir().join("partitions").read_dir().expect("a directory").count()
}

#[test]
fn topics_of_one_name_each_come_back_with_their_own_records_settings_and_offsets() {
    let mut broker = Broker::start_with(&["--set=groups.initial_rebalance_delay=0ms"]);
    let consume = |broker: &Broker| synod(broker, "consume t -g g -e -f %o%s,");
    synod(&broker, "topic create t -c retention.ms=123456789");
    feed(&broker, &["produce", "t"], b"a\nb\n");
    assert_eq!(consume(&broker), "0a,1b,");
    feed(&broker, &["produce", "t"], b"c\n");
    synod(&broker, "topic delete t");
    rejected(&broker, "topic describe t", "UNKNOWN_TOPIC_OR_PARTITION");
    until("its metrics are gone", || !scrape(&broker).contains(r#"topic="t""#));
    let first = deleted(&broker).remove(0);
    assert!(first["size"].as_u64() > Some(0), "{first}");

    feed(&broker, &["produce", "t"], b"w\nx\ny\n");
    assert_eq!(consume(&broker), "0w,1x,2y,");
    assert!(!synod(&broker, "topic describe t").contains("123456789"));
    feed(&broker, &["produce", "t"], b"z\n");
    broker.kill();
    broker.restart();
    rejected(&broker, "topic undelete t", "pass --replace");
    assert_eq!(synod(&broker, "topic undelete t --replace"), "restored topic t\n");
    assert!(synod(&broker, "topic describe t").contains("123456789"));
    assert!(!synod(&broker, "group describe g").contains("t/"));
    assert_eq!(consume(&broker), "2c,");
    feed(&broker, &["produce", "t"], b"d\n");
    assert!(scrape(&broker).contains(r#"synod_topic_received_records_total{topic="t"} 1"#));

    let second = deleted(&broker).remove(0);
    synod(&broker, "topic delete t");
    rejected(&broker, "topic undelete t", "with --id");
    rejected(&broker, "topic undelete t --id other", "no such deleted topic");
    synod(&broker, &format!("topic undelete t --id {}", second["id"].as_str().expect("an id")));
    assert_eq!(consume(&broker), "3z,");

    let count = directory_count(&broker);
    synod(&broker, "topic delete t --purge");
    assert_eq!(Vec::from_iter(deleted(&broker).iter().map(|it| &it["id"])), [&first["id"]]);
    rejected(&broker, "topic delete t --purge --if-exists", "synod topic purge");
    synod(&broker, "topic purge t");
    until("the files are gone", || directory_count(&broker) == count - 2);
    rejected(&broker, "topic undelete t", "no such deleted topic");
}

#[test]
fn a_deleted_topic_is_purged_after_its_retention() {
    let broker = Broker::start_with(&["--set=deleted_topic_retention=100ms"]);
    synod(&broker, "topic create t");
    synod(&broker, "topic delete t");
    until("only the metadata log is left", || directory_count(&broker) == 1);
    assert!(deleted(&broker).is_empty());
    assert!(broker.stderr().contains("deleted_topic_retention has passed"));
}

#[test]
fn safeguards_against_deletion_also_prevent_a_replacement_and_a_purge() {
    let mut broker = Broker::start();
    for line in ["topic create t", "topic delete t", "topic create t -c deletion.protection=true"] {
        synod(&broker, line);
    }
    rejected(&broker, "topic undelete t --replace", "deletion.protection");
    broker.terminate();
    let locked = Broker::start_in_with(broker.data_dir(), &["--set=delete.topic.enable=false"]);
    rejected(&locked, "topic undelete t --replace", "delete.topic.enable");
    rejected(&locked, "topic purge t", "delete.topic.enable");
}

#[test]
fn queues_and_schedules_continue_where_they_were() {
    let mut broker = start(&[], "");
    let work = |broker: &Broker| {
        let output = run(broker, &["queue", "work", "due", "-g", "q", "-e", "--", "cat"]);
        String::from_utf8(output.stdout).expect("text")
    };
    synod(&broker, "queue create q --topic due");
    schedule(&broker, "", "first");
    values(&broker, "due", 1);
    assert_eq!(work(&broker), "first");
    synod(&broker, "topic delete due");
    schedule(&broker, "", "second");
    schedule(&broker, "--delay 1h", "third");
    synod(&broker, "topic delete later");
    broker.kill();
    broker.restart();
    synod(&broker, "topic undelete due");
    assert_eq!(work(&broker), "", "a deleted topic delivers nothing");
    synod(&broker, "topic undelete later");
    assert_eq!(values(&broker, "due", 2), "first,second,");
    until_pending(&broker, 1);
    assert_eq!(work(&broker), "second");
}

#[test]
fn transactions_that_end_while_their_topic_is_deleted_keep_their_outcomes() {
    let broker = Broker::start();
    synod(&broker, "topic create t");
    block_on(async {
        let (mut one, mut other) = (producer(&broker, "one").await, producer(&broker, "two").await);
        let (aborted, kept) =
            (one.begin().await.expect("begun"), other.begin().await.expect("begun"));
        for (transaction, value) in [(&aborted, "aborted"), (&kept, "kept")] {
            transaction.send(record("t", 0, value)).await.expect("sent");
            transaction.flush().await;
        }
        synod(&broker, "topic delete t");
        aborted.abort().await.expect("aborted");
        synod(&broker, "topic create t");
        kept.commit().await.expect("committed");
        let mut successor = producer(&broker, "two").await;
        let new = successor.begin().await.expect("begun");
        new.send(record("t", 0, "new")).await.expect("sent");
        new.commit().await.expect("committed");
        assert_eq!(committed(&broker, "t", 0, "new").await, ["new"]);
        until("all have ended", || !synod(&broker, "transaction list").contains("Prepare"));
        synod(&broker, "topic undelete t --replace");
        assert_eq!(committed(&broker, "t", 0, "kept").await, ["kept"]);
    });
    let described = json(&synod(&broker, "topic describe t --json"));
    assert_eq!(described[0]["partitions"][0]["end_offset"], 4, "two records and two markers");
}
