//! What the ports that speak HTTP share: the HTTP port, and those of the KV store, SQS and schemas.
//!
//! A port accepts connections within the broker's limits, counts them and their requests, and ends
//! them gracefully when it stops. Each protocol adds its handshake, its routes and its timeouts.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::Response;
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper_util::rt::TokioTimer;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::connection_slots::{ConnectionSlot, ConnectionSlots};
use crate::metrics::Metrics;
use crate::metrics::http_ports::{PortKind, PortMetrics};
use crate::net::plain;

/// Bytes of a request's head.
pub(crate) const HEAD_SIZE: usize = 16 << 10;

/// Bytes of a request's body: JSON can take six for one byte of a message or a schema.
const BODY_SIZE: usize = 7 << 20;

/// Bytes of all bodies that are larger than a head. Further ones wait.
const BODY_BUDGET: usize = 64 << 20;

/// How long a connection may be idle. Load balancers expect more than a minute.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a TLS handshake or a body may take.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Pause after a failed accept, which means the process is out of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone, Debug)]
pub(crate) struct HttpPort {
    kind: PortKind,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
    /// How long a connection that was asked to end may still take.
    end_timeout: Duration,
}

/// A connection counts as open until this is dropped.
#[derive(Debug)]
pub(crate) struct OpenConnection {
    port: HttpPort,
    _slot: Option<ConnectionSlot>,
    _token: TaskTrackerToken,
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.port.metrics().connections.add(-1);
    }
}

impl HttpPort {
    pub(crate) fn new(
        kind: PortKind,
        metrics: Arc<Metrics>,
        stop: CancellationToken,
        end_timeout: Duration,
    ) -> HttpPort {
        metrics.http_ports.open(kind);
        HttpPort { kind, metrics, stop, end_timeout }
    }

    fn metrics(&self) -> &PortMetrics {
        self.metrics.http_ports.open(self.kind)
    }

    /// Has `spawn` start a task for each connection, until the port stops and they have ended. With
    /// `slots`, the connections count towards the limits of Kafka's clients.
    pub(crate) async fn accept(
        &self,
        listener: TcpListener,
        slots: Option<&ConnectionSlots>,
        mut spawn: impl FnMut(TcpStream, SocketAddr, OpenConnection),
    ) {
        let connections = TaskTracker::new();
        let port = self.kind.name();
        while let Some(accepted) = self.stop.run_until_cancelled(listener.accept()).await {
            let (socket, peer) = match accepted {
                Ok((socket, peer)) => (socket, plain(peer)),
                Err(error) => {
                    tracing::warn!(
                        %error, port,
                        "cannot accept an HTTP connection; retrying (check the open file limit)"
                    );
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let slot = slots.and_then(|slots| slots.take(peer.ip(), &socket));
            if slots.is_some() && slot.is_none() {
                self.metrics.connections.refused.add(1);
                tracing::warn!(
                    %peer,
                    "too many connections; closed a new {} connection (see limits.connections and \
                     limits.connections_per_address)",
                    port.to_uppercase()
                );
                continue;
            }
            // An event of a stream must not wait for the acknowledgement of the one before.
            let _ = socket.set_nodelay(true);
            self.metrics().connections.add(1);
            spawn(
                socket,
                peer,
                OpenConnection { port: self.clone(), _slot: slot, _token: connections.token() },
            );
            // Its task takes its place before the next connection takes a descriptor.
            yield_now().await;
        }
        drop(listener);
        connections.close();
        let _ = timeout(self.end_timeout, connections.wait()).await;
    }

    /// Runs a connection until it ends. When the port stops or `expiry` completes, `shut_down` asks
    /// it to end after the requests in flight.
    pub(crate) async fn drive<C, E>(
        &self,
        connection: C,
        shut_down: impl FnOnce(Pin<&mut C>),
        expiry: impl Future<Output = ()>,
    ) where
        C: Future<Output = Result<(), E>>,
        E: std::fmt::Display,
    {
        let mut connection = pin!(connection);
        let log_end = |ended: Result<(), E>| {
            if let Err(error) = ended {
                tracing::debug!(%error, port = self.kind.name(), "an HTTP connection ended with an error");
            }
        };
        tokio::select! {
            ended = connection.as_mut() => return log_end(ended),
            _ = self.stop.run_until_cancelled(expiry) => {}
        }
        shut_down(connection.as_mut());
        if let Ok(ended) = timeout(self.end_timeout, connection).await {
            log_end(ended);
        }
    }

    /// Counts a request by the time until its response begins, and by that response's status.
    pub(crate) async fn measure<B>(
        &self,
        response: impl Future<Output = Response<B>>,
    ) -> Response<B> {
        let began = Instant::now();
        let response = response.await;
        self.metrics().note_request(response.status().as_u16(), began.elapsed());
        response
    }
}

/// Reads the bodies of a port's requests, within a budget of memory.
#[derive(Debug)]
pub(crate) struct Bodies(Semaphore);

impl Default for Bodies {
    fn default() -> Bodies {
        Bodies(Semaphore::new(BODY_BUDGET))
    }
}

impl Bodies {
    /// The body or the reason why it was not read, and its share of the budget.
    pub(crate) async fn read(
        &self,
        body: Incoming,
    ) -> (Result<Bytes, &'static str>, Option<SemaphorePermit<'_>>) {
        let size = body.size_hint().upper().map_or(BODY_SIZE, |size| size as usize);
        if size > BODY_SIZE {
            Bodies::discard(body).await;
            return (Err("The request is larger than 7 MiB."), None);
        }
        let mut share = None;
        let read = async {
            if size > HEAD_SIZE {
                share = self.0.acquire_many(size as u32).await.ok();
            }
            let collected = Limited::new(body, BODY_SIZE).collect().await;
            collected
                .map(|body| body.to_bytes())
                .or(Err("The body is incomplete, or larger than 7 MiB."))
        };
        let body =
            timeout(READ_TIMEOUT, read).await.unwrap_or(Err("The body did not arrive in time."));
        (body, share)
    }

    /// A client reads an error only after it has sent everything.
    pub(crate) async fn discard(mut body: Incoming) {
        let _ =
            timeout(READ_TIMEOUT, async { while let Some(Ok(_)) = body.frame().await {} }).await;
    }
}

/// HTTP/1.1 with a timeout for a request's head, which includes the wait for it.
pub(crate) fn http1(head_timeout: Duration) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(head_timeout).max_buf_size(HEAD_SIZE);
    builder
}
