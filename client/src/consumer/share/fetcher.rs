//! The task that runs the share sessions: it decides which request goes to each broker, and when.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use synod_wire::ErrorCode;
use tokio::time::{Instant, sleep, sleep_until};

use super::request::Request;
use super::routes::RETRY_PAUSE;
use super::session::{Grant, Session};
use super::state::{Shared, State};
use crate::{Cluster, Error};

/// The shortest wait of a fetch that acknowledgements may have to queue behind.
const MIN_WAIT: Duration = Duration::from_millis(2);

/// How long one broker's fetch may reserve part of the record limit while other brokers wait.
const TURN: Duration = Duration::from_millis(50);

/// Runs until the consumer is closing and every session has ended.
pub(super) async fn run(cluster: &Cluster, shared: &Shared) {
    let group = shared.lock().member.config.group.clone();
    let (mut in_flight, mut sessionless) = (FuturesUnordered::new(), FuturesUnordered::new());
    let mut refresh: Option<BoxFuture<'_, ()>> = None;
    loop {
        let mut plan = Plan { cluster, now: Instant::now(), requests: Vec::new(), wake_at: None };
        {
            let state = &mut *shared.lock();
            plan.make(state);
            sessionless.extend(state.outcomes.send(cluster, &state.member));
            if state.is_closing
                && sessionless.is_empty()
                && state.sessions.values().all(|it| it.in_flight.is_none())
            {
                return;
            }
            if refresh.is_none() && std::mem::take(&mut state.routes.wants_refresh) {
                refresh = Some(Box::pin(async {
                    let is_refreshed = cluster.refresh_metadata().await.is_ok();
                    shared.change(|state| state.routes.wants_refresh |= !is_refreshed);
                    sleep(RETRY_PAUSE).await;
                }));
            }
        }
        for request in plan.requests {
            let (session, group) = ((request.broker, request.session), &group);
            in_flight.push(async move { (session, request.send(cluster, group).await) });
        }
        tokio::select! {
            Some((session, response)) = in_flight.next() => {
                shared.lock().handle_response(session, response, Instant::now());
                shared.arrived.notify_waiters();
            }
            Some((acks, result)) = sessionless.next() => {
                acks.finish(result, &mut shared.lock().outcomes.results);
            }
            Some(()) = OptionFuture::from(refresh.as_mut()) => refresh = None,
            Some(()) = OptionFuture::from(plan.wake_at.map(sleep_until)) => {}
            () = shared.changed.notified() => {}
        }
    }
}

/// The requests to send now, and when to plan again.
struct Plan<'a> {
    cluster: &'a Cluster,
    now: Instant,
    requests: Vec<Request>,
    wake_at: Option<Instant>,
}

