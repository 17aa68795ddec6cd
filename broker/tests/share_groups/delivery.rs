//! Which records a worker gets: locks, dead letters, ordering by key, transactions and retention.

use std::collections::BTreeSet;

use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

use super::{GROUP, INVALID_RECORD_STATE, TOPIC, available, produce, start, worker};
use crate::support::cli::printed;
use crate::support::requests::{start_coordinators, transact};
use crate::support::share::{
    ACCEPT, REJECT, RELEASE, configure, create_dead_letter_topic, dead_letters,
};
use crate::support::wire::topic_name;

const DEAD_LETTERS: [(&str, &str); 2] = [
    ("errors.deadletterqueue.topic.name", "dlq.jobs"),
    ("errors.deadletterqueue.copy.record.enable", "true"),
];

#[test]
fn records_of_a_worker_that_never_acknowledges_go_to_another() {
    let (broker, mut connection) = start(1, &[]);
    printed(&broker, &["cluster", "config", "set", "group.share.record.lock.duration.ms=1000"]);
    produce(&mut connection, 0, &["a", "b"]);
    let (mut stuck, mut other) = (worker(&broker), worker(&broker));
    assert_eq!(stuck.take(500), [(0, 1, 1)]);
    assert_eq!(other.take(500), [(0, 1, 2)]);
    assert_eq!(stuck.ack(&[(0, 1, ACCEPT)]), INVALID_RECORD_STATE);
}

#[test]
fn a_record_that_crashes_every_worker_is_dead_lettered_without_its_neighbours() {
    const POISON: i64 = 13;
    let (broker, mut connection) = start(1, &[]);
    create_dead_letter_topic(&mut connection, "dlq.jobs");
    configure(&mut connection, GROUP, &DEAD_LETTERS);
    let mut values = ["good"; 40];
    values[POISON as usize] = "poison";
    produce(&mut connection, 0, &values);
    let (mut accepted, mut crash_count) = (BTreeSet::new(), 0);
    let mut current = worker(&broker);
    while accepted.len() < 39 || crash_count < 5 {
        let ranges = current.take(500);
        if ranges.iter().any(|it| (it.0..=it.1).contains(&POISON)) {
            (current, crash_count) = (worker(&broker), crash_count + 1);
            continue;
        }
        for (first, last, _) in ranges {
            assert_eq!(current.ack(&[(first, last, ACCEPT)]), 0);
            assert!((first..=last).all(|offset| accepted.insert(offset)));
        }
    }
    assert_eq!(dead_letters(&mut connection, "dlq.jobs", 1), [(POISON, "poison".into())]);
    assert_eq!((crash_count, available(&mut current)), (5, Vec::new()));
}

#[test]
fn a_rejected_record_waits_for_a_missing_dead_letter_topic_across_a_crash() {
    let (mut broker, mut connection) = start(1, &[]);
    create_dead_letter_topic(&mut connection, "dlq.jobs");
    configure(&mut connection, GROUP, &DEAD_LETTERS);
    printed(&broker, &["topic", "delete", "dlq.jobs", "--yes"]);
    produce(&mut connection, 0, &["bad"]);
    let mut first = worker(&broker);
    assert_eq!(first.take(500), [(0, 0, 1)]);
    assert_eq!(first.ack(&[(0, 0, REJECT)]), 0);
    produce(&mut connection, 0, &["good"]);
    broker.kill();
    broker.restart();
    let mut second = worker(&broker);
    assert_eq!(second.take(500), [(1, 1, 1)]);
    create_dead_letter_topic(&mut second.connection, "dlq.jobs");
    assert_eq!(dead_letters(&mut second.connection, "dlq.jobs", 1), [(0, "bad".into())]);
}

#[test]
fn a_key_has_one_record_in_flight_and_keeps_its_order_across_a_release() {
    let (broker, mut connection) = start(1, &[("share.ordering", "key")]);
    produce(&mut connection, 0, &["a", "a", "b", "a", "b"]);
    let (mut first, mut second) = (worker(&broker), worker(&broker));
    assert_eq!(first.take(500), [(0, 0, 1), (2, 2, 1)]);
    assert_eq!(available(&mut second), []);
    assert_eq!(first.ack(&[(0, 0, RELEASE), (2, 2, ACCEPT)]), 0);
    assert_eq!(second.take(500), [(0, 0, 2), (4, 4, 1)]);
    assert_eq!(second.ack(&[(0, 0, REJECT)]), 0);
    assert_eq!(first.take(500), [(1, 1, 1)]);
}

#[test]
fn a_record_in_backoff_holds_up_only_its_own_key() {
    let configs = [("share.ordering", "key"), ("share.retry.backoff.ms", "600000")];
    let (broker, mut connection) = start(1, &configs);
    produce(&mut connection, 0, &["a", "a", "b", "b"]);
    let worker = &mut worker(&broker);
    assert_eq!(worker.take(500), [(0, 0, 1), (2, 2, 1)]);
    assert_eq!(worker.ack(&[(0, 0, RELEASE), (2, 2, ACCEPT)]), 0);
    assert_eq!(worker.take(500), [(3, 3, 1)]);
    assert_eq!(available(worker), []);
}

#[test]
fn read_committed_skips_aborted_records_and_markers() {
    let (broker, mut connection) = start(1, &[("share.isolation.level", "read_committed")]);
    start_coordinators(&mut connection);
    transact(&mut connection, "producer", TOPIC, false);
    transact(&mut connection, "producer", TOPIC, true);
    assert_eq!(worker(&broker).take(500), [(2, 2, 1)]);
}

#[test]
fn deleted_records_are_not_delivered_again() {
    let (broker, mut connection) = start(1, &[]);
    (0..3).for_each(|_| produce(&mut connection, 0, &["a", "b"]));
    let worker = &mut worker(&broker);
    assert_eq!(worker.take(2), [(0, 1, 1)]);
    assert_eq!(worker.ack(&[(0, 1, RELEASE)]), 0);
    let partitions = vec![DeleteRecordsPartition::default().with_offset(5)];
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(TOPIC)).with_partitions(partitions);
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    assert_eq!(connection.call(2, &delete).topics[0].partitions[0].error_code, 0);
    assert_eq!(worker.take(500), [(5, 5, 1)]);
}
