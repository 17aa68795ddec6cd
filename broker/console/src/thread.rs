//! The console's thread, and the channels between it and the HTTP server.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt;
use hyper::StatusCode;
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_local};

use crate::app::App;
use crate::response::Content;
use crate::settings::Settings;

/// The console and the API. Its thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Console {
    settings: Arc<Settings>,
    jobs: Arc<OnceLock<io::Result<mpsc::UnboundedSender<Job>>>>,
}

/// A request on its way to the console's thread. The server's connection limit bounds their number.
struct Job {
    request: hyper::Request<Incoming>,
    peer: IpAddr,
    reply: oneshot::Sender<hyper::Response<Body>>,
}

impl Console {
    /// A console that has no thread and no connection until its first request.
    pub fn new(settings: Settings) -> Self {
        Self { settings: Arc::new(settings), jobs: Arc::default() }
    }

    /// Responds to a request from `peer`. Dropping the future or the body cancels the work.
    pub async fn respond(
        &self,
        request: hyper::Request<Incoming>,
        peer: IpAddr,
    ) -> hyper::Response<Body> {
        let (reply, response) = oneshot::channel();
        let jobs = match self.jobs.get_or_init(|| start(Settings::clone(&self.settings))) {
            Ok(jobs) => jobs,
            Err(error) => return failure(format!("cannot start the console's thread: {error}\n")),
        };
        let _ = jobs.send(Job { request, peer, reply });
        response.await.unwrap_or_else(|_| failure("internal error; see the broker's log\n".into()))
    }
}

fn failure(text: String) -> hyper::Response<Body> {
    let mut response = hyper::Response::new(Body(Source::Whole(Some(text.into()))));
    *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
    response
}

fn start(settings: Settings) -> io::Result<mpsc::UnboundedSender<Job>> {
    let (sender, mut jobs) = mpsc::unbounded_channel();
    let serve = move || {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                return tracing::error!(%error, "cannot start the console; its requests will fail");
            }
        };
        LocalSet::new().block_on(&runtime, async {
            let app = Rc::new(App::new(settings));
            while let Some(job) = jobs.recv().await {
                spawn_local(run(app.clone(), job));
            }
        });
    };
    // Unoptimized futures of the commands need more than the default of 2 MiB.
    std::thread::Builder::new().name("console".into()).stack_size(16 << 20).spawn(serve)?;
    Ok(sender)
}

async fn run(app: Rc<App>, Job { request, peer, mut reply }: Job) {
    let (head, content) = tokio::select! {
        response = app.respond(request, peer) => response.into_parts(),
        () = reply.closed() => return,
    };
    let send = |source| drop(reply.send(hyper::Response::from_parts(head, Body(source))));
    match content {
        Content::Whole(bytes) => send(Source::Whole(Some(bytes))),
        Content::Stream(mut stream) => {
            let (chunks, receiver) = mpsc::channel(1);
            send(Source::Chunks(receiver));
            let forward = async {
                while let Some(chunk) = stream.next().await
                    && chunks.send(chunk).await.is_ok()
                {}
            };
            tokio::select! {
                () = forward => {}
                () = chunks.closed() => {}
            }
        }
    }
}

/// The body of a response.
#[derive(Debug)]
pub struct Body(Source);

#[derive(Debug)]
enum Source {
    Whole(Option<Bytes>),
    Chunks(mpsc::Receiver<Bytes>),
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match &mut self.0 {
            Source::Whole(bytes) => Poll::Ready(bytes.take()),
            Source::Chunks(chunks) => chunks.poll_recv(context),
        };
        next.map(|bytes| bytes.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Whole(bytes) => {
                SizeHint::with_exact(bytes.as_ref().map_or(0, Bytes::len) as u64)
            }
            Source::Chunks(_) => SizeHint::default(),
        }
    }
}