impl Plan<'_> {
    fn make(&mut self, state: &mut State) {
        if state.is_closing {
            state.release_unseen(self.now);
        }
        self.route(state);
        self.check_overdue(state);
        // The broker that was fetched from longest ago goes first, so that none starves.
        let idle = state.sessions.iter().filter(|(_, session)| session.in_flight.is_none());
        let mut idle: Vec<_> = idle.map(|(broker, it)| (it.fetched_at, *broker)).collect();
        idle.sort_unstable();
        let mut has_fetched = false;
        for (_, broker) in idle {
            let grant = state.sessions.get(&broker).and_then(|session| self.grant(state, session));
            let Some(session) = state.sessions.get_mut(&broker) else { continue };
            let (member, now) = (&state.member, self.now);
            let request = match grant {
                Some(grant) if session.can_piggyback() => {
                    has_fetched = true;
                    session.fetch(member, grant, now)
                }
                _ if state.is_closing && session.is_open() => {
                    session.acknowledge(member, true, now)
                }
                _ if session.send_at.is_some_and(|at| self.is_due(at)) => {
                    session.acknowledge(member, false, now)
                }
                _ => continue,
            };
            self.requests.push(request);
        }
        state.wants_fetch &= !has_fetched;
        // The requests that were just made can become overdue too.
        self.check_overdue(state);
    }

    /// Whether `at` has passed. If not, schedules a wake-up for it.
    fn is_due(&mut self, at: Instant) -> bool {
        if at > self.now {
            self.wake_at = Some(self.wake_at.map_or(at, |known| known.min(at)));
        }
        at <= self.now
    }

    fn route(&mut self, state: &mut State) {
        if let Some(mut by_leader) = state.routes.update(self.cluster.metadata(), self.now) {
            for &broker in by_leader.keys() {
                let new = || Session::new(broker, self.cluster.backoff(), self.now);
                state.sessions.entry(broker).or_insert_with(new);
            }
            for (broker, session) in &mut state.sessions {
                session.partitions = Arc::new(by_leader.remove(broker).unwrap_or_default());
            }
        }
        // A broker that has failed is retried slowly, but its successor must be found quickly.
        let has_failed = |it: &Session| !it.partitions.is_empty() && it.retry_at > self.now;
        state.routes.wants_refresh |= state.sessions.values().any(has_failed);
        if let Some(at) = state.routes.resume_at() {
            self.is_due(at);
        }
    }

    /// Looks for new leaders while a broker does not respond, and gives up on it once it leads none
    /// of the partitions.
    fn check_overdue(&mut self, state: &mut State) {
        let suspect_after = self.cluster.config().suspect_after;
        for (broker, session) in &mut state.sessions {
            if !session.in_flight.as_ref().is_some_and(|it| self.is_due(it.due + suspect_after)) {
                continue;
            }
            state.routes.wants_refresh = true;
            let leads_any = |(_, _, leader): &(_, _, Option<i32>)| *leader == Some(*broker);
            let routes = state.routes.resolve(&self.cluster.metadata());
            let has_moved = !routes.is_empty() && !routes.iter().any(leads_any);
            if has_moved && session.in_flight.as_ref().is_some_and(|it| it.reserved > 0) {
                let context = format!("broker {broker}");
                let error = Error::broker(ErrorCode::NOT_LEADER_OR_FOLLOWER, context, None);
                session.end(&error, &mut state.outcomes);
            }
        }
    }

    /// The limits of the session's next fetch, if it may fetch now.
    fn grant(&mut self, state: &State, session: &Session) -> Option<Grant> {
        if !state.needs_records() || session.partitions.is_empty() || !self.is_due(session.retry_at)
        {
            return None;
        }
        let config = &state.member.config;
        let mut wait = config.max_fetch_wait;
        // Acknowledgements queue behind a waiting fetch. While there may be some, the wait grows
        // with the time that their records have taken so far.
        if let Some(at) = session.acquired_at
            && (state.lock_count() > 0 || session.send_at.is_some())
        {
            wait = wait.min(MIN_WAIT.max((self.now - at) / 2));
        }
        let Some(limit) = config.record_limit else {
            return Some(Grant { records: config.max_fetch_records, wait });
        };
        // Every fetch in flight reserves its records under the limit. Brokers with a backlog share
        // what is free and respond at once. Each of the others waits for a single record.
        let capacity = limit.saturating_sub(state.lock_count());
        let requests = state.sessions.values().filter_map(|it| it.in_flight.as_ref());
        let free = capacity.saturating_sub(requests.map(|it| it.reserved).sum());
        let active = state.sessions.values().filter(|it| !it.partitions.is_empty());
        let backlog_count = active.clone().filter(|it| it.has_backlog).count();
        if free == 0 {
            None
        } else if session.has_backlog {
            let records = free.div_ceil(backlog_count).min(config.max_fetch_records);
            Some(Grant { records, wait: Duration::ZERO })
        } else if backlog_count > 0 {
            let probe = Grant { records: 1, wait: Duration::ZERO };
            self.is_due(session.fetched_at + TURN).then_some(probe)
        } else {
            let must_take_turns = capacity < active.count();
            Some(Grant { records: 1, wait: if must_take_turns { wait.min(TURN) } else { wait } })
        }
    }
}
