//! A partition's whole log: the records in the object store, followed by the local ones.
//!
//! [`LogView::start`] is only the start of the local part. Clients and queues see
//! [`LogReader::start`].

use std::fmt;
use std::sync::Arc;
use std::task::{Poll, Waker};

use synod_cluster::metadata::archive::{Archived, Extent};
use synod_log::{AbortedTransaction, LogView, PartitionKey, Slice};

/// Reads from the object store without blocking.
pub trait RemoteTier: fmt::Debug + Send + Sync {
    /// Returns cached batches, or starts a download that outlives the request. A caller that is not
    /// woken must poll again after a while.
    fn poll_read(&self, root: &Extent, seek: Seek, waker: &Waker) -> RemoteRead;

    /// The timestamp of the first record to consume from an offset on, or a later one as an
    /// estimate. `None` if there is no such record. A pending caller is not woken.
    fn poll_time(&self, key: PartitionKey, root: &Extent, offset: u64) -> Poll<Option<i64>>;
}

/// `None` if no batch matches.
pub type RemoteRead = Poll<Result<Option<RemoteSlice>, Arc<str>>>;

/// Selects the first batch that ends after `offset` and has a record from `timestamp` on, and the
/// following batches that fit into `max_size`.
#[derive(Clone, Copy, Debug)]
pub struct Seek {
    pub offset: u64,
    pub timestamp: i64,
    pub max_size: usize,
    /// Selects nothing if the first batch exceeds `max_size`.
    pub must_fit: bool,
}

impl Seek {
    pub fn offset(offset: u64, max_size: usize) -> Seek {
        Seek { offset, timestamp: i64::MIN, max_size, must_fit: false }
    }

    pub fn timestamp(timestamp: i64) -> Seek {
        Seek { timestamp, ..Seek::offset(0, 0) }
    }
}

#[derive(Clone, Debug)]
pub struct RemoteSlice {
    pub slice: Slice,
    /// Each with the offset of its marker, or a greater one if that is not in the slice.
    pub aborted: Vec<(AbortedTransaction, u64)>,
}

/// A partition's objects, and the way to read them.
#[derive(Debug)]
pub(super) struct Objects {
    pub(super) archived: Arc<Archived>,
    pub(super) remote: Option<Arc<dyn RemoteTier>>,
    /// Wakes the partition's long polls.
    pub(super) waker: Waker,
}

/// It is made for one request, and does not follow later uploads.
#[derive(Clone, Debug)]
pub struct LogReader {
    pub(super) local: LogView,
    pub(super) objects: Option<Arc<Objects>>,
}

impl From<LogView> for LogReader {
    fn from(local: LogView) -> LogReader {
        LogReader { local, objects: None }
    }
}

impl LogReader {
    fn tiered(&self) -> Option<&Objects> {
        self.objects.as_deref().filter(|it| it.archived.is_tiered)
    }

    /// Has the offsets from [`LogReader::local_start`] on.
    pub fn local(&self) -> &LogView {
        &self.local
    }

    /// The log start offset.
    pub fn start(&self) -> u64 {
        self.tiered().map_or_else(|| self.local.start(), |it| it.archived.start)
    }

    /// The first offset that is read from the disk.
    pub fn local_start(&self) -> u64 {
        let least = self.tiered().map_or(0, |it| it.archived.local_start.max(it.archived.start));
        self.local.start().max(least)
    }

    /// Whether only the object store has this offset.
    pub fn is_remote(&self, offset: u64) -> bool {
        self.tiered().is_some() && (self.start()..self.local_start()).contains(&offset)
    }

    /// Reads from the offsets that only the object store has.
    pub fn poll_remote(&self, seek: Seek) -> RemoteRead {
        match self.remote_part() {
            None => Poll::Ready(Ok(None)),
            Some((Objects { remote: Some(remote), waker, .. }, root)) => {
                remote.poll_read(&root, seek, waker)
            }
            Some(_) => Poll::Ready(Err("object_store.url is not set on this broker".into())),
        }
    }

    /// As [`RemoteTier::poll_time`], for the offsets that only the object store has.
    pub fn poll_remote_time(&self, key: PartitionKey, offset: u64) -> Poll<Option<i64>> {
        match self.remote_part().filter(|(_, root)| offset < root.end) {
            None => Poll::Ready(None),
            Some((Objects { remote: Some(remote), .. }, root)) => {
                remote.poll_time(key, &root, offset.max(root.start))
            }
            Some((_, root)) => Poll::Ready(Some(root.max_timestamp)),
        }
    }

    fn remote_part(&self) -> Option<(&Objects, Extent)> {
        let objects = self.tiered()?;
        let root = objects.archived.root.clone()?.within(&(self.start()..self.local_start()))?;
        Some((objects, root))
    }

    /// Bytes of the batches in both tiers, each counted once. `retention.bytes` limits this size.
    pub fn size(&self) -> u64 {
        let Some((Objects { archived, .. }, _)) = self.remote_part() else {
            return self.local.size();
        };
        self.local.size().max(archived.size() + self.local.size_from(archived.end()))
    }

    /// As [`LogView::epoch_end_offset`]. Restored batches have new leader epochs, while committed
    /// offsets and the states of queues still name the old ones.
    pub fn epoch_end_offset(&self, epoch: i32, end: u64) -> Option<(i32, u64)> {
        match self.objects.as_ref().and_then(|it| it.archived.restored) {
            Some((round, restored_end)) if i64::from(epoch) < i64::from(round) => {
                Some((epoch, restored_end.min(end)))
            }
            _ => {
                let (found, found_end) = self.local.epoch_end_offset(epoch, end)?;
                let is_replaced = found_end < self.local_start();
                Some(if is_replaced { (epoch, self.local_start()) } else { (found, found_end) })
            }
        }
    }

    /// As [`LogView::end_as_of`].
    pub fn end_as_of(&self, epoch: u32) -> u64 {
        let end = self.local.end();
        let found = self.epoch_end_offset(epoch.try_into().unwrap_or(i32::MAX), end);
        found.map_or(end, |it| it.1)
    }
}
