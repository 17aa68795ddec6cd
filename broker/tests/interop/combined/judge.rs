//! Builds each topic's history from the clients' observations, and runs the checker on it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use synod_client::Cluster;
use synod_client::cluster::Isolation;
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerRecord, Start};
use synod_client::history::{AnomalyKind, Guarantee, History, Outcome, Report};

use super::driver::{Observed, Row};
use super::{CLIENTS, COMPACTED, INPUT, OUTPUT, PARTITIONS, ends};
use crate::chaos::cluster::WAIT_TIMEOUT;

/// The records of one producer in the order sent: partition, value and outcome.
type Sends = Vec<(i32, String, Outcome)>;

/// Fails the test on any anomaly. Returns the number of acknowledged records.
pub(super) async fn topics(cluster: &Cluster, clients: &[Observed]) -> u64 {
    let mut stored = Vec::new();
    for topic in [INPUT, COMPACTED, OUTPUT] {
        stored.extend(read(cluster, topic).await.iter().map(row));
    }
    let reports = reports(clients, &stored);
    for (topic, report) in &reports {
        println!("{topic}: {report}");
        assert!(report.is_clean() && report.written > 0, "{topic}: {report}");
    }
    reports.iter().step_by(2).map(|(_, report)| report.written).sum()
}

/// Reads the committed records up to the high watermark, which a hanging transaction prevents.
pub(super) async fn read(cluster: &Cluster, topic: &str) -> Vec<ConsumerRecord> {
    let config = ConsumerConfig::default().isolation(Isolation::ReadCommitted);
    let mut consumer = Consumer::new(cluster.clone(), config).expect("a consumer");
    consumer.assign_topic(topic, Start::Beginning).await.expect("the topic");
    let (ends, started, mut records) = (ends(cluster, topic).await, Instant::now(), Vec::new());
    while ends.iter().any(|(at, end)| consumer.position(at).expect("a position") < *end) {
        assert!(started.elapsed() < WAIT_TIMEOUT, "{topic} cannot be read up to {ends:?}");
        records.extend(consumer.poll(Duration::from_millis(50)).await.expect("records"));
    }
    records
}

pub(super) fn row(record: &ConsumerRecord) -> Row {
    let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
    (record.topic.to_string(), record.partition, record.offset, value)
}

/// Two reports for each topic. The first has only the final read, so that a record which was read
/// once and lost later counts as lost. The second adds the clients' reads during the faults.
fn reports(clients: &[Observed], stored: &[Row]) -> Vec<(&'static str, Report)> {
    let all: Vec<&[Row]> = clients.iter().map(|it| &it.read[..]).chain([stored]).collect();
    let mut reports = Vec::new();
    for topic in [INPUT, COMPACTED, OUTPUT] {
        let sends = |(observed, name)| match topic {
            OUTPUT => copies(name, observed, stored),
            _ => writes(topic, observed, stored),
        };
        let senders: Vec<Sends> =
            clients.iter().zip(CLIENTS.map(|it| it.name())).map(sends).collect();
        reports.extend([&[stored][..], &all].map(|reads| (topic, check(topic, &senders, reads))));
    }
    reports
}

fn of<'a>(topic: &'a str, rows: &'a [Row]) -> impl DoubleEndedIterator<Item = &'a Row> {
    rows.iter().filter(move |row| row.0 == topic)
}

/// A client's idempotent writes. Compaction may drop a record whose key has a later one.
fn writes(topic: &str, observed: &Observed, stored: &[Row]) -> Sends {
    let stored: BTreeSet<&str> = of(topic, stored).map(|row| &*row.3).collect();
    let mut later_keys = BTreeSet::new();
    let sends = of(topic, &observed.acked).rev().map(|(_, partition, offset, value)| {
        let key = value.split_once('=').expect("a value begins with its key").0;
        let is_overwritten = !later_keys.insert(key);
        let outcome = match topic == COMPACTED && is_overwritten && !stored.contains(&**value) {
            true => Outcome::Unknown,
            false => Outcome::Written { offset: Some(*offset).filter(|offset| *offset >= 0) },
        };
        (*partition, value.clone(), outcome)
    });
    let mut sends: Sends = sends.collect();
    sends.reverse();
    sends
}

/// A client's pipeline: one copy of each input record up to its last commit, and nothing else.
fn copies(name: &str, observed: &Observed, stored: &[Row]) -> Sends {
    let copies = of(INPUT, stored).map(|(_, partition, offset, _)| {
        let outcome = match *offset < observed.copied[*partition as usize] {
            true => Outcome::Written { offset: None },
            false => Outcome::Refused,
        };
        (*partition, format!("{name} {offset}"), outcome)
    });
    let aborted = (0..PARTITIONS).map(|it| (it, format!("{name} aborted"), Outcome::Refused));
    copies.chain(aborted).collect()
}

fn check(topic: &str, senders: &[Sends], reads: &[&[Row]]) -> Report {
    let mut history = History::new((0..PARTITIONS).map(|index| format!("{topic}-{index}")));
    let mut values = BTreeMap::new();
    for sends in senders {
        let mut sender = history.sender(Guarantee::Exact);
        for (partition, text, outcome) in sends {
            let value = sender.invoke(partition.cast_unsigned());
            sender.settle(value, *outcome);
            values.insert((partition, text), value);
        }
        history.add_sender(sender);
    }
    for rows in reads {
        let (mut reader, mut next) = (history.reader(), [0; PARTITIONS as usize]);
        for (_, partition, offset, text) in of(topic, rows) {
            let next = &mut next[*partition as usize];
            // One reader may have been given records that were compacted before another came.
            let start = if topic == COMPACTED { *offset.max(next) } else { *next };
            reader.starts_at(partition.cast_unsigned(), start);
            reader.read(
                partition.cast_unsigned(),
                *offset,
                values.get(&(partition, text)).copied(),
            );
            *next = offset + 1;
        }
        history.add_reader(reader);
    }
    history.check()
}

#[test]
fn lost_duplicated_and_aborted_records_are_anomalies() {
    let row = |topic: &str, offset, value: &str| (topic.to_owned(), 0, offset, value.to_owned());
    let acked =
        [(INPUT, 0, "a=0"), (INPUT, 1, "a=1"), (COMPACTED, 0, "a=0"), (COMPACTED, 1, "a=1")];
    let acked = acked.map(|(topic, offset, value)| row(topic, offset, value)).to_vec();
    let stored = [&acked[..], &[row(OUTPUT, 0, "java 0"), row(OUTPUT, 2, "java 1")]].concat();
    let read = stored.clone();
    let clients = [Observed { acked, read, copied: vec![2, 0], ..Observed::default() }];
    let anomalies = |stored: &[Row]| -> BTreeSet<AnomalyKind> {
        let reports = reports(&clients, stored);
        reports.iter().flat_map(|(_, it)| it.anomalies()).map(|it| it.kind).collect()
    };
    let without = |index: usize| anomalies(&[&stored[..index], &stored[index + 1..]].concat());
    let with = |value| anomalies(&[&stored[..], &[row(OUTPUT, 4, value)]].concat());
    assert_eq!(anomalies(&stored), [].into());
    assert_eq!(without(2), [].into(), "an overwritten record may be compacted");
    assert!(without(0).contains(&AnomalyKind::Lost));
    assert_eq!(without(3), [AnomalyKind::Unseen].into());
    assert!(without(4).contains(&AnomalyKind::Lost));
    assert_eq!(with("java 1"), [AnomalyKind::Duplicate].into());
    assert_eq!(with("java aborted"), [AnomalyKind::RefusedRead].into());
}
