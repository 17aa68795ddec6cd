//! The SQS port: accepts HTTP connections, limits their resources, and passes requests on.

use std::cell::Cell;
use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FutureExt, LocalBoxFuture};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::STOP_TIMEOUT;
use super::session::{Interface, Session, Shared};
use crate::clock::unix_time_ms;
use crate::connection_slots::ConnectionSlots;
use crate::http::{Health, Readiness};
use crate::http_port::{Bodies, HttpPort, IDLE_TIMEOUT, READ_TIMEOUT, http1};
use crate::injected::{self, Effect, Kind};
use crate::metrics::http_ports::PortKind;
use crate::metrics::sqs::SqsMetrics;
use crate::net::Stream;
use crate::security::Listener;
use crate::security::audit::{AUDIT, field};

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
    health: Health,
    bodies: Bodies,
}

/// One connection.
#[derive(Debug)]
pub struct Client {
    port: Rc<Port>,
    http: HttpPort,
    peer: IpAddr,
    authenticated: Notify,
    /// A test has asked to drop the response to the current request.
    drops_response: Cell<bool>,
}

impl Port {
    pub(super) fn new(
        shared: Arc<Shared>,
        listener: Arc<Listener>,
        service: Service,
        health: Health,
    ) -> Port {
        shared.broker.metrics().sqs.get_or_init(SqsMetrics::default);
        Port { shared, listener, service, health, bodies: Bodies::default() }
    }

    fn metrics(&self) -> &SqsMetrics {
        self.shared.broker.metrics().sqs.get_or_init(SqsMetrics::default)
    }

    /// The response to a load balancer. It is not authenticated, so it gets no reason.
    fn readiness(&self) -> Response<Full<Bytes>> {
        if self.health.readiness() == Readiness::Ready && !self.shared.stop.is_cancelled() {
            return Response::new("ready\n".into());
        }
        let mut response = Response::new("not ready\n".into());
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        response
    }

    pub(crate) async fn serve(
        self,
        socket: TcpListener,
        slots: ConnectionSlots,
        stop: CancellationToken,
    ) {
        if self.service.needs_login {
            tracing::info!("the SQS API needs keys from `synod access-key create`")
        } else {
            tracing::info!("the SQS API accepts any key, as the console needs no login")
        }
        let metrics = self.shared.broker.metrics().clone();
        let http = HttpPort::new(PortKind::Sqs, metrics, stop, STOP_TIMEOUT);
        let port = Rc::new(self);
        let spawn = |socket, peer: SocketAddr, open| {
            let authenticated = Notify::new();
            let client = Client {
                port: port.clone(),
                http: http.clone(),
                peer: peer.ip(),
                authenticated,
                drops_response: Cell::default(),
            };
            spawn_local(async move {
                client.run(socket).await;
                drop(open);
            });
        };
        LocalSet::new().run_until(http.accept(socket, Some(&slots), spawn)).await;
    }
}

impl Client {
    /// Whether the port uses TLS.
    pub fn has_tls(&self) -> bool {
        self.port.listener.config.protocol.has_tls()
    }

    /// Whether the operator has declared that the disks are encrypted.
    pub fn has_encrypted_disks(&self) -> bool {
        self.port.shared.broker.config().sqs.encrypted_disks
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
        Session::new(&self.port.shared, Interface::SQS, Some(user), self.peer)
    }

    /// Acts for a client without a known key, if the port allows that.
    pub fn anonymous_session(&self) -> Option<Session> {
        let Port { service, shared, .. } = &*self.port;
        (!service.needs_login).then(|| Session::new(shared, Interface::SQS, None, self.peer))
    }

    /// Counts a failed authentication, and writes it to the audit log.
    pub fn note_failure(&self, reason: &str) {
        self.port.shared.broker.metrics().security.failed_logins.add(1);
        let host = self.peer;
        let reason = field(reason);
        tracing::info!(target: AUDIT, %host, listener = "SQS", reason, "authentication failed");
    }

    /// The HTTP status with which a test wants this operation to fail. It may also have asked to
    /// drop the response.
    pub fn take_fault(&self, operation: &str) -> Option<i16> {
        injected::take_failure(Kind::Sqs, operation).or_else(|| {
            self.drops_response.set(injected::take(Kind::Sqs, operation, Effect::DropResponse));
            None
        })
    }

    /// Counts a request by the names that the protocol gives to its operation and its error.
    pub fn note_request(&self, operation: &str, error: Option<&str>, latency: Duration) {
        self.port.metrics().note_request(operation, error, latency);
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
        let handshake = Box::pin(Stream::accept(socket, self.port.listener.tls()));
        let Ok(Ok(Stream(stream))) = timeout(READ_TIMEOUT, handshake).await else { return };
        let respond = |request| {
            self.http.measure(self.respond(request)).map(|response| {
                match self.drops_response.get() {
                    true => Err("a test has asked to drop the response"),
                    false => Ok(response),
                }
            })
        };
        let connection =
            http1(IDLE_TIMEOUT).serve_connection(TokioIo::new(stream), service_fn(respond));
        self.http.drive(connection, |connection| connection.graceful_shutdown(), pending()).await;
    }

    async fn respond(&self, request: hyper::Request<Incoming>) -> Response<Full<Bytes>> {
        if request.method().is_safe() && request.uri().path() == "/readyz" {
            return self.port.readiness();
        }
        let (head, body) = request.into_parts();
        let (body, _share) = self.port.bodies.read(body).await;
        (self.port.service.respond)(Request::from_parts(head, body), self).await.map(Full::new)
    }
}
