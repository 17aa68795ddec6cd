//! `synod bench transactions`

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use clap::Args;
use serde::Serialize;
use synod_client::Cluster;
use synod_client::producer::{
    ProducerConfig, ProducerRecord, TransactionError, TransactionalProducer,
};

use crate::check::{Check, check};
use crate::error::BenchError;
use crate::histogram::{Latencies, Percentiles};
use crate::options::{MAX_RECORD_SIZE, Target, parse_seconds};
use crate::payload::{NAME_SIZE, Payload, Place};
use crate::process::Usage;
use crate::progress::Progress;
use crate::report::{
    BrokerUse, Report, Speed, brokers_text, check_text, percentiles_text, print, row, speed_text,
};
use crate::tally::{Lane, Tally};
use crate::topic::{BenchTopic, run_number};

/// Arguments of `bench transactions`.
#[derive(Debug, Args)]
pub struct TransactionsArgs {
    /// Records per transaction
    #[arg(long, value_name = "N", default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    each: u32,
    /// Size of each record's value in bytes
    #[arg(short, long, value_name = "BYTES", default_value_t = 1024,
        value_parser = clap::value_parser!(u64).range(NAME_SIZE as u64..=MAX_RECORD_SIZE))]
    size: u64,
    /// Number of partitions, if the topic is created; records are assigned round-robin
    #[arg(short, long, value_name = "N", default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    partitions: u32,
    /// Number of producers, each with its own transactional id and connections
    #[arg(long, value_name = "N", default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    producers: u32,
    /// Stop after this many seconds
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = parse_seconds)]
    seconds: Duration,
    /// Run for this many seconds before measuring
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = parse_seconds)]
    warmup: Duration,
    #[command(flatten)]
    target: Target,
}

/// Result of a run of transactions.
#[derive(Debug, Serialize)]
struct TransactionsReport {
    command: &'static str,
    topic: String,
    partitions: u32,
    producers: u32,
    record_size: usize,
    records_each: u32,
    commits: u64,
    commits_per_second: f64,
    /// Transactions that were aborted, or of which nobody knows.
    failed: u64,
    /// From when all records were handed over until the transaction was committed.
    commit_us: Percentiles,
    #[serde(flatten)]
    speed: Speed,
    #[serde(skip_serializing_if = "Option::is_none")]
    brokers: Option<BrokerUse>,
    check: Check,
}

impl Report for TransactionsReport {
    fn rows(&self) -> Vec<(String, String)> {
        let each = format!("{} of {} B", self.records_each, self.record_size);
        let commits = format!("{:.1}/s, {} in total", self.commits_per_second, self.commits);
        let mut rows = vec![
            row("topic", format!("{}, {} partitions", self.topic, self.partitions)),
            row("records each", each),
            row("commits", commits),
            row("commit", percentiles_text(&self.commit_us)),
            row("speed", speed_text(&self.speed)),
        ];
        if self.failed > 0 {
            rows.push(row("failed", format!("{} transactions", self.failed)));
        }
        rows.extend(self.brokers.as_ref().map(|brokers| row("brokers", brokers_text(brokers))));
        rows.push(row("check", check_text(&self.check)));
        rows
    }
}

/// Runs `bench transactions`: each producer commits one transaction after the other.
pub(crate) async fn transactions(args: TransactionsArgs) -> Result<(), BenchError> {
    let cluster = Cluster::connect(args.target.client_config()?).await?;
    let topic = BenchTopic::open(&cluster, &args.target, args.partitions).await?;
    let result = measure(&args, &topic).await;
    topic.close().await;
    print(&result?, &args.target.output)
}

async fn measure(
    args: &TransactionsArgs,
    topic: &BenchTopic,
) -> Result<TransactionsReport, BenchError> {
    let client = args.target.client_config()?;
    let run = run_number();
    let payload = Payload::new(run, args.size as usize);
    let progress = Arc::new(Mutex::new((Progress::new("transactions", None), 0)));
    let mut workers = Vec::new();
    for index in 0..args.producers {
        // Connections of its own, as separate processes would have.
        let cluster = Cluster::connect(client.clone()).await?;
        let id = format!("synod-bench-{run:08x}-{index}");
        let config = ProducerConfig::default();
        let producer = TransactionalProducer::new(cluster, &id, config).await?;
        workers.push(Worker {
            producer,
            topic: topic.name.clone(),
            payload: payload.clone(),
            arena: BytesMut::new(),
            each: args.each,
            first_lane: index * topic.partitions,
            done: Done::new(topic.partitions),
            progress: progress.clone(),
        });
    }
    drop(progress);
    let workers = work(workers, args.warmup).await?;
    let pids = &args.target.pid;
    let usage = || (!pids.is_empty()).then(|| Usage::of(pids)).transpose();
    let before = usage()?;
    let begun = Instant::now();
    let workers = work(workers, args.seconds).await?;
    let after = usage()?;
    let mut done = Done::new(0);
    workers.into_iter().for_each(|worker| done.add(worker.done));
    let commit_us = done.latencies.percentiles();
    if let (0, Some(last)) = (commit_us.count, done.last_error) {
        return Err(last.into());
    }
    let elapsed = done.last_commit.map_or(Duration::ZERO, |at| at - begun);
    let records = commit_us.count * u64::from(args.each);
    let bytes = records * args.size;
    let speed = Speed::new(records, bytes, elapsed);
    let check = check(&client, &topic.starts, &Tally::new(done.lanes), &payload).await?;
    Ok(TransactionsReport {
        command: "transactions",
        topic: topic.name.to_string(),
        partitions: topic.partitions,
        producers: args.producers,
        record_size: payload.size(),
        records_each: args.each,
        commits: commit_us.count,
        commits_per_second: speed.records_per_second / f64::from(args.each),
        failed: done.failed,
        commit_us,
        speed,
        brokers: before
            .zip(after)
            .map(|(before, after)| BrokerUse::between(&before, &after, bytes)),
        check: check.intact(true)?,
    })
}

