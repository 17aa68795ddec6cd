//! The HTTP API of a throwaway cluster, and its client.
//!
//! A request is `POST /ACTION` with the arguments as a JSON object. It has no authentication, so a
//! web page in the user's browser must not be able to send one.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::DevError;
use super::action::{Action, Outcome};

/// Where the API of a cluster with the usual ports is.
pub(crate) const USUAL_URL: &str = "http://127.0.0.1:9640";

const MAX_BODY_SIZE: usize = 64 << 10;

/// How long a client may take to send its request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the client waits. It is longer than any action takes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

/// An action, and where its result goes.
pub(super) type Call = (Action, oneshot::Sender<Result<Outcome, DevError>>);

type Rejection = (StatusCode, String);

/// Serves on loopback until the runtime ends: on the `preferred` port if that is free.
pub(super) async fn listen(preferred: u16) -> io::Result<(SocketAddr, mpsc::Receiver<Call>)> {
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, preferred)).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
    };
    let address = listener.local_addr()?;
    let (sender, calls) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                // The process has no free descriptor.
                sleep(Duration::from_millis(50)).await;
                continue;
            };
            let sender = sender.clone();
            let service = service_fn(move |request| respond(request, sender.clone()));
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).keep_alive(false);
            tokio::spawn(server.serve_connection(TokioIo::new(socket), service));
        }
    });
    Ok((address, calls))
}

async fn respond(
    request: Request<Incoming>,
    calls: mpsc::Sender<Call>,
) -> Result<Response<String>, Infallible> {
    let (status, body) = match handle(request, calls).await {
        Ok(outcome) => (StatusCode::OK, json!(outcome)),
        Err((status, reason)) => (status, json!({ "error": reason })),
    };
    let mut response = Response::new(format!("{body}\n"));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

async fn handle(
    request: Request<Incoming>,
    calls: mpsc::Sender<Call>,
) -> Result<Outcome, Rejection> {
    let (head, body) = request.into_parts();
    admit(&head).map_err(|(status, reason)| (status, reason.to_owned()))?;
    let Ok(Ok(body)) = timeout(READ_TIMEOUT, synod_http::read(body, MAX_BODY_SIZE)).await else {
        return Err((StatusCode::BAD_REQUEST, "the body is incomplete, or above 64 KiB".into()));
    };
    let action = Action::parse(head.uri.path().trim_start_matches('/'), &body);
    let action = action.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    let (reply, result) = oneshot::channel();
    // If the cluster is stopping, the reply is dropped with the call.
    let _ = calls.send((action, reply)).await;
    match result.await {
        Ok(Ok(outcome)) => Ok(outcome),
        Ok(Err(DevError::Rejected(reason))) => Err((StatusCode::BAD_REQUEST, reason)),
        Ok(Err(error)) => Err((StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
        Err(_) => Err((StatusCode::SERVICE_UNAVAILABLE, "the cluster is stopping".into())),
    }
}

/// Browsers add `Origin` to every POST. Even without it, a page could not send JSON to another
/// origin, and one whose own name resolves to loopback would show that name in `Host`.
fn admit(head: &Parts) -> Result<(), (StatusCode, &'static str)> {
    let value = |name| head.headers.get(name).and_then(|value| value.to_str().ok());
    let first = |name, separator| value(name).and_then(|text| text.split(separator).next());
    let host = first(HOST, ':').unwrap_or_default().to_ascii_lowercase();
    let content_type = first(CONTENT_TYPE, ';').unwrap_or_default().trim();
    if head.headers.contains_key(ORIGIN) {
        Err((StatusCode::FORBIDDEN, "web pages may not call this API"))
    } else if !["127.0.0.1", "localhost"].contains(&&*host) {
        Err((StatusCode::FORBIDDEN, "the host must be 127.0.0.1 or localhost"))
    } else if head.method != Method::POST {
        Err((StatusCode::METHOD_NOT_ALLOWED, "send POST /ACTION; see synod dev --help"))
    } else if !content_type.eq_ignore_ascii_case("application/json") {
        Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, "send Content-Type: application/json"))
    } else if head.uri.query().is_some() {
        Err((StatusCode::BAD_REQUEST, "send the arguments as a JSON object, not in the URL"))
    } else {
        Ok(())
    }
}

/// Has the cluster whose API is at `url` carry out an action.
pub(crate) async fn call(url: &str, action: &Action) -> Result<Outcome, String> {
    let (name, arguments) = action.parts();
    let target = format!("{}/{name}", url.trim_end_matches('/')).parse::<Uri>().ok();
    let target = target.filter(|target| target.scheme_str() == Some("http"));
    let target =
        target.ok_or_else(|| format!("expected a URL such as {USUAL_URL}, not {url:?}"))?;
    let client = synod_http::Client::new(Err("the API has no TLS".into()));
    let exchange = async {
        let response = client.post_json(&target, arguments.to_string()).await?;
        synod_http::read(response.into_body(), MAX_BODY_SIZE).await
    };
    let body = timeout(RESPONSE_TIMEOUT, exchange).await.unwrap_or_else(|late| Err(late.into()));
    let body = body.map_err(|error| {
        format!("cannot reach synod dev at {url}: {error}; start it, or pass its URL in --url")
    })?;
    let foreign = |_| format!("the server at {url} is not synod dev; pass its URL in --url");
    let response: Value = serde_json::from_slice(&body).map_err(foreign)?;
    match response["error"].as_str() {
        Some(reason) => Err(reason.into()),
        None => serde_json::from_value(response).map_err(foreign),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_no_web_page_can_send_is_admitted() {
        let json = ("content-type", "application/json");
        let local = ("host", "127.0.0.1:1");
        for (method, headers, expected) in [
            ("POST", &[local, json][..], None),
            ("POST", &[("host", "LOCALHOST"), ("content-type", "application/json; a=b")], None),
            ("POST", &[local, json, ("origin", "http://127.0.0.1:1")], Some(403)),
            ("POST", &[local, json, ("origin", "null")], Some(403)),
            ("POST", &[("host", "localhost.example.com:1"), json], Some(403)),
            ("POST", &[json], Some(403)),
            ("POST", &[local, ("content-type", "text/plain; application/json")], Some(415)),
            ("POST", &[local], Some(415)),
            ("GET", &[local, json], Some(405)),
            ("OPTIONS", &[local], Some(405)),
        ] {
            let mut request = Request::builder().method(method).uri("/reset");
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            let result = admit(&request.body(()).unwrap().into_parts().0);
            let status = result.err().map(|(status, _)| status.as_u16());
            assert_eq!(status, expected, "{method} {headers:?}");
        }
    }
}
