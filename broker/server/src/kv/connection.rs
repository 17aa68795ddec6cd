//! Accepts HTTP/2 and HTTP/1.1 connections and limits the resources of each.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use super::access::note_login;
use super::memory::Memory;
use super::{Port, routes};
use crate::connection_slots::ConnectionSlots;
use crate::http_port::HEAD_SIZE;
use crate::net::{Stream, plain};
use crate::security::Failure;

/// Requests and streams at once on one connection.
const STREAMS: u32 = 4096;

/// Bytes that a client may send ahead on one stream. A connection takes several times that, so that
/// a stream which is not read does not stop the others.
const STREAM_WINDOW: u32 = 256 << 10;

/// After this time of silence a client is pinged, and has as long again to answer.
const PING_INTERVAL: Duration = Duration::from_secs(60);

/// How long a connection that was asked to end may still take.
pub(super) const END_TIMEOUT: Duration = Duration::from_millis(500);

/// What the requests of a connection share.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) port: Arc<Port>,
    pub(super) local: SocketAddr,
    pub(super) peer: SocketAddr,
    /// Who it is by its certificate, or without one. `None`: each request has to show a token.
    pub(super) user: Option<String>,
    pub(super) memory: Memory,
    /// How many of its requests were let in.
    admitted: AtomicU64,
    /// The first one was.
    introduced: Notify,
    /// Held while its password is checked: many logins take no more turns than one.
    pub(super) login: Mutex<()>,
}

impl Client {
    /// One more request has shown who sends it.
    pub(super) fn admit(&self) {
        if self.admitted.fetch_add(1, Relaxed) == 0 {
            self.memory.note_known();
            self.introduced.notify_one();
        }
    }
}

pub(super) async fn accept(port: Arc<Port>, socket: TcpListener, slots: ConnectionSlots) {
    let spawn = |socket, peer, open| {
        let port = port.clone();
        tokio::spawn(async move {
            if let Some((stream, client)) = greet(port, socket, peer).await {
                serve(stream, Arc::new(client)).await;
            }
            drop(open);
        });
    };
    port.http.accept(socket, Some(&slots), spawn).await;
}

async fn greet(port: Arc<Port>, socket: TcpStream, peer: SocketAddr) -> Option<(Stream, Client)> {
    let (local, protocol) = (plain(socket.local_addr().ok()?), port.listener.config.protocol);
    let handshake = Stream::accept(socket, port.listener.tls());
    let stream = match port.broker.unauthenticated().meet(peer.ip(), handshake).await.ok()? {
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            note_login(&port, peer, "TLS", Err(Failure::new("", error)));
            return None;
        }
        stream => stream.ok()?,
    };
    let user = match port.listener.user_of(stream.certificate()) {
        _ if protocol.has_sasl() => None,
        user if protocol.has_tls() => Some(note_login(&port, peer, "TLS", user)?),
        user => Some(user.ok()?),
    };
    let memory = port.memory.of_new_connection();
    let (admitted, introduced, login) = Default::default();
    Some((stream, Client { port, local, peer, user, memory, admitted, introduced, login }))
}

async fn serve(Stream(stream): Stream, client: Arc<Client>) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(4 * HEAD_SIZE);
    builder
        .http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(STREAMS)
        .max_pending_accept_reset_streams(STREAMS as usize)
        .max_header_list_size(HEAD_SIZE as u32)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(8 * STREAM_WINDOW)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL);
    let port = &client.port.http;
    // On the heap, since the future is large and would be moved several times.
    let service = service_fn(|request| {
        let client = client.clone();
        Box::pin(async move {
            let port = client.port.clone();
            Ok::<_, Infallible>(port.http.measure(routes::handle(client, request)).await)
        })
    });
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    tokio::select! {
        () = port.drive(connection, |it| it.graceful_shutdown(), idle(&client)) => {}
        () = client.memory.stalled() => tracing::warn!(
            peer = %client.peer,
            "closed a stalled KV connection to free its memory for other clients"
        ),
    }
}

/// Waits until a client that has not logged in is sent away, or one has asked nothing for too long.
async fn idle(client: &Arc<Client>) {
    let (broker, login) = (&client.port.broker, client.introduced.notified());
    if client.user.is_none()
        && broker.unauthenticated().meet(client.peer.ip(), login).await.is_err()
    {
        return;
    }
    let limits = &broker.config().limits;
    sleep(limits.idle_timeout).await;
    let mut seen = 0;
    // Each open request and stream holds the client.
    while client.admitted.load(Relaxed) > seen || (seen > 0 && Arc::strong_count(client) > 1) {
        seen = client.admitted.load(Relaxed);
        sleep(limits.idle_timeout).await;
    }
}
