//! The schema registry's port: accepts HTTP connections, and passes their requests to its API.

mod login;

use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use login::Login;
use synod_registry::ApiError;
use synod_registry::rest::{self, failure};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::broker::Broker;
use crate::connection_slots::ConnectionSlots;
use crate::http_port::{Bodies, HttpPort, IDLE_TIMEOUT, READ_TIMEOUT, http1};
use crate::injected::{self, Effect, Kind};
use crate::metrics::http_ports::PortKind;
use crate::net::Stream;
use crate::security::Listener;

/// How long a stopping broker waits for the requests in flight.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

#[derive(Debug)]
pub(crate) struct Port {
    broker: Arc<Broker>,
    listener: Arc<Listener>,
    /// The Kafka listener whose settings verify bearer tokens.
    oauth: Option<Arc<Listener>>,
    needs_login: bool,
    bodies: Bodies,
}

impl Port {
    pub(crate) fn new(
        broker: Arc<Broker>,
        listener: Arc<Listener>,
        kafka: &[Arc<Listener>],
    ) -> Port {
        let oauth = kafka.iter().find(|listener| listener.config.has_oauth()).cloned();
        let needs_login = broker.config().registry_needs_login();
        Port { broker, listener, oauth, needs_login, bodies: Bodies::default() }
    }

    pub(crate) async fn serve(
        self,
        socket: TcpListener,
        slots: ConnectionSlots,
        stop: CancellationToken,
    ) {
        let http =
            HttpPort::new(PortKind::Registry, self.broker.metrics().clone(), stop, STOP_TIMEOUT);
        let port = Rc::new(self);
        let spawn = |socket, peer, open| {
            let port = port.clone();
            let http = http.clone();
            spawn_local(async move {
                port.run(&http, socket, peer).await;
                drop(open);
            });
        };
        LocalSet::new().run_until(http.accept(socket, Some(&slots), spawn)).await;
    }

    async fn run(&self, http: &HttpPort, socket: TcpStream, peer: SocketAddr) {
        let login = Login::new(self, peer);
        let mut served = pin!(self.serve_connection(http, socket, &login));
        if self.needs_login {
            tokio::select! {
                _ = self.broker.unauthenticated().meet(peer.ip(), served.as_mut()) => return,
                () = login.succeeded() => {}
            }
        }
        served.await;
    }

    async fn serve_connection(&self, http: &HttpPort, socket: TcpStream, login: &Login<'_>) {
        let handshake = Box::pin(Stream::accept(socket, self.listener.tls()));
        let Ok(Ok(stream)) = timeout(READ_TIMEOUT, handshake).await else { return };
        login.note_certificate(&stream);
        let respond = |request| {
            http.measure(self.respond(request, login).map(http_response)).map(|response| {
                match injected::take(Kind::Registry, "", Effect::DropResponse) {
                    true => Err("a test has asked to drop the response"),
                    false => Ok(response),
                }
            })
        };
        let connection =
            http1(IDLE_TIMEOUT).serve_connection(TokioIo::new(stream.0), service_fn(respond));
        http.drive(connection, |connection| connection.graceful_shutdown(), pending()).await;
    }

    async fn respond(&self, request: Request<Incoming>, login: &Login<'_>) -> rest::Response {
        let (head, body) = request.into_parts();
        let context = match login.context_of(&head).await {
            Ok(context) => context,
            Err(rejection) => {
                Bodies::discard(body).await;
                return failure(&rejection);
            }
        };
        let (body, _share) = self.bodies.read(body).await;
        if let Some(status) = injected::take_failure(Kind::Registry, "") {
            let error_code = 100 * u32::from(status.cast_unsigned()) + 1;
            return failure(&ApiError {
                error_code,
                message: "A test has asked for this error.".into(),
            });
        }
        let text =
            body.and_then(|body| String::from_utf8(body.into()).or(Err("The body is not UTF-8.")));
        let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
        let method = if head.method == "HEAD" { "GET" } else { head.method.as_str() };
        match text {
            Ok(text) => super::respond(&context, method, target, text).await,
            Err(reason) => failure(&ApiError { error_code: 400, message: reason.into() }),
        }
    }
}

fn http_response((status, body): rest::Response) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(body));
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if status == 401 {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Synod\""));
    }
    response
}
