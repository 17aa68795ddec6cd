//! The open connections of Kafka clients, for `synod cluster connections` and the watchdog.
//!
//! The table is locked when a connection opens or closes, and while it is listed. A request only
//! updates the counters of its own connection.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::net::SharedSocket;
use crate::security::Listener;

/// Longest principal, client id or software name in a list, in characters.
const TEXT_LENGTH: usize = 256;

/// An admin call may look up leaders and coordinators. The connection no longer counts as an admin
/// client's at this many lookups in a row, because a stuck client sends nothing else.
const ADMIN_LOOKUPS: u8 = 4;

/// The client of one connection, and its traffic.
#[derive(Debug)]
pub(crate) struct Client {
    /// Later connections have greater numbers.
    pub(crate) number: u64,
    /// `None`: the client is a broker, and may do everything.
    pub(crate) listener: Option<Arc<Listener>>,
    pub(crate) peer: SocketAddr,
    /// Set once the client has authenticated.
    pub(crate) principal: OnceLock<String>,
    /// The client id of the first request.
    pub(crate) id: OnceLock<String>,
    pub(crate) software: OnceLock<String>,
    pub(crate) opened: Instant,
    /// Milliseconds from `opened` to the latest request.
    last_request_ms: Counter,
    /// The same for the latest request when a record was last written or read.
    last_progress_ms: Counter,
    has_sent_data_request: AtomicBool,
    admin_lookups_left: AtomicU8,
    requests: Counter,
    received_size: Counter,
    sent_size: Counter,
}

/// Written only by the connection's task, so it needs no atomic addition.
#[derive(Debug, Default)]
struct Counter(AtomicU64);

impl Counter {
    fn add(&self, amount: usize) {
        self.0.store(self.value() + amount as u64, Relaxed);
    }

    fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A connection in the response to a listing.
#[derive(Debug, Serialize)]
pub(crate) struct Listed<'a> {
    id: u64,
    listener: &'a str,
    tls: bool,
    address: SocketAddr,
    principal: Option<&'a str>,
    client_id: Option<&'a str>,
    software: Option<&'a str>,
    age_ms: u64,
    idle_ms: u64,
    requests: u64,
    received_bytes: u64,
    sent_bytes: u64,
}

impl Client {
    pub(crate) fn new(number: u64, listener: Option<Arc<Listener>>, peer: SocketAddr) -> Client {
        Client {
            number,
            listener,
            peer,
            principal: OnceLock::new(),
            id: OnceLock::new(),
            software: OnceLock::new(),
            opened: Instant::now(),
            last_request_ms: Counter::default(),
            last_progress_ms: Counter::default(),
            has_sent_data_request: AtomicBool::default(),
            admin_lookups_left: AtomicU8::default(),
            requests: Counter::default(),
            received_size: Counter::default(),
            sent_size: Counter::default(),
        }
    }

    pub(crate) fn note_request(&self, now: Instant, size: usize) {
        self.last_request_ms.0.store(self.age_ms(now), Relaxed);
        self.requests.add(1);
        self.received_size.add(size);
    }

    /// Notes that the client is a producer, a consumer or a queue worker.
    pub(crate) fn note_data_request(&self) {
        self.has_sent_data_request.store(true, Relaxed);
    }

    /// Notes a request that a stuck producer or consumer does not need.
    pub(crate) fn note_admin_request(&self) {
        // Other libraries repeat a lookup only after seconds, so a stale response costs too much.
        let lookups = if self.is_librdkafka() { ADMIN_LOOKUPS } else { 1 };
        self.admin_lookups_left.store(lookups, Relaxed);
    }

    /// Notes a request that all kinds of client send.
    pub(crate) fn note_lookup(&self) {
        let left = self.admin_lookups_left.load(Relaxed);
        self.admin_lookups_left.store(left.saturating_sub(1), Relaxed);
    }

