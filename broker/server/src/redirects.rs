//! Sends clients away from a broker that its cluster may have replaced without its knowledge.
//!
//! A broker that hears no majority cannot tell whether it is cut off or the only survivor, but its
//! clients can. Error codes do not suffice, because clients then request metadata from the same
//! broker. So the broker appears to be down, for a few seconds, to each client that makes no
//! progress. A client that returns has found no other broker, and is served for longer each time.
//!
//! Programs on one host often share a library's default client id. So the connections of admin
//! clients are recognized by their requests, and are served.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_wire::{ApiKey, Reader};

use crate::open_connections::Client;

/// A producer or consumer is redirected when it has written or read no record for this long.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long its requests are rejected. franz-go refreshes its metadata at most every 5 s.
const REJECTED_TIME: Duration = Duration::from_secs(6);

/// How long it is then served, doubling from the first value to the second.
const SERVED_TIME: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));

/// Most clients that are redirected at once. The others follow later.
const MAX_CLIENTS: usize = 100_000;

/// The redirected clients. Connections belong to one client if their host and client id are equal.
#[derive(Debug, Default)]
pub(crate) struct Redirects {
    is_active: AtomicBool,
    hasher: RandomState,
    clients: Mutex<HashMap<u64, Redirect>>,
}

#[derive(Clone, Copy, Debug)]
struct Redirect {
    rejected_until: Instant,
    served_time: Duration,
    /// Synod's own client picks a random broker for its metadata, so only its data requests are
    /// rejected. Operators can then use the CLI beside a running `synod consume`.
    is_data_only: bool,
    /// Java requests metadata from any broker that has completed a handshake, so it gets none.
    is_java: bool,
}

impl Redirects {
    /// Whether [`Redirects::rejects`] can be true. It takes no lock.
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Whether the connection is older than its client's redirect, so that a request may still be
    /// waiting on it.
    pub(crate) fn must_close(&self, client: &Client, now: Instant) -> bool {
        let is_older = |it: &Redirect| client.opened + REJECTED_TIME <= it.rejected_until;
        self.rejects(client, now) && self.clients().get(&self.key(client)).is_some_and(is_older)
    }

    /// Whether the client's requests are rejected.
    pub(crate) fn rejects(&self, client: &Client, now: Instant) -> bool {
        if client.is_admin() {
            return false;
        }
        self.clients().get(&self.key(client)).is_some_and(|it| {
            now < it.rejected_until && (!it.is_data_only || client.stuck_time(now).is_some())
        })
    }

    /// Whether a redirected client's request ends its connection. Requests to a coordinator or a
    /// share session get an error code instead, because franz-go would send them to the same broker
    /// again.
    pub(crate) fn ends_connection(&self, api: ApiKey, client: &Client) -> bool {
        match api {
            // After a reset, franz-go may back off for 8 s before it requests metadata. After an
            // error code, Java keeps requesting it here.
            ApiKey::PRODUCE | ApiKey::FETCH => !client.is_franz_go(),
            ApiKey::API_VERSIONS => {
                self.clients().get(&self.key(client)).is_some_and(|it| it.is_java)
            }
            ApiKey::SASL_HANDSHAKE | ApiKey::SASL_AUTHENTICATE => false,
            ApiKey::OFFSET_FETCH | ApiKey::LEAVE_GROUP => false,
            _ => !is_data_request(api),
        }
    }

    /// Redirects the clients whose connections make no progress.
    pub(crate) fn update<'a>(&self, connections: impl Iterator<Item = &'a Client>, now: Instant) {
        self.is_active.store(true, Relaxed);
        let mut clients = self.clients();
        // A client that stays away has found another broker.
        clients.retain(|_, it| now < it.rejected_until + it.served_time + REJECTED_TIME * 2);
        for client in connections.filter(|it| it.stuck_time(now) >= Some(PROGRESS_TIMEOUT)) {
            let served_time = match clients.get(&self.key(client)) {
                Some(last) if now < last.rejected_until + last.served_time => continue,
                Some(last) => SERVED_TIME.1.min(last.served_time * 2),
                None if clients.len() < MAX_CLIENTS => SERVED_TIME.0,
                None => continue,
            };
            let (rejected_until, is_data_only) = (now + REJECTED_TIME, client.is_synod());
            let redirect =
                Redirect { rejected_until, served_time, is_data_only, is_java: client.is_java() };
            clients.insert(self.key(client), redirect);
        }
    }

    /// Serves all clients again.
    pub(crate) fn clear(&self) {
        self.is_active.store(false, Relaxed);
        *self.clients() = HashMap::new();
    }

    fn key(&self, client: &Client) -> u64 {
        self.hasher.hash_one((client.peer.ip(), client.id.get()))
    }

    fn clients(&self) -> MutexGuard<'_, HashMap<u64, Redirect>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Notes what a request shows about the kind of its client.
pub(crate) fn classify(client: &Client, api: ApiKey, version: i16, body: &Reader) {
    match api {
        _ if is_data_request(api) => client.note_data_request(),
        ApiKey::API_VERSIONS
        | ApiKey::SASL_HANDSHAKE
        | ApiKey::SASL_AUTHENTICATE
        | ApiKey::GET_TELEMETRY_SUBSCRIPTIONS
        | ApiKey::PUSH_TELEMETRY => {}
        // librdkafka names the topics whose leaders it needs. Other libraries may request all.
        ApiKey::METADATA if client.is_librdkafka() && !names_topics(version, body.clone()) => {
            client.note_admin_request();
        }
        ApiKey::METADATA
        | ApiKey::FIND_COORDINATOR
        | ApiKey::LIST_OFFSETS
        | ApiKey::OFFSET_FOR_LEADER_EPOCH
        | ApiKey::OFFSET_FETCH
        | ApiKey::LEAVE_GROUP => client.note_lookup(),
        _ => client.note_admin_request(),
    }
}

