//! Fetches ranges of offsets and keeps the records that pass the filter.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::Range;
use std::time::{Duration, Instant};

use synod_cli::records::size_of;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, ConsumerRecord, Start};
use tokio::task::{spawn_blocking, yield_now};

use super::Query;
use crate::response::Problem;

/// Bytes that are fetched ahead. The console runs inside the broker, so this is kept small.
const BUFFER_SIZE: usize = 4 << 20;

/// A read of at most so many records fetches only what it is likely to need, at this size each.
const BRIEF_COUNT: u64 = 1000;
const USUAL_RECORD_SIZE: usize = 4 << 10;

/// Largest batch after decompression.
const MAX_BATCH_SIZE: usize = 32 << 20;

/// Larger records are matched on another thread if the filter is slow.
pub(super) const MAX_INLINE_SIZE: usize = 16 << 10;

/// Offsets by partition.
pub(crate) type Ranges = BTreeMap<i32, Range<i64>>;

/// When a scan stops before its end.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    time: Duration,
    bytes: u64,
}

impl Limits {
    pub(crate) const SEARCH: Self = Self { time: Duration::from_secs(10), bytes: 4 << 30 };
    pub(crate) const EXPORT: Self = Self { time: Duration::from_secs(600), bytes: 16 << 30 };
    pub(crate) const TAIL: Self = Self { time: Duration::MAX, bytes: u64::MAX };
}

pub(crate) struct Scan {
    pub(crate) query: Query,
    /// The offsets that have not been examined yet.
    pub(crate) unread: Ranges,
    /// The timestamp of a recently examined record, by partition.
    pub(crate) timestamps: BTreeMap<i32, i64>,
    /// Records and bytes that have been examined.
    pub(crate) record_count: u64,
    pub(crate) size: u64,
    consumer: Consumer,
    /// The partitions with unread offsets.
    open: Vec<TopicPartition>,
    limits: Limits,
    began: Instant,
}

impl Scan {
    pub(crate) fn new(query: Query, limits: Limits) -> Result<Self, Problem> {
        Self::for_count(query, limits, u64::MAX)
    }

    /// For a caller that stops after `count` matches.
    pub(crate) fn for_count(query: Query, limits: Limits, count: u64) -> Result<Self, Problem> {
        let share = (BUFFER_SIZE / query.partitions.len().max(1)).clamp(64 << 10, 1 << 20);
        let mut config = ConsumerConfig::default()
            .isolation(query.isolation)
            .max_fetch_size(BUFFER_SIZE as i32)
            .max_partition_fetch_size(share as i32)
            .max_buffered_size(BUFFER_SIZE)
            .max_batch_size(MAX_BATCH_SIZE)
            // A fetch that waits at the end of a partition would delay the next assignment.
            .max_fetch_wait(Duration::from_millis(if query.follow { 500 } else { 0 }))
            .retry_timeout(Some(Duration::from_secs(if query.follow { 30 } else { 5 })));
        if query.filter.is_empty() && !query.follow && (1..=BRIEF_COUNT).contains(&count) {
            let size = (count as usize * USUAL_RECORD_SIZE).min(BUFFER_SIZE);
            config = config
                .brief()
                .max_poll_records(count as usize)
                .max_partition_fetch_size(size.min(share) as i32)
                .max_fetch_size(size as i32);
        }
        Ok(Self {
            consumer: Consumer::new(query.cluster.clone(), config)?,
            query,
            unread: Ranges::new(),
            timestamps: BTreeMap::new(),
            record_count: 0,
            size: 0,
            open: Vec::new(),
            limits,
            began: Instant::now(),
        })
    }

    /// Reads these offsets from now on.
    pub(crate) async fn assign(&mut self, ranges: Ranges) -> Result<(), Problem> {
        let mut starts = Vec::new();
        for (index, range) in ranges.iter().filter(|(_, range)| !range.is_empty()) {
            let partition = TopicPartition::new(self.query.topic.name.clone(), *index);
            starts.push((partition, Start::Offset(range.start.unsigned_abs())));
        }
        self.open = starts.iter().map(|(partition, _)| partition.clone()).collect();
        self.unread = ranges;
        Ok(self.consumer.assign(starts).await?)
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.unread.values().all(Range::is_empty)
    }

    pub(crate) fn is_at_limit(&self) -> bool {
        let max_bytes = self.query.max_bytes.map_or(u64::MAX, NonZeroU64::get);
        self.size >= self.limits.bytes.min(max_bytes) || self.began.elapsed() >= self.limits.time
    }

    /// Examines the next records, and returns those that match as they are stored.
    pub(crate) async fn next(&mut self, wait: Duration) -> Result<Vec<ConsumerRecord>, Problem> {
        // Other requests share this thread.
        yield_now().await;
        let mut records = self.consumer.poll(wait).await?;
        self.advance(&mut records)?;
        self.timestamps.extend(records.last().map(|it| (it.partition, it.timestamp)));
        self.record_count += records.len() as u64;
        self.size += size_of(&records) as u64;
        let Query { filter, decoding, .. } = &self.query;
        if filter.is_empty() || !(filter.is_slow() || decoding.applies_to(&records)) {
            filter.retain(&mut records);
            return Ok(records);
        }
        let mut matches = Vec::new();
        for record in records {
            if self.began.elapsed() >= self.limits.time {
                let unread = self.unread.entry(record.partition).or_default();
                unread.start = unread.start.min(record.offset);
            } else if self.matches(record.clone()).await? {
                matches.push(record);
            }
        }
        Ok(matches)
    }

    /// Decodes the record if the query says so.
    pub(crate) async fn decode(&self, record: &mut ConsumerRecord) -> Result<(), Problem> {
        let decoded = self.query.decoding.decode_record(record).await;
        decoded.map(drop).map_err(|error| Problem::new(502, error.to_string()))
    }

    /// Notes how far the consumer has come, and drops the records beyond the ranges.
    fn advance(&mut self, records: &mut Vec<ConsumerRecord>) -> Result<(), Problem> {
        let open_count = self.open.len();
        for partition in std::mem::take(&mut self.open) {
            let unread = self.unread.entry(partition.partition).or_default();
            unread.start = self.consumer.position(&partition)?.min(unread.end);
            match unread.is_empty() {
                true => self.consumer.pause(&partition)?,
                false => self.open.push(partition),
            }
        }
        if self.open.len() < open_count {
            records.retain(|it| self.unread.get(&it.partition).is_some_and(|r| it.offset < r.end));
        }
        Ok(())
    }

    async fn matches(&self, mut record: ConsumerRecord) -> Result<bool, Problem> {
        tokio::task::coop::consume_budget().await;
        self.decode(&mut record).await?;
        let filter = self.query.filter.clone();
        if size_of(std::slice::from_ref(&record)) <= MAX_INLINE_SIZE {
            return Ok(filter.matches(&record));
        }
        let matched = spawn_blocking(move || filter.matches(&record)).await;
        matched.map_err(|error| Problem::new(500, format!("the search failed: {error}")))
    }
}
