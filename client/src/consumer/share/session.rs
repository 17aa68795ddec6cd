//! The share session with one broker. It has at most one request in flight.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use synod_wire::messages::share_acknowledge::ShareAcknowledgeRequest;
use synod_wire::messages::share_fetch::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
};
use synod_wire::{ErrorCode, Str};
use tokio::time::Instant;

use super::ShareConfig;
use super::acks::{Acks, Confirmation};
use super::outcomes::Outcomes;
use super::request::{Body, Key, Partitions, Request, Response};
use crate::backoff::Backoff;
use crate::cluster::TopicPartition;
use crate::{Connection, Error};

/// How long acknowledgements wait for a fetch to carry them.
const LINGER: Duration = Duration::from_millis(5);

/// The session epoch that closes a session.
const CLOSING: i32 = -1;

/// The member's identity and settings, which every request carries.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) id: Str,
    pub(super) group: Str,
    pub(super) config: ShareConfig,
}

/// How many records a fetch may acquire, and how long the broker may wait for them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grant {
    pub(super) records: usize,
    pub(super) wait: Duration,
}

#[derive(Debug)]
pub(super) struct InFlight {
    acks: BTreeMap<Key, Acks>,
    /// Records that it may acquire; 0 if it is not a fetch.
    pub(super) reserved: usize,
    /// When the broker should have stopped waiting.
    pub(super) due: Instant,
}

#[derive(Debug)]
pub(super) struct Session {
    broker: i32,
    /// Changes when the session ends.
    pub(super) number: u64,
    connection: Option<Connection>,
    epoch: i32,
    /// The partitions that the broker has in the session.
    registered: Partitions,
    /// The assigned partitions that the broker leads.
    pub(super) partitions: Partitions,
    acks: BTreeMap<Key, Acks>,
    /// When the acknowledgements are sent without a fetch.
    pub(super) send_at: Option<Instant>,
    pub(super) in_flight: Option<InFlight>,
    pub(super) retry_at: Instant,
    backoff: Backoff,
    pub(super) fetched_at: Instant,
    /// When a fetch last acquired records.
    pub(super) acquired_at: Option<Instant>,
    /// Whether the last fetch acquired records.
    pub(super) has_backlog: bool,
}

impl Session {
    pub(super) fn new(broker: i32, backoff: Backoff, now: Instant) -> Self {
        Self {
            broker,
            number: 0,
            connection: None,
            epoch: 0,
            registered: Partitions::default(),
            partitions: Partitions::default(),
            acks: BTreeMap::new(),
            send_at: None,
            in_flight: None,
            retry_at: now,
            backoff,
            fetched_at: now,
            acquired_at: None,
            has_backlog: false,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.connection.is_some()
    }

    pub(super) fn push_ack(
        &mut self,
        (key, name): (Key, &TopicPartition),
        offsets: RangeInclusive<i64>,
        kind: i8,
        now: Instant,
    ) -> &Acks {
        self.send_at.get_or_insert(now + LINGER);
        let acks = self.acks.entry(key).or_insert_with(|| Acks::new(name.clone()));
        acks.push(offsets, kind);
        acks
    }

    /// Makes pending acknowledgements due now, and returns the outstanding confirmations.
    pub(super) fn flush(&mut self, now: Instant) -> impl Iterator<Item = Confirmation> {
        self.send_at = self.send_at.map(|_| now);
        let sent = self.in_flight.iter().flat_map(|request| request.acks.values());
        sent.chain(self.acks.values()).map(Acks::confirmation)
    }

    /// Whether a fetch can carry the acknowledgements. A fetch with renewals acquires nothing, and
    /// a partition that is named in a fetch joins the session.
    pub(super) fn can_piggyback(&self) -> bool {
        self.acks.iter().all(|(key, acks)| !acks.has_renewal && self.partitions.contains_key(key))
    }

    pub(super) fn fetch(&mut self, member: &Member, grant: Grant, now: Instant) -> Request {
        let mut listed = self.batches();
        let mut forgotten = Vec::new();
        if !Arc::ptr_eq(&self.registered, &self.partitions) {
            for key in self.partitions.keys().filter(|key| !self.registered.contains_key(key)) {
                listed.entry(*key).or_default();
            }
            let gone = self.registered.keys().filter(|key| !self.partitions.contains_key(key));
            forgotten = topics(gone.map(|key| (*key, Vec::new())).collect());
            self.registered = self.partitions.clone();
        }
        let forgotten = forgotten.into_iter().map(|topic| ForgottenTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(|it| it.partition_index).collect(),
        });
        let max_records = i32::try_from(grant.records).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: i32::try_from(grant.wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: member.config.max_fetch_size,
            max_records,
            batch_size: max_records,
            share_acquire_mode: i8::from(member.config.record_limit.is_some()),
            is_renew_ack: false,
            topics: topics(listed),
            forgotten_topics_data: forgotten.collect(),
        };
        self.fetched_at = now;
        self.start(Body::Fetch(request, self.registered.clone()), grant, now)
    }

