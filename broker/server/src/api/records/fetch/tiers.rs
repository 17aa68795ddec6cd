//! Reads a partition's batches from the page cache, the disk or the object store.

use std::task::Poll;
use std::time::Duration;

use synod_log::{AbortedTransaction, LogError, LogView, Slice};
use synod_replica::device::DeviceBudget;
use synod_replica::partition::{LogReader, RemoteSlice, Seek};

use super::batches;
use crate::clock;
use crate::limits::COLD_READ_AHEAD;

/// Batches from the object store are on the heap, so a response that has this many bytes gets no
/// more. Nor does it get more from a contended device.
const REMOTE_RESPONSE_SIZE: usize = 8 << 20;

/// Keeps the pauses of a large response far below a client's timeout.
const SLOW_READ_SIZE: usize = 1 << 20;

/// The remaining size limit of a response. If `first` is set, one batch may exceed every limit, so
/// that the client always makes progress.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResponseBudget {
    pub(super) size: usize,
    pub(super) first: bool,
    pub(super) used: usize,
}

/// Returns batches, with their aborted transactions from the same tier if `is_isolated`.
///
/// `None` means that the records are withheld for now, for example until a download ends or a
/// failing store recovers. Leading empty batches are skipped, so that they count neither
/// against the size nor as the one batch that may exceed it.
pub(super) async fn read(
    log: &LogReader,
    device: &DeviceBudget,
    (mut from, end): (u64, u64),
    ResponseBudget { size, first, used }: ResponseBudget,
    is_isolated: bool,
) -> Result<Option<(Slice, Vec<AbortedTransaction>)>, LogError> {
    loop {
        let (mut slice, aborted) = if log.is_remote(from) {
            let seek = Seek { must_fit: !first, ..Seek::offset(from, size) };
            match (used < REMOTE_RESPONSE_SIZE).then(|| log.poll_remote(seek)) {
                Some(Poll::Ready(Ok(Some(RemoteSlice { slice, aborted })))) => {
                    (slice, aborted.into_iter().map(|it| it.0).collect())
                }
                _ => return Ok(None),
            }
        } else {
            let local = log.local();
            let is_cold = !local.is_resident(from, size);
            let is_contended = is_cold && device.is_contended(clock::now().mono_ms);
            let size = if is_contended { size.min(SLOW_READ_SIZE) } else { size };
            if is_contended && used >= REMOTE_RESPONSE_SIZE {
                return Ok(None);
            } else if is_contended {
                load_slowly(local, device, from, size, used).await;
            }
            let slice = match is_cold {
                true => read_cold(local, from, size, first, end).await,
                false => local.read(from, size, first, end),
            };
            if let Some(slice) = slice.as_ref().ok().filter(|it| it.next_offset < end) {
                read_ahead(local, device, slice.next_offset);
            }
            let isolated = slice.as_ref().ok().filter(|_| is_isolated);
            let aborted =
                isolated.map(|it| local.aborted_transactions(it.first_offset, it.next_offset));
            // Local retention has dropped the batches meanwhile, and their aborted transactions.
            if log.is_remote(from) {
                continue;
            }
            (slice?, aborted.unwrap_or_default())
        };
        slice.batches = batches::without_empty(&slice.batches, end);
        if !slice.is_empty() || slice.next_offset == from {
            return Ok(Some((slice, aborted)));
        }
        from = slice.next_offset;
        tokio::task::coop::consume_budget().await;
    }
}

/// A consumer of old records will request the following ones next. Each of its fetches extends the
/// prefetched range, so that the device works while the response is on its way.
fn read_ahead(log: &LogView, device: &DeviceBudget, from: u64) {
    if !log.is_resident_ahead(from, COLD_READ_AHEAD) && !device.is_contended(clock::now().mono_ms) {
        let cold = log.clone();
        tokio::task::spawn_blocking(move || cold.prefetch(from, COLD_READ_AHEAD));
    }
}

/// Reads records that are not in the page cache, on a blocking thread.
async fn read_cold(
    log: &LogView,
    from: u64,
    size: usize,
    first: bool,
    end: u64,
) -> Result<Slice, LogError> {
    let cold = log.clone();
    let read = move || {
        cold.prefetch(from, size);
        cold.load(from, size);
        cold.read(from, size, first, end)
    };
    // If the task fails, either the broker is stopping or repeating the read here exposes the
    // cause.
    tokio::task::spawn_blocking(read).await.unwrap_or_else(|_| log.read(from, size, first, end))
}

/// Loads in small steps, and then leaves the device to producers for as long as they need it. The
/// consumer must still catch up, so all pauses of a response let a log grow by only a part of what
/// is read from it.
async fn load_slowly(log: &LogView, device: &DeviceBudget, from: u64, size: usize, used: usize) {
    const PAUSE_PARTS: u32 = 4;
    let cold = log.clone();
    let began_ms = clock::now().mono_ms;
    let end = log.end();
    // The following read reports an error.
    let _ = tokio::task::spawn_blocking(move || cold.load_in_background(from, size)).await;
    let pause = Duration::from_millis(device.pause_ms(size as u64, began_ms, clock::now().mono_ms));
    if pause.is_zero() {
        // Keep the device working while the response is on its way. A prefetch would not,
        // because Linux limits it to one request.
        let cold = log.clone();
        tokio::task::spawn_blocking(move || cold.load(from, 3 * size));
        return;
    }
    let growth = size / 8 / (1 + used / size.max(1));
    for _ in 0..PAUSE_PARTS {
        if log.end() <= end || log.size_from(end) < growth as u64 {
            tokio::time::sleep(pause / PAUSE_PARTS).await;
        }
    }
}
