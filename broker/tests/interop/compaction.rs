//! Third-party clients read a compacted topic before, between and after compactions, and after its
//! leader is killed. All must get the same final value for each key.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::json;
use synod_client::admin::{NewTopic, ReplicaCompaction};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};

use crate::interop::client::Client;
use crate::interop::corpus::base64;
use crate::interop::world::{WAIT_TIMEOUT, World};
use crate::support::cli::command_at;

const TOPIC: &str = "settings";

const READERS: [Client; 5] =
    [Client::Java, Client::Confluent, Client::FranzGo, Client::Aiokafka, Client::KafkaPython3];

const KEYS: usize = 50;

/// Enough for a few segments of the least size.
const ROUNDS: usize = 250;

type Values = BTreeMap<String, String>;

/// Gives every key a value again and again; then every fifth key has none.
fn write(world: &World, generation: usize, values: &mut Values) {
    world.runtime.block_on(async {
        let config = ProducerConfig::default();
        let producer = Producer::new(world.admin.cluster().clone(), config).expect("a producer");
        let mut deliveries = Vec::new();
        for round in 0..=ROUNDS {
            for key in 0..KEYS {
                let value = format!("{generation} {round} {}", "x".repeat(300));
                let mut record = ProducerRecord::new(TOPIC).partition(0).key(format!("{key}"));
                let is_deleted = round == ROUNDS && key % 5 == generation;
                let key = base64(format!("{key}").as_bytes());
                if is_deleted {
                    values.remove(&key);
                } else {
                    values.insert(key, base64(value.as_bytes()));
                    record = record.value(value);
                }
                deliveries.push(producer.send(record).await.expect("taken"));
            }
        }
        for delivery in deliveries {
            delivery.await.expect("written");
        }
    });
    assert_eq!(values.len(), KEYS / 5 * 4);
}

/// All come to these values. Returns the most records that one of them saw: some read while the
/// next compaction is in progress.
fn read(world: &World, readers: &[Client], expected: &Values) -> usize {
    let start = |&reader: &Client| {
        let job = json!({ "do": "consume", "topics": [TOPIC], "partitions": 1 });
        (reader, reader.begin(&world.bootstrap(), job))
    };
    let running: Vec<_> = readers.iter().map(start).collect();
    let counts = running.into_iter().map(|(reader, running)| {
        let records = running.join().expect("the client ends well");
        let mut values = Values::new();
        let records = records.as_array().expect("records");
        for record in records {
            let key = record["key"].as_str().expect("a key").to_owned();
            match record["value"].as_str() {
                Some(value) => drop(values.insert(key, value.to_owned())),
                None => drop(values.remove(&key)),
            }
        }
        assert!(values == *expected, "{} comes to other values", reader.name());
        records.len()
    });
    counts.max().unwrap_or_default()
}

/// Reads again and again until every replica is compacted up to an offset: the values are the same
/// at each moment of that.
fn read_until_compacted(world: &World, end: i64, expected: &Values) {
    let begun = Instant::now();
    let reached = |it: &ReplicaCompaction| it.end >= end.cast_unsigned();
    loop {
        let told = [1, 2, 3].map(|node| world.runtime.block_on(world.admin.compactions(node)));
        let told: Vec<ReplicaCompaction> = told
            .into_iter()
            .flat_map(Result::unwrap_or_default)
            .filter_map(|(place, compaction)| (&*place.topic == TOPIC).then_some(compaction))
            .collect();
        if told.iter().filter(|compaction| reached(compaction)).count() == 3 {
            println!("compacted up to {end} after {:?}", begun.elapsed());
            return;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "not compacted up to {end}: {told:?}");
        read(world, &[Client::Confluent], expected);
    }
}

#[test]
#[ignore = "interop"]
fn every_client_comes_to_the_same_values() {
    let mut world = World::start();
    let topic = NewTopic::new(TOPIC).partitions(1).replicas(3).config("cleanup.policy", "compact");
    let topic = topic.config("segment.bytes", "1048576").config("delete.retention.ms", "0");
    let topic = topic.config("min.cleanable.dirty.ratio", "0.01");
    world.runtime.block_on(world.admin.create_topic(topic)).expect("a topic");
    let mut values = Values::new();
    write(&world, 0, &mut values);
    read(&world, &READERS, &values);
    let first_end = world.end(TOPIC, 0);
    write(&world, 1, &mut values);
    read_until_compacted(&world, first_end, &values);
    let count = read(&world, &READERS, &values);
    assert!(count < ROUNDS * KEYS * 3 / 2, "{count} records are left");
    let described = command_at(&world.bootstrap(), &["topic", "describe", TOPIC]).output();
    let described = String::from_utf8(described.expect("it runs").stdout).expect("text");
    let row = described.lines().skip_while(|it| !it.ends_with("DIRTY  LAST-RUN")).nth(1);
    assert!(row.is_some_and(|it| it.contains(" %") && it.ends_with(" s ago")), "{described}");
    let topic = world.runtime.block_on(world.admin.cluster().refresh_topic(TOPIC)).expect("there");
    let leader = topic.partitions[0].leader.expect("it is led");
    world.kill(leader);
    read(&world, &READERS, &values);
    let second_end = world.end(TOPIC, 0);
    write(&world, 2, &mut values);
    world.restart(leader);
    read_until_compacted(&world, second_end, &values);
    read(&world, &READERS, &values);
}
