//! Drives the broker's [`Watches`]: one task supplies events, and each stream takes its own.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_etcd::Error;
use synod_etcd::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use synod_kv::watch::{Step, StreamId, Watches};
use synod_kv::{Changes, ChangesRequest, event_size};
use tokio::sync::Notify;
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::exchange::{Requests, Responses};
use super::{PAUSE, Port};
use crate::handles::partition_changes::News;

/// Bytes after which a stream stops gathering responses.
const GATHERED_SIZE: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Feed {
    watches: Mutex<Watches>,
    /// There is a watch again.
    wanted: Notify,
    is_cut_off: AtomicBool,
}

impl Feed {
    /// Whether there are watches, and no leader has answered for a while.
    pub(super) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Relaxed)
    }

    fn watches(&self) -> MutexGuard<'_, Watches> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the store's changes while anybody watches.
pub(super) async fn feed(port: Arc<Port>) {
    let feed = &port.feed;
    loop {
        port.metrics().watches.set(feed.watches().count() as i64);
        let Some(request) = feed.watches().feed() else {
            feed.is_cut_off.store(false, Relaxed);
            feed.wanted.notified().await;
            continue;
        };
        let page = port.ask(request).await;
        feed.is_cut_off.store(page.is_err(), Relaxed);
        match page {
            Ok(page) => feed.watches().handle_feed(page),
            Err(_) => sleep(PAUSE).await,
        }
    }
}

/// The method Watch. It goes on when the client has no more to ask.
pub(super) async fn serve(mut requests: Requests, responses: Responses) -> Result<(), Error> {
    let stream = Subscription::open(responses.exchange.port());
    let interval = stream.port.broker.config().kv.watch_progress_interval;
    let mut progress = interval_at(Instant::now() + interval, interval);
    progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut has_requests = true;
    loop {
        let due = tokio::select! {
            request = requests.next(), if has_requests => {
                has_requests = matches!(request, Ok(Some(_)));
                stream.handle(request?.unwrap_or_default()).await?
            }
            due = stream.next() => due?,
            _ = progress.tick() => stream.watches().notify_progress(stream.id),
        };
        responses.send_all(due).await?;
    }
}

/// Some watches that are told in turn. They end with it.
#[derive(Debug)]
pub(super) struct Subscription<'a> {
    port: &'a Port,
    id: StreamId,
    news: Arc<News>,
}

impl<'a> Subscription<'a> {
    pub(super) fn open(port: &'a Port) -> Subscription<'a> {
        let news = Arc::<News>::default();
        Subscription { port, id: port.feed.watches().open(news.clone().into()), news }
    }

    /// Adds a watch for the broker itself, of what happens after a revision that it has read.
    pub(super) fn watch_after(
        &self,
        revision: i64,
        request: &WatchCreateRequest,
    ) -> Result<(), Error> {
        let told = self.create(request, &Changes { revision, ..Changes::default() });
        if told.iter().any(|it| it.canceled) { Err(Error::TOO_MANY_WATCHES) } else { Ok(()) }
    }

    /// Waits for something to tell. May be cancelled.
    pub(super) async fn next(&self) -> Result<Vec<WatchResponse>, Error> {
        loop {
            consume_budget().await;
            let step = self.watches().poll(self.id);
            let due = match step {
                Some(Step::Send(due)) => due,
                Some(Step::Read(watch, request)) => {
                    let page = self.port.read_with_retries(request).await?;
                    self.watches().handle_read(self.id, watch, page)
                }
                None => {
                    self.news.notified().await;
                    continue;
                }
            };
            if !due.is_empty() {
                return Ok(self.with_ready(due));
            }
        }
    }

    /// Adds the responses of other watches that are ready too, so that they can share a write.
    fn with_ready(&self, mut due: Vec<WatchResponse>) -> Vec<WatchResponse> {
        let (mut watches, mut size) = (self.watches(), size_of_all(&due));
        while size < GATHERED_SIZE
            && let Some(Step::Send(more)) = watches.poll(self.id)
        {
            size += size_of_all(&more);
            due.extend(more);
        }
        due
    }

    async fn handle(&self, request: WatchRequest) -> Result<Vec<WatchResponse>, Error> {
        let store = self.port.read_with_retries::<Changes>(ChangesRequest::default());
        Ok(match request {
            WatchRequest::Create(request) => self.create(&request, &store.await?),
            WatchRequest::Cancel(it) => Vec::from_iter(self.watches().cancel(self.id, it.watch_id)),
            WatchRequest::Progress(_) => {
                let revision = store.await?.revision;
                self.watches().request_progress(self.id, revision);
                Vec::new()
            }
            WatchRequest::Unknown => Vec::new(),
        })
    }

    fn create(&self, request: &WatchCreateRequest, store: &Changes) -> Vec<WatchResponse> {
        let told = self.watches().create(self.id, request, store);
        self.port.feed.wanted.notify_one();
        told
    }

    fn watches(&self) -> MutexGuard<'_, Watches> {
        self.port.feed.watches()
    }
}

/// About how many bytes responses hold. Never 0, so that looking for none counts too.
fn size_of_all(responses: &[WatchResponse]) -> usize {
    let events = responses.iter().flat_map(|response| &response.events);
    size_of::<WatchResponse>() + events.map(event_size).sum::<usize>()
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        self.watches().close(self.id);
    }
}
