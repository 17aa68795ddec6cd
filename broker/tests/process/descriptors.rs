//! A broker with a low open file limit still accepts records, reports the limit and keeps running.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::Duration;

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::printed;
use crate::support::wire::{Connection, create_topic, produce_request, read_partition};

const OPEN_FILES: u32 = 1024;
/// More than files of partitions may be open.
const PARTITIONS: i32 = 900;

/// Produces a record to each partition; each takes it.
fn produce_to_all(connection: &mut Connection, topic: &str) {
    for partition in 0..PARTITIONS {
        let records = Batch::of(&[partition.to_string()]).encode();
        let response = connection.call(9, &produce_request(topic, partition, -1, records));
        let code = response.responses[0].partition_responses[0].error_code;
        assert_eq!(code, 0, "{topic}-{partition}");
    }
}

/// Every partition holds its record so many times.
fn check(connection: &mut Connection, topic: &str, times: usize) {
    for partition in 0..PARTITIONS {
        let read = read_partition(connection, topic, partition, 0);
        let expected = partition.to_string();
        assert_eq!(read.len(), times, "{topic}-{partition}");
        let is_so = read.iter().all(|it| it.value.as_deref() == Some(expected.as_bytes()));
        assert!(is_so, "{topic}-{partition}: {read:?}");
    }
}

/// Each partition that is written to wants a file to itself. Where there are too few, all of them
/// take records, consumers and their groups get them, and the log says once what is short.
#[test]
fn more_partitions_than_files() {
    let mut broker = Broker::start_with_open_files(OPEN_FILES, &[]);
    let connection = &mut Connection::open(broker.kafka());
    create_topic(connection, "wide", PARTITIONS, &[]);
    produce_to_all(connection, "wide");
    produce_to_all(connection, "wide");
    check(connection, "wide", 2);
    let consumed = printed(&broker, &["consume", "wide", "--exit", "--group", "readers"]);
    assert_eq!(consumed.lines().count(), 2 * PARTITIONS as usize);
    let told = |broker: &Broker| {
        let stderr = broker.stderr();
        assert!(!stderr.contains("Too many open files"), "{stderr}");
        stderr.matches("than the limit allows").count()
    };
    assert_eq!(told(&broker), 1, "{}", broker.stderr());

    broker.restart();
    let connection = &mut Connection::open(broker.kafka());
    check(connection, "wide", 2);
    produce_to_all(connection, "wide");
    check(connection, "wide", 3);
    assert_eq!(told(&broker), 1, "{}", broker.stderr());
}

/// Whether the broker keeps a new connection.
fn is_kept(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(Duration::from_millis(1))).expect("a time-out");
    !matches!(stream.read(&mut [0]), Ok(0))
}

#[test]
fn more_connections_than_files() {
    const OPEN_FILES: u32 = 256;
    let mut broker = Broker::start_with_open_files(OPEN_FILES, &[]);
    let connection = &mut Connection::open(broker.kafka());
    create_topic(connection, "rolling", 1, &[("segment.bytes", "1048576")]);
    let connect = |_| TcpStream::connect(broker.kafka()).expect("a connection");
    let mut idle: Vec<TcpStream> = (0..OPEN_FILES + 50).map(connect).collect();
    for number in 0..8 {
        let records = Batch::of(&["x".repeat(300_000)]).encode();
        let response = connection.call(9, &produce_request("rolling", 0, -1, records));
        let code = response.responses[0].partition_responses[0].error_code;
        assert_eq!(code, 0, "batch {number} finds a file for its segment");
    }
    let kept = idle.iter_mut().filter_map(|stream| is_kept(stream).then_some(())).count();
    assert!((30..OPEN_FILES as usize * 3 / 4).contains(&kept), "{kept} connections are kept");
    drop(idle);
    assert!(broker.is_running());
}