/// Has all producers commit for so long.
async fn work(workers: Vec<Worker>, time: Duration) -> Result<Vec<Worker>, BenchError> {
    let end = Instant::now() + time;
    let tasks: Vec<_> = workers.into_iter().map(|worker| tokio::spawn(worker.run(end))).collect();
    let mut workers = Vec::new();
    for task in tasks {
        let joined = task.await;
        workers.push(
            joined
                .map_err(|error| BenchError::Process(format!("a producer failed: {error}")))??,
        );
    }
    Ok(workers)
}

/// One of the producers of a run.
struct Worker {
    producer: TransactionalProducer,
    topic: Arc<str>,
    payload: Payload,
    arena: BytesMut,
    /// Records of a transaction.
    each: u32,
    first_lane: u32,
    done: Done,
    /// What is shown to people, with the records that all have committed.
    progress: Arc<Mutex<(Progress, u64)>>,
}

/// What became of transactions.
struct Done {
    lanes: Vec<Lane>,
    /// Of the commits of the last run.
    latencies: Latencies,
    last_commit: Option<Instant>,
    failed: u64,
    last_error: Option<TransactionError>,
}

impl Done {
    fn new(partitions: u32) -> Self {
        let lanes = vec![Lane::default(); partitions as usize];
        Self { lanes, latencies: Latencies::new(), last_commit: None, failed: 0, last_error: None }
    }

    fn add(&mut self, other: Done) {
        self.lanes.extend(other.lanes);
        self.latencies.add(&other.latencies);
        self.last_commit = self.last_commit.max(other.last_commit);
        self.failed += other.failed;
        self.last_error = other.last_error.or(self.last_error.take());
    }
}

impl Worker {
    /// Commits until then. Whatever is counted begins again, but for the records.
    async fn run(mut self, end: Instant) -> Result<Self, BenchError> {
        let lanes = std::mem::take(&mut self.done.lanes);
        self.done = Done { lanes, ..Done::new(0) };
        while Instant::now() < end {
            let places = self.places();
            let ended = self.transact(&places).await;
            let now = Instant::now();
            match ended {
                Ok(handed_over) => {
                    for place in &places {
                        self.lane(place).handle_acked();
                    }
                    self.done.latencies.record(now - handed_over);
                    self.done.last_commit = Some(now);
                    let mut shown = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
                    let (progress, records) = &mut *shown;
                    *records += places.len() as u64;
                    progress.show(*records, *records * self.payload.size() as u64);
                }
                Err(error @ TransactionError::Fatal(_)) => return Err(error.into()),
                Err(error) => {
                    // The next one writes the same records as one that was aborted. If any of those
                    // can be read, it is there twice.
                    if matches!(error, TransactionError::Unknown(_)) {
                        for place in &places {
                            self.lane(place).handle_failed(place.sequence);
                        }
                    }
                    self.done.failed += 1;
                    self.done.last_error = Some(error);
                }
            }
        }
        Ok(self)
    }

    /// The places of the next transaction's records.
    fn places(&self) -> Vec<Place> {
        let lanes = &self.done.lanes;
        let places = (0..self.each as usize).map(|count| {
            let (turn, at) = (count / lanes.len(), count % lanes.len());
            let sequence = lanes[at].sent() + turn as u64;
            Place { lane: self.first_lane + at as u32, sequence }
        });
        places.collect()
    }

    fn lane(&mut self, place: &Place) -> &mut Lane {
        &mut self.done.lanes[(place.lane - self.first_lane) as usize]
    }

    /// Writes records in a transaction and commits it. Returns when all were handed over.
    async fn transact(&mut self, places: &[Place]) -> Result<Instant, TransactionError> {
        let transaction = self.producer.begin().await?;
        for &place in places {
            let value = self.payload.value(&mut self.arena, place);
            let partition = (place.lane - self.first_lane) as i32;
            let record = ProducerRecord::new(self.topic.clone()).partition(partition).value(value);
            if let Err(error) = transaction.send(record).await {
                transaction.abort().await?;
                return Err(TransactionError::Aborted(error));
            }
        }
        let handed_over = Instant::now();
        transaction.commit().await?;
        Ok(handed_over)
    }
}
