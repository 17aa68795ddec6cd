//! Finds cached manifests and chunks, and starts the downloads of missing ones.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use bytes::Bytes;
use synod_cluster::metadata::archive::Extent;
use synod_replica::partition::Seek;
use tokio::sync::mpsc::UnboundedSender;

use super::index::{Chunk, Index};
use super::part::{Part, Verified};
use super::policy::Policy;
use super::pool::{Allowance, ITEM_SIZE, Pool, Rank};
use crate::fault::{Fault, Result};
use crate::hub::Event;

/// The most objects that are downloaded ahead of a consumer.
const READ_AHEAD: usize = 8;

/// A failed download is repeated after this many periods.
const RETRY_PERIODS: u64 = 2;

pub(super) type Outcome<T> = Poll<std::result::Result<T, Arc<str>>>;

#[derive(Debug)]
pub(crate) enum Downloaded {
    Manifest(Vec<Extent>),
    Part(Verified),
}

/// Whether missing bytes are downloaded.
#[derive(Clone, Copy, Debug)]
pub(super) enum Need<'a> {
    Now(&'a Waker),
    Background,
    OnlyCached,
}

/// Consecutive cached chunks of one object.
pub(super) struct Cached {
    pub(super) index: Arc<Index>,
    pub(super) chunks: Vec<(Chunk, Bytes)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Manifest(Arc<str>),
    Index(Arc<str>),
    /// With its positions.
    Chunk(Arc<str>, u64, u64),
    /// With its first position.
    Tail(Arc<str>, u64),
}

impl Key {
    fn chunk(name: &Arc<str>, chunk: &Chunk) -> Key {
        Key::Chunk(name.clone(), chunk.positions.start, chunk.positions.end)
    }
}

#[derive(Debug)]
enum Value {
    Manifest(Arc<[Extent]>),
    Index(Arc<Index>),
    Bytes(Bytes),
}

#[derive(Debug)]
struct Download {
    /// `None` for a manifest.
    part: Option<Part>,
    reserved_size: u64,
    wakers: Vec<Waker>,
}

/// The keys of the maps are the names of objects.
#[derive(Debug)]
pub(super) struct State {
    policy: Policy,
    pool: Pool<Key, Value>,
    downloads: BTreeMap<String, Download>,
    /// With the period of the failure.
    failures: BTreeMap<String, (Arc<str>, u64)>,
    rates: BTreeMap<String, u64>,
    events: UnboundedSender<Event>,
}

