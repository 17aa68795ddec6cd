//! Reads some records of one partition.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{self, Consumer, ConsumerConfig, ConsumerRecord, OffsetReset, Start};

use crate::terminal::output::Failure;

/// Records of one poll, and so dead letters in one transaction of a redrive.
const POLL_RECORDS: usize = 200;

/// A poll does not return early when it finds only transaction markers.
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_millis(50);

pub(crate) async fn consumer(
    admin: &Admin,
    partition: &TopicPartition,
    start: Start,
    isolation: Isolation,
) -> Result<Consumer, Failure> {
    let cluster = admin.cluster();
    let config = ConsumerConfig::default()
        .isolation(isolation)
        .offset_reset(OffsetReset::Beginning)
        .max_poll_records(POLL_RECORDS)
        .retry_timeout(Some(cluster.config().operation_timeout));
    let mut consumer = Consumer::new(cluster.clone(), config)?;
    consumer.assign([(partition.clone(), start)]).await?;
    Ok(consumer)
}

/// The offsets of each partition of a topic, up to its high watermark.
pub(crate) async fn ranges(
    admin: &Admin,
    topic: &str,
) -> Result<Vec<(TopicPartition, Range<i64>)>, Failure> {
    let topic = admin.topic(topic).await?;
    let resolve = async |start| {
        let all = topic
            .partitions
            .iter()
            .map(|it| (TopicPartition::new(topic.name.clone(), it.index), start));
        consumer::resolve(admin.cluster(), &all.collect(), Isolation::ReadUncommitted).await
    };
    let (starts, ends) = tokio::try_join!(resolve(Start::Beginning), resolve(Start::End))?;
    let all = starts.into_iter().zip(ends.into_values());
    Ok(all.map(|((at, start), end)| (at, start..end)).collect())
}

/// Visits the records at these offsets, also uncommitted ones, until `visit` ends the scan. The
/// offsets must not reach beyond the high watermark.
pub(crate) async fn scan(
    admin: &Admin,
    at: &TopicPartition,
    offsets: Range<i64>,
    visit: &mut dyn FnMut(ConsumerRecord) -> ControlFlow<()>,
) -> Result<(), Failure> {
    if offsets.is_empty() {
        return Ok(());
    }
    let start = Start::Offset(offsets.start.unsigned_abs());
    let mut consumer = consumer(admin, at, start, Isolation::ReadUncommitted).await?;
    while consumer.position(at)? < offsets.end {
        let records = consumer.poll(POLL_TIMEOUT).await?.into_iter();
        if records
            .filter(|record| offsets.contains(&record.offset))
            .try_for_each(&mut *visit)
            .is_break()
        {
            break;
        }
    }
    Ok(())
}

/// The records at these offsets below the high watermark, but for those that are deleted.
pub(crate) async fn records_at(
    admin: &Admin,
    at: &TopicPartition,
    offsets: &BTreeSet<i64>,
) -> Result<Vec<ConsumerRecord>, Failure> {
    let mut consumer = consumer(admin, at, Start::Beginning, Isolation::ReadUncommitted).await?;
    let mut records = Vec::new();
    for &offset in offsets {
        if consumer.position(at)? < offset {
            consumer.seek(at, Start::Offset(offset.unsigned_abs())).await?;
        }
        while consumer.position(at)? <= offset {
            let polled = consumer.poll(POLL_TIMEOUT).await?.into_iter();
            records.extend(polled.filter(|record| offsets.contains(&record.offset)));
        }
    }
    Ok(records)
}
