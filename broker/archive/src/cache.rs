//! The objects that consumers read, in a bounded amount of memory. All readers of an object share
//! one download, which no request can cancel.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker, ready};

use synod_node::metadata::archive::Extent;
use synod_node::partition::{RemoteRead, RemoteTier, Seek};
use tokio::sync::mpsc::UnboundedSender;

use crate::format::Data;
use crate::hub::Event;

/// Objects that are downloaded ahead of a consumer.
const READ_AHEAD: usize = 8;

/// An object that has not been read to its end stays for this many periods, even if other readers
/// wait for its memory. Otherwise many readers would evict each other's objects unread.
const PROTECTED_PERIODS: u64 = 2;

/// An unused object is dropped after this many periods.
const IDLE_PERIODS: u64 = 30;

#[derive(Clone, Debug)]
pub(crate) enum Object {
    Manifest(Arc<[Extent]>),
    Data(Arc<Data>),
}

type Outcome<T> = Result<T, Arc<str>>;

#[derive(Clone, Copy, Debug)]
enum Need<'a> {
    Now(&'a Waker),
    Ahead,
}

#[derive(Debug, Default)]
struct Entry {
    size: u64,
    /// `None` while it is being downloaded.
    outcome: Option<Outcome<Object>>,
    wakers: Vec<Waker>,
    is_consumed: bool,
    /// The periods of its download and of its last use.
    loaded: u64,
    used: u64,
}

#[derive(Debug)]
pub(crate) struct Cache(Mutex<State>);

#[derive(Debug)]
struct State {
    entries: BTreeMap<String, Entry>,
    max_size: u64,
    period: u64,
    downloads: UnboundedSender<Event>,
}

impl RemoteTier for Cache {
    fn poll_read(&self, root: &Extent, mut seek: Seek, waker: &Waker) -> RemoteRead {
        loop {
            let mut state = self.lock();
            let Some(leaf) = ready!(state.find(root, seek, Need::Now(waker)))? else {
                return Poll::Ready(Ok(None));
            };
            let object = state.get(&leaf, Need::Now(waker));
            if seek.max_size > 0 {
                state.read_ahead(root, leaf.end);
            }
            drop(state);
            let Object::Data(data) = ready!(object)? else { return Poll::Ready(Ok(None)) };
            let found = data.read(Seek { offset: seek.offset.max(leaf.start), ..seek }, leaf.end);
            if let Some(found) = found {
                if let Some(entry) = self.lock().entries.get_mut(&leaf.object.name) {
                    entry.is_consumed = seek.max_size == 0 || found.slice.next_offset >= leaf.end;
                }
                return Poll::Ready(Ok(Some(found)));
            }
            seek.offset = leaf.end;
        }
    }
}

impl Cache {
    pub(crate) fn new(max_size: u64, downloads: UnboundedSender<Event>) -> Cache {
        Cache(Mutex::new(State { entries: BTreeMap::new(), max_size, period: 0, downloads }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn handle_downloaded(&self, name: &str, outcome: Outcome<Object>) {
        let mut state = self.lock();
        let period = state.period;
        let Some(entry) = state.entries.get_mut(name) else { return };
        (entry.outcome, entry.loaded, entry.used) = (Some(outcome), period, period);
        let wakers = std::mem::take(&mut entry.wakers);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Drops unused objects, and errors so that they are retried. Returns the remaining size.
    pub(crate) fn end_period(&self) -> u64 {
        let State { entries, period, .. } = &mut *self.lock();
        *period += 1;
        entries.retain(|_, it| match it.outcome {
            None => true,
            Some(Ok(_)) => *period < it.used + IDLE_PERIODS,
            Some(Err(_)) => *period < it.loaded + PROTECTED_PERIODS,
        });
        entries.values().map(|it| it.size).sum()
    }
}

impl State {
    /// The first data object in an extent that may have the batch.
    fn find(
        &mut self,
        extent: &Extent,
        seek: Seek,
        need: Need<'_>,
    ) -> Poll<Outcome<Option<Extent>>> {
        let may_have = |it: &Extent| it.end > seek.offset && it.max_timestamp >= seek.timestamp;
        if extent.level == 0 || !may_have(extent) {
            return Poll::Ready(Ok(may_have(extent).then(|| extent.clone())));
        }
        if let Object::Manifest(children) = ready!(self.get(extent, need))? {
            let children = children.iter().filter(|it| may_have(it));
            for child in children.filter_map(|it| it.clone().within(&(extent.start..extent.end))) {
                if let found @ Some(_) = ready!(self.find(&child, seek, need))? {
                    return Poll::Ready(Ok(found));
                }
            }
        }
        Poll::Ready(Ok(None))
    }

    fn read_ahead(&mut self, root: &Extent, mut offset: u64) {
        for _ in 0..READ_AHEAD {
            let Poll::Ready(Ok(Some(next))) = self.find(root, Seek::offset(offset, 0), Need::Ahead)
            else {
                return;
            };
            if self.get(&next, Need::Ahead).is_pending()
                && !self.entries.contains_key(&next.object.name)
            {
                return;
            }
            offset = next.end;
        }
    }

    fn get(&mut self, extent: &Extent, need: Need<'_>) -> Poll<Outcome<Object>> {
        let (name, size) = (&extent.object.name, extent.object.size);
        if !self.entries.contains_key(name) && self.make_space(size, need) {
            self.entries.insert(name.clone(), Entry { size, ..Entry::default() });
            drop(self.downloads.send(Event::Download(extent.clone())));
        }
        let Some(entry) = self.entries.get_mut(name) else { return Poll::Pending };
        if let Need::Now(waker) = need {
            entry.used = self.period;
            if entry.outcome.is_none() && !entry.wakers.iter().any(|it| it.data() == waker.data()) {
                entry.wakers.push(waker.clone());
            }
        }
        entry.outcome.clone().map_or(Poll::Pending, Poll::Ready)
    }

    /// Reading ahead evicts only consumed objects, and leaves a third of the memory to others.
    fn make_space(&mut self, size: u64, need: Need<'_>) -> bool {
        let is_urgent = matches!(need, Need::Now(_));
        let limit = if is_urgent { self.max_size } else { self.max_size / 3 * 2 };
        // An object that is larger than the cache must still be readable.
        let size = size.min(self.max_size / 2);
        let mut excess =
            (size + self.entries.values().map(|it| it.size).sum::<u64>()).saturating_sub(limit);
        let is_old =
            |it: &Entry| it.outcome.is_some() && self.period >= it.loaded + PROTECTED_PERIODS;
        let mut spare = Vec::from_iter(
            self.entries
                .iter()
                .filter(|(_, it)| excess > 0 && (it.is_consumed || is_urgent && is_old(it))),
        );
        spare.sort_by_key(|(_, it)| (!it.is_consumed, it.used, std::cmp::Reverse(it.size)));
        let mut evicted = Vec::new();
        for (name, entry) in spare {
            evicted.extend((excess > 0).then(|| name.clone()));
            excess = excess.saturating_sub(entry.size);
        }
        evicted.iter().filter(|_| excess == 0).for_each(|name| drop(self.entries.remove(name)));
        excess == 0
    }
}
