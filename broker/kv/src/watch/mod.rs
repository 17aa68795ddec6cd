//! The watches of one broker's clients.
//!
//! The broker reads each change from the store's leader once, regardless of the number of watches.
//! A watch stores only a range and the next revision to deliver, so nothing queues up for a client
//! that does not read. When it resumes, it is served from the broker's recent changes, or else from
//! the store's history.
//!
//! ```text
//! for all:          while let Some(request) = watches.feed() { watches.handle_feed(ask(request)) }
//! for each stream:  match watches.poll(stream) {
//!                       Some(Step::Send(response)) => send it, and wait until that is done
//!                       Some(Step::Read(id, read)) => send watches.handle_read(.., ask(read))
//!                       None => wait for the stream's waker
//!                   }
//! ```

mod index;
mod recent;

use std::collections::{BTreeMap, VecDeque};
use std::task::Waker;

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_etcd::messages::{Event, EventType, Filter, Header, WatchCreateRequest, WatchResponse};
use synod_etcd::{Error, KeyRange};

use self::index::Index;
use self::recent::Recent;
use super::changes::{Changes, ChangesRequest, event_size};
use super::limits::{ENTRY_SIZE, REQUEST_SIZE, WATCHES_SIZE};

/// The id in a response that is about no watch, or about all.
const NO_WATCH: i64 = -1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

/// All watches. Each is either in `resting`, and has been told all before `recent.end()`, or in its
/// stream's `due`.
#[derive(Debug, Default)]
pub struct Watches {
    streams: BTreeMap<StreamId, Stream>,
    last_stream: StreamId,
    resting: Index<(StreamId, i64)>,
    recent: Recent,
    /// Streams that have asked how far they are, and the least revision that they may be told.
    progress: BTreeMap<StreamId, i64>,
    count: usize,
    size: u64,
}

#[derive(Debug)]
struct Stream {
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    due: VecDeque<i64>,
    waker: Waker,
}

#[derive(Debug)]
struct Watch {
    range: KeyRange,
    /// It has been told all before this revision.
    next: i64,
    wants_puts: bool,
    wants_deletes: bool,
    wants_prev_kv: bool,
    wants_fragments: bool,
    wants_progress: bool,
    /// It has had no event since it was last told of progress.
    is_idle: bool,
}

/// What is to be done for a stream.
#[derive(Debug)]
pub enum Step {
    /// There may be none.
    Send(Vec<WatchResponse>),
    /// The leader has to be asked for this watch.
    Read(i64, ChangesRequest),
}

impl Watches {
    pub fn count(&self) -> usize {
        self.count
    }

    /// `waker` is woken when [`Watches::poll`] may have something.
    pub fn open(&mut self, waker: Waker) -> StreamId {
        self.last_stream.0 += 1;
        let stream = Stream { watches: BTreeMap::new(), next_id: 0, due: VecDeque::new(), waker };
        self.streams.insert(self.last_stream, stream);
        self.last_stream
    }

    pub fn close(&mut self, stream: StreamId) {
        self.progress.remove(&stream);
        for (id, watch) in self.streams.remove(&stream).into_iter().flat_map(|it| it.watches) {
            self.forget(stream, id, &watch);
        }
    }

    /// `store` says where the store stood after the request came.
    pub fn create(
        &mut self,
        stream: StreamId,
        request: &WatchCreateRequest,
        store: &Changes,
    ) -> Vec<WatchResponse> {
        let watch = Watch::new(request, store.revision);
        let is_compacted = watch.next < store.compacted;
        let created = |id| WatchResponse { created: true, ..response(id, store.revision) };
        if self.count == 0 {
            self.recent.restart(store.revision + 1);
        }
        match self.add(stream, request.watch_id, watch) {
            Ok(id) if is_compacted => vec![created(id), self.end_compacted(stream, id, store)],
            Ok(id) => vec![created(id)],
            Err(Error { message: cancel_reason, .. }) => {
                vec![WatchResponse { canceled: true, cancel_reason, ..created(NO_WATCH) }]
            }
        }
    }

