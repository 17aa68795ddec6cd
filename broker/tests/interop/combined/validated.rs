//! One idempotent producer writes to a topic that validates payloads. Some records are invalid.

use std::time::Duration;

use serde_json::json;
use synod_client::Cluster;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_log::random::Random;
use synod_wire::ErrorCode;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::judge::read;
use super::routes::{Port, Routes};
use super::{PARTITIONS, pace_ms};
use crate::chaos::cluster::TestCluster;
use crate::chaos::scrape::until;

const TOPIC: &str = "validated";

const CONFIGS: [(&str, &str); 2] =
    [("confluent.value.schema.validation", "true"), ("schema.validation.level", "payload")];

pub(super) struct Validated {
    stop: watch::Sender<bool>,
    /// Returns the values that were acknowledged.
    task: JoinHandle<Vec<Vec<u8>>>,
}

impl Validated {
    pub(super) async fn start(cluster: &TestCluster, routes: &Routes, seed: u64) -> Validated {
        let mut random = Random::new(seed);
        cluster.create_with(&[(TOPIC, PARTITIONS)], 3, &CONFIGS).await;
        let id = register(routes, &mut random).await;
        let client = cluster.admin().await.cluster().clone();
        let producer = Producer::new(client, ProducerConfig::default()).expect("a producer");
        let (stop, stopped) = watch::channel(false);
        Validated { stop, task: tokio::spawn(produce(producer, id, random, stopped)) }
    }

    /// Fails the test unless the topic has exactly the valid records. Returns their number.
    pub(super) async fn judge(self, cluster: &Cluster) -> usize {
        self.stop.send_replace(true);
        let acknowledged = self.task.await.expect("only the invalid records fail");
        let records = read(cluster, TOPIC).await;
        let stored = Vec::from_iter(records.iter().filter_map(|record| record.value.as_deref()));
        assert!(!stored.is_empty());
        assert_eq!(stored, acknowledged);
        stored.len()
    }
}

/// Returns the id of a schema for values of eight bytes.
async fn register(routes: &Routes, random: &mut Random) -> u32 {
    let line = format!("POST /subjects/{TOPIC}-value/versions");
    let request = json!({"schema": r#"{"type":"fixed","name":"Number","size":8}"#});
    let mut response = None;
    until("the schema is registered", || {
        response = routes.call(Port::Registry, &line, &request, random);
        response.is_some()
    })
    .await;
    response.and_then(|body| body["id"].as_u64()).expect("an id") as u32
}

async fn produce(
    producer: Producer,
    id: u32,
    mut random: Random,
    stopped: watch::Receiver<bool>,
) -> Vec<Vec<u8>> {
    // One key keeps the records in one partition, and so in order.
    let write = |value: Vec<u8>| producer.write(ProducerRecord::new(TOPIC).key("k").value(value));
    let mut acknowledged = Vec::new();
    while !*stopped.borrow() {
        if random.chance(20) {
            let error = write(synod_schemas::frame(id, b"short")).await.expect_err("a rejection");
            assert_eq!(error.code(), Some(ErrorCode::INVALID_RECORD), "{error}");
        }
        let value = synod_schemas::frame(id, &(acknowledged.len() as u64).to_be_bytes());
        write(value.clone()).await.expect("a valid record");
        acknowledged.push(value);
        tokio::time::sleep(Duration::from_millis(4 * pace_ms())).await;
    }
    acknowledged
}
