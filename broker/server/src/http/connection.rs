//! Accepts HTTP connections and limits the resources of each.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::{Either, FutureExt};
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustix::process::{Resource, getrlimit};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::console::ConsoleSlot;
use super::routes::Router;
use crate::http_port::{HttpPort, http1};
use crate::net::{Stream, UnauthenticatedConnections};
use crate::security::{HttpSecurity, TLS_HANDSHAKE};

/// Connections at once, because each may hold the text of a scrape. One more takes the place of an
/// older one: silent ones would otherwise keep out a supervisor's probes.
const CONNECTIONS: usize = 32;

/// Connections of the console and the API at once. One more takes the place of an older one.
const CONSOLE_CONNECTIONS: usize = 128;

/// Connections of queue workers at once. They keep theirs open, and hold little memory.
const WORKER_CONNECTIONS: usize = 5000;

/// How long a request's head may take, the wait for it on an open connection included.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the handshake of TLS may take.
const TLS_TIMEOUT: Duration = Duration::from_secs(3);

/// Headers of one request.
const HEADERS: usize = 64;

/// A connection is asked to end after this time, so that none holds its place for ever.
const CONNECTION_AGE: Duration = Duration::from_secs(120);

/// How long a connection that was asked to end may still take.
pub(super) const END_TIMEOUT: Duration = Duration::from_secs(1);

/// What responds to requests.
#[derive(Clone)]
pub(super) struct Services {
    pub(super) router: Router,
    pub(super) console: Arc<ConsoleSlot>,
}

/// A connection moves to the console's places with its first request for the console. So streams
/// and probes never evict each other.
struct Places {
    first: UnauthenticatedConnections,
    console: UnauthenticatedConnections,
    workers: UnauthenticatedConnections,
}

/// Serves until the port stops.
pub(super) async fn serve(
    listener: std::net::TcpListener,
    services: Services,
    security: HttpSecurity,
    port: HttpPort,
) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::error!(
                %error,
                "cannot serve the HTTP port; metrics and health endpoints are unavailable"
            );
            return;
        }
    };
    // The logs need most of the descriptors.
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let worker_limit = WORKER_CONNECTIONS.min((descriptors / 8) as usize);
    let places = Arc::new(Places {
        first: UnauthenticatedConnections::new(CONNECTIONS, 2 * CONNECTION_AGE),
        console: UnauthenticatedConnections::new(CONSOLE_CONNECTIONS, Duration::MAX),
        workers: UnauthenticatedConnections::new(worker_limit, Duration::MAX),
    });
    let spawn = |socket, peer: SocketAddr, open| {
        let handshake = timeout(TLS_TIMEOUT, accept(socket, security.tls()));
        let services = services.clone();
        let places = places.clone();
        let port = port.clone();
        tokio::spawn(async move {
            let usage = Usage::default();
            let served = async {
                match handshake.await {
                    Ok(Ok(Accepted::Whole(stream))) => {
                        serve_connection(stream, peer.ip(), services, &usage, &port).await;
                    }
                    Ok(Ok(Accepted::Probe(socket))) => {
                        serve_probe(socket, services.router, &port).await;
                    }
                    _ => {}
                }
            };
            places.hold(peer.ip(), &usage, served).await;
            drop(open);
        });
    };
    // Probes and scrapes must get through while clients use all of the broker's connections.
    port.accept(listener, None, spawn).await;
}

/// A connection, by what it may use.
enum Accepted {
    Whole(Stream),
    /// It does not use the port's TLS, which supervisors and load balancers often cannot.
    Probe(TcpStream),
}

async fn accept(socket: TcpStream, tls: Option<Arc<ServerConfig>>) -> io::Result<Accepted> {
    let mut first = [0];
    if tls.is_some() && socket.peek(&mut first).await? > 0 && first != [TLS_HANDSHAKE] {
        return Ok(Accepted::Probe(socket));
    }
    Stream::accept(socket, tls).await.map(Accepted::Whole)
}

async fn serve_probe(socket: TcpStream, router: Router, port: &HttpPort) {
    let service = service_fn(|request: Request<Incoming>| {
        let response = ready(router.respond_without_tls(&request.into_parts().0));
        port.measure(response).map(Ok::<_, Infallible>)
    });
    let connection =
        http1(HEAD_TIMEOUT).max_headers(HEADERS).serve_connection(TokioIo::new(socket), service);
    port.drive(connection, |it| it.graceful_shutdown(), sleep(CONNECTION_AGE)).await;
}