/// Whether a Metadata request is for certain topics, rather than for all or none.
fn names_topics(version: i16, mut body: Reader) -> bool {
    const COMPACT_FROM: i16 = 9;
    if version >= COMPACT_FROM {
        body.unsigned_varint().is_ok_and(|count_plus_one| count_plus_one > 1)
    } else {
        body.array().is_ok_and(|count| i32::from_be_bytes(count) > 0)
    }
}

/// Whether producers, consumers and queue workers send this request, and admin tools do not.
fn is_data_request(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::PRODUCE
            | ApiKey::FETCH
            | ApiKey::SHARE_FETCH
            | ApiKey::SHARE_ACKNOWLEDGE
            | ApiKey::JOIN_GROUP
            | ApiKey::SYNC_GROUP
            | ApiKey::HEARTBEAT
            | ApiKey::CONSUMER_GROUP_HEARTBEAT
            | ApiKey::SHARE_GROUP_HEARTBEAT
            | ApiKey::OFFSET_COMMIT
            | ApiKey::INIT_PRODUCER_ID
            | ApiKey::ADD_PARTITIONS_TO_TXN
            | ApiKey::ADD_OFFSETS_TO_TXN
            | ApiKey::TXN_OFFSET_COMMIT
            | ApiKey::END_TXN
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: &str, sends_data: bool) -> Client {
        let client = Client::new(0, None, ([127, 0, 0, 1], 1).into());
        client.id.set(id.into()).unwrap();
        if sends_data {
            client.note_data_request();
        }
        client
    }

    #[test]
    fn only_clients_without_progress_are_rejected_on_all_their_connections() {
        let all = [
            client("stuck", true),
            client("stuck", false),
            client("reader", true),
            client("admin", false),
        ];
        let (redirects, now) = (Redirects::default(), Instant::now() + PROGRESS_TIMEOUT * 5);
        all[2].note_request(now, 0);
        all[2].note_progress();
        redirects.update(all.iter(), now);
        assert_eq!(all.each_ref().map(|it| redirects.rejects(it, now)), [true, true, false, false]);
        let mut reconnected = client("stuck", false);
        reconnected.opened = now + PROGRESS_TIMEOUT;
        assert!(redirects.must_close(&all[1], now) && !redirects.must_close(&reconnected, now));
        redirects.clear();
        assert!(!redirects.rejects(&all[0], now));
    }

    #[test]
    fn admin_client_with_the_id_of_a_stuck_producer_is_served() {
        type Request = (ApiKey, i16, &'static [u8]);
        const ALL: Request = (ApiKey::METADATA, 12, &[0]);
        const BROKERS: Request = (ApiKey::METADATA, 4, &[0, 0, 0, 0]);
        const TOPIC: Request = (ApiKey::METADATA, 12, &[2]);
        const OLD_TOPIC: Request = (ApiKey::METADATA, 4, &[0, 0, 0, 1]);
        const CONFIGS: Request = (ApiKey::DESCRIBE_CONFIGS, 4, &[]);
        const PRODUCE: Request = (ApiKey::PRODUCE, 9, &[]);
        let stuck = client("default", true);
        let redirects = Redirects::default();
        let now = Instant::now() + PROGRESS_TIMEOUT;
        redirects.update([&stuck].into_iter(), now);
        let is_last_served = |software: &str, requests: &[Request]| {
            let other = client("default", false);
            other.software.set(software.into()).unwrap();
            for &(api, version, body) in requests {
                classify(&other, api, version, &Reader::new(body.into()));
            }
            !redirects.rejects(&other, now)
        };
        assert!(is_last_served("librdkafka 2", &[ALL]));
        assert!(is_last_served("librdkafka 2", &[BROKERS, TOPIC]));
        assert!(is_last_served("kgo 1", &[CONFIGS]));
        assert!(!is_last_served("librdkafka 2", &[TOPIC]));
        assert!(!is_last_served("librdkafka 2", &[OLD_TOPIC]));
        assert!(!is_last_served("librdkafka 2", &[BROKERS, TOPIC, TOPIC, TOPIC, TOPIC]));
        assert!(!is_last_served("librdkafka 2", &[PRODUCE, ALL]));
        assert!(!is_last_served("kgo 1", &[CONFIGS, ALL]));
    }

    #[test]
    fn only_java_is_rejected_at_the_handshake_of_a_new_connection() {
        for (software, expected) in [("apache-kafka-java 4.1.0", true), ("librdkafka 2", false)] {
            let (redirects, stuck) = (Redirects::default(), client("a", true));
            stuck.software.set(software.into()).unwrap();
            redirects.update([&stuck].into_iter(), Instant::now() + PROGRESS_TIMEOUT);
            assert_eq!(
                redirects.ends_connection(ApiKey::API_VERSIONS, &client("a", false)),
                expected
            );
        }
    }

    #[test]
    fn returning_client_is_served_for_longer_each_time() {
        let (redirects, stuck) = (Redirects::default(), [client("stuck", true)]);
        let start = Instant::now() + PROGRESS_TIMEOUT;
        let is_rejected = |second| {
            let now = start + Duration::from_secs(second);
            redirects.update(stuck.iter(), now);
            redirects.rejects(&stuck[0], now)
        };
        let seconds: Vec<bool> = (0..255).map(is_rejected).collect();
        let periods: Vec<usize> = seconds.chunk_by(|a, b| a == b).map(<[_]>::len).collect();
        assert_eq!(periods, [6, 3, 6, 6, 6, 12, 6, 24, 6, 48, 6, 60, 6, 60]);
    }
}
