//! GET requests to a broker's HTTP port or a schema registry.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::header;
use synod_client::security::{Tls, tls_errors};
use synod_http::{Client, HandshakeError, ProtocolError};
use tokio::time::timeout;

use crate::arguments::time;

/// Most bytes of an answer that are read.
const MAX_ANSWER_SIZE: usize = 64 << 10;

/// An answer to a GET.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) status: u16,
    pub(crate) body: String,
    /// By how many milliseconds the other clock is ahead of ours, at least and at most: the `Date`
    /// of an answer counts whole seconds, and the answer was in transit for some time.
    pub(crate) skew_ms: Option<(i64, i64)>,
}

/// How the HTTP ports are asked. Nobody tells whether they speak TLS, so both ways are tried.
pub(crate) struct Http {
    /// Set if TLS is expected.
    pub(crate) tls: Option<Tls>,
    pub(crate) token: Option<String>,
    pub(crate) within: Duration,
}

impl Http {
    /// Asks for a path, with the connection closed afterwards.
    ///
    /// # Errors
    /// Why there is no answer, for people.
    pub(crate) async fn get(&self, address: &str, path: &str) -> Result<Page, String> {
        self.download(address, path, MAX_ANSWER_SIZE).await
    }

    /// As [`Http::get`]. A body of more than `limit` bytes is returned as an empty one.
    pub(crate) async fn download(
        &self,
        address: &str,
        path: &str,
        limit: usize,
    ) -> Result<Page, String> {
        let late = |_| format!("no response within {} ms", self.within.as_millis());
        let page =
            timeout(self.within, self.either_way(address, path, limit)).await.map_err(late)?;
        page.map_err(Failure::reason)
    }

    async fn either_way(&self, address: &str, path: &str, limit: usize) -> Result<Page, Failure> {
        let fetch = async |tls: Option<&Tls>, token| fetch(address, path, tls, token, limit).await;
        let token = self.token.as_ref().map(|token| format!("Bearer {token}"));
        let token = token.as_deref();
        if let Some(tls) = &self.tls {
            return match fetch(Some(tls), token).await {
                // Where TLS is expected, the token never goes without it.
                Err(failure) => fetch(None, None).await.or(Err(failure)),
                page => page,
            };
        }
        match fetch(None, None).await {
            // A TLS port responds to plain text with an alert.
            Err(Failure::Malformed) => {
                let tls = Tls::with_system_cas().map_err(Failure::other)?;
                fetch(Some(&tls), token).await
            }
            Ok(page) if page.status == 401 => fetch(None, token).await,
            plain => plain,
        }
    }
}

/// Why a request got no page.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The response is not HTTP.
    Malformed,
    /// The connection was closed before a whole response had arrived.
    Closed,
    Other(String),
}

impl Failure {
    pub(crate) fn reason(self) -> String {
        match self {
            Failure::Malformed | Failure::Closed => "the response is not HTTP".into(),
            Failure::Other(reason) => reason,
        }
    }

    fn other(error: impl ToString) -> Failure {
        Failure::Other(error.to_string())
    }
}

/// Sends one request. A body of more than `limit` bytes is returned as an empty one.
pub(crate) async fn fetch(
    address: &str,
    path: &str,
    tls: Option<&Tls>,
    authorization: Option<&str>,
    limit: usize,
) -> Result<Page, Failure> {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{address}{path}").parse().map_err(Failure::other)?;
    let client = Client::new(tls.map(Tls::rustls_config).ok_or_else(String::new));
    let before = now_ms();
    let response = client.get(&url, authorization).await;
    let (head, body) = response.map_err(|error| explain(&error, address, tls))?.into_parts();
    let date = head.headers.get(header::DATE).and_then(|it| it.to_str().ok());
    let skew_ms = date.and_then(|date| skew_ms(date, before, now_ms()));
    let body = synod_http::read(body, limit).await.unwrap_or_default();
    Ok(Page { status: head.status.as_u16(), body: String::from_utf8_lossy(&body).into(), skew_ms })
}

fn explain(error: &synod_http::Error, address: &str, tls: Option<&Tls>) -> Failure {
    match (error.downcast_ref(), tls, error.downcast_ref()) {
        (Some(HandshakeError(cause)), Some(tls), _) => {
            Failure::other(tls_errors::handshake(address, tls, cause))
        }
        (_, _, Some(ProtocolError::Malformed)) => Failure::Malformed,
        (_, _, Some(ProtocolError::Closed)) => Failure::Closed,
        _ => Failure::other(error),
    }
}

fn skew_ms(date: &str, before: i64, after: i64) -> Option<(i64, i64)> {
    time::parse_http(date).map(|date| (date - after, date + 1000 - before))
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn page_of(response: &[u8]) -> Result<Page, Failure> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let respond = async move {
            let mut server = listener.accept().await.unwrap().0;
            assert!(server.read(&mut [0; 4096]).await.unwrap() > 0);
            server.write_all(response).await.unwrap();
        };
        tokio::join!(fetch(&address, "/", None, None, MAX_ANSWER_SIZE), respond).0
    }

    #[tokio::test]
    async fn a_response_gives_its_status_and_the_clock_skew() {
        const DATE: &str = "Sun, 09 Sep 2001 01:46:40 GMT";
        let text = format!("HTTP/1.1 503 Service Unavailable\r\nDate: {DATE}\r\n\r\nwhy");
        let page = page_of(text.as_bytes()).await.unwrap();
        assert_eq!((page.status, page.body.as_str()), (503, "why"));
        assert!(page.skew_ms.is_some());
        assert_eq!(skew_ms(DATE, 1_000_000_000_400, 1_000_000_000_500), Some((-500, 600)));
        let page = page_of(b"HTTP/1.1 200 OK\r\ndate: never\r\n\r\n").await.unwrap();
        assert_eq!(page.skew_ms, None);
    }

    #[tokio::test]
    async fn other_protocols_are_errors_and_a_tls_alert_is_a_parse_error() {
        for bad in ["", "\r\n\r\n", "SSH-2.0\r\n\r\n", "HTTP/1.1 \r\n\r\n", "HTTP/1.1 2é0 \r\n\r\n"]
        {
            assert!(page_of(bad.as_bytes()).await.is_err(), "{bad:?}");
        }
        assert!(matches!(page_of(&[21, 3, 3, 0, 2, 2, 50]).await, Err(Failure::Malformed)));
    }
}
