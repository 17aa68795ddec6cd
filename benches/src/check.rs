//! Reads back what a run wrote, and compares it with what was acknowledged.

use std::collections::BTreeMap;
use std::time::Instant;

use serde::Serialize;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerRecord, Start};
use synod_client::{ClientConfig, Cluster};

use crate::error::BenchError;
use crate::payload::{Content, Payload};
use crate::progress::Progress;
use crate::reading::{TIMEOUT, read_to};
use crate::tally::{Comparison, Findings, Tally};

/// What reading back showed, and how fast it went.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Check {
    #[serde(flatten)]
    pub(crate) findings: Findings,
    pub(crate) bytes: u64,
    pub(crate) seconds: f64,
}

impl Check {
    /// The check itself, if what was acknowledged is there.
    ///
    /// # Errors
    /// [`BenchError::Unsound`].
    pub(crate) fn intact(self, idempotent: bool) -> Result<Self, BenchError> {
        match self.findings.is_valid(idempotent) {
            true => Ok(self),
            false => Err(BenchError::Unsound(self.findings)),
        }
    }
}

/// Offsets of partitions.
pub(crate) type Offsets = BTreeMap<TopicPartition, u64>;

/// Where each partition of a topic ends now.
///
/// # Errors
/// What keeps a partition's leader from answering.
pub(crate) async fn ends(
    cluster: &Cluster,
    topic: &str,
    partitions: u32,
) -> Result<Offsets, BenchError> {
    let all = (0..partitions as i32).map(|index| TopicPartition::new(topic, index));
    let found = cluster.list_offsets(all, OffsetSpec::End, Isolation::ReadUncommitted).await;
    let mut ends = Offsets::new();
    for (partition, offset) in found {
        // A partition's end is never negative; a broker that says so has nothing to read.
        let end = offset?.and_then(|found| u64::try_from(found.offset).ok()).unwrap_or(0);
        ends.insert(partition, end);
    }
    Ok(ends)
}

/// Reads every partition from its offset in `starts` to its present end.
///
/// # Errors
/// What keeps the records from being read. Records that are missing or wrong are no error here but
/// part of the findings.
pub(crate) async fn check(
    client: &ClientConfig,
    starts: &Offsets,
    tally: &Tally,
    payload: &Payload,
) -> Result<Check, BenchError> {
    let cluster = Cluster::connect(client.clone()).await?;
    let mut comparison = Comparison::new(tally);
    let begin = Instant::now();
    let mut progress = Progress::new("check", Some(tally.acked()));
    let (mut read, mut bytes) = (0, 0);
    let topic = starts.keys().next().map(|partition| partition.topic.clone());
    let Some(topic) = topic else {
        return Ok(Check { findings: comparison.finish(), bytes: 0, seconds: 0.0 });
    };
    let ends = ends(&cluster, &topic, starts.len() as u32).await?;
    let mut consumer = Consumer::new(cluster, ConsumerConfig::default())?;
    let places = starts.iter().map(|(partition, &start)| (partition.clone(), Start::Offset(start)));
    consumer.assign(places.collect::<Vec<_>>()).await?;
    let reading = read_to(&mut consumer, &ends, |records| {
        for record in records {
            let value = record.value.as_deref().unwrap_or_default();
            bytes += value.len() as u64;
            match payload.recognise(value) {
                Content::Record(place) => comparison.handle_record(place),
                Content::Corrupt => comparison.handle_corrupt(),
                Content::Foreign => comparison.handle_foreign(),
            }
            read += 1;
        }
        progress.show(read, bytes);
    });
    let seconds = reading.await?.duration_since(begin).as_secs_f64();
    Ok(Check { findings: comparison.finish(), bytes, seconds })
}

/// The record before each of these offsets; a partition without one is passed over.
///
/// # Errors
/// What keeps one of them from being read.
pub(crate) async fn last_before(
    cluster: &Cluster,
    ends: &Offsets,
) -> Result<Vec<ConsumerRecord>, BenchError> {
    let ends = ends.iter().filter(|(_, end)| **end > 0);
    let mut open: BTreeMap<_, _> =
        ends.map(|(partition, end)| (partition.clone(), Start::Offset(end - 1))).collect();
    let mut found = Vec::with_capacity(open.len());
    let mut consumer = Consumer::new(cluster.clone(), ConsumerConfig::default())?;
    if !open.is_empty() {
        consumer.assign(open.clone()).await?;
    }
    while !open.is_empty() {
        let records = consumer.poll(TIMEOUT).await?;
        if records.is_empty() {
            let reason = format!("cannot read the last records of {} partitions", open.len());
            return Err(BenchError::Process(reason));
        }
        for record in records {
            let partition = TopicPartition::new(record.topic.clone(), record.partition);
            if open.remove(&partition).is_some() {
                consumer.pause(&partition)?;
                found.push(record);
            }
        }
    }
    Ok(found)
}
