//! State shared by a share consumer and its task: sessions and locked records.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use synod_wire::ErrorCode;
use synod_wire::jobs::{ACKNOWLEDGE_UNUSED, CLUSTER_VERSION};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::acks::{Acknowledgement, Confirmation, keep_first_error};
use super::acquired::Acquired;
use super::outcomes::Outcomes;
use super::request::{Key, Response};
use super::routes::Routes;
use super::session::{Member, Session};
use super::{AcknowledgementMode, ShareRecord};
use crate::Error;
use crate::cluster::TopicPartition;

/// Numbers the deliveries of all consumers, so that none acknowledges another's record.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) state: Mutex<State>,
    /// Wakes the task.
    pub(super) changed: Notify,
    /// Wakes the polls.
    pub(super) arrived: Notify,
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and wakes the task.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.lock());
        self.changed.notify_one();
        result
    }
}

/// The session and partition that records came from.
#[derive(Debug)]
struct Source {
    broker: i32,
    session: u64,
    key: Key,
    name: TopicPartition,
}

/// A record that was acquired and is not acknowledged yet.
#[derive(Debug)]
struct Lock {
    source: Arc<Source>,
    offset: i64,
    since: Instant,
    /// The broker has delivered the record to this consumer again.
    is_superseded: bool,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) member: Member,
    pub(super) routes: Routes,
    /// Share sessions by broker id.
    pub(super) sessions: BTreeMap<i32, Session>,
    /// Locks by delivery id; includes those of `ready`, which have the highest ids.
    locks: BTreeMap<u64, Lock>,
    pub(super) lock_duration: Option<Duration>,
    /// Records that no poll has returned yet.
    ready: Vec<ShareRecord>,
    /// The error to return from the next poll that has no records.
    pub(super) error: Option<Error>,
    pub(super) outcomes: Outcomes,
    pub(super) poll_count: usize,
    /// Whether to fetch once, even if no poll is waiting.
    pub(super) wants_fetch: bool,
    pub(super) is_closing: bool,
}

impl State {
    pub(super) fn new(member: Member) -> Self {
        Self {
            member,
            routes: Routes::default(),
            sessions: BTreeMap::new(),
            locks: BTreeMap::new(),
            lock_duration: None,
            ready: Vec::new(),
            error: None,
            outcomes: Outcomes::default(),
            poll_count: 0,
            wants_fetch: false,
            is_closing: false,
        }
    }

    pub(super) fn lock_count(&self) -> usize {
        self.locks.len()
    }

    pub(super) fn needs_records(&self) -> bool {
        !self.is_closing && self.ready.is_empty() && (self.poll_count > 0 || self.wants_fetch)
    }

    /// The result of a poll, if there is one yet.
    pub(super) fn take_ready(&mut self, now: Instant) -> Option<Result<Vec<ShareRecord>, Error>> {
        let mut records = std::mem::take(&mut self.ready);
        records.retain(|record| {
            let is_held = self
                .locks
                .get(&record.id)
                .is_some_and(|it| self.has_session(it) && self.check(it, now).is_ok());
            if !is_held {
                self.locks.remove(&record.id);
            }
            is_held
        });
        if records.is_empty() {
            return self.error.take().map(Err);
        }
        // A redelivered record may crash the process, which would cost prefetched ones a delivery.
        self.wants_fetch =
            self.member.config.prefetch && records.iter().all(|it| it.delivery_count <= 1);
        Some(Ok(records))
    }

    /// Accepts the records that polls have returned, in implicit mode.
    pub(super) fn accept_implicitly(&mut self, now: Instant) {
        if self.member.config.mode == AcknowledgementMode::Implicit {
            let unseen = self.locks.split_off(&self.ready.first().map_or(u64::MAX, |it| it.id));
            for lock in std::mem::replace(&mut self.locks, unseen).into_values() {
                self.push_ack(&lock, Acknowledgement::Accept as i8, now);
            }
        }
    }

    /// Queues an acknowledgement. Also returns whether the task must be woken.
    pub(super) fn acknowledge(
        &mut self,
        record: &ShareRecord,
        kind: i8,
        now: Instant,
    ) -> (Confirmation, bool) {
        let Some(lock) = self.locks.remove(&record.id) else {
            let ShareRecord { record, .. } = record;
            let error = Error::config(format!(
                "{}-{}, offset {}: the record is already acknowledged, or is another consumer's",
                record.topic, record.partition, record.offset
            ));
            return (Confirmation::failed(error), false);
        };
        let is_first = !self.has_session(&lock)
            || self.sessions.get(&lock.source.broker).is_some_and(|it| it.send_at.is_none());
        let is_held = self.check(&lock, now).is_ok();
        let confirmation = self.push_ack(&lock, kind, now);
        if kind == Acknowledgement::Renew as i8 {
            let since = if is_held { now } else { lock.since };
            self.locks.insert(record.id, Lock { since, ..lock });
        }
        (confirmation, is_first || self.member.config.record_limit.is_some())
    }

