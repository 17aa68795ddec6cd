//! The messages of one HTTP request and of its response, as gRPC or as JSON.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Request, StatusCode};
use synod_etcd::frame::{self, Frames};
use synod_etcd::json::Json;
use synod_etcd::messages::Response;
use synod_etcd::protobuf::{Budget, Message};
use synod_etcd::{Code, Error};
use synod_kv::limits::REQUEST_SIZE;
use tokio::spawn;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::access::{Caller, READ};
use super::connection::Client;
use super::memory::{Held, Memory};
use super::{Port, members};
use crate::limits::{FRAME_READ_TIMEOUT, STALL_TIMEOUT};

/// What stands before and after each message of a JSON stream.
const STREAMED: [&str; 2] = ["{\"result\":", "}\n"];

/// Bytes of messages from which they are sent without waiting for more: one HTTP/2 frame.
const PIECE_SIZE: usize = 16 << 10;

/// Time between two looks whether a stream that demands a leader still has one.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);

/// Least time between two log lines about failed requests.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) type HttpResponse = hyper::Response<UnsyncBoxBody<Bytes, Infallible>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Grpc,
    Json,
}

/// A request apart from its messages.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) caller: Caller,
    pub(super) encoding: Encoding,
    /// The client would rather go to another broker than wait for a majority.
    demands_leader: bool,
}

/// What a client sends.
#[derive(Debug)]
pub(super) struct Requests {
    /// Of a message in protobuf. In JSON bytes are a third longer.
    pub(super) max_size: usize,
    body: Incoming,
    encoding: Encoding,
    frames: Frames,
    memory: Memory,
    /// The last message, or what has come of the next.
    held: Option<Held>,
}

/// Where a stream's responses go.
#[derive(Debug)]
pub(super) struct Responses {
    pub(super) exchange: Exchange,
    frames: mpsc::Sender<Frame<Bytes>>,
}

impl Exchange {
    pub(super) fn new(client: Arc<Client>, request: Request<Incoming>) -> (Exchange, Requests) {
        let has = |name: &str, start: &str| {
            request
                .headers()
                .get(name)
                .is_some_and(|it| it.as_bytes().starts_with(start.as_bytes()))
        };
        let encoding =
            if has("content-type", "application/grpc") { Encoding::Grpc } else { Encoding::Json };
        let demands_leader = has("hasleader", "true") || has("grpc-metadata-hasleader", "true");
        let (memory, caller) = (client.memory.clone(), Caller::new(client, request.headers()));
        let (body, frames) = (request.into_body(), Frames::default());
        (
            Exchange { caller, encoding, demands_leader },
            Requests { max_size: REQUEST_SIZE, body, encoding, frames, memory, held: None },
        )
    }

    pub(super) fn port(&self) -> &Arc<Port> {
        &self.caller.client.port
    }

    pub(super) fn check_leader(&self) -> Result<(), Error> {
        let is_lost =
            || self.port().feed.is_cut_off() || self.port().broker.majority_lost().is_some();
        if self.demands_leader && is_lost() { Err(Error::NO_LEADER) } else { Ok(()) }
    }

    /// Answers with one message.
    pub(super) fn answer(&self, response: impl Response) -> Result<HttpResponse, Error> {
        let bytes = self.encode(response, ["", ""])?;
        Ok(match self.encoding {
            Encoding::Json => json(200, bytes),
            Encoding::Grpc => {
                let trailers = Frame::trailers(grpc_status(&Error::default()));
                self.of_frames(stream::iter([Frame::data(bytes), trailers]))
            }
        })
    }

    pub(super) fn refuse(&self, error: &Error) -> HttpResponse {
        if self.encoding == Encoding::Json {
            return json(error.code.http_status(), json_error(error));
        }
        let mut response = respond(self.encoding, Empty::new().boxed_unsync());
        response.headers_mut().extend(grpc_status(error));
        response
    }

