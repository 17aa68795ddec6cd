//! Every client library reads transactional topics, and the empty batches that compaction leaves.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_client::admin::{Admin, NewTopic};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord, TransactionalProducer};
use synod_client::{ClientConfig, Cluster};

use crate::interop::client::Client;
use crate::interop::corpus::base64;
use crate::interop::kcat;
use crate::interop::world::WAIT_TIMEOUT;
use crate::support::batch::{HEADER_SIZE, timestamp};
use crate::support::broker::Broker;
use crate::support::wire::{self, Connection};

const COMPACTED: &str = "compacted";
const TRANSACTIONAL: &str = "transactional";

/// More than any library fetches from one partition by default.
const LARGE: usize = 1_100_000;

/// The keys that [`write`] writes, in order.
const WRITTEN: &str = "first hot hot hot hot second hot large aborted aborted a b hot last";

async fn create(cluster: &Cluster, name: &str, policy: &str) {
    let topic = NewTopic::new(name).partitions(1).config("cleanup.policy", policy);
    let topic = topic.config("segment.ms", "1").config("min.cleanable.dirty.ratio", "0");
    let topic = topic.config("max.message.bytes", "2000000");
    Admin::new(cluster.clone()).create_topic(topic).await.expect("a topic");
}

/// A record with a later `second` begins a new segment.
fn record(topic: &str, key: &'static str, second: i64) -> ProducerRecord {
    let value = vec![b'v'; if key == "large" { LARGE } else { 1 }];
    ProducerRecord::new(topic).key(key).value(value).timestamp(timestamp() + 1000 * second)
}

async fn transactional(cluster: &Cluster, id: &str) -> TransactionalProducer {
    let config = ProducerConfig::default();
    TransactionalProducer::new(cluster.clone(), id, config).await.expect("a producer")
}

/// Returns the last offset. Each plain record has a producer of its own, whose last batch
/// compaction empties but keeps.
async fn write(cluster: &Cluster, topic: &str) -> u64 {
    let plain = async |key, second| {
        let config = ProducerConfig::default().max_request_size(2 * LARGE);
        let producer = Producer::new(cluster.clone(), config).expect("a producer");
        producer.write(record(topic, key, second)).await.expect("written").offset
    };
    for key in WRITTEN.split(' ').take_while(|key| *key != "aborted") {
        plain(key, 0).await;
    }
    let (mut a, mut b) = (transactional(cluster, "a").await, transactional(cluster, "b").await);
    // The transaction that begins first ends last.
    let (outer, inner) = (a.begin().await.expect("begun"), b.begin().await.expect("begun"));
    for transaction in [&outer, &inner] {
        transaction.send(record(topic, "aborted", 0)).await.expect("queued");
        transaction.flush().await;
    }
    inner.abort().await.expect("aborted");
    outer.abort().await.expect("aborted");
    for (producer, key) in [(&mut a, "a"), (&mut b, "b")] {
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(topic, key, 0)).await.expect("queued");
        transaction.commit().await.expect("committed");
    }
    plain("hot", 0).await;
    // A marker carries the broker's time, so only a record from the future begins a new segment.
    plain("last", 5400).await.expect("an offset").cast_unsigned()
}

