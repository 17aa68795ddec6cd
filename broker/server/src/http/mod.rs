//! The HTTP port: `/metrics` for Prometheus, `/healthz` and `/readyz` for supervisors, and the web
//! console.
//!
//! It has its own thread and runtime, so a scrape never delays a shard, and a broker whose shards
//! are stuck can still report that.

mod connection;
mod console;
mod health;
mod liveness;
mod routes;
#[cfg(target_os = "linux")]
mod systemd;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::JoinHandle;

use console::ConsoleSlot;
pub use console::{Console, ConsoleResponse, CurrentImage, IsCutOff, MakeConsole};
pub use health::{Health, Probe, Readiness};
pub use liveness::Progress;
use synod_cluster::config::HostPort;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::http_port::HttpPort;
use crate::metrics::Metrics;
use crate::metrics::http_ports::PortKind;
use crate::security::HttpSecurity;

/// The running HTTP server. Dropping it stops it.
#[derive(Debug)]
pub struct HttpServer {
    local_addr: SocketAddr,
    has_tls: bool,
    console: Arc<ConsoleSlot>,
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl HttpServer {
    /// Binds `address` and serves from a new thread.
    ///
    /// Start it early: until [`Health::set`] says otherwise, `/readyz` answers 503.
    ///
    /// # Errors
    /// The address cannot be resolved or bound, or the system refuses a thread.
    pub fn start(
        address: &HostPort,
        metrics: Arc<Metrics>,
        health: Health,
    ) -> io::Result<HttpServer> {
        HttpServer::start_with(address, metrics, health, HttpSecurity::default())
    }

    /// As [`HttpServer::start`], with TLS and tokens.
    pub(crate) fn start_with(
        address: &HostPort,
        metrics: Arc<Metrics>,
        health: Health,
        security: HttpSecurity,
    ) -> io::Result<HttpServer> {
        let listener = TcpListener::bind((address.host(), address.port()))?;
        listener.set_nonblocking(true)?;
        let local_addr = listener.local_addr()?;
        let stop = CancellationToken::new();
        let port =
            HttpPort::new(PortKind::Http, metrics.clone(), stop.clone(), connection::END_TIMEOUT);
        let (console, has_tls) =
            (Arc::new(ConsoleSlot::new(health.clone())), security.tls().is_some());
        let router = routes::Router::new(metrics, health.clone(), security.clone());
        let services = connection::Services { router, console: console.clone() };
        // A runtime must not be dropped here, as it would be with a thread that does not start.
        let (give, given) = std::sync::mpsc::sync_channel::<Runtime>(1);
        let thread = std::thread::Builder::new().name("http".into()).spawn(move || {
            if let Ok(runtime) = given.recv() {
                runtime.spawn(liveness::watch(health.clone()));
                #[cfg(target_os = "linux")]
                runtime.spawn(systemd::report(health));
                runtime.block_on(connection::serve(listener, services, security, port));
            }
        })?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        give.send(runtime).map_err(io::Error::other)?;
        Ok(HttpServer { local_addr, has_tls, console, stop, thread: Some(thread) })
    }

    /// Begins to serve the console, or to give the reason why it is off.
    pub(crate) fn mount(&self, console: Result<Console, String>) {
        let scheme = if self.has_tls { "https" } else { "http" };
        match &console {
            Ok(_) => tracing::info!("the console is at {scheme}://{}/console/", self.local_addr),
            Err(reason) => tracing::info!("the console and the HTTP API are off: {reason}"),
        }
        self.console.fill(console);
    }

    /// The bound address, with the port that 0 turned into.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Stops accepting, lets answers that are in flight go out for a moment, and ends the thread.
    ///
    /// Stop it last: while the broker stops, `/readyz` should still answer.
    pub fn stop(mut self) {
        self.join();
    }

    fn join(&mut self) {
        self.stop.cancel();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the HTTP thread panicked");
        }
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.join();
    }
}

#[cfg(test)]
mod tests;
