//! HTTP routes and their handlers.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use synod_log::descriptors;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Health, Readiness};
use crate::metrics::Metrics;
use crate::security::HttpSecurity;

/// Responses of `/metrics` that may be in memory at once. Further scrapes wait.
const SCRAPES: usize = 4;

/// A response of `/metrics`, which counts until its last byte is sent.
struct Scrape {
    text: String,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Scrape {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

pub(super) type Response = hyper::Response<UnsyncBoxBody<Bytes, Infallible>>;

/// A response in plain text, unless `header` gives another type.
pub(super) fn response(
    status: StatusCode,
    header: Option<(HeaderName, &'static str)>,
    body: impl Into<Bytes>,
) -> Response {
    let mut response = Response::new(Full::new(body.into()).boxed_unsync());
    *response.status_mut() = status;
    for (name, value) in
        [(header::CONTENT_TYPE, "text/plain; charset=utf-8")].into_iter().chain(header)
    {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Serves the paths that are not the console's.
#[derive(Clone, Debug)]
pub(super) struct Router {
    metrics: Arc<Metrics>,
    health: Health,
    security: HttpSecurity,
    scrapes: Arc<Semaphore>,
}

impl Router {
    pub(super) fn new(metrics: Arc<Metrics>, health: Health, security: HttpSecurity) -> Router {
        Router { metrics, health, security, scrapes: Arc::new(Semaphore::new(SCRAPES)) }
    }

    pub(super) async fn respond(&self, request: Parts) -> Response {
        let given = request.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
        let is_admitted = self.security.admits(given.unwrap_or_default());
        if !(is_admitted && request.uri.path() == "/readyz")
            && let Some(response) = self.probe(&request)
        {
            return response;
        }
        match request.uri.path() {
            _ if !is_admitted => {
                let text = "send Authorization: Bearer with a token from http.token_file\n";
                response(StatusCode::UNAUTHORIZED, Some((header::WWW_AUTHENTICATE, "Bearer")), text)
            }
            "/" | "/metrics" | "/healthz" | "/readyz" if !is_read(&request) => {
                response(StatusCode::METHOD_NOT_ALLOWED, Some((header::ALLOW, "GET,HEAD")), "")
            }
            "/" => index(),
            "/metrics" => self.scrape().await,
            "/readyz" => readyz(&self.health),
            _ => response(StatusCode::NOT_FOUND, None, "not found; / lists the endpoints\n"),
        }
    }

    /// Responds to a request without TLS on a port that has TLS.
    pub(super) fn respond_without_tls(&self, request: &Parts) -> Response {
        let text = "this port uses TLS, except for /healthz and /readyz; use https\n";
        self.probe(request).unwrap_or_else(|| response(StatusCode::BAD_REQUEST, None, text))
    }

    /// Health probes need neither TLS nor a token, so readiness comes without its reason.
    fn probe(&self, request: &Parts) -> Option<Response> {
        match (request.uri.path(), request.uri.query()) {
            _ if !is_read(request) => None,
            ("/readyz", _) | ("/healthz", Some("ready")) => {
                Some(response(readyz(&self.health).status(), None, ""))
            }
            ("/healthz", _) => Some(healthz(&self.health)),
            _ => None,
        }
    }

    async fn scrape(&self) -> Response {
        let _permit = self.scrapes.clone().acquire_owned().await.ok();
        let body = Bytes::from_owner(Scrape { text: self.metrics.exposition(), _permit });
        response(StatusCode::OK, Some((header::CONTENT_TYPE, Metrics::CONTENT_TYPE)), body)
    }
}

fn is_read(request: &Parts) -> bool {
    matches!(request.method, Method::GET | Method::HEAD)
}

fn index() -> Response {
    let page = concat!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>Synod</title>\n",
        "<h1>Synod ",
        env!("CARGO_PKG_VERSION"),
        "</h1>\n<ul>\n",
        "<li><a href=\"console/\">/console/</a>: the web console\n",
        "<li><a href=\"/metrics\">/metrics</a>: Prometheus metrics\n",
        "<li><a href=\"/healthz\">/healthz</a>: 200 unless this broker should be restarted\n",
        "<li><a href=\"/readyz\">/readyz</a>: 200 when ready, otherwise 503 with the reason\n",
        "</ul>\n",
    );
    let page = format!("{page}<p>At most {} open files\n", descriptors::limit());
    response(StatusCode::OK, Some((header::CONTENT_TYPE, "text/html; charset=utf-8")), page)
}

fn healthz(health: &Health) -> Response {
    // This route needs no token, so it does not name the directory.
    match health.liveness_fault() {
        Some(fault) => response(StatusCode::SERVICE_UNAVAILABLE, None, format!("{fault}\n")),
        None => response(StatusCode::OK, None, "ok\n"),
    }
}

fn readyz(health: &Health) -> Response {
    let reason = match health.readiness() {
        Readiness::Ready => return response(StatusCode::OK, None, "ready\n"),
        Readiness::Decommissioned(why) => {
            return response(StatusCode::OK, None, format!("idle: {why}\n"));
        }
        Readiness::Starting(what) => format!("starting: {what}\n"),
        Readiness::Impaired(why) => format!("impaired: {why}\n"),
        Readiness::Stopping => "stopping\n".into(),
    };
    response(StatusCode::SERVICE_UNAVAILABLE, None, reason)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn scrape_waits_while_too_many_responses_are_unsent() {
        let router = Router::new(Arc::default(), Health::new(), HttpSecurity::default());
        let scrape = || router.scrape().now_or_never();
        let mut unsent: Vec<_> = (0..SCRAPES).map(|_| scrape().expect("a response")).collect();
        assert!(scrape().is_none());
        unsent.pop();
        assert!(scrape().is_some());
    }
}
