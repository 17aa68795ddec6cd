//! A client of the JSON gateway that shares no code with the broker.
//!
//! In requests, `'text'` stands for its base64, and names need no quotes. In responses, keys and
//! values are decoded.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use super::{WAIT_TIMEOUT, until};

#[derive(Clone, Debug)]
pub(super) struct Gateway {
    pub(super) address: String,
    /// More lines of each request's head.
    pub(super) headers: String,
}

/// A request whose answer is not read yet.
pub(super) struct Pending {
    reader: BufReader<TcpStream>,
    status: Option<u16>,
}

impl Gateway {
    pub(super) fn ready(address: &str) -> Gateway {
        let gateway = Gateway { address: address.into(), headers: String::new() };
        until("health", || (gateway.request("GET /health", "").status() == 200).then_some(()));
        gateway
    }

    pub(super) fn request(&self, line: &str, body: &str) -> Pending {
        let mut stream = TcpStream::connect(&self.address).expect("a connection");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a time-out");
        let (headers, size) = (&self.headers, body.len());
        let request = format!("{line} HTTP/1.0\r\n{headers}Content-Length: {size}\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).expect("the request is taken");
        Pending { reader: BufReader::new(stream), status: None }
    }

    pub(super) fn send(&self, path: &str, body: &str) -> Pending {
        self.request(&format!("POST /v3/{path}"), &expand(body))
    }

    /// The answer, or the text of the error.
    pub(super) fn try_call(&self, path: &str, body: &str) -> Result<Value, String> {
        let answer = self.send(path, body).next();
        answer["message"].as_str().map(String::from).map_or(Ok(answer), Err)
    }

    pub(super) fn call(&self, path: &str, body: &str) -> Value {
        self.try_call(path, body).unwrap_or_else(|error| panic!("{path}: {error}"))
    }

    pub(super) fn refusal(&self, path: &str, body: &str) -> String {
        self.try_call(path, body).expect_err(path)
    }

    /// Asks until it works.
    pub(super) fn insist(&self, path: &str, body: &str) -> Value {
        until(path, || self.try_call(path, body).ok())
    }

    /// Waits until a lock has so many contenders.
    pub(super) fn await_queue(&self, lock: &str, count: i64) {
        let range = format!("{{key:'{lock}/',range_end:'{lock}0'}}");
        until(lock, || (number(&self.insist("kv/range", &range)["count"]) == count).then_some(()));
    }
}

impl Pending {
    pub(super) fn status(&mut self) -> u16 {
        if self.status.is_none() {
            self.status = self.line().split(' ').nth(1).and_then(|it| it.parse().ok());
            while !self.line().trim().is_empty() {}
        }
        self.status.expect("a status")
    }

    /// The next message.
    pub(super) fn next(&mut self) -> Value {
        self.status();
        let line = self.line();
        let mut message: Value = serde_json::from_str(&line).expect(&line);
        decode(&mut message, false);
        message.get_mut("result").map(Value::take).unwrap_or(message)
    }

    /// At least so many events of a watch.
    pub(super) fn events(&mut self, count: usize) -> Vec<Value> {
        let mut events = Vec::new();
        while events.len() < count {
            let message = self.next();
            assert!(message["canceled"].is_null() && message["error"].is_null(), "{message}");
            events.extend(message["events"].as_array().into_iter().flatten().cloned());
        }
        events
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.reader.read_line(&mut line).expect("an answer");
        line
    }
}

/// What is left out is 0.
pub(super) fn number(value: &Value) -> i64 {
    value.as_str().map_or(0, |it| it.parse().expect("a number"))
}

fn expand(body: &str) -> String {
    let quote_name = |piece: &str| match piece.strip_suffix(':') {
        Some(name) => format!("\"{name}\":"),
        None => piece.to_owned(),
    };
    let parts = body.split('\'').enumerate().map(|(index, part)| match index % 2 {
        0 => part.split_inclusive(['{', ',', ':']).map(quote_name).collect(),
        _ => format!("\"{}\"", BASE64_STANDARD.encode(if part == "\\0" { "\0" } else { part })),
    });
    parts.collect()
}

/// Also drops what tells one server from another.
fn decode(value: &mut Value, is_bytes: bool) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !["cluster_id", "member_id", "raft_term"].contains(&&**name));
            for (name, field) in fields {
                decode(field, ["key", "keys", "value"].contains(&&**name));
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| decode(item, is_bytes)),
        Value::String(text) if is_bytes => {
            *text =
                String::from_utf8(BASE64_STANDARD.decode(&text).expect("base64")).expect("text");
        }
        _ => {}
    }
}
