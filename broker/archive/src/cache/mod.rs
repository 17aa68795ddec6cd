//! The batches that consumers read, in a bounded amount of memory. A fast reader gets whole objects
//! ahead of its position, and a slow one only the bytes for its next fetch. All readers of an
//! object share one download, which no request can cancel.

mod index;
mod part;
mod policy;
mod pool;
mod state;
#[cfg(test)]
mod tests;
mod times;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker, ready};

use bytes::Bytes;
use synod_cluster::metadata::archive::Extent;
use synod_log::{PartitionKey, Slice};
use synod_replica::partition::{RemoteRead, RemoteSlice, RemoteTier, Seek};
use tokio::sync::mpsc::UnboundedSender;

use self::part::Part;
use self::policy::Policy;
pub(crate) use self::state::Downloaded;
use self::state::{Cached, Need, State};
use self::times::Times;
use crate::fault::Result;
use crate::format::headers;
use crate::hub::Event;

#[derive(Debug)]
pub(crate) struct Cache {
    /// Locked before `state`.
    times: Mutex<Times>,
    state: Mutex<State>,
}

impl RemoteTier for Cache {
    fn poll_read(&self, root: &Extent, mut seek: Seek, waker: &Waker) -> RemoteRead {
        loop {
            let mut state = lock(&self.state);
            let Some(leaf) = ready!(state.find(root, seek, Need::Now(waker)))? else {
                return Poll::Ready(Ok(None));
            };
            seek.offset = seek.offset.max(leaf.start);
            let cached = ready!(state.chunks(&leaf, seek, Need::Now(waker)))?;
            drop(state);
            let cached_end = cached.chunks.last().map_or(leaf.end, |(last, _)| last.offsets.end);
            let Some(found) = read(&cached, seek, leaf.end) else {
                seek.offset = cached_end.min(leaf.end);
                lock(&self.state).note_passed(&leaf, &cached, seek.offset);
                continue;
            };
            let size = found.slice.size();
            if seek.must_fit && size > seek.max_size {
                return Poll::Ready(Ok(None));
            }
            let mut state = lock(&self.state);
            if seek.max_size == 0 {
                state.note_passed(&leaf, &cached, cached_end);
            } else {
                state.note_passed(&leaf, &cached, found.slice.next_offset);
                state.read_ahead(root, &leaf, found.slice.next_offset, size as u64);
            }
            return Poll::Ready(Ok(Some(found)));
        }
    }

    fn poll_time(&self, key: PartitionKey, root: &Extent, offset: u64) -> Poll<Option<i64>> {
        lock(&self.times).poll(&mut lock(&self.state), key, root, offset)
    }
}

impl Cache {
    pub(crate) fn new(size: u64, object_size: usize, downloads: UnboundedSender<Event>) -> Cache {
        let policy = Policy { cache_size: size, object_size: object_size as u64 };
        let times = Mutex::new(Times::new(policy.chunk_size()));
        Cache { times, state: Mutex::new(State::new(policy, downloads)) }
    }

    /// What to download of the object in an [`Event::Download`]. `None` for a manifest.
    pub(crate) fn part(&self, extent: &Extent) -> Option<Part> {
        lock(&self.state).part(&extent.object.name)
    }

    pub(crate) fn handle_downloaded(&self, extent: &Extent, result: Result<Downloaded>) {
        let wakers = lock(&self.state).handle_downloaded(extent, result);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Drops unused objects, and errors so that they are retried. Returns the remaining size.
    pub(crate) fn end_period(&self) -> u64 {
        lock(&self.times).end_period();
        let mut state = lock(&self.state);
        state.end_period();
        state.size()
    }
}

/// The selected batches that begin before `end`. A part of a chunk is copied, so that a slow client
/// keeps no more than its response in memory.
fn read(cached: &Cached, seek: Seek, end: u64) -> Option<RemoteSlice> {
    let mut slice = Slice { batches: Vec::new(), first_offset: 0, next_offset: 0 };
    let mut size = 0;
    for (_, bytes) in &cached.chunks {
        let mut taken = 0..0;
        for (position, header) in
            headers(bytes).take_while(|(_, header)| header.base_offset() < end)
        {
            if size == 0 {
                if header.end_offset() <= seek.offset || header.max_timestamp() < seek.timestamp {
                    continue;
                }
                slice.first_offset = header.base_offset();
                taken.start = position;
            } else if size + header.size() > seek.max_size {
                break;
            }
            size += header.size();
            slice.next_offset = header.end_offset();
            taken.end = position + header.size();
        }
        if taken.len() == bytes.len() {
            slice.batches.push(bytes.clone());
        } else if !taken.is_empty() {
            slice.batches.push(Bytes::copy_from_slice(&bytes[taken.clone()]));
        }
        if size > 0 && taken.end < bytes.len() {
            break;
        }
    }
    let overlapping = cached.index.aborted.iter().filter(|(transaction, marker)| {
        transaction.first_offset < slice.next_offset && *marker >= slice.first_offset
    });
    let aborted = overlapping.copied().collect();
    (size > 0).then_some(RemoteSlice { slice, aborted })
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