    /// Whether the connection's requests are those of an admin client.
    pub(crate) fn is_admin(&self) -> bool {
        self.admin_lookups_left.load(Relaxed) > 0 && !self.has_sent_data_request.load(Relaxed)
    }

    /// Notes that a record was written or read.
    pub(crate) fn note_progress(&self) {
        self.last_progress_ms.0.store(self.last_request_ms.value(), Relaxed);
    }

    /// For how long no record has been written or read; `None` for other kinds of client.
    pub(crate) fn stuck_time(&self, now: Instant) -> Option<Duration> {
        let ms = self.age_ms(now).saturating_sub(self.last_progress_ms.value());
        self.has_sent_data_request.load(Relaxed).then(|| Duration::from_millis(ms))
    }

    /// Whether the client is Synod's own library or command line.
    pub(crate) fn is_synod(&self) -> bool {
        self.software.get().is_some_and(|name| name.starts_with("synod "))
    }

    /// Confluent's bindings for other languages give their own names.
    pub(crate) fn is_librdkafka(&self) -> bool {
        let name = self.software.get();
        name.is_some_and(|name| name.contains("librdkafka") || name.starts_with("confluent-kafka-"))
    }

    pub(crate) fn is_java(&self) -> bool {
        self.software.get().is_some_and(|name| name.starts_with("apache-kafka-java "))
    }

    pub(crate) fn is_franz_go(&self) -> bool {
        self.software.get().is_some_and(|name| name.starts_with("kgo "))
    }

    pub(crate) fn note_sent(&self, size: usize) {
        self.sent_size.add(size);
    }

    fn age_ms(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.opened).as_millis() as u64
    }

    pub(crate) fn listed(&self, now: Instant) -> Listed<'_> {
        fn truncated(text: &OnceLock<String>) -> Option<&str> {
            let text = text.get()?;
            Some(text.char_indices().nth(TEXT_LENGTH).map_or(&**text, |(end, _)| &text[..end]))
        }
        let (listener, age_ms) = (self.listener.as_ref().map(|it| &it.config), self.age_ms(now));
        Listed {
            id: self.number,
            listener: listener.map_or("", |it| &it.name),
            tls: listener.is_some_and(|it| it.protocol.has_tls()),
            address: self.peer,
            principal: truncated(&self.principal),
            client_id: truncated(&self.id),
            software: truncated(&self.software),
            age_ms,
            idle_ms: age_ms.saturating_sub(self.last_request_ms.value()),
            requests: self.requests.value(),
            received_bytes: self.received_size.value(),
            sent_bytes: self.sent_size.value(),
        }
    }
}

type Table = BTreeMap<u64, (Arc<Client>, SharedSocket)>;

/// The clients of a broker, by the numbers of their connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenConnections(Arc<Mutex<Table>>);

/// Removes its connection from the table when it is dropped.
#[derive(Debug)]
pub(crate) struct Registration(OpenConnections, u64);

impl OpenConnections {
    pub(crate) fn register(&self, client: Arc<Client>, socket: SharedSocket) -> Registration {
        let number = client.number;
        self.table().insert(number, (client, socket));
        Registration(self.clone(), number)
    }

    /// At most `count` connections, in order from the number `first` on.
    pub(crate) fn page(&self, first: u64, count: usize) -> Vec<Arc<Client>> {
        self.table().range(first..).take(count).map(|(_, (client, _))| client.clone()).collect()
    }

    /// Ends the connections of the chosen clients, even if their threads are blocked. It may miss
    /// one that is busy, so the caller repeats it.
    pub(crate) fn shut_down(&self, is_chosen: impl Fn(&Client) -> bool) {
        let all: Vec<_> = self.table().values().cloned().collect();
        for (client, socket) in all.iter().filter(|(client, _)| is_chosen(client)) {
            // A reset can discard responses, so only a client that may be franz-go gets one.
            match client.is_franz_go() || client.sent_size.value() == 0 {
                true => socket.try_reset(),
                false => socket.try_shut_down(),
            }
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.table().remove(&self.1);
    }
}