    /// Sends the acknowledgements alone. Closing also releases all other records.
    pub(super) fn acknowledge(&mut self, member: &Member, closes: bool, now: Instant) -> Request {
        let is_renew_ack = self.acks.values().any(|acks| acks.has_renewal);
        if closes && !is_renew_ack {
            self.epoch = CLOSING;
        }
        let request = ShareAcknowledgeRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack,
            topics: topics(self.batches()),
        };
        self.start(Body::Acknowledge(request), Grant { records: 0, wait: Duration::ZERO }, now)
    }

    fn batches(&self) -> BTreeMap<Key, Vec<AcknowledgementBatch>> {
        self.acks.iter().map(|(key, acks)| (*key, acks.batches())).collect()
    }

    fn start(&mut self, body: Body, grant: Grant, now: Instant) -> Request {
        let connection = self.connection.clone();
        let throttle = connection.as_ref().map(Connection::throttle).unwrap_or_default();
        let due = now + throttle + grant.wait.min(Duration::from_secs(86_400));
        let acks = std::mem::take(&mut self.acks);
        self.send_at = None;
        self.in_flight = Some(InFlight { acks, reserved: grant.records, due });
        Request { broker: self.broker, session: self.number, connection, body }
    }

    /// Completes the acknowledgements of the request in flight, and advances the session.
    pub(super) fn handle_response(&mut self, response: &Response, outcomes: &mut Outcomes) {
        let Some(request) = self.in_flight.take() else { return };
        for (key, acks) in request.acks {
            let (code, message) = match response.acknowledged.get(&key) {
                Some((code, message)) => (*code, message.as_deref()),
                None => (ErrorCode::UNKNOWN_SERVER_ERROR, Some("the response omits the partition")),
            };
            let result = Error::check(code, || acks.partition().to_string(), message);
            outcomes.finish(acks, result);
        }
        self.has_backlog &= request.reserved == 0;
        self.backoff.reset();
        if self.epoch == CLOSING {
            self.end(&Error::Closed, outcomes);
        } else {
            self.connection = Some(response.connection.clone());
            self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        }
    }

    /// Gives up all acknowledgements and closes the connection. The next fetch opens a new session.
    pub(super) fn end(&mut self, error: &Error, outcomes: &mut Outcomes) {
        let sent = self.in_flight.take().into_iter().flat_map(|request| request.acks);
        for (_, acks) in sent.chain(std::mem::take(&mut self.acks)) {
            outcomes.finish(acks, Err(error.clone()));
        }
        let now = Instant::now();
        *self = Self {
            number: self.number + 1,
            partitions: self.partitions.clone(),
            retry_at: now + self.backoff.next(),
            ..Self::new(self.broker, self.backoff.clone(), now)
        };
    }
}

fn topics(partitions: BTreeMap<Key, Vec<AcknowledgementBatch>>) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for ((topic_id, partition_index), acknowledgement_batches) in partitions {
        let partition = FetchPartition { partition_index, acknowledgement_batches };
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopic { topic_id, partitions: vec![partition] }),
        }
    }
    topics
}