    /// Queues an acknowledgement, or fails it locally if its lock is known to be lost: the broker
    /// would reject the partition's other acknowledgements along with it.
    fn push_ack(&mut self, lock: &Lock, kind: i8, now: Instant) -> Confirmation {
        let Lock { source, offset, .. } = lock;
        let reason = match (self.check(lock, now), self.sessions.get_mut(&source.broker)) {
            (Ok(()), Some(session)) if session.number == source.session => {
                let partition = (source.key, &source.name);
                let acks = session.push_ack(partition, *offset..=*offset, kind, now);
                return acks.confirmation();
            }
            (Ok(()), _) => return self.outcomes.push(&source.name, *offset, kind),
            (Err(reason), _) => Some(reason),
        };
        let context = format!("{}, offset {offset}", source.name);
        let error = Error::broker(ErrorCode::INVALID_RECORD_STATE, context, reason);
        keep_first_error(&mut self.outcomes.results, source.name.clone(), Err(error.clone()));
        Confirmation::failed(error)
    }

    /// The acknowledge type for a record that was not processed.
    pub(super) fn unused_kind(&self) -> i8 {
        if self.outcomes.has_durable_locks {
            ACKNOWLEDGE_UNUSED
        } else {
            Acknowledgement::Release as i8
        }
    }

    /// Returns the records that no poll has got, if the broker then does not count their delivery.
    pub(super) fn release_unseen(&mut self, now: Instant) {
        if self.outcomes.has_durable_locks {
            for record in self.take_ready(now).and_then(Result::ok).unwrap_or_default() {
                self.acknowledge(&record, ACKNOWLEDGE_UNUSED, now);
            }
        }
    }

    fn has_session(&self, Lock { source, .. }: &Lock) -> bool {
        self.sessions.get(&source.broker).is_some_and(|it| it.number == source.session)
    }

    /// Why the lock is lost, if it is.
    fn check(&self, lock: &Lock, now: Instant) -> Result<(), &'static str> {
        if !self.has_session(lock) && !self.outcomes.has_durable_locks {
            return Err("the record's lock was lost with the share session");
        }
        if lock.is_superseded
            || self.lock_duration.is_some_and(|duration| now > lock.since + duration)
        {
            return Err("the record's lock has expired");
        }
        Ok(())
    }

    pub(super) fn handle_response(
        &mut self,
        (broker, number): (i32, u64),
        response: Result<Response, Error>,
        now: Instant,
    ) {
        let Some(session) = self.sessions.get_mut(&broker).filter(|it| it.number == number) else {
            return;
        };
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                tracing::debug!(broker, %error, "share session failed; opening a new one");
                session.end(&error, &mut self.outcomes);
                self.routes.wants_refresh = true;
                return self.report(error);
            }
        };
        self.outcomes.has_durable_locks =
            response.connection.versions().cluster_version >= CLUSTER_VERSION;
        session.handle_response(&response, &mut self.outcomes);
        self.lock_duration = response.lock_duration.or(self.lock_duration);
        for (key, name, result) in response.fetched {
            match result {
                Ok(acquired) => {
                    self.add(Source { broker, session: number, key, name }, acquired, now)
                }
                Err(error) => {
                    tracing::debug!(broker, %error, "share fetch failed; retrying");
                    self.routes.suspend(key, &error, now);
                    self.report(error);
                }
            }
        }
    }

    /// Passes an error on to the application, unless a retry can resolve it.
    fn report(&mut self, error: Error) {
        if !error.is_retriable() {
            self.error = Some(error);
        }
    }

    fn add(&mut self, source: Source, mut acquired: Acquired, now: Instant) {
        let Some(session) = self.sessions.get_mut(&source.broker) else { return };
        if acquired.records.is_empty() && acquired.hidden.is_empty() {
            return;
        }
        session.has_backlog = true;
        session.acquired_at = Some(now);
        for (offsets, kind) in acquired.hidden {
            session.push_ack((source.key, &source.name), offsets, kind, now);
        }
        self.error = acquired.error.or(self.error.take());
        // The acknowledgement of an earlier delivery must not apply to the new one.
        for lock in self.locks.values_mut().filter(|lock| lock.source.key == source.key) {
            lock.is_superseded |=
                acquired.records.binary_search_by_key(&lock.offset, |it| it.offset).is_ok();
        }
        let source = Arc::new(source);
        let first_id = NEXT_ID.fetch_add(acquired.records.len() as u64, Ordering::Relaxed);
        for (id, record) in (first_id..).zip(&mut acquired.records) {
            record.id = id;
            self.locks.insert(
                id,
                Lock {
                    source: source.clone(),
                    offset: record.offset,
                    since: now,
                    is_superseded: false,
                },
            );
        }
        self.ready.append(&mut acquired.records);
    }
}
