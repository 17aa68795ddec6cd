//! Connections that move between the threads of shards. A debug build moves them at any load.

use std::time::Instant;

use kafka_protocol::messages::metadata_request::MetadataRequest;

use crate::load::Load;
use crate::support::broker::Broker;
use crate::support::metrics::{sample, scrape};
use crate::support::random::seeded_random;
use crate::support::wire::{Connection, READ_TIMEOUT, create_topic};

fn metric(broker: &Broker, name: &str) -> u64 {
    sample(&scrape(broker), name).expect(name) as u64
}

/// A producer whose connection has moved away from its home, back, and away again.
fn guest(broker: &Broker) -> (Connection, Load) {
    let (mut random, deadline) = (seeded_random(), Instant::now() + READ_TIMEOUT);
    let moves = || metric(broker, "synod_connection_moves_total");
    // One of them has another shard than the partition as its home.
    let mut homes = [(); 2].map(|()| Connection::open(broker.kafka()));
    create_topic(&mut homes[0], "orders", 1, &[]);
    let mut load = Load::idempotent("orders", &mut homes[0]);
    loop {
        for (at, connection) in homes.iter_mut().enumerate() {
            load.run(connection, 20, &mut random);
            load.finish(connection);
            // The response comes after a move that the last batch has caused.
            connection.call(9, &MetadataRequest::default());
            if matches!(moves(), count if count >= 3 && count % 2 == 1) {
                return (homes.into_iter().nth(at).expect("one of both"), load);
            }
        }
        assert!(Instant::now() < deadline, "only {} moves", moves());
    }
}

#[test]
fn a_moved_producer_keeps_its_order_and_its_connection_is_counted_until_it_closes() {
    let broker = Broker::start_with(&["--shards=2"]);
    let (mut connection, load) = guest(&broker);
    load.check(&mut connection);
    assert_eq!(metric(&broker, "synod_connections_accepted_total"), 2);
    let deadline = Instant::now() + READ_TIMEOUT;
    let wait_for_open = |count| {
        while metric(&broker, "synod_connections") != count {
            assert!(Instant::now() < deadline, "not {count} connections");
        }
    };
    wait_for_open(1);
    drop(connection);
    wait_for_open(0);
}

#[test]
fn sigterm_closes_a_moved_connection_in_time() {
    let mut broker = Broker::start_with(&["--shards=2"]);
    let (mut connection, load) = guest(&broker);
    let (status, _, stderr) = broker.terminate();
    assert!(status.success() && !stderr.contains("shutdown timed out"), "{stderr}");
    assert!(connection.is_closed_silently());
    broker.restart();
    load.check(&mut Connection::open(broker.kafka()));
}
