//! Workloads that age a cluster. Each round has new connections and new names, and leaves nothing
//! that the brokers must keep.

use std::error::Error;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use synod_broker::demo::workload::connect;
use synod_client::Cluster;
use synod_client::admin::{Admin, NewTopic};
use synod_client::consumer::{
    Acknowledgement, AcknowledgementMode, Consumer, ConsumerConfig, GroupConfig, GroupProtocol,
    ShareConfig, ShareConsumer, Start,
};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord, TransactionalProducer};
use synod_wire::schedule::{DELAY, SCHEDULE_ID, TARGET};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::chaos::cluster::TestCluster;

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

const POLL: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
pub(super) enum Churn {
    Records,
    Replays,
    Topics,
    Groups,
    Transactions,
    Jobs,
    Keys,
}

/// Each workload, with the milliseconds between its rounds.
pub(super) const WORKLOADS: [(Churn, u64); 7] = [
    (Churn::Records, 500),
    (Churn::Replays, 5000),
    (Churn::Topics, 3000),
    (Churn::Groups, 1000),
    (Churn::Transactions, 1000),
    (Churn::Jobs, 1000),
    (Churn::Keys, 500),
];

pub(super) async fn set_up(cluster: &TestCluster) {
    let aging = [("segment.bytes", "1048576"), ("segment.ms", "4000"), ("retention.ms", "20000")];
    let compacted = [("cleanup.policy", "compact"), ("delete.retention.ms", "5000")];
    let topics: [(_, &[_]); 6] = [
        (("records", 3), &[]),
        (("events", 2), &[]),
        (("compacted", 1), &compacted),
        (("jobs", 1), &[]),
        (("scheduled", 1), &[(TARGET, "jobs")]),
        (("dlq.workers", 1), &[("errors.deadletterqueue.group.enable", "true")]),
    ];
    for (topic, configs) in topics {
        cluster.create_with(&[topic], 3, &[&aging, configs].concat()).await;
    }
    cluster.run("queue create workers --topic jobs --ordering key --backoff 20ms");
    cluster.run("queue create quiet");
    cluster.run("queue send quiet only-record");
}

impl Churn {
    pub(super) async fn round(self, bootstrap: &[String], kv: &str, round: u64) -> Outcome {
        let name = format!("churn-{round}");
        let cluster = connect(bootstrap, &name).await?;
        match self {
            Churn::Records => records(cluster, &name, round).await,
            Churn::Replays => replay(cluster, ["records", "events"][round as usize % 2]).await,
            Churn::Topics => topic(cluster, &name).await,
            Churn::Groups => group(cluster, &name, round).await,
            Churn::Transactions => transaction(cluster, &name, round).await,
            Churn::Jobs => jobs(cluster, &name).await,
            Churn::Keys => key(kv, &name, round).await,
        }
    }
}

async fn records(cluster: Cluster, name: &str, round: u64) -> Outcome {
    let producer = Producer::new(cluster, ProducerConfig::default())?;
    let keyed = ProducerRecord::new("compacted").key(name.to_owned());
    let large = ProducerRecord::new("records").partition(round as i32 % 3).value(vec![7; 64 << 10]);
    // Compaction must shrink the log. A value that is hardly larger than the gap that replaces it
    // keeps the dirty ratio low, and each leader change then delays the next compaction further.
    let value = keyed.clone().value(vec![7; 1024]);
    tokio::try_join!(biased; producer.write(large), producer.write(value), producer.write(keyed))?;
    Ok(())
}

async fn replay(cluster: Cluster, topic: &str) -> Outcome {
    let mut consumer = Consumer::new(cluster, ConsumerConfig::default())?;
    consumer.assign_topic(topic, Start::Beginning).await?;
    consumer.next().await?;
    while !consumer.poll(POLL / 5).await?.is_empty() {}
    Ok(())
}

/// Also deletes the topics of rounds that a fault has interrupted.
async fn topic(cluster: Cluster, name: &str) -> Outcome {
    let admin = Admin::new(cluster.clone());
    for topic in admin.topics().await?.iter().filter(|it| it.name.starts_with("churn-")) {
        admin.delete_topic(&topic.name).await?;
    }
    admin.create_topic(NewTopic::new(name).partitions(2)).await?;
    let producer = Producer::new(cluster.clone(), ProducerConfig::default())?;
    producer.write(ProducerRecord::new(name).value("value")).await?;
    replay(cluster, name).await
}

/// The group reads all records of its topic, so that it and its offsets expire.
async fn group(cluster: Cluster, name: &str, round: u64) -> Outcome {
    let protocol = [GroupProtocol::Classic, GroupProtocol::Consumer][round as usize % 2];
    let config = ConsumerConfig::default().group(GroupConfig::new(name).protocol(protocol));
    let mut consumer = Consumer::new(cluster, config)?;
    consumer.subscribe(["quiet"])?;
    consumer.next().await?;
    consumer.commit().await?;
    consumer.close().await;
    Ok(())
}

async fn transaction(cluster: Cluster, name: &str, round: u64) -> Outcome {
    let config = ProducerConfig::default().transaction_timeout(Duration::from_secs(5));
    let mut producer = TransactionalProducer::new(cluster, name, config).await?;
    let transaction = producer.begin().await?;
    for partition in 0..2 {
        transaction.send(ProducerRecord::new("events").partition(partition).value("value")).await?;
    }
    transaction.flush().await;
    match round % 8 {
        // It is left to time out.
        0 => {}
        1 | 4 => transaction.abort().await?,
        _ => transaction.commit().await?,
    }
    Ok(())
}

/// Schedules jobs, cancels one, and works on those that are due.
async fn jobs(cluster: Cluster, name: &str) -> Outcome {
    let producer = Producer::new(cluster.clone(), ProducerConfig::default())?;
    let job = |index| {
        let id = format!("{name}-{index}");
        ProducerRecord::new("scheduled").key(id.clone()).header(SCHEDULE_ID, Some(id.into()))
    };
    for index in 0..20 {
        drop(producer.send(job(index).value("job").header(DELAY, Some("1s".into()))).await?);
    }
    producer.write(job(0)).await?;
    let config = ShareConfig::new("workers").acknowledgement_mode(AcknowledgementMode::Explicit);
    let worker = ShareConsumer::new(cluster, config)?;
    worker.subscribe(["jobs"]);
    let mut jobs = Vec::new();
    while jobs.is_empty() {
        jobs = worker.poll(POLL).await?;
    }
    for (index, job) in jobs.iter().enumerate() {
        let verdict = match index % 8 {
            6 => Acknowledgement::Release,
            7 => Acknowledgement::Reject,
            _ => Acknowledgement::Accept,
        };
        drop(worker.acknowledge(job, verdict));
    }
    Ok(worker.close().await.into_values().collect::<Result<(), _>>()?)
}

/// Writes a key that expires with its lease.
async fn key(address: &str, name: &str, round: u64) -> Outcome {
    post(address, "lease/grant", json!({ "ID": round, "TTL": 5 })).await?;
    let (key, value) = (BASE64_STANDARD.encode(name), BASE64_STANDARD.encode([7; 4096]));
    post(address, "kv/put", json!({ "key": key, "value": value, "lease": round })).await
}

async fn post(address: &str, path: &str, body: Value) -> Outcome {
    let (body, mut response) = (body.to_string(), String::new());
    let head = format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {}", body.len());
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let body = response.lines().last().unwrap_or_default();
    if body.contains("\"header\"") { Ok(()) } else { Err(body.into()) }
}