impl State {
    pub(super) fn new(policy: Policy, events: UnboundedSender<Event>) -> State {
        State {
            policy,
            pool: Pool::new(policy.cache_size),
            downloads: BTreeMap::new(),
            failures: BTreeMap::new(),
            rates: BTreeMap::new(),
            events,
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.pool.size()
    }

    pub(super) fn part(&self, name: &str) -> Option<Part> {
        self.downloads.get(name)?.part.clone()
    }

    /// The first data object in an extent that may have the batch.
    pub(super) fn find(
        &mut self,
        extent: &Extent,
        seek: Seek,
        need: Need<'_>,
    ) -> Outcome<Option<Extent>> {
        let may_have = |candidate: &Extent| {
            candidate.end > seek.offset && candidate.max_timestamp >= seek.timestamp
        };
        if extent.level == 0 || !may_have(extent) {
            return Poll::Ready(Ok(may_have(extent).then(|| extent.clone())));
        }
        let children = ready!(self.manifest(extent, need))?;
        let children = children.iter().filter(|child| may_have(child));
        for child in children.filter_map(|child| child.clone().within(&(extent.start..extent.end)))
        {
            if let found @ Some(_) = ready!(self.find(&child, seek, need))? {
                return Poll::Ready(Ok(found));
            }
        }
        Poll::Ready(Ok(None))
    }

    /// The chunks for a read. There are none if the object does not have the batch.
    pub(super) fn chunks(&mut self, leaf: &Extent, seek: Seek, need: Need<'_>) -> Outcome<Cached> {
        let name = Arc::from(&*leaf.object.name);
        let index = self.index(&name);
        if index.end() > 0 {
            index.check_offsets(leaf).map_err(|fault| Arc::<str>::from(fault.to_string()))?;
        }
        let candidates = index.chunks_from(seek, leaf.end);
        let mut chunks = Vec::new();
        for chunk in candidates {
            let Some(bytes) = self.bytes(&Key::chunk(&name, chunk)) else { break };
            chunks.push((chunk.clone(), bytes));
            if chunk.positions.end - candidates[0].positions.end >= seek.max_size as u64 {
                break;
            }
        }
        let has_no_match = candidates.is_empty() && index.reaches(leaf.end);
        if has_no_match || !chunks.is_empty() {
            return Poll::Ready(Ok(Cached { index, chunks }));
        }
        if self.may_download(leaf) {
            self.download_part(leaf, seek, need);
        }
        self.wait(leaf, need)
    }

    /// Notes that a reader has passed these chunks up to an offset.
    pub(super) fn note_passed(&mut self, leaf: &Extent, cached: &Cached, offset: u64) {
        let name = Arc::from(&*leaf.object.name);
        let is_done = offset >= leaf.end;
        for (chunk, _) in &cached.chunks {
            let is_passed = is_done || chunk.offsets.end <= offset;
            let rank = if is_passed { Rank::Consumed } else { Rank::Unread };
            self.pool.touch(Key::chunk(&name, chunk), rank);
        }
        self.pool.touch(Key::Index(name), if is_done { Rank::PassedIndex } else { Rank::Index });
    }

    /// Notes that a consumer has read `size` bytes up to an offset, and downloads ahead of it.
    pub(super) fn read_ahead(&mut self, root: &Extent, leaf: &Extent, offset: u64, size: u64) {
        let rate = self.rate(leaf) + size;
        self.rates.insert(leaf.object.name.clone(), rate);
        let mut budget = self.policy.ahead_size(rate);
        let mut seek = Seek::offset(leaf.end, usize::MAX);
        for _ in 0..READ_AHEAD {
            let Poll::Ready(Ok(Some(next))) = self.find(root, seek, Need::Background) else {
                return;
            };
            if offset >= next.start {
                self.rates.insert(next.object.name.clone(), rate.max(self.rate(&next)));
            }
            let Some(rest) = budget.checked_sub(next.object.size) else { return };
            let first = self.chunks(&next, Seek { max_size: 0, ..seek }, Need::OnlyCached);
            let is_missing = first.is_pending() && self.may_download(&next);
            if is_missing && !self.download_part(&next, seek, Need::Background) {
                return;
            }
            budget = rest;
            seek.offset = next.end;
        }
    }

    /// Returns the readers that wait.
    pub(super) fn handle_downloaded(
        &mut self,
        extent: &Extent,
        result: Result<Downloaded>,
    ) -> Vec<Waker> {
        let Some(download) = self.downloads.remove(&extent.object.name) else { return Vec::new() };
        let name = Arc::from(&*extent.object.name);
        self.pool.release(download.reserved_size);
        match result {
            Ok(Downloaded::Manifest(children)) => {
                let manifest = Value::Manifest(children.into());
                self.pool.insert(Key::Manifest(name), manifest, extent.object.size, Rank::Index);
            }
            Ok(Downloaded::Part(verified)) => self.insert(name, verified),
            Err(fault) => {
                // The operator may put the object back, so it is verified from its start again.
                if matches!(fault, Fault::Corrupt(_)) {
                    self.forget(name);
                }
                let failure = (fault.to_string().into(), self.pool.period());
                self.failures.insert(extent.object.name.clone(), failure);
            }
        }
        download.wakers
    }

    pub(super) fn end_period(&mut self) {
        self.pool.end_period();
        self.failures.retain(|_, (_, period)| self.pool.period() < *period + RETRY_PERIODS);
        self.rates.values_mut().for_each(|rate| *rate /= 2);
        self.rates.retain(|_, rate| *rate > 0);
    }

    fn manifest(&mut self, extent: &Extent, need: Need<'_>) -> Outcome<Arc<[Extent]>> {
        let key = Key::Manifest(Arc::from(&*extent.object.name));
        if let Some(Value::Manifest(children)) = self.pool.get(&key) {
            let children = children.clone();
            self.pool.touch(key, Rank::Index);
            return Poll::Ready(Ok(children));
        }
        if let Some(allowance) = self.allowance(need).filter(|_| self.may_download(extent)) {
            self.start(extent, None, allowance);
        }
        self.wait(extent, need)
    }

    /// Starts the largest download that the policy allows, and returns whether there is one.
    fn download_part(&mut self, leaf: &Extent, seek: Seek, need: Need<'_>) -> bool {
        let Some(allowance) = self.allowance(need) else { return false };
        let mut size = if seek.timestamp > i64::MIN { u64::MAX } else { seek.max_size as u64 };
        if let Need::Now(_) = need {
            let rate = self.rate(leaf);
            let rest = self.plan(leaf, seek, u64::MAX);
            if self.start(leaf, Some(rest), self.policy.for_rest(rate)) {
                return true;
            }
            size = self.policy.part_size(size, rate, self.pool.used_size());
        }
        let part = self.plan(leaf, seek, size.max(self.policy.chunk_size()));
        self.start(leaf, Some(part), allowance)
    }

    /// The download of about `size` bytes for a read whose first chunk is not cached.
    fn plan(&self, leaf: &Extent, seek: Seek, size: u64) -> Part {
        let name = Arc::from(&*leaf.object.name);
        let index = self.index(&name);
        let chunk_size = self.policy.chunk_size();
        if let [first, later @ ..] = index.chunks_from(seek, leaf.end) {
            let start = first.positions.start;
            let fitting = later.iter().take_while(|chunk| chunk.positions.end - start <= size);
            let missing =
                fitting.take_while(|chunk| self.pool.get(&Key::chunk(&name, chunk)).is_none());
            let positions = start..missing.last().unwrap_or(first).positions.end;
            return Part { positions, index, tail: Bytes::new(), chunk_size, seek };
        }
        let end = self.policy.part_end(leaf, &index, seek.offset, size);
        // A tail may have outlasted its index, and then be longer than this download.
        let tail = self.bytes(&Key::Tail(name, index.end()));
        let tail = tail.filter(|tail| index.end() + (tail.len() as u64) < end).unwrap_or_default();
        Part { positions: index.end() + tail.len() as u64..end, index, tail, chunk_size, seek }
    }

    /// Returns false if the memory is not available.
    fn start(&mut self, extent: &Extent, part: Option<Part>, allowance: Allowance) -> bool {
        let size = match &part {
            Some(Part { positions: Range { start, end }, tail, .. }) => {
                end - start + tail.len() as u64
            }
            None => extent.object.size,
        };
        // A batch that is larger than the cache must still be readable.
        let size = size.min(self.policy.cache_size / 2);
        // The chunks and their index take a little more than their bytes.
        let reserved_size = size + size / 16 + 4 * ITEM_SIZE;
        if !self.pool.reserve(reserved_size, allowance) {
            return false;
        }
        if let Some(part) = part.as_ref().filter(|part| !part.tail.is_empty()) {
            self.pool.remove(&Key::Tail(Arc::from(&*extent.object.name), part.index.end()));
        }
        let download = Download { part, reserved_size, wakers: Vec::new() };
        self.downloads.insert(extent.object.name.clone(), download);
        drop(self.events.send(Event::Download(extent.clone())));
        true
    }

    fn wait<T>(&mut self, extent: &Extent, need: Need<'_>) -> Outcome<T> {
        if let Some((reason, _)) = self.failures.get(&extent.object.name) {
            return Poll::Ready(Err(reason.clone()));
        }
        if let Need::Now(waker) = need
            && let Some(download) = self.downloads.get_mut(&extent.object.name)
            && !download.wakers.iter().any(|known| known.data() == waker.data())
        {
            download.wakers.push(waker.clone());
        }
        Poll::Pending
    }

    fn insert(&mut self, name: Arc<str>, Verified { index, chunks, tail, wanted }: Verified) {
        let mut insert = |key, bytes: Bytes, position| {
            let rank = if wanted.contains(&position) { Rank::Unread } else { Rank::Consumed };
            let size = bytes.len() as u64;
            self.pool.insert(key, Value::Bytes(bytes), size, rank);
        };
        for (chunk, bytes) in chunks {
            insert(Key::chunk(&name, &chunk), bytes, chunk.positions.start);
        }
        if !tail.is_empty() {
            insert(Key::Tail(name.clone(), index.end()), tail, index.end());
        }
        let size = index.heap_size();
        self.pool.insert(Key::Index(name), Value::Index(index), size, Rank::Index);
    }

    fn forget(&mut self, name: Arc<str>) {
        for chunk in &self.index(&name).chunks {
            self.pool.remove(&Key::chunk(&name, chunk));
        }
        self.pool.remove(&Key::Index(name));
    }

    fn allowance(&self, need: Need<'_>) -> Option<Allowance> {
        match need {
            Need::Now(_) => Some(self.policy.for_part(self.pool.reserved_size())),
            Need::Background => Some(self.policy.for_background()),
            Need::OnlyCached => None,
        }
    }

    /// An object has one download at a time.
    fn may_download(&self, Extent { object, .. }: &Extent) -> bool {
        !self.downloads.contains_key(&object.name) && !self.failures.contains_key(&object.name)
    }

    fn rate(&self, leaf: &Extent) -> u64 {
        self.rates.get(&leaf.object.name).copied().unwrap_or(0)
    }

    fn index(&self, name: &Arc<str>) -> Arc<Index> {
        match self.pool.get(&Key::Index(name.clone())) {
            Some(Value::Index(index)) => index.clone(),
            _ => Arc::default(),
        }
    }

    fn bytes(&self, key: &Key) -> Option<Bytes> {
        match self.pool.get(key)? {
            Value::Bytes(bytes) => Some(bytes.clone()),
            _ => None,
        }
    }
}