    pub fn cancel(&mut self, stream: StreamId, id: i64) -> Option<WatchResponse> {
        let open = self.streams.get_mut(&stream)?;
        let watch = open.watches.remove(&id)?;
        open.due.retain(|due| *due != id);
        self.forget(stream, id, &watch);
        Some(WatchResponse { canceled: true, ..response(id, self.recent.end() - 1) })
    }

    /// The client asks to be told when it has all up to this revision.
    pub fn request_progress(&mut self, stream: StreamId, revision: i64) {
        self.progress.insert(stream, revision);
    }

    /// Tells idle watches how far they are, if they want that. To be called from time to time.
    pub fn notify_progress(&mut self, stream: StreamId) -> Vec<WatchResponse> {
        let end = self.recent.end();
        let open = self.streams.get_mut(&stream).filter(|it| it.due.is_empty());
        let told = open.into_iter().flat_map(|it| &mut it.watches).filter_map(|(id, watch)| {
            let was_idle = std::mem::replace(&mut watch.is_idle, true);
            (watch.wants_progress && was_idle && watch.next <= end).then(|| response(*id, end - 1))
        });
        told.collect()
    }

    /// What the leader is to be asked next for all watches, if there are any.
    pub fn feed(&self) -> Option<ChangesRequest> {
        (self.count > 0).then(|| ChangesRequest { from: self.recent.end(), range: KeyRange::ALL })
    }

    /// The answer to that.
    pub fn handle_feed(&mut self, page: Changes) {
        if page.from != self.recent.end() || self.count == 0 {
            return;
        }
        for Event { kv, .. } in &page.events {
            let streams = &self.streams;
            let wants = |(stream, id): &(StreamId, i64)| {
                streams[stream].watches[id].range.contains(&kv.key)
            };
            for (stream, id) in self.resting.take(&kv.key, wants) {
                self.rouse(stream, id, kv.mod_revision);
            }
        }
        if page.is_compacted {
            for (stream, id) in self.resting.take_all() {
                self.rouse(stream, id, page.from);
            }
        }
        self.recent.add(page);
        let asking = self.progress.keys().filter_map(|stream| self.streams.get(stream));
        asking.for_each(|stream| stream.waker.wake_by_ref());
    }

    /// A [`Step::Read`] comes again until it is answered.
    pub fn poll(&mut self, stream: StreamId) -> Option<Step> {
        let open = self.streams.get(&stream)?;
        let is_hasty = is_planted(PlantedBug::ProgressBeforeEvents);
        if (open.due.is_empty() || is_hasty)
            && let Some(least) = self.progress.get(&stream).copied()
        {
            // Clients go on behind this revision, so it may not lie before what they were told.
            let end = if open.watches.is_empty() { least + 1 } else { self.recent.end() };
            if least < end && open.watches.values().all(|watch| watch.next <= end) {
                self.progress.remove(&stream);
                return Some(Step::Send(vec![response(NO_WATCH, end - 1)]));
            }
        }
        let id = *open.due.front()?;
        let Watch { range, next, .. } = &open.watches[&id];
        let request = ChangesRequest { from: *next, range: range.clone() };
        Some(match self.recent.changes(&request) {
            Some(page) => Step::Send(self.handle_read(stream, id, page)),
            None => Step::Read(id, request),
        })
    }

    /// The answer to the [`Step::Read`] that was polled last.
    pub fn handle_read(&mut self, stream: StreamId, id: i64, page: Changes) -> Vec<WatchResponse> {
        let Some(open) = self.streams.get_mut(&stream) else { return Vec::new() };
        assert_eq!(open.due.pop_front(), Some(id), "a stream reads for one watch at a time");
        let Some(watch) = open.watches.get_mut(&id) else { return Vec::new() };
        if page.is_compacted {
            return vec![self.end_compacted(stream, id, &page)];
        }
        if page.is_bare && watch.wants_prev_kv {
            let cancel_reason = Error::ANSWER_TOO_LARGE.message;
            return vec![WatchResponse {
                cancel_reason,
                ..self.cancel(stream, id).unwrap_or_default()
            }];
        }
        watch.next = page.end;
        if watch.next < self.recent.end() {
            open.due.push_back(id);
        } else {
            self.resting.insert(&watch.range, (stream, id));
        }
        watch.tell(id, page)
    }

