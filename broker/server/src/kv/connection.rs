//! Accepts HTTP/2 and HTTP/1.1 connections and limits the resources of each.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Notify};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use super::access::note_login;
use super::memory::Memory;
use super::{PAUSE, Port, routes};
use crate::clients::ConnectionSlots;
use crate::net::{Stream, plain};
use crate::security::Failure;

/// Requests and streams at once on one connection.
const STREAMS: u32 = 4096;

/// Bytes of a request's head.
const HEAD_SIZE: u32 = 16 << 10;

/// Bytes that a client may send ahead on one stream. A connection takes several times that, so that
/// a stream which is not read does not stop the others.
const STREAM_WINDOW: u32 = 256 << 10;

/// After this time of silence a client is pinged, and has as long again to answer.
const PING_INTERVAL: Duration = Duration::from_secs(60);

/// How long a connection that was asked to end may still take.
const END_TIMEOUT: Duration = Duration::from_millis(500);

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
    let connections = TaskTracker::new();
    while let Some(accepted) = port.stop.run_until_cancelled(socket.accept()).await {
        let Ok((socket, peer)) = accepted else {
            // Out of descriptors, most likely.
            sleep(PAUSE).await;
            continue;
        };
        let (port, peer) = (port.clone(), plain(peer));
        let Some(slot) = slots.take(peer.ip(), &socket) else {
            port.broker.metrics().connections.refused.add(1);
            tracing::warn!(
                %peer,
                "too many connections; closed a new KV connection (see limits.connections and \
                 limits.connections_per_address)"
            );
            continue;
        };
        connections.spawn(async move {
            port.metrics().connections.add(1);
            if let Some((stream, client)) = greet(port.clone(), socket, peer).await {
                serve(stream, Arc::new(client)).await;
            }
            port.metrics().connections.add(-1);
            drop(slot);
        });
    }
    drop(socket);
    connections.close();
    let _ = timeout(END_TIMEOUT, connections.wait()).await;
}

async fn greet(port: Arc<Port>, socket: TcpStream, peer: SocketAddr) -> Option<(Stream, Client)> {
    let (local, protocol) = (plain(socket.local_addr().ok()?), port.listener.config.protocol);
    socket.set_nodelay(true).ok()?;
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
    builder.http1().max_buf_size(4 * HEAD_SIZE as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(STREAMS)
        .max_pending_accept_reset_streams(STREAMS as usize)
        .max_header_list_size(HEAD_SIZE)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(8 * STREAM_WINDOW)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL);
    // On the heap, since the future is large and would be moved several times.
    let service = service_fn(|request| {
        Box::pin(routes::handle(client.clone(), request)).map(Ok::<_, Infallible>)
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        ended = connection.as_mut() => {
            return ended.unwrap_or_else(|error| tracing::debug!(%error, "KV connection lost"));
        }
        () = idle(&client) => {}
        () = client.memory.stalled() => {
            return tracing::warn!(
                peer = %client.peer,
                "closed a stalled KV connection to free its memory for other clients"
            );
        }
        () = client.port.stop.cancelled() => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = timeout(END_TIMEOUT, connection).await;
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
