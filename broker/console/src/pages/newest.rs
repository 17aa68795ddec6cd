//! The newest records of a topic, for the page of scheduled records.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerRecord, OffsetReset, Start};
use tokio::time::Instant;

use crate::request::{Request, link};
use crate::response::Problem;
use crate::ui::Cell;

/// About how many records are read, from all partitions together.
const RECORDS: i64 = 2000;

/// Most bytes that are fetched ahead.
const BUFFER_SIZE: usize = 8 << 20;

const TIME_LIMIT: Duration = Duration::from_secs(3);

/// A poll does not return early when it finds only transaction markers.
const POLL_TIMEOUT: Duration = Duration::from_millis(20);

/// Bytes of a key or a value that a table shows.
const SHOWN_BYTES: usize = 120;

/// Passes the last records of each partition to `visit`, in the order of their offsets. Returns
/// whether these were all records of the topic.
pub(super) async fn read(
    request: &Request,
    topic: &str,
    visit: &mut dyn FnMut(&ConsumerRecord),
) -> Result<bool, Problem> {
    let admin = request.admin().await?;
    let found = admin.topic(topic).await?;
    let online = found.partitions.iter().filter(|it| it.leader.is_some());
    let online: Vec<_> = online.map(|it| TopicPartition::new(topic, it.index)).collect();
    let offsets = async |spec| {
        let all =
            admin.cluster().list_offsets(online.clone(), spec, Isolation::ReadCommitted).await;
        let all = all.into_iter().map(|(at, it)| Ok((at, it?.map_or(0, |it| it.offset))));
        all.collect::<Result<BTreeMap<_, _>, Problem>>()
    };
    let (starts, mut ends) =
        (offsets(OffsetSpec::Beginning).await?, offsets(OffsetSpec::End).await?);
    ends.retain(|at, end| starts.get(at).is_some_and(|start| start < end));
    let share = (RECORDS / ends.len().max(1) as i64).max(1);
    let is_all = ends.iter().all(|(at, end)| end - starts[at] <= share);
    let config = ConsumerConfig::default()
        .isolation(Isolation::ReadCommitted)
        .offset_reset(OffsetReset::Beginning)
        .max_fetch_size(BUFFER_SIZE as i32)
        .max_buffered_size(BUFFER_SIZE);
    let mut consumer = Consumer::new(admin.cluster().clone(), config)?;
    let start = |at, end: i64| Start::Offset((end - share).max(starts[at]).unsigned_abs());
    consumer.assign(ends.iter().map(|(at, end)| (at.clone(), start(at, *end)))).await?;
    let deadline = Instant::now() + TIME_LIMIT;
    while !ends.is_empty() && Instant::now() < deadline {
        for record in consumer.poll(POLL_TIMEOUT).await? {
            let end = ends.get(&TopicPartition::new(record.topic.clone(), record.partition));
            if end.is_some_and(|end| record.offset < *end) {
                visit(&record);
            }
        }
        ends.retain(|at, end| consumer.position(at).is_ok_and(|position| position < *end));
    }
    Ok(is_all && ends.is_empty() && online.len() == found.partitions.len())
}

/// The last header of this name.
pub(super) fn header<'a>(record: &'a ConsumerRecord, name: &str) -> Option<&'a Bytes> {
    record.headers.iter().rfind(|header| *header.0 == *name)?.1.as_ref()
}

pub(super) fn text_header<'a>(record: &'a ConsumerRecord, name: &str) -> Option<&'a str> {
    str::from_utf8(header(record, name)?).ok()
}

/// The start of a key, a value or a header.
pub(super) fn excerpt(bytes: Option<&Bytes>) -> Cell {
    let bytes = bytes.map_or(&[][..], |it| it);
    let more = if bytes.len() > SHOWN_BYTES { "…" } else { "" };
    Cell::text(String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]) + more)
}

/// A link to the page of a record.
pub(super) fn record_link(topic: &str, partition: i32, offset: i64) -> String {
    let (partition, offset) = (partition.to_string(), offset.to_string());
    link("record", &[("name", topic), ("partition", &partition), ("offset", &offset)])
}
