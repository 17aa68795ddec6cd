//! Transactions of third-party clients while brokers are killed. They must be atomic, ordered and
//! free of duplicates.

use std::collections::BTreeMap;
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::{Value, json};
use synod_broker::local_cluster::port::Port;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::wire::Str;
use synod_client::wire::messages::find_coordinator::FindCoordinatorRequest;
use synod_client::{ClientConfig, Cluster};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::interop::client::Client;
use crate::interop::corpus::base64;
use crate::interop::world::{WAIT_TIMEOUT, World};
use crate::support::broker::Broker;
use crate::support::cli::printed;

/// The one that takes longest to begin comes first, and the others wait for it.
const CLIENTS: [Client; 3] = [Client::Java, Client::Confluent, Client::FranzGo];

const PARTITIONS: i32 = 3;

/// Transactions of each client.
const COUNT: usize = 150;

/// Every fifth is aborted.
const COMMITTED: usize = COUNT - COUNT / 5;

/// Time from one transaction to the next.
const PACE: Duration = Duration::from_millis(30);

/// Kafka's number for the coordinators of transactions.
const TRANSACTION: i8 = 1;

/// Has a client write and end transactions; returns which it committed.
fn transact(client: Client, bootstrap: &str) -> JoinHandle<Value> {
    let topic = client.name();
    let job = json!({
        "do": "transact", "topic": topic, "partitions": PARTITIONS, "id": topic,
        "count": COUNT, "pace_ms": PACE.as_millis() as u64,
    });
    client.begin(bootstrap, job)
}

/// Has a client read all topics, until it has as many records as will be committed.
fn read(client: Client, bootstrap: &str) -> JoinHandle<Value> {
    let job = json!({
        "do": "consume", "topics": CLIENTS.map(Client::name), "partitions": PARTITIONS,
        "committed": true, "want": CLIENTS.len() * PARTITIONS as usize * COMMITTED,
    });
    client.begin(bootstrap, job)
}

/// Reads the first partition that each client writes to.
fn follow(runtime: &Runtime, cluster: &Cluster) -> Consumer {
    let reader = Consumer::new(cluster.clone(), ConsumerConfig::default());
    let mut reader = reader.expect("a consumer");
    let places = CLIENTS.map(|it| (TopicPartition::new(it.name(), 0), Start::Beginning));
    runtime.block_on(reader.assign(places)).expect("the topics are there");
    reader
}

/// Reads along until every client has written behind its offset.
fn read_beyond(runtime: &Runtime, reader: &mut Consumer, offsets: [i64; 3]) {
    let mut waiting: BTreeMap<&str, i64> =
        CLIENTS.iter().map(|client| client.name()).zip(offsets).collect();
    let reading = async {
        while !waiting.is_empty() {
            let record = reader.next().await.expect("a record");
            if waiting.get(&*record.topic).is_some_and(|offset| record.offset > *offset) {
                waiting.remove(&*record.topic);
            }
        }
    };
    let read = runtime.block_on(async { timeout(WAIT_TIMEOUT, reading).await });
    assert!(read.is_ok(), "these write no more: {waiting:?}");
}

/// The broker that coordinates a transactional id.
fn coordinator(world: &World, id: &str) -> Option<i32> {
    let key = Str::from(id);
    let request = FindCoordinatorRequest {
        key: key.clone(),
        key_type: TRANSACTION,
        coordinator_keys: vec![key],
    };
    let asked = async {
        let broker = world.admin.cluster().any_broker().await.ok()?;
        broker.send(&request).await.ok()
    };
    let found = world.runtime.block_on(asked)?.coordinators;
    found.first().map(|found| found.node_id).filter(|node| *node > 0)
}

/// Kills a broker that has a part in the clients' transactions, and has it come back when all go
/// on without it.
fn kill(world: &mut World, reader: &mut Consumer, what: &str, node: Option<i32>) {
    let node = node.expect(what);
    println!("broker {node} is killed: it {what}");
    world.kill(node);
    let ends = CLIENTS.map(|client| world.end(client.name(), 0) + 5);
    read_beyond(&world.runtime, reader, ends);
    world.restart(node);
}

