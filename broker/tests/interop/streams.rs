//! A Kafka Streams application counts exactly once, while it and the brokers are killed.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::json;
use synod_client::Cluster;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval};

use crate::interop::client::Client;
use crate::interop::corpus::base64;
use crate::interop::install;
use crate::interop::program::Program;
use crate::interop::world::World;

pub(super) const PARTITIONS: i32 = 2;

const KEYS: usize = 5;

/// Numbers that have to be answered before the next incident.
pub(super) const CALM: usize = 200;

/// Least time between two numbers. At full speed, the writer and Apache Kafka would take the CPU
/// time that the application needs to start.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// Writes 0, 1, 2 and so on, to the keys in turn, each when the last one is written.
pub(super) struct Numbers {
    count: Arc<AtomicUsize>,
    stop: watch::Sender<bool>,
    running: JoinHandle<()>,
}

impl Numbers {
    pub(super) fn start(world: &World, cluster: &Cluster, first: usize) -> Numbers {
        let cluster = cluster.clone();
        let (stop, stopped) = watch::channel(false);
        let count = Arc::new(AtomicUsize::new(first));
        let counter = count.clone();
        let running = world.runtime.spawn(async move {
            let config = ProducerConfig::default();
            let producer = Producer::new(cluster, config).expect("a producer");
            let mut pace = interval(WRITE_INTERVAL);
            pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !*stopped.borrow() {
                pace.tick().await;
                let number = counter.fetch_add(1, Ordering::Relaxed);
                let record = ProducerRecord::new("numbers").key((number % KEYS).to_string());
                let sent = producer.send(record.value(number.to_string())).await;
                sent.expect("taken").await.expect("written");
            }
        });
        Numbers { count, stop, running }
    }

    /// How many there are by now.
    pub(super) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Writes no more, and tells how many there are.
    pub(super) fn end(self, world: &World) -> usize {
        self.stop.send(true).expect("it runs");
        world.runtime.block_on(self.running).expect("everything is written");
        self.count.load(Ordering::Relaxed)
    }
}

/// What the application has to say to a number: how many its key had so far, itself, and their sum.
fn answer(number: usize) -> (String, String) {
    let (key, before) = (number % KEYS, number / KEYS);
    let count = before + 1;
    let sum = count * key + KEYS * before * count / 2;
    (format!("sum of {key}"), format!("{count} {number} {sum}"))
}

/// Reads what the application answers. Every number has to be answered once, in order.
pub(super) struct Answers {
    reader: Consumer,
    /// The number of each key that is answered next.
    next: [usize; KEYS],
}

impl Answers {
    pub(super) fn of(world: &World, cluster: &Cluster) -> Answers {
        let mut reader =
            Consumer::new(cluster.clone(), ConsumerConfig::default()).expect("a consumer");
        let places = (0..PARTITIONS).map(|it| (TopicPartition::new("sums", it), Start::Beginning));
        world.runtime.block_on(reader.assign(places)).expect("the topic is there");
        Answers { reader, next: std::array::from_fn(|key| key) }
    }

    /// Reads on until the first `count` numbers are answered.
    pub(super) fn read(&mut self, world: &World, count: usize) {
        while self.next.iter().any(|next| *next < count) {
            let Some(record) = world.next_record(&mut self.reader) else {
                panic!("{count} numbers are to be answered; the next are {:?}", self.next);
            };
            let [key, value] = [&record.key, &record.value]
                .map(|text| String::from_utf8_lossy(text.as_deref().unwrap_or_default()));
            let next = self.next.iter_mut().find(|next| answer(**next).0 == key);
            let next = next.expect("a known key");
            assert_eq!(value, answer(*next).1, "{key}, offset {}", record.offset);
            *next += KEYS;
        }
    }
}

/// Starts the application with its state in the directory `name`.
pub(super) fn start(world: &World, name: &str, brokers: &str, session_ms: u32) -> Program {
    start_with(world, name, brokers, &[&format!("session.timeout.ms={session_ms}")])
}

/// As [`start`], with any settings as `KEY=VALUE`.
pub(super) fn start_with(world: &World, name: &str, brokers: &str, settings: &[&str]) -> Program {
    let source = install::drivers().join("java/Sums.java");
    let directory = world.directory.path().join(name);
    let text = |path: &Path| path.to_str().expect("a path in UTF-8").to_owned();
    let state = text(&directory.join("state"));
    Program::start(&directory, &[&[&text(&source), brokers, &state], settings].concat())
}

/// Finds the broker with a certain part.
type Who = fn(&World) -> Option<i32>;

/// The broker that coordinates the application's transactions.
fn coordinator(world: &World) -> Option<i32> {
    let listed = world.runtime.block_on(world.admin.transactions()).expect("coordinators answer");
    listed.iter().find(|listed| listed.id.starts_with("sums-")).map(|listed| listed.coordinator)
}

#[test]
#[ignore = "interop"]
fn kafka_streams_counts_exactly_once_whoever_dies() {
    let mut world = World::start_with(&["--set", "groups.initial_rebalance_delay=0ms"]);
    world.create("numbers", PARTITIONS);
    world.create("sums", PARTITIONS);
    let application = start(&world, "sums", &world.bootstrap(), 45_000);
    let numbers = Numbers::start(&world, world.admin.cluster(), 0);
    let mut answers = Answers::of(&world, world.admin.cluster());
    answers.read(&world, CALM);
    let roles: [(&str, Who); 2] =
        [("leads a partition", |world| world.leader("sums")), ("coordinates", coordinator)];
    for (role, who) in roles {
        let node = who(&world).expect(role);
        println!("broker {node} is killed: it {role}");
        world.kill(node);
        answers.read(&world, numbers.count() + CALM);
        world.restart(node);
    }
    println!("the application is killed");
    application.kill();
    let application = start(&world, "sums", &world.bootstrap(), 45_000);
    answers.read(&world, numbers.count() + CALM);
    let count = numbers.end(&world);
    answers.read(&world, count);
    application.kill();
    read(&world.bootstrap(), count);
}

/// librdkafka's reader of committed records finds an answer to each number, and nothing else.
pub(super) fn read(brokers: &str, count: usize) {
    let job = json!({
        "do": "consume", "topics": ["sums"], "partitions": PARTITIONS, "committed": true,
    });
    let records = Client::Confluent.run(brokers, &[job]).remove(0);
    let records = records.as_array().expect("records");
    assert_eq!(records.len(), count);
    for key in 0..KEYS {
        let expected: Vec<String> =
            (key..count).step_by(KEYS).map(|it| base64(answer(it).1.as_bytes())).collect();
        let name = base64(answer(key).0.as_bytes());
        let here = records.iter().filter(|record| record["key"] == name);
        let values: Vec<&str> = here.filter_map(|record| record["value"].as_str()).collect();
        assert_eq!(values, expected, "key {key}");
    }
}