    /// Logs a failure that the operator can remedy. Many clients retry without reporting it.
    pub(super) fn log_failure(&self, method: &str, error: &Error) {
        let (mut last, now) = (self.port().failure_logged.lock().ok(), Instant::now());
        let Some(last) = last.as_deref_mut() else { return };
        if last.is_none_or(|last| now >= last + FAILURE_LOG_INTERVAL) {
            *last = Some(now);
            let peer = self.caller.client.peer;
            tracing::warn!(method, %peer, %error, "KV request failed; see the KV store's limits");
        }
    }

    /// Answers with all that `serve` sends. That is dropped when the client goes.
    pub(super) fn stream<F>(&self, serve: impl FnOnce(Responses) -> F) -> HttpResponse
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        let (frames, mut sent) = mpsc::channel(1);
        let exchange = self.clone();
        let serve = serve(Responses { exchange: self.clone(), frames: frames.clone() });
        spawn(async move {
            let end = tokio::select! {
                ended = serve => ended.err().unwrap_or_default(),
                error = exchange.interrupted() => error,
                () = frames.closed() => return,
            };
            let last = match exchange.encoding {
                Encoding::Grpc => Frame::trailers(grpc_status(&end)),
                Encoding::Json if end.code == Code::Ok => return,
                Encoding::Json => {
                    Frame::data(format!("{{\"error\":{}}}\n", json_error(&end)).into())
                }
            };
            let _ = frames.send(last).await;
        });
        self.of_frames(stream::poll_fn(move |context| sent.poll_recv(context)))
    }

    /// Waits until a client that waits should go to another broker.
    pub(super) async fn interrupted(&self) -> Error {
        let is_leaderless = async {
            while self.check_leader().is_ok() {
                sleep(LEADER_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.port().stop.cancelled() => Error::STOPPED,
            () = is_leaderless, if self.demands_leader => Error::NO_LEADER,
        }
    }

    fn encode(&self, response: impl Response, around: [&str; 2]) -> Result<Bytes, Error> {
        let bytes = self.serialize(response, around);
        self.caller.client.memory.hold_bytes(bytes).ok_or(Error::ANSWER_DROPPED)
    }

    fn serialize(&self, mut response: impl Response, [before, after]: [&str; 2]) -> Vec<u8> {
        if let Some(header) = response.header_mut() {
            members::sign(&self.port().broker, header);
        }
        match self.encoding {
            Encoding::Grpc => frame::grpc(&response),
            Encoding::Json => {
                let mut text = before.to_owned();
                response.write(&mut text);
                (text + after).into_bytes()
            }
        }
    }

    fn of_frames(&self, frames: impl Stream<Item = Frame<Bytes>> + Send + 'static) -> HttpResponse {
        respond(self.encoding, StreamBody::new(frames.map(Ok)).boxed_unsync())
    }
}

impl Requests {
    /// The only message. In JSON an empty body stands for an empty one.
    pub(super) async fn one<M: Message + Json>(&mut self) -> Result<M, Error> {
        let read = async {
            let message = self.next().await?;
            // Clients take it badly when a stream is reset because its end was not read.
            while let Some(Ok(_)) = self.body.frame().await {}
            message.or((self.encoding == Encoding::Json).then(M::default)).ok_or(Error::MALFORMED)
        };
        timeout(FRAME_READ_TIMEOUT, read).await.unwrap_or(Err(Error::MALFORMED))
    }

    /// The next message; `None` when the client has sent all. May be cancelled.
    pub(super) async fn next<M: Message + Json>(&mut self) -> Result<Option<M>, Error> {
        loop {
            self.held = None;
            self.held = Some(self.memory.hold(self.frames.size()).ok_or(Error::TOO_MANY_REQUESTS)?);
            if let Some(message) = self.decode()? {
                return Ok(Some(message));
            }
            match self.body.frame().await {
                Some(Ok(frame)) => self.frames.push(frame.data_ref().map_or(&[], |it| it)),
                None if self.frames.size() == 0 => return Ok(None),
                Some(Err(_)) | None => return Err(Error::MALFORMED),
            }
        }
    }

    /// Reads what is left of a refused request, for a while: a client that is still writing would
    /// see a broken connection in place of the reason.
    pub(super) fn discard(self) {
        let (mut body, Some(held)) = (self.body, self.memory.hold_waiting()) else { return };
        let read = async move {
            while let Some(Ok(_)) = body.frame().await {}
            drop(held);
        };
        spawn(timeout(STALL_TIMEOUT, read));
    }

    fn decode<M: Message + Json>(&mut self) -> Result<Option<M>, Error> {
        let (frames, size, budget) = (&mut self.frames, self.max_size, Budget::REQUEST);
        match self.encoding {
            Encoding::Grpc => frames.next_grpc(size)?.map(|it| M::decode(&it, budget)),
            Encoding::Json => frames.next_json(size / 3 * 4)?.map(|it| M::from_json(&it, budget)),
        }
        .transpose()
    }
}

impl Responses {
    /// Waits while the client does not read. A stream ends with its user's password or ACL.
    pub(super) async fn send(&self, response: impl Response) -> Result<(), Error> {
        self.exchange.caller.check(READ)?;
        self.send_public(response).await
    }

    /// As [`Responses::send`] for several messages, of which small ones share a write. Not in JSON,
    /// where some clients expect one message in each chunk.
    pub(super) async fn send_all(&self, responses: Vec<impl Response>) -> Result<(), Error> {
        let (mut responses, mut piece) = (responses.into_iter(), Vec::new());
        while let Some(response) = responses.next() {
            match self.exchange.serialize(response, STREAMED) {
                bytes if piece.is_empty() => piece = bytes,
                bytes => piece.extend(bytes),
            }
            let is_full = self.exchange.encoding == Encoding::Json || piece.len() >= PIECE_SIZE;
            if is_full || responses.len() == 0 {
                self.send_piece(std::mem::take(&mut piece)).await?;
            }
        }
        Ok(())
    }

    /// Sends a message that needs no authentication.
    pub(super) async fn send_public(&self, response: impl Response) -> Result<(), Error> {
        let bytes = self.exchange.encode(response, STREAMED)?;
        self.frames.send(Frame::data(bytes)).await.or(Err(Error::STOPPED))
    }

    /// Sends the next bytes of a message that the caller encodes.
    pub(super) async fn send_piece(&self, bytes: Vec<u8>) -> Result<(), Error> {
        let caller = &self.exchange.caller;
        caller.check(READ)?;
        let bytes = caller.client.memory.hold_bytes(bytes).ok_or(Error::ANSWER_DROPPED)?;
        self.frames.send(Frame::data(bytes)).await.or(Err(Error::STOPPED))
    }
}

pub(super) fn json(status: u16, text: impl Into<Bytes>) -> HttpResponse {
    let mut response = respond(Encoding::Json, Full::new(text.into()).boxed_unsync());
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or_default();
    response
}

/// Before 3.6 etcd had the text in `error` as well, and some clients look there.
pub(super) fn json_error(error: &Error) -> String {
    let (code, text) = (error.code as u16, error.message.to_json());
    format!("{{\"error\":{text},\"code\":{code},\"message\":{text}}}")
}

fn respond(encoding: Encoding, body: UnsyncBoxBody<Bytes, Infallible>) -> HttpResponse {
    let kind = if encoding == Encoding::Grpc { "application/grpc" } else { "application/json" };
    let mut response = HttpResponse::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Texts of errors are ASCII without `%`, and need no escapes.
fn grpc_status(error: &Error) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert("grpc-status", (error.code as u16).into());
    if let Some(text) = HeaderValue::from_str(&error.message).ok().filter(|it| !it.is_empty()) {
        headers.insert("grpc-message", text);
    }
    headers
}