#[test]
#[ignore = "interop"]
fn transactions_are_whole_whoever_dies() {
    let mut world = World::start();
    CLIENTS.iter().for_each(|client| client.install());
    let bootstrap = world.bootstrap();
    CLIENTS.iter().for_each(|client| world.create(client.name(), PARTITIONS));
    let mut reader = follow(&world.runtime, world.admin.cluster());
    let reading = CLIENTS.map(|client| read(client, &bootstrap));
    let running = CLIENTS.map(|client| {
        let running = transact(client, &bootstrap);
        if client == CLIENTS[0] {
            let first =
                world.runtime.block_on(async { timeout(WAIT_TIMEOUT, reader.next()).await });
            first.expect("in time").expect("a record");
        }
        running
    });
    read_beyond(&world.runtime, &mut reader, [10; 3]);
    let node = world.leader(CLIENTS[0].name());
    kill(&mut world, &mut reader, "leads a partition", node);
    let node = coordinator(&world, CLIENTS[1].name());
    kill(&mut world, &mut reader, "coordinates", node);
    let newest = world.runtime.block_on(world.admin.transaction(CLIENTS[0].name()));
    let epoch = newest.expect("the coordinator knows it").producer_epoch;
    assert!(epoch > 10, "Java gets a newer epoch with each transaction: {epoch}");
    all_are_whole(running, reading, &bootstrap);
}

#[test]
#[ignore = "interop"]
fn transactions_outlive_their_only_broker() {
    let port = Port::reserve().expect("a free port");
    let bootstrap = port.address().to_string();
    let mut broker = Broker::start_with(&["--listen", &bootstrap]);
    CLIENTS.iter().for_each(|client| client.install());
    let partitions = PARTITIONS.to_string();
    for client in CLIENTS {
        printed(&broker, &["topic", "create", client.name(), "-p", &partitions]);
    }
    let runtime = Runtime::new().expect("a runtime");
    let config = ClientConfig::new([&bootstrap]);
    let cluster = runtime.block_on(Cluster::connect(config)).expect("the broker answers");
    let mut reader = follow(&runtime, &cluster);
    let reading = CLIENTS.map(|client| read(client, &bootstrap));
    let running = CLIENTS.map(|client| transact(client, &bootstrap));
    read_beyond(&runtime, &mut reader, [10; 3]);
    broker.restart();
    all_are_whole(running, reading, &bootstrap);
}

/// Every client ends well, and all readers find what it committed: those that read through the
/// kills, and one that comes when the last transaction is over.
fn all_are_whole(
    running: [JoinHandle<Value>; 3],
    reading: [JoinHandle<Value>; 3],
    bootstrap: &str,
) {
    let committed: [Vec<u64>; 3] = running.map(|running| {
        serde_json::from_value(running.join().expect("the client ends well")).expect("numbers")
    });
    assert_eq!(committed.each_ref().map(Vec::len), [COMMITTED; 3]);
    let late = (Client::Confluent, read(Client::Confluent, bootstrap));
    for (reader, reading) in CLIENTS.into_iter().zip(reading).chain([late]) {
        let records = reading.join().expect("the reader ends well");
        for (writer, committed) in CLIENTS.iter().zip(&committed) {
            judge(reader, &records, writer.name(), committed);
        }
    }
}

/// Every partition has what was committed, and nothing else, in order.
fn judge(reader: Client, records: &Value, topic: &str, committed: &[u64]) {
    let expected: Vec<String> =
        committed.iter().map(|number| base64(number.to_string().as_bytes())).collect();
    for partition in 0..PARTITIONS {
        let records = records.as_array().expect("records").iter();
        let here = records.filter(|it| it["topic"] == topic && it["partition"] == partition);
        let values: Vec<&str> = here.filter_map(|record| record["value"].as_str()).collect();
        assert_eq!(values, expected, "{topic}-{partition}, read by {}", reader.name());
    }
}
