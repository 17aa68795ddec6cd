//! Finds records by their timestamps.
//!
//! Indexes and batch headers only name candidates. The record that gave a batch its maximum
//! timestamp may have been trimmed or compacted, and then the search continues.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::Bytes;
use synod_log::LogView;
use synod_replica::partition::{PartitionView, Seek};
use synod_wire::ErrorCode;
use synod_wire::batch::{Batch, BatchError};

use crate::api::error_codes::of_log_error;

/// Largest decompressed size of a batch that is searched, in bytes.
const DECOMPRESSED_SIZE: usize = 256 << 20;

/// A record's offset and timestamp.
type Found = Option<(i64, i64)>;

/// The result of searching one batch.
struct Candidate {
    offsets: Range<u64>,
    /// The first record at or after the wanted timestamp.
    first: Found,
    /// The newest of the records before that one.
    newest_older: Found,
}

/// How far the search for the first record at or after a timestamp has come.
#[derive(Clone, Copy)]
pub(super) enum Progress {
    /// There is none before this offset.
    Until(u64),
    Done(Result<Found, ErrorCode>),
}

/// One step of that search, which reads one batch.
pub(super) struct Step {
    view: Arc<PartitionView>,
    offsets: Range<u64>,
    timestamp: i64,
    local_start: u64,
    remote: Option<Bytes>,
}

impl Step {
    /// It is pending while it needs a download.
    pub(super) fn prepare(
        view: Arc<PartitionView>,
        offsets: Range<u64>,
        timestamp: i64,
    ) -> Poll<Result<Step, ErrorCode>> {
        let log = view.reader();
        let local_start = log.local_start();
        let from = log.start().max(offsets.start);
        let remote = ready!(log.poll_remote(Seek { offset: from, ..Seek::timestamp(timestamp) }));
        let remote = remote.or(Err(ErrorCode::KAFKA_STORAGE_ERROR))?;
        let remote = remote.and_then(|mut it| it.slice.batches.pop());
        Poll::Ready(Ok(Step { view, offsets: from..offsets.end, timestamp, local_start, remote }))
    }

    pub(super) fn holds_batch(&self) -> bool {
        self.remote.is_some()
    }

    fn take(self) -> Progress {
        let Step { view, offsets, timestamp, local_start, remote } = self;
        let from = offsets.start;
        let candidate = match remote {
            Some(batch) => search_batch(batch, from, timestamp).map(Some),
            None => match search_local(view.reader().local(), offsets, timestamp) {
                // Records have moved to the object store since the step was prepared.
                _ if view.reader().is_remote(local_start) => return Progress::Until(from),
                candidate => candidate,
            },
        };
        match candidate {
            Ok(Some(Candidate { offsets, first: None, .. })) => Progress::Until(offsets.end),
            candidate => Progress::Done(candidate.map(|it| it?.first)),
        }
    }
}

/// The steps share one change of thread, which takes longer than most of them.
pub(super) async fn take_all(steps: Vec<Step>) -> Vec<Progress> {
    let count = steps.len();
    let taken = blocking(move || Ok(steps.into_iter().map(Step::take).collect())).await;
    taken.unwrap_or_else(|code| vec![Progress::Done(Err(code)); count])
}

/// The first record with the greatest timestamp below `end`. As in Kafka, this search covers only
/// the disk.
pub(super) async fn newest(view: &PartitionView, end: u64) -> Result<Found, ErrorCode> {
    loop {
        let log = view.reader();
        let local_start = log.local_start();
        let found = blocking(move || newest_in(log.local(), log.start()..end)).await;
        if view.reader().local_start() == local_start {
            return found;
        }
    }
}

fn newest_in(log: &LogView, offsets: Range<u64>) -> Result<Found, ErrorCode> {
    let mut newest: Found = None;
    let mut ranges = vec![offsets];
    while let Some(range) = ranges.pop() {
        let least = newest.map_or(0, |(_, timestamp)| timestamp);
        let greatest = log.max_timestamp_in(range.clone()).map_err(|error| of_log_error(&error))?;
        let Some(greatest) = greatest.filter(|greatest| *greatest >= least) else { continue };
        let Some(candidate) = search_local(log, range.clone(), greatest)? else { continue };
        newest = newer(newest, candidate.first.or(candidate.newest_older));
        if candidate.first.is_none() {
            ranges.push(range.start..candidate.offsets.start);
            ranges.push(candidate.offsets.end..range.end);
        }
    }
    Ok(newest.filter(|(_, timestamp)| *timestamp >= 0))
}

/// The record with the greater timestamp, or else the lower offset.
fn newer(one: Found, other: Found) -> Found {
    one.into_iter().chain(other).max_by_key(|&(offset, timestamp)| (timestamp, Reverse(offset)))
}

/// Runs a search on a thread that may wait for the device.
async fn blocking<T: Send + 'static>(
    search: impl FnOnce() -> Result<T, ErrorCode> + Send + 'static,
) -> Result<T, ErrorCode> {
    tokio::task::spawn_blocking(search).await.unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
}

fn search_local(
    log: &LogView,
    offsets: Range<u64>,
    timestamp: i64,
) -> Result<Option<Candidate>, ErrorCode> {
    let from = offsets.start;
    let batch =
        log.batch_for_timestamp_in(timestamp, offsets).map_err(|error| of_log_error(&error))?;
    batch.map(|batch| search_batch(batch, from.max(log.start()), timestamp)).transpose()
}

/// Searches the records of a batch from the offset `from` on.
fn search_batch(mut bytes: Bytes, from: u64, timestamp: i64) -> Result<Candidate, ErrorCode> {
    let corrupt = |_: BatchError| ErrorCode::CORRUPT_MESSAGE;
    let batch = Batch::split_from(&mut bytes).map_err(corrupt)?;
    let header = batch.header();
    let offsets = header.base_offset.cast_unsigned()..header.end_offset().cast_unsigned();
    let mut candidate = Candidate { offsets, first: None, newest_older: None };
    for record in batch.records(DECOMPRESSED_SIZE).map_err(corrupt)? {
        let record = record.map_err(corrupt)?;
        if record.offset.cast_unsigned() < from {
            continue;
        }
        let found = Some((record.offset, record.timestamp));
        if record.timestamp >= timestamp {
            candidate.first = found;
            break;
        }
        candidate.newest_older = newer(candidate.newest_older, found);
    }
    Ok(candidate)
}
