//! A blocking HTTP client for the console and the API.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone)]
pub(crate) struct Http {
    address: String,
    headers: String,
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

impl Http {
    pub(crate) fn new(address: &str) -> Http {
        Http { address: address.into(), headers: String::new() }
    }

    /// A client that adds this header to each request.
    pub(crate) fn with(&self, name: &str, value: &str) -> Http {
        Http { headers: format!("{}{name}: {value}\r\n", self.headers), ..self.clone() }
    }

    pub(crate) fn as_user(&self, user: &str, password: &str) -> Http {
        let credentials = BASE64_STANDARD.encode(format!("{user}:{password}"));
        self.with("authorization", &format!("Basic {credentials}"))
    }

    pub(crate) fn get(&self, target: &str) -> Reply {
        self.send("GET", target, "")
    }

    /// Starts a GET whose response stays open, and waits for its status.
    pub(crate) fn open(&self, target: &str) -> Streamed {
        let mut streamed = Streamed(BufReader::new(self.request("GET", target, b"")));
        assert!(streamed.line_with("HTTP/").ends_with("200 OK"), "{target}");
        streamed
    }

    /// Uses HTTP/1.0, so that the body is not chunked and ends with the connection.
    fn request(&self, method: &str, target: &str, body: &[u8]) -> TcpStream {
        let (Http { address, headers }, length) = (self, body.len());
        let mut stream = TcpStream::connect(address).expect("the HTTP port is open");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let request = format!(
            "{method} {target} HTTP/1.0\r\nhost: {address}\r\n{headers}\
             content-length: {length}\r\n\r\n"
        );
        stream.write_all(&[request.as_bytes(), body].concat()).expect("the request is sent");
        stream
    }

    pub(crate) fn send(&self, method: &str, target: &str, body: &str) -> Reply {
        self.send_bytes(method, target, body.as_bytes())
    }

    pub(crate) fn send_bytes(&self, method: &str, target: &str, body: &[u8]) -> Reply {
        let mut text = String::new();
        self.request(method, target, body).read_to_string(&mut text).expect("a response in UTF-8");
        let (head, body) = text.split_once("\r\n\r\n").expect("a complete head");
        let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status");
        Reply { status, head: head.into(), body: body.into() }
    }
}

/// A response that is read while it arrives.
pub(crate) struct Streamed(BufReader<TcpStream>);

impl Streamed {
    /// Everything up to the end of the response.
    pub(crate) fn rest(self) -> String {
        let began = Instant::now();
        let lines = self.0.lines().map(|line| line.expect("a line"));
        lines.inspect(|_| assert!(began.elapsed() < TIMEOUT, "the stream stays open")).collect()
    }

    /// Skips to the next line that contains `text`.
    pub(crate) fn line_with(&mut self, text: &str) -> String {
        // Keep-alives would reset a read timeout forever.
        let began = Instant::now();
        let lines = (&mut self.0).lines().map_while(Result::ok);
        let found = lines.take_while(|_| began.elapsed() < TIMEOUT).find(|it| it.contains(text));
        found.unwrap_or_else(|| panic!("no line with {text}"))
    }
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|header| header.0.eq_ignore_ascii_case(name)).map(|header| header.1)
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// The text as a segment of a path, or as a parameter.
pub(crate) fn encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}
