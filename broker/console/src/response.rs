//! What handlers return: responses, server-sent events and errors.

use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use serde_json::{Value, json};
use synod_cli::{CommandError, ErrorKind};
use synod_client::Error;
use synod_client::wire::ErrorCode;
use tokio::time::timeout;

use crate::request::encoded;
use crate::ui::Page;

/// Longest silence of a stream of events, so that proxies keep it open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) payload: Payload,
}

pub(crate) enum Payload {
    /// Still needs the layout around it.
    Page(Page),
    Content(Content),
}

pub(crate) enum Content {
    Whole(Bytes),
    Stream(LocalBoxStream<'static, Bytes>),
}

impl Response {
    fn new(content: Content) -> Self {
        Self { status: 200, headers: Vec::new(), payload: Payload::Content(content) }
    }

    pub(crate) fn bytes(content_type: &str, bytes: impl Into<Bytes>) -> Self {
        Self::new(Content::Whole(bytes.into())).header("content-type", content_type)
    }

    pub(crate) fn json(value: &Value) -> Self {
        Self::json_text(format!("{value:#}\n"))
    }

    pub(crate) fn json_text(text: String) -> Self {
        Self::bytes("application/json", text)
    }

    /// Sends the browser to a relative link, which it fetches with GET.
    pub(crate) fn redirect(link: impl Into<String>) -> Self {
        Self::new(Content::Whole(Bytes::new())).status(303).header("location", link)
    }

    pub(crate) fn stream(content_type: &str, chunks: LocalBoxStream<'static, Bytes>) -> Self {
        let response = Self::new(Content::Stream(chunks)).header("content-type", content_type);
        // Without this nginx holds the chunks back.
        response.header("x-accel-buffering", "no")
    }

    pub(crate) fn events(events: LocalBoxStream<'static, Event>) -> Self {
        let chunks = stream::unfold(events, async |mut events| {
            let text = match timeout(KEEP_ALIVE, events.next()).await {
                Ok(event) => event?.encode(),
                Err(_) => ":\n\n".into(),
            };
            Some((Bytes::from(text), events))
        });
        let first = stream::iter([Bytes::from_static(b"retry: 1000\n\n")]);
        Self::stream("text/event-stream", first.chain(chunks).boxed_local())
    }

    pub(crate) fn status(mut self, status: u16) -> Self {
        self.status = status;
        self
    }

    /// Sets a header. Its name must be in lower case.
    pub(crate) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Makes the browser save the content, so that it never interprets it.
    pub(crate) fn download(self, file_name: &str) -> Self {
        let disposition = format!("attachment; filename*=UTF-8''{}", encoded(file_name));
        self.header("content-type", "application/octet-stream")
            .header("content-disposition", disposition)
    }
}

impl From<Page> for Response {
    fn from(page: Page) -> Self {
        Self { status: 200, headers: Vec::new(), payload: Payload::Page(page) }
    }
}

/// A server-sent event.
pub(crate) struct Event {
    name: &'static str,
    data: String,
    id: Option<String>,
}

impl Event {
    /// An event of this type; an empty name gives a plain message.
    pub(crate) fn new(name: &'static str, data: impl Into<String>) -> Self {
        Self { name, data: data.into(), id: None }
    }

    /// Sets the position at which a client resumes after this event.
    pub(crate) fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    pub(crate) fn encode(&self) -> String {
        let mut text = String::with_capacity(self.data.len() + 64);
        if !self.name.is_empty() {
            text.extend(["event: ", self.name, "\n"]);
        }
        if let Some(id) = &self.id {
            text.extend(["id: ", &id.replace(['\r', '\n'], ""), "\n"]);
        }
        // A carriage return also ends a line, so the text after it could pass for a field.
        for line in self.data.split('\n') {
            for line in line.strip_suffix('\r').unwrap_or(line).split('\r') {
                text.extend(["data: ", line, "\n"]);
            }
        }
        text + "\n"
    }
}

/// Why a request failed. It becomes an error page, or JSON in the API.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: u16,
    pub(crate) message: String,
    /// The name of Kafka's error code.
    pub(crate) code: Option<&'static str>,
}

impl Problem {
    pub(crate) fn new(status: u16, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), code: None }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(404, message)
    }

    /// A broker's error, with the HTTP status that is closest to its code.
    pub(crate) fn of_code(code: ErrorCode, message: impl Into<String>) -> Self {
        let status = match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => 404,
            ErrorCode::TOPIC_ALREADY_EXISTS | ErrorCode::NON_EMPTY_GROUP => 409,
            ErrorCode::MESSAGE_TOO_LARGE => 413,
            ErrorCode::UNKNOWN_SERVER_ERROR => 502,
            _ if code.name().ends_with("AUTHORIZATION_FAILED") => 403,
            _ if code.is_retriable() => 503,
            _ if code.name().ends_with("NOT_FOUND") => 404,
            _ => 400,
        };
        Self { status, message: message.into(), code: Some(code.name()) }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({"error": {"status": self.status, "message": self.message, "code": self.code}})
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Broker { code, .. } => return Self::of_code(*code, error.to_string()),
            Error::Config(_) => 400,
            Error::Authentication { .. } => 401,
            Error::RecordTooLarge { .. } => 413,
            Error::Timeout { .. } | Error::Expired { .. } => 504,
            _ if error.is_retriable() => 503,
            _ => 502,
        };
        Self::new(status, error.to_string())
    }
}

impl From<CommandError> for Problem {
    fn from(error: CommandError) -> Self {
        let status = match error.kind {
            ErrorKind::Invalid => 400,
            ErrorKind::Unauthenticated => 401,
            ErrorKind::Forbidden => 403,
            ErrorKind::NotFound => 404,
            ErrorKind::Unavailable => 503,
            _ => 409,
        };
        Self::new(status, error.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_in_an_event_cannot_add_fields() {
        let event = Event::new("append", "a\r\nb\revent: end\n\nid: 9").id("1\nevent: end");
        let expected = "event: append\nid: 1event: end\n\
                        data: a\ndata: b\ndata: event: end\ndata: \ndata: id: 9\n\n";
        assert_eq!(event.encode(), expected);
    }
}
