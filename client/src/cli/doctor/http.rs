//! What a broker says on its HTTP port.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cli::time;
use crate::security::{Tls, explain};

/// Most bytes of an answer that are read.
const MAX_ANSWER_SIZE: u64 = 64 << 10;

/// An answer to a GET.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) status: u16,
    pub(super) body: String,
    /// By how many milliseconds the other clock is ahead of ours, at least and at most: the `Date`
    /// of an answer counts whole seconds, and the answer was some time under way.
    pub(super) skew_ms: Option<(i64, i64)>,
}

/// How the HTTP ports are asked. Nobody tells whether they speak TLS, so both ways are tried.
pub(super) struct Http {
    /// Set if TLS is expected.
    pub(super) tls: Option<Tls>,
    pub(super) token: Option<String>,
    pub(super) within: Duration,
}

impl Http {
    /// Asks for a path, with the connection closed afterwards.
    ///
    /// # Errors
    /// Why there is no answer, for people.
    pub(super) async fn get(&self, address: &str, path: &str) -> Result<Page, String> {
        let late = |_| format!("no response within {} ms", self.within.as_millis());
        let asked = timeout(self.within, self.either_way(address, path)).await;
        let (answer, before) = asked.map_err(late)??;
        let text = String::from_utf8_lossy(&answer);
        parse(&text, before, now_ms()).ok_or_else(|| "the response is not HTTP".into())
    }

    async fn either_way(&self, address: &str, path: &str) -> Result<(Vec<u8>, i64), String> {
        let head = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
        let token = self.token.as_ref().map(|token| format!("Authorization: Bearer {token}\r\n"));
        let with_token = format!("{head}{}", token.unwrap_or_default());
        if let Some(tls) = &self.tls {
            return match fetch(address, Some(tls), &with_token).await {
                // Where TLS is expected, the token never goes without it.
                Err(error) => {
                    let plain = fetch(address, None, &head).await.ok();
                    plain.filter(|(answer, _)| answer.starts_with(b"HTTP")).ok_or(error)
                }
                answer => answer,
            };
        }
        let plain = fetch(address, None, &head).await?;
        if explain::is_alert(&plain.0) {
            let tls = Tls::with_system_authorities().map_err(|error| error.to_string())?;
            fetch(address, Some(&tls), &with_token).await
        } else if plain.0.starts_with(b"HTTP/1.1 401") {
            fetch(address, None, &with_token).await
        } else {
            Ok(plain)
        }
    }
}

/// The answer to a request with this head, and a time before it was sent.
async fn fetch(address: &str, tls: Option<&Tls>, head: &str) -> Result<(Vec<u8>, i64), String> {
    let stream = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
    let before = now_ms();
    let answer = match tls {
        None => exchange(stream, head).await.map_err(|error| error.to_string()),
        Some(tls) => {
            let answer = async { exchange(tls.connect(address, stream).await?, head).await };
            answer.await.map_err(|error| explain::handshake(address, tls, &error).to_string())
        }
    };
    Ok((answer?, before))
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    head: &str,
) -> io::Result<Vec<u8>> {
    stream.write_all(format!("{head}\r\n").as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    match stream.take(MAX_ANSWER_SIZE).read_to_end(&mut answer).await {
        Err(error) if answer.is_empty() => Err(error),
        // How rudely the connection ends after an answer does not matter.
        _ => Ok(answer),
    }
}

fn parse(text: &str, before: i64, after: i64) -> Option<Page> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let mut lines = head.split("\r\n");
    let status = lines.next()?.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    let date = lines.find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("date").then(|| time::parse_http(value.trim()))?
    });
    // At some moment between `before` and `after` their clock showed `date` to `date` + 1 s.
    let skew_ms = date.map(|date| (date - after, date + 1000 - before));
    Some(Page { status, body: body.to_owned(), skew_ms })
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_tells_its_state_and_the_clock() {
        let text =
            "HTTP/1.1 503 Service Unavailable\r\nDate: Sun, 09 Sep 2001 01:46:40 GMT\r\n\r\nwhy";
        let page = parse(text, 1_000_000_000_400, 1_000_000_000_500).expect("HTTP");
        assert_eq!((page.status, page.body.as_str()), (503, "why"));
        assert_eq!(page.skew_ms, Some((-500, 600)));
        let page = parse("HTTP/1.1 200 OK\r\ndate: never\r\n\r\n", 0, 0).expect("HTTP");
        assert_eq!(page.skew_ms, None);
        for bad in ["", "\r\n\r\n", "SSH-2.0\r\n\r\n", "HTTP/1.1 \r\n\r\n", "HTTP/1.1 2é0 \r\n\r\n"]
        {
            assert!(parse(bad, 0, 0).is_none(), "{bad:?}");
        }
    }
}
