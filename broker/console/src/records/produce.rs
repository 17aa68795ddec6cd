//! Writes JSON lines as `synod produce --json` does.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cli::records::{BodyFormat, ImportCheck, parse_body};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord, Receipt};
use synod_client::{Cluster, Error};
use tokio::task::coop::consume_budget;
use tokio::time::timeout;

use crate::request::Request;
use crate::response::Problem;

/// Most lines of one request.
const MAX_LINES: usize = 100_000;

/// Schedule ids that are looked up at once.
const LOOKUPS: usize = 64;

/// Longest wait for a topic to be found or created.
const TOPIC_TIMEOUT: Duration = Duration::from_secs(5);

/// The topic's limit decides how large a record may be.
pub(crate) fn producer_config() -> ProducerConfig {
    ProducerConfig::default().max_request_size(17 << 20).delivery_timeout(Duration::from_secs(15))
}

/// Returns when all records are durable. Nothing is written if a line is malformed. With each
/// receipt comes whether the record's schedule id was pending.
pub(crate) async fn produce(
    request: &Request,
    topic: &str,
    partition: Option<i32>,
    body: &Bytes,
    format: Option<BodyFormat>,
) -> Result<Vec<(Receipt, Option<bool>)>, Problem> {
    request.settings().check_writable()?;
    let advice = format.map_or(" (for plain values, add format=lines or format=value)", |_| "");
    let mut records = parse_body(topic.into(), partition, body, format, MAX_LINES)
        .map_err(|reason| Problem::bad_request(format!("{reason}; nothing was written{advice}")))?;
    if records.is_empty() {
        return Err(Problem::bad_request("there are no records in the request"));
    }
    let cluster = request.cluster().await?;
    let producer = request.client()?.producer(cluster.clone())?;
    if request.cached_topic(&cluster, topic).is_none() {
        find_or_create(&cluster, topic).await?;
    }
    let check = ImportCheck::new(cluster.clone(), topic.into());
    for (line, record) in &records {
        if let Some(reason) = check.rejection(record).await? {
            return Err(Problem::bad_request(format!(
                "line {line}: {reason}; nothing was written"
            )));
        }
    }
    let routed = stream::iter(&mut records).map(|(_, record)| producer.route_scheduled(record));
    let matches: Vec<_> = routed.buffered(LOOKUPS).try_collect().await?;
    let total = records.len();
    let (receipts, failure) = write(&producer, records).await;
    let Some((line, error)) = failure else {
        return Ok(receipts.into_iter().zip(matches).collect());
    };
    // Some errors close a producer.
    request.client()?.discard_producer();
    let mut problem = Problem::from(error);
    let (reason, count) = (&problem.message, receipts.len());
    problem.message = format!("line {line}: {reason}; records written: {count} of {total}");
    Err(problem)
}

/// The shared producer would not notice that the topic was deleted or has more partitions.
async fn find_or_create(cluster: &Cluster, topic: &str) -> Result<(), Error> {
    let Err(error) = cluster.refresh_topic(topic).await else { return Ok(()) };
    // A cluster that does not create topics keeps reporting an unknown one.
    timeout(TOPIC_TIMEOUT, cluster.topic(topic, true)).await.unwrap_or(Err(error)).map(drop)
}

/// The receipts of the records that were written, and the first line that failed.
async fn write(
    producer: &Producer,
    records: Vec<(usize, ProducerRecord)>,
) -> (Vec<Receipt>, Option<(usize, Error)>) {
    let (mut deliveries, mut rejected) = (Vec::new(), None);
    for (line, record) in records {
        consume_budget().await;
        match producer.send(record).await {
            Ok(delivery) => deliveries.push((line, delivery)),
            Err(error) => {
                rejected = Some((line, error));
                break;
            }
        }
    }
    let (mut receipts, mut failed) = (Vec::new(), None);
    for (line, delivery) in deliveries {
        match delivery.await {
            Ok(receipt) => receipts.push(receipt),
            Err(error) => failed = failed.or(Some((line, error))),
        }
    }
    (receipts, failed.or(rejected))
}
