//! Reads partitions up to given end offsets.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerRecord};

use crate::check::Offsets;
use crate::error::BenchError;

/// Nothing may stay silent for longer while there is something to read.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// After so long without a record it is looked whether there can be more.
const QUIET: Duration = Duration::from_secs(1);

/// Hands over what a consumer reads, poll by poll, until each of its partitions has come to its
/// end. Returns when the last record came.
///
/// # Errors
/// What keeps a partition from being read.
pub(crate) async fn read_to(
    consumer: &mut Consumer,
    ends: &Offsets,
    mut handle: impl FnMut(Vec<ConsumerRecord>),
) -> Result<Instant, BenchError> {
    let mut open: BTreeMap<i32, u64> = BTreeMap::new();
    for (partition, &end) in ends {
        if position(consumer, partition)? < end {
            open.insert(partition.partition, end);
        }
    }
    let mut heard_at = Instant::now();
    while !open.is_empty() {
        let polled = consumer.poll(QUIET).await?;
        for record in &polled {
            if is_last(&open, record.partition, record.offset) {
                open.remove(&record.partition);
            }
        }
        if !polled.is_empty() {
            heard_at = Instant::now();
            handle(polled);
            continue;
        }
        // The last offsets may belong to something that is no record: then only positions tell.
        for (partition, &end) in ends {
            if position(consumer, partition)? >= end {
                open.remove(&partition.partition);
            }
        }
        if !open.is_empty() && heard_at.elapsed() >= TIMEOUT {
            let reason = format!("cannot read {} partitions to their end", open.len());
            return Err(BenchError::Process(reason));
        }
    }
    Ok(heard_at)
}

fn position(consumer: &Consumer, partition: &TopicPartition) -> Result<u64, BenchError> {
    Ok(u64::try_from(consumer.position(partition)?).unwrap_or(0))
}

/// Whether a record is the last one before the end of its partition.
fn is_last(ends: &BTreeMap<i32, u64>, partition: i32, offset: i64) -> bool {
    let next = u64::try_from(offset).map_or(0, |offset| offset + 1);
    ends.get(&partition).is_some_and(|&end| next >= end)
}