async fn wait_compacted(cluster: &Cluster, end: u64) {
    let (admin, started) = (Admin::new(cluster.clone()), Instant::now());
    loop {
        let all = admin.compactions(1).await.expect("a response");
        if all.iter().any(|(place, it)| &*place.topic == COMPACTED && it.end >= end) {
            return;
        }
        assert!(started.elapsed() < WAIT_TIMEOUT, "not compacted up to {end}: {all:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The keys that a reader must get from each topic, in base64.
fn expected(reads_committed: bool) -> [Vec<String>; 2] {
    let visible = WRITTEN.split(' ').filter(|key| !reads_committed || *key != "aborted");
    let compacted = "first second large a b hot last".split(' ');
    let encode = |key: &str| base64(key.as_bytes());
    [compacted.map(encode).collect(), visible.map(encode).collect()]
}

fn read_and_compare(client: Client, bootstrap: &str) {
    let reads_committed = ![Client::KafkaGo, Client::KafkaPython2].contains(&client);
    let expected = expected(reads_committed);
    let mut job = json!({ "do": "consume", "topics": [COMPACTED, TRANSACTIONAL], "partitions": 1 });
    if reads_committed {
        (job["committed"], job["want"]) = (json!(true), json!(expected.concat().len()));
    }
    let records = client.run(bootstrap, &[job]).remove(0);
    let markers = [[0, 0, 0, 0], [0, 0, 0, 1]].map(|key| base64(&key));
    let keys = [COMPACTED, TRANSACTIONAL].map(|topic| -> Vec<String> {
        let records = records.as_array().expect("records").iter();
        let key = |record: &Value| record["key"].as_str().expect("a key").to_owned();
        let keys = records.filter(|record| record["topic"] == topic).map(key);
        keys.filter(|key| reads_committed || !markers.contains(key)).collect()
    });
    assert_eq!(keys, expected, "{}", client.name());
}

#[tokio::test]
#[ignore = "interop"]
async fn every_library_reads_compacted_and_transactional_topics() {
    let broker = Broker::start_with(&["--set=groups.initial_rebalance_delay=0ms"]);
    let bootstrap = broker.kafka();
    let cluster = Cluster::connect(ClientConfig::new([bootstrap])).await.expect("a broker");
    create(&cluster, COMPACTED, "compact").await;
    create(&cluster, TRANSACTIONAL, "delete").await;
    let last = write(&cluster, COMPACTED).await;
    write(&cluster, TRANSACTIONAL).await;
    wait_compacted(&cluster, last).await;
    thread::scope(|scope| {
        for client in Client::ALL.into_iter().chain([Client::KafkaGo]) {
            scope.spawn(move || read_and_compare(client, bootstrap));
        }
    });
    let keys = [COMPACTED, TRANSACTIONAL].map(|topic| -> Vec<String> {
        kcat::read(bootstrap, &[topic], 1).into_iter().filter_map(|it| it.key).collect()
    });
    assert_eq!(keys, expected(true), "kcat");
}

#[tokio::test]
#[ignore = "interop"]
async fn a_lone_empty_batch_is_sent_only_after_the_wait_and_only_to_newer_clients() {
    const WAIT_MS: i32 = 100;
    let broker = Broker::start();
    let cluster = Cluster::connect(ClientConfig::new([broker.kafka()])).await.expect("a broker");
    create(&cluster, COMPACTED, "compact").await;
    let (mut a, mut b) = (transactional(&cluster, "a").await, transactional(&cluster, "b").await);
    let (aborted, open) = (a.begin().await.expect("begun"), b.begin().await.expect("begun"));
    for (transaction, second) in [(&aborted, 0), (&open, 1)] {
        transaction.send(record(COMPACTED, "key", second)).await.expect("queued");
        transaction.flush().await;
    }
    aborted.abort().await.expect("aborted");
    // The last stable offset is now 1, and only the aborted record lies before it.
    let connection = &mut Connection::open(broker.kafka());
    wait_compacted(&cluster, 1).await;
    let fetch = wire::fetch_request(COMPACTED, 0, 0, WAIT_MS).with_isolation_level(1);
    for (version, size) in [(4, 0), (10, 0), (11, HEADER_SIZE), (12, HEADER_SIZE)] {
        let started = Instant::now();
        let response = connection.call(version, &fetch);
        let records = response.responses[0].partitions[0].records.clone().unwrap_or_default();
        assert_eq!(records.len(), size, "version {version}");
        assert!(started.elapsed() >= Duration::from_millis(WAIT_MS as u64), "version {version}");
    }
}
