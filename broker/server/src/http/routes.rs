//! HTTP routes and their handlers.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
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

/// State of all handlers.
#[derive(Clone, Debug)]
struct Broker {
    metrics: Arc<Metrics>,
    health: Health,
    scrapes: Arc<Semaphore>,
}

pub(super) fn router(metrics: Arc<Metrics>, health: Health, security: HttpSecurity) -> Router {
    Router::new()
        .route("/", get(index))
        .route("/metrics", get(metrics_text))
        .route("/readyz", get(readyz))
        .fallback(async || (StatusCode::NOT_FOUND, "not found; / lists the endpoints\n"))
        .layer(from_fn_with_state(security, guard))
        .route("/healthz", get(healthz))
        .with_state(Broker { metrics, health, scrapes: Arc::new(Semaphore::new(SCRAPES)) })
}

async fn guard(State(security): State<HttpSecurity>, request: Request, next: Next) -> Response {
    let given = request.headers().get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
    if security.admits(given.unwrap_or_default()) {
        return next.run(request).await;
    }
    let text = "send Authorization: Bearer with a token from http.token_file\n";
    (StatusCode::UNAUTHORIZED, [(header::WWW_AUTHENTICATE, "Bearer")], text).into_response()
}

async fn index() -> Html<String> {
    let page = concat!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>Synod</title>\n",
        "<h1>Synod ",
        env!("CARGO_PKG_VERSION"),
        "</h1>\n<ul>\n",
        "<li><a href=\"console/\">/console/</a>: the web console\n",
        "<li><a href=\"/metrics\">/metrics</a>: Prometheus metrics\n",
        "<li><a href=\"/healthz\">/healthz</a>: 200 unless only this broker's disk is stalled\n",
        "<li><a href=\"/readyz\">/readyz</a>: 200 when ready, otherwise 503 with the reason\n",
        "</ul>\n",
    );
    Html(format!("{page}<p>At most {} open files\n", descriptors::limit()))
}

async fn metrics_text(State(broker): State<Broker>) -> impl IntoResponse {
    let _permit = broker.scrapes.acquire_owned().await.ok();
    let scrape = Scrape { text: broker.metrics.exposition(), _permit };
    ([(header::CONTENT_TYPE, Metrics::CONTENT_TYPE)], Bytes::from_owner(scrape))
}

async fn healthz(State(broker): State<Broker>) -> (StatusCode, &'static str) {
    // This route needs no token, so it does not name the directory.
    match broker.health.is_fenced() {
        true => (StatusCode::SERVICE_UNAVAILABLE, "the disk is stalled\n"),
        false => (StatusCode::OK, "ok\n"),
    }
}

async fn readyz(State(broker): State<Broker>) -> (StatusCode, String) {
    let reason = match broker.health.readiness() {
        Readiness::Ready => return (StatusCode::OK, "ready\n".into()),
        Readiness::Decommissioned(why) => return (StatusCode::OK, format!("idle: {why}\n")),
        Readiness::Starting(what) => format!("starting: {what}\n"),
        Readiness::Impaired(why) => format!("impaired: {why}\n"),
        Readiness::Stopping => "stopping\n".into(),
    };
    (StatusCode::SERVICE_UNAVAILABLE, reason)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn scrape_waits_while_too_many_responses_are_unsent() {
        let scrapes = Arc::new(Semaphore::new(SCRAPES));
        let broker = Broker { metrics: Arc::default(), health: Health::new(), scrapes };
        let scrape = || metrics_text(State(broker.clone())).now_or_never();
        let mut unsent: Vec<_> = (0..SCRAPES).map(|_| scrape().expect("a response")).collect();
        assert!(scrape().is_none());
        unsent.pop();
        assert!(scrape().is_some());
    }
}
