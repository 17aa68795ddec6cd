//! The part of the HTTP port that the web console serves. The program supplies the console, which
//! is a client of the cluster; this package only passes requests to it.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::{Request, StatusCode, header};
use serde_json::json;
use synod_cluster::config::Config;
use synod_cluster::metadata::MetadataImage;
use synod_wire::jobs::JobsOf;

use super::routes::{Response, response};
use super::{Health, Readiness};

/// A response of the console.
pub type ConsoleResponse = hyper::Response<UnsyncBoxBody<Bytes, Infallible>>;

/// Responds to a request from an address. It must do its work on a thread of its own.
pub type Console =
    Box<dyn Fn(Request<Incoming>, IpAddr) -> BoxFuture<'static, ConsoleResponse> + Send + Sync>;

/// Returns the metadata that this broker has now.
pub type CurrentImage = Box<dyn Fn() -> Arc<MetadataImage> + Send + Sync>;

/// Whether this broker reaches no majority now.
pub type IsCutOff = Arc<dyn Fn() -> bool + Send + Sync>;

/// Makes the console of a broker whose Kafka listeners have these addresses, or says why it is off.
pub type MakeConsole =
    fn(&Config, &[SocketAddr], CurrentImage, JobsOf, IsCutOff) -> Result<Console, String>;

/// The console, once the broker is ready.
pub(super) struct ConsoleSlot {
    console: OnceLock<Result<Console, String>>,
    health: Health,
}

impl ConsoleSlot {
    pub(super) fn new(health: Health) -> ConsoleSlot {
        ConsoleSlot { console: OnceLock::new(), health }
    }

    pub(super) fn fill(&self, console: Result<Console, String>) {
        let _ = self.console.set(console);
    }

    pub(super) fn is_on(&self) -> bool {
        matches!(self.console.get(), Some(Ok(_)))
    }

    pub(super) fn serves(path: &str) -> bool {
        let is_below =
            |top| path.strip_prefix(top).is_some_and(|it| it.is_empty() || it.starts_with('/'));
        is_below("/console") || is_below("/api/v1")
    }

    pub(super) fn is_of_worker(path: &str) -> bool {
        let action = path.strip_prefix("/api/v1/queues/").and_then(|it| it.split_once('/'));
        matches!(
            action,
            Some((_, "send" | "receive" | "acknowledge" | "release" | "reject" | "extend"))
        )
    }

    pub(super) async fn respond(&self, request: Request<Incoming>, peer: IpAddr) -> Response {
        let (status, refresh, message) = match self.console.get() {
            Some(Ok(console)) => return console(request, peer).await,
            Some(Err(reason)) => (
                StatusCode::FORBIDDEN,
                None,
                format!("The console and the HTTP API are off: {reason}"),
            ),
            None => {
                let state = match self.health.readiness() {
                    Readiness::Starting(state) | Readiness::Decommissioned(state) => state,
                    _ => "starting or stopping".into(),
                };
                let message = format!("This broker is not ready: {state}");
                (StatusCode::SERVICE_UNAVAILABLE, Some((header::REFRESH, "2")), message)
            }
        };
        if !request.uri().path().starts_with("/api/") {
            return response(status, refresh, message + "\n");
        }
        let error = json!({"error": {"status": status.as_u16(), "message": message, "code": null}});
        response(status, Some((header::CONTENT_TYPE, "application/json")), format!("{error}\n"))
    }
}

impl std::fmt::Debug for ConsoleSlot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsoleSlot").field("is_on", &self.is_on()).finish_non_exhaustive()
    }
}
