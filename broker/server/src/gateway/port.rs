//! The SQS port: accepts HTTP connections, limits their resources, and passes requests on.

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Response;
use hyper::body::{Body, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore};
use tokio::task::{LocalSet, spawn_local, yield_now};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::STOP_TIMEOUT;
use super::session::{Session, Shared};
use crate::clients::ConnectionSlots;
use crate::clock::unix_time_ms;
use crate::net::{Stream, plain};
use crate::security::Listener;
use crate::security::audit::{AUDIT, field};

/// Bytes of a request's head, and of its body: JSON can take six for one byte of a message.
const HEAD_SIZE: usize = 16 << 10;
const BODY_SIZE: usize = 7 << 20;

/// Bytes of all bodies that are larger than a head. Further ones wait.
const BODY_BUDGET: usize = 64 << 20;

/// How long a connection may be idle. Load balancers expect more than a minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a TLS handshake or a body may take.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Pause after a failed accept, which means the process is out of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A request with its body, or with the reason why that was not read.
pub type Request = hyper::Request<Result<Bytes, &'static str>>;

/// The protocol of the port.
#[derive(Clone, Copy, Debug)]
pub struct Service {
    /// Whether anonymous requests are rejected.
    pub needs_login: bool,
    /// The future is dropped when the client disconnects.
    pub respond: fn(Request, &Client) -> LocalBoxFuture<'_, Response<Bytes>>,
}

#[derive(Debug)]
pub(crate) struct Port {
    shared: Arc<Shared>,
    listener: Arc<Listener>,
    service: Service,
    budget: Semaphore,
}

/// One connection.
#[derive(Debug)]
pub struct Client {
    port: Rc<Port>,
    peer: IpAddr,
    authenticated: Notify,
}

impl Port {
    pub(super) fn new(shared: Arc<Shared>, listener: Arc<Listener>, service: Service) -> Port {
        Port { shared, listener, service, budget: Semaphore::new(BODY_BUDGET) }
    }

    pub(crate) async fn serve(
        self,
        socket: TcpListener,
        slots: ConnectionSlots,
        stop: CancellationToken,
    ) {
        match self.service.needs_login {
            true => tracing::info!("the SQS API needs keys from `synod access-key create`"),
            false => tracing::info!("the SQS API accepts any key, as the console needs no login"),
        }
        let tasks = LocalSet::new();
        tasks.run_until(stop.run_until_cancelled(Rc::new(self).accept(socket, slots))).await;
        let _ = timeout(STOP_TIMEOUT, tasks).await;
    }

    async fn accept(self: Rc<Self>, socket: TcpListener, slots: ConnectionSlots) {
        loop {
            let Ok((socket, peer)) = socket.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let peer = plain(peer).ip();
            let Some(slot) = slots.take(peer, &socket) else {
                self.shared.broker.metrics().connections.refused.add(1);
                tracing::warn!(
                    %peer,
                    "too many connections; closed a new SQS connection (see limits.connections and \
                     limits.connections_per_address)"
                );
                continue;
            };
            let client = Client { port: self.clone(), peer, authenticated: Notify::new() };
            spawn_local(async move {
                client.run(socket).await;
                drop(slot);
            });
            yield_now().await;
        }
    }
}

impl Client {
    /// Whether the port uses TLS.
    pub fn has_tls(&self) -> bool {
        self.port.listener.config.protocol.has_tls()
    }

    /// The cluster's time, in Unix milliseconds.
    pub fn now_ms(&self) -> i64 {
        unix_time_ms()
    }

    /// The user and the secret of an access key.
    pub fn access_key(&self, id: &str) -> Option<(Arc<str>, String)> {
        let image = self.port.shared.broker.image();
        image.security().access_keys.get(id).map(|key| (key.user.clone(), key.secret_text()))
    }

    /// Acts for a user whose signature was verified.
    pub fn session(&self, user: &str) -> Session {
        self.authenticated.notify_one();
        Session::new(&self.port.shared, "sqs", Some(user), self.peer)
    }

    /// Acts for a client without a known key, if the port allows that.
    pub fn anonymous_session(&self) -> Option<Session> {
        let Port { service, shared, .. } = &*self.port;
        (!service.needs_login).then(|| Session::new(shared, "sqs", None, self.peer))
    }

    /// Counts a failed authentication, and writes it to the audit log.
    pub fn note_failure(&self, reason: &str) {
        self.port.shared.broker.metrics().security.failed_logins.add(1);
        let (host, reason) = (self.peer, field(reason));
        tracing::info!(target: AUDIT, %host, listener = "SQS", reason, "authentication failed");
    }

    async fn run(&self, socket: TcpStream) {
        let mut served = pin!(self.serve(socket));
        if self.port.service.needs_login {
            let unauthenticated = self.port.shared.broker.unauthenticated();
            tokio::select! {
                _ = unauthenticated.meet(self.peer, served.as_mut()) => return,
                () = self.authenticated.notified() => {}
            }
        }
        served.await;
    }

    async fn serve(&self, socket: TcpStream) {
        let _ = socket.set_nodelay(true);
        let handshake = Box::pin(Stream::accept(socket, self.port.listener.tls()));
        let Ok(Ok(Stream(stream))) = timeout(READ_TIMEOUT, handshake).await else { return };
        let connection = hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(HEAD_SIZE)
            .serve_connection(TokioIo::new(stream), service_fn(|request| self.respond(request)));
        let mut connection = pin!(connection);
        if self.port.shared.stop.run_until_cancelled(connection.as_mut()).await.is_none() {
            connection.as_mut().graceful_shutdown();
            let _ = connection.await;
        }
    }

    async fn respond(
        &self,
        request: hyper::Request<Incoming>,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        let ((head, mut body), mut _share) = (request.into_parts(), None);
        let size = body.size_hint().upper().map_or(BODY_SIZE, |size| size as usize);
        let read = async {
            if size > BODY_SIZE {
                // A client reads the error only after it has sent everything.
                while let Some(Ok(_)) = body.frame().await {}
                return Err("The request is larger than 7 MiB.");
            }
            if size > HEAD_SIZE {
                _share = self.port.budget.acquire_many(size as u32).await.ok();
            }
            let collected = Limited::new(body, BODY_SIZE).collect().await;
            collected
                .map(|it| it.to_bytes())
                .or(Err("The body is incomplete, or larger than 7 MiB."))
        };
        let body =
            timeout(READ_TIMEOUT, read).await.unwrap_or(Err("The body did not arrive in time."));
        Ok((self.port.service.respond)(Request::from_parts(head, body), self).await.map(Full::new))
    }
}
