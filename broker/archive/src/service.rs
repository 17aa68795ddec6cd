//! The future that runs all of a broker's tasks, and dispatches its events.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{LocalBoxFuture, join, join5};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use synod_cluster::metadata::archive::Extent;
use tokio::sync::mpsc;

use crate::cache::{Cache, Downloaded};
use crate::cleanup;
use crate::commands;
use crate::context::{Archive, Parts};
use crate::fault::{Result, unavailable};
use crate::hub::Event;
use crate::jobs;
use crate::jobs::cut;
use crate::leader::{Leader, Scope, Tiering};
use crate::peers::Request;
use crate::renewal;
use crate::scrub;

/// Connects the archive to a broker whose shards have not started. The result makes the future, on
/// the thread that polls it. The future runs until it is dropped.
pub fn run(parts: Parts) -> impl FnOnce() -> LocalBoxFuture<'static, ()> + Send {
    let (sender, events) = mpsc::unbounded_channel();
    let cache =
        Arc::new(Cache::new(parts.limits.cache_size, parts.limits.object_size, sender.clone()));
    parts.calls.directory().remote.get_or_init(|| cache.clone());
    parts.hub.events.get_or_init(|| sender);
    move || start(parts, cache, events)
}

fn start(
    parts: Parts,
    cache: Arc<Cache>,
    mut events: mpsc::UnboundedReceiver<Event>,
) -> LocalBoxFuture<'static, ()> {
    let (sender, mut tasks) = mpsc::unbounded_channel();
    let archive = Archive::new(parts, sender);
    archive.clone().spawn(async move {
        let dispatch = async {
            while let Some(event) = events.recv().await {
                dispatch(archive.clone(), cache.clone(), event);
            }
        };
        let periodic = async {
            let mut tiering = Tiering::new();
            loop {
                archive.sleep(archive.limits.period_ms).await;
                tiering.check(&archive);
                archive.hub.stats().cache_size = cache.end_period();
            }
        };
        join5(
            dispatch,
            periodic,
            jobs::run(&archive),
            join(scrub::run(&archive), renewal::run(&archive)),
            cleanup::run(&archive),
        )
        .await;
    });
    Box::pin(stream::poll_fn(move |cx| tasks.poll_recv(cx)).for_each_concurrent(None, |task| task))
}

fn dispatch(archive: Rc<Archive>, cache: Arc<Cache>, event: Event) {
    archive.clone().spawn(async move {
        match event {
            Event::Command(command, reply) => {
                reply.send(Box::pin(commands::serve(&archive, command)).await)
            }
            Event::RestoreCluster(name, reply) => {
                reply.send(Box::pin(commands::restore_cluster(&archive, &name)).await)
            }
            Event::Peer(request, reply) => reply.send(serve_peer(&archive, &request).await),
            Event::Download(extent) => download(&archive, &cache, &extent).await,
        }
    });
}

async fn serve_peer(archive: &Rc<Archive>, request: &[u8]) -> Result<Bytes> {
    fn encode(response: Result<impl Serialize>) -> Result<Bytes> {
        Ok(postcard::to_vec(&response?).map_err(unavailable)?.into())
    }
    match postcard::from_bytes(request).map_err(unavailable)? {
        Request::Ping => encode(Ok(())),
        Request::Check(marker) => encode(archive.check_access(&marker).await),
        Request::Pause(id) => encode(cut::pause(archive, id, 0).await),
        Request::PauseAcross(id, ms) => encode(cut::pause(archive, id, ms).await),
        Request::Unpause(id) => encode(cut::unpause(archive, id).await),
        Request::Save(topic, index, cut) => {
            encode(Leader::of(archive, topic.partition(index))?.save(cut, Scope::All).await)
        }
        Request::SaveRemaining(topic, index, cut) => {
            encode(Leader::of(archive, topic.partition(index))?.save(cut, Scope::Remaining).await)
        }
        Request::Load(topic, index, restoration) => encode(
            Leader::of(archive, topic.partition(index))?.load(*restoration, Vec::new()).await,
        ),
        Request::LoadSkipping(topic, index, restoration, skipped) => {
            encode(Leader::of(archive, topic.partition(index))?.load(*restoration, skipped).await)
        }
        Request::Clean(request) => encode(cleanup::request(archive, request).await),
        Request::Cleanup => {
            archive.is_cleanup_due.set(true);
            encode(Ok(()))
        }
    }
}

async fn download(archive: &Archive, cache: &Cache, extent: &Extent) {
    let result = match cache.part(extent) {
        Some(part) => {
            let verify = |bytes| part.verify(extent, bytes).map(Downloaded::Part);
            archive.read_range(&extent.object, part.positions.clone(), verify).await
        }
        None => archive.read_manifest(extent).await.map(Downloaded::Manifest),
    };
    if let Err(reason) = &result {
        archive.hub.stats().error_count += 1;
        // If it is a root, the leader reads it again, and rebuilds it if necessary.
        archive.oldest.borrow_mut().retain(|_, oldest| oldest.root.object != extent.object);
        tracing::warn!(
            %reason, start = extent.start, end = extent.end,
            "cannot read tiered records; their consumers wait and retry"
        );
    }
    cache.handle_downloaded(extent, result);
}