    fn add(&mut self, stream: StreamId, wanted_id: i64, watch: Watch) -> Result<i64, Error> {
        let open = self.streams.get_mut(&stream).ok_or(Error::STOPPED)?;
        if watch.next < 0 {
            return Err(Error::COMPACTED);
        }
        if watch.range.is_empty() {
            return Err(Error::EMPTY_WATCH);
        }
        if self.size + watch.size() > WATCHES_SIZE {
            return Err(Error::TOO_MANY_WATCHES);
        }
        let id = match wanted_id {
            0 => open.free_id(),
            id if open.watches.contains_key(&id) => return Err(Error::DUPLICATE_WATCH),
            id => id,
        };
        self.count += 1;
        self.size += watch.size();
        open.watches.insert(id, watch);
        open.due.push_back(id);
        Ok(id)
    }

    fn forget(&mut self, stream: StreamId, id: i64, watch: &Watch) {
        self.resting.remove(&watch.range, &(stream, id));
        self.count -= 1;
        self.size -= watch.size();
    }

    fn end_compacted(&mut self, stream: StreamId, id: i64, store: &Changes) -> WatchResponse {
        self.cancel(stream, id);
        WatchResponse { canceled: true, compact_revision: store.compacted, ..response(id, 0) }
    }

    /// A watch that rested may have something to be told from this revision on.
    fn rouse(&mut self, stream: StreamId, id: i64, revision: i64) {
        if let Some(open) = self.streams.get_mut(&stream)
            && let Some(watch) = open.watches.get_mut(&id)
        {
            watch.next = watch.next.max(revision);
            open.due.push_back(id);
            open.waker.wake_by_ref();
        }
    }
}

impl Stream {
    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }
}

impl Watch {
    fn new(request: &WatchCreateRequest, revision: i64) -> Watch {
        let key = if request.key.is_empty() { KeyRange::ALL.key } else { request.key.clone() };
        Watch {
            range: KeyRange { key, end: request.range_end.clone() },
            next: if request.start_revision == 0 { revision + 1 } else { request.start_revision },
            wants_puts: !request.filters.contains(&Filter::NoPut),
            wants_deletes: !request.filters.contains(&Filter::NoDelete),
            wants_prev_kv: request.prev_kv,
            wants_fragments: request.fragment,
            wants_progress: request.progress_notify,
            is_idle: true,
        }
    }

    fn size(&self) -> u64 {
        ENTRY_SIZE + (self.range.key.len() + self.range.end.len()) as u64
    }

    /// Some clients go on behind the revision in the header, so that is the page's last.
    fn tell(&mut self, id: i64, page: Changes) -> Vec<WatchResponse> {
        let with =
            |events, fragment| WatchResponse { events, fragment, ..response(id, page.end - 1) };
        let wants =
            |kind| if kind == EventType::Put { self.wants_puts } else { self.wants_deletes };
        let (mut responses, mut events, mut size) = (Vec::new(), Vec::new(), 0);
        for mut event in page.events.into_iter().filter(|event| wants(event.kind)) {
            event.prev_kv.take_if(|_| !self.wants_prev_kv);
            if self.wants_fragments && size > 0 && size + event_size(&event) > REQUEST_SIZE {
                responses.push(with(std::mem::take(&mut events), true));
                size = 0;
            }
            size += event_size(&event);
            events.push(event);
        }
        if !events.is_empty() {
            self.is_idle = false;
            responses.push(with(events, false));
        }
        responses
    }
}

fn response(watch_id: i64, revision: i64) -> WatchResponse {
    WatchResponse { header: Header::at(revision), watch_id, ..WatchResponse::default() }
}