impl Places {
    /// Runs a connection until it ends, or loses its place to a newer one.
    async fn hold(&self, peer: IpAddr, usage: &Usage, served: impl Future<Output = ()>) {
        let mut served = pin!(served);
        let mut places = &self.first;
        loop {
            tokio::select! {
                _ = places.meet(peer, served.as_mut()) => return,
                () = usage.began.notified() => {}
            }
            places = if usage.is_worker.load(Relaxed) { &self.workers } else { &self.console };
        }
    }
}

/// Whether a connection is in use for the console.
#[derive(Default)]
struct Usage {
    /// Notified at each request for the console.
    began: Notify,
    /// Whether the latest request is for the console.
    is_console: AtomicBool,
    /// Whether it is for the jobs of a queue.
    is_worker: AtomicBool,
}

async fn serve_connection(
    Stream(stream): Stream,
    peer: IpAddr,
    Services { router, console }: Services,
    usage: &Usage,
    port: &HttpPort,
) {
    let route = |request: Request<Incoming>| {
        let is_console = ConsoleSlot::serves(request.uri().path());
        usage.is_console.store(is_console, Relaxed);
        if !is_console {
            return Either::Left(router.respond(request.into_parts().0));
        }
        if console.is_on() {
            usage.is_worker.store(ConsoleSlot::is_of_worker(request.uri().path()), Relaxed);
            usage.began.notify_one();
        }
        Either::Right(console.respond(request, peer))
    };
    let service = service_fn(|request| port.measure(route(request)).map(Ok::<_, Infallible>));
    let connection =
        http1(HEAD_TIMEOUT).max_headers(HEADERS).serve_connection(TokioIo::new(stream), service);
    let aged = async {
        sleep(CONNECTION_AGE).await;
        // A tail or an export takes as long as its client wants.
        while usage.is_console.load(Relaxed) {
            sleep(CONNECTION_AGE).await;
        }
    };
    port.drive(connection, |it| it.graceful_shutdown(), aged).await;
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_util::sync::{CancellationToken, DropGuard};

    use super::*;
    use crate::http::Health;
    use crate::metrics::Metrics;
    use crate::metrics::http_ports::PortKind;

    /// A server on the test's own runtime, so that its clock can be paused: time then passes in
    /// leaps to the next timer whenever nothing else is left to do.
    fn start() -> (SocketAddr, DropGuard) {
        let listener = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
        listener.set_nonblocking(true).expect("set");
        let address = listener.local_addr().expect("bound");
        let stop = CancellationToken::new();
        let metrics = Arc::new(Metrics::new());
        let port = HttpPort::new(PortKind::Http, metrics.clone(), stop.clone(), END_TIMEOUT);
        let router = Router::new(metrics, Health::new(), HttpSecurity::default());
        let console = Arc::new(ConsoleSlot::new(Health::new()));
        tokio::spawn(serve(listener, Services { router, console }, HttpSecurity::default(), port));
        (address, stop.drop_guard())
    }

    #[tokio::test(start_paused = true)]
    async fn incomplete_request_header_times_out() {
        let (address, _stop) = start();
        let mut slow = TcpStream::connect(address).await.expect("connect");
        let begun = tokio::time::Instant::now();
        slow.write_all(b"GET /metrics HTTP/1.1\r\nHost:").await.expect("send");
        let mut answer = Vec::new();
        slow.read_to_end(&mut answer).await.expect("closed in order");
        assert!(begun.elapsed() < CONNECTION_AGE, "cut off by its head, not by its age");
        let answer = String::from_utf8_lossy(&answer);
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 408"), "{answer}");
    }

    #[tokio::test]
    async fn silent_connections_are_evicted_for_a_probe() {
        let (address, _stop) = start();
        let mut silent = Vec::new();
        for _ in 0..CONNECTIONS {
            silent.push(TcpStream::connect(address).await.expect("connect"));
        }
        let mut late = TcpStream::connect(address).await.expect("connect");
        let request = b"GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        late.write_all(request).await.expect("send");
        let mut answer = String::new();
        late.read_to_string(&mut answer).await.expect("answered");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        assert_eq!(silent[0].read(&mut [0]).await.expect("closed in order"), 0);
        silent[1].write_all(request).await.expect("send");
        assert_eq!(silent[1].read_u8().await.expect("the others are still served"), b'H');
    }
}
