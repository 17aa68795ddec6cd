//! One run of all cases against one broker, and its transcript.

use std::any::Any;
use std::cell::Cell;
use std::fmt::Display;
use std::io;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use kafka_protocol::protocol::Request;

use crate::support::batch::Batch;
use crate::support::wire::{self, Connection};

/// Runs cases and keeps their answers in order.
#[derive(Debug)]
pub(crate) struct Run {
    address: String,
    /// Where new topics stand, the broker at `address` first; empty: it is the only one.
    brokers: Vec<i32>,
    /// Makes this run's topics new on a broker that has seen other runs. It never shows in answers.
    prefix: String,
    /// Whether an answer to the present case came only when the request's time was over.
    waited: Cell<bool>,
    answers: Vec<(String, String)>,
}

/// What a case got back: an answer, or none.
pub(crate) type Answer<T> = Result<T, Silence>;

/// Why there is no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    Closed,
    TimedOut,
}

impl Run {
    pub(crate) fn against(address: &str) -> Run {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock after 1970");
        let prefix = format!("r{:x}-", now.as_millis());
        Run {
            address: address.to_owned(),
            brokers: Vec::new(),
            prefix,
            waited: Cell::new(false),
            answers: Vec::new(),
        }
    }

    /// Asks one of several brokers, the first of these, which leads what is created.
    pub(crate) fn among(address: &str, brokers: Vec<i32>) -> Run {
        Run { brokers, ..Run::against(address) }
    }

    /// The id of the broker that is asked. The oracle's is 1.
    pub(crate) fn broker(&self) -> i32 {
        self.brokers.first().copied().unwrap_or(1)
    }

    /// A broker's id as answers show it: the one that is asked changes places with 1.
    pub(crate) fn shown(&self, id: i32) -> i32 {
        match id {
            _ if id == self.broker() => 1,
            1 => self.broker(),
            _ => id,
        }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::open(&self.address)
    }

    /// This run's name for a topic.
    pub(crate) fn topic(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Creates a topic of this run and returns its name.
    pub(crate) fn create(&self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> String {
        let name = self.topic(name);
        let connection = &mut self.connect();
        match &self.brokers[..] {
            [] => wire::create_topic(connection, &name, partitions, configs),
            on => wire::create_topic_on(connection, &name, partitions, configs, on),
        }
        name
    }

    /// As [`Run::create`], for cases that count replicas: the asked broker has the only one.
    pub(crate) fn create_alone(&self, name: &str, partitions: i32) -> String {
        let name = self.topic(name);
        wire::create_topic_on(&mut self.connect(), &name, partitions, &[], &[self.broker()]);
        name
    }

    /// Sends a request on a connection of its own.
    pub(crate) fn call<R: Request + 'static>(
        &self,
        version: i16,
        request: &R,
    ) -> Answer<R::Response> {
        self.ask(&mut self.connect(), version, request)
    }

    /// Sends a request and notes whether its answer came at once or waited.
    pub(crate) fn ask<R: Request + 'static>(
        &self,
        connection: &mut Connection,
        version: i16,
        request: &R,
    ) -> Answer<R::Response> {
        let begun = Instant::now();
        let answer = connection.try_call(version, request);
        // Timers may be early by the length of their tick.
        if max_wait(request).is_some_and(|max_wait| begun.elapsed() >= max_wait * 4 / 5) {
            self.waited.set(true);
        }
        answer.map_err(Silence::from)
    }

    /// Notes what a case answered, and checks that the broker still serves.
    pub(crate) fn note(&mut self, case: &str, answer: Answer<impl Display>) {
        let mut text = told(answer);
        if self.waited.take() {
            text += " after waiting";
        }
        let text = text.replace(&self.prefix, "").replace('\n', " ");
        let again = self.answers.iter().any(|(earlier, _)| earlier == case);
        assert!(!again, "two cases named {case:?}");
        self.answers.push((case.to_owned(), text));
        // Once is enough: a lone broker goes through all cases.
        if self.brokers.is_empty() {
            self.check_service(case);
        }
    }

    /// A plain produce and fetch must work, whatever came before.
    fn check_service(&self, case: &str) {
        let topic = self.topic("service");
        if self.answers.len() == 1 {
            self.create("service", 1, &[]);
        }
        let connection = &mut self.connect();
        let batch = Batch::of(&[case]).encode();
        let response = connection.call(9, &wire::produce_request(&topic, 0, -1, batch.clone()));
        let produced = &response.responses[0].partition_responses[0];
        assert_eq!(produced.error_code, 0, "produce after {case}");
        let offset = produced.base_offset;
        let response = connection.call(11, &wire::fetch_request(&topic, 0, offset, 0));
        let fetched = response.responses[0].partitions[0].records.clone().unwrap_or_default();
        assert!(fetched.ends_with(&batch[17..]), "fetch after {case}");
    }

    pub(crate) fn answers(&self) -> &[(String, String)] {
        &self.answers
    }
}

/// How long a request lets the broker wait for something, where it does.
fn max_wait(request: &dyn Any) -> Option<Duration> {
    let fetch = request.downcast_ref().map(|request: &FetchRequest| request.max_wait_ms);
    let produce = request.downcast_ref().map(|request: &ProduceRequest| request.timeout_ms);
    let ms = u64::try_from(fetch.or(produce)?).ok().filter(|ms| *ms > 0)?;
    Some(Duration::from_millis(ms))
}

impl From<io::Error> for Silence {
    fn from(error: io::Error) -> Silence {
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => Silence::TimedOut,
            _ => Silence::Closed,
        }
    }
}

/// An answer, or why there is none.
pub(crate) fn told(answer: Answer<impl Display>) -> String {
    match answer {
        Ok(answer) => answer.to_string(),
        Err(Silence::Closed) => "connection closed".to_owned(),
        Err(Silence::TimedOut) => "no answer".to_owned(),
    }
}

/// The name of an error code.
pub(crate) fn error(code: i16) -> String {
    match ResponseError::try_from_code(code) {
        None => "ok".to_owned(),
        Some(error) => format!("{error:?}"),
    }
}

/// Items in brackets.
pub(crate) fn list<T>(items: &[T], show: impl Fn(&T) -> String) -> String {
    let items: Vec<String> = items.iter().map(show).collect();
    format!("[{}]", items.join(", "))
}
