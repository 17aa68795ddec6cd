//! One group's share of one partition, as a state machine: requests and events go in, responses and
//! commands come out.

use std::task::Poll;

use synod_cluster::kafka_config::OffsetReset;
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::metadata::TopicId;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_groups::groups::partition_state::{Grant, StateCounts, StateError, StateKey, StateRead};
use synod_log::LogView;
use synod_log::key::PartitionKey;
use synod_replica::partition::{RemoteSlice, Seek};
use synod_wire::ErrorCode;
use synod_wire::batch::Batches;

use super::cache::{Cache, REMOTE_POLL_MS};
use super::context::{Command, Event, Settings, Step};
use super::dead_letters::{Archiver, describe};
use super::fetch::Waiter;
use super::queue::{Queue, Search};
use super::records::Records;
use super::store::{RESPONSE_TIMEOUT_MS, Store};
use super::turns::Turns;
use super::waiting::Waiting;
use super::{Action, Change, Description, QueueError, Updated};

/// Memory of a share partition without records.
pub(super) const BASE_SIZE: usize = 4096;

/// Time without requests after which a share partition is unloaded.
const IDLE_MS: u64 = 60_000;

/// Time between two steps at most. The cache is emptied as often, so that it neither keeps deleted
/// segments open nor outlives the pages whose checksums were verified.
const MAINTENANCE_MS: u64 = 10_000;

#[derive(Debug)]
pub(super) struct SharePartition {
    key: PartitionKey,
    pub(super) settings: Settings,
    store: Store,
    /// `None` until the stored state is read, and after a reset.
    queue: Option<Queue>,
    archiver: Archiver,
    cache: Cache,
    waiting: Waiting,
    /// Updates and releases that wait for the state, with their deadlines.
    deferred: Vec<(u64, Action)>,
    /// The call that later fetches wait for: it notices a reset before their session began.
    session_call: u64,
    /// The high watermark when the fetch arrived that loads the state: the start for `latest`.
    latest: u64,
    is_finding_start: bool,
    /// The time of the start, while the object store is searched for it.
    start_time: Option<i64>,
    /// The state is wanted for its locks or dead letters, until the next read ends.
    is_resuming: bool,
    requested_ms: u64,
    maintenance_ms: u64,
}

impl SharePartition {
    pub(super) fn new(group: &str, key: PartitionKey, round: u32, now_ms: u64) -> Self {
        let (topic, partition) = (TopicId::of(key), key.partition);
        SharePartition {
            key,
            settings: Settings::default(),
            store: Store::new(StateKey { group: group.into(), topic, partition }, round),
            queue: None,
            archiver: Archiver::default(),
            cache: Cache::default(),
            waiting: Waiting::default(),
            deferred: Vec::new(),
            session_call: 0,
            latest: 0,
            is_finding_start: false,
            start_time: None,
            is_resuming: false,
            requested_ms: now_ms,
            maintenance_ms: now_ms + MAINTENANCE_MS,
        }
    }

    /// An estimate of its memory.
    pub(super) fn size(&self) -> usize {
        BASE_SIZE + self.cache.size() + self.queue.as_ref().map_or(0, Queue::size)
    }

    pub(super) fn has_waiters(&self) -> bool {
        !self.waiting.is_empty() || !self.deferred.is_empty()
    }

    /// The first offset whose record is still to be copied to the dead-letter topic.
    pub(super) fn retention_floor(&self) -> Option<u64> {
        self.settings.share.dead_letters.as_ref().filter(|it| it.copy_record)?;
        Some(self.queue.as_ref()?.records.archiving.next(0)?.0.start)
    }

    /// Whether it can be dropped, and be loaded again by the next fetch.
    pub(super) fn is_idle(&self, now_ms: u64) -> bool {
        let is_settled = |Queue { records, .. }: &Queue| {
            now_ms >= self.requested_ms + IDLE_MS
                && !records.is_dirty
                && records.acquired.is_empty()
                && records.archiving.is_empty()
                // Loading it for each new record would cost as much as all its retries.
                && (records.pages.is_empty() || records.retrying.is_empty())
        };
        let is_busy = self.has_waiters() || self.store.is_calling() || self.is_finding_start;
        // Without a state it still remembers `latest` for the fetch that follows a short one.
        let is_unused = now_ms >= self.requested_ms + MAINTENANCE_MS;
        !is_busy && self.queue.as_ref().map_or(is_unused, is_settled)
    }

    pub(super) fn handle(&mut self, action: Action, step: &mut Step<'_>) {
        let now_ms = step.now.mono_ms;
        if !matches!(action, Action::Resume | Action::Describe { .. }) {
            self.requested_ms = now_ms;
        }
        if self.queue.is_some() || !(self.store.is_calling() || self.store.is_failing()) {
            self.latest = step.high_watermark;
        }
        match (action, &mut self.queue) {
            // The gateway looks the queue up again when its watch succeeds.
            (Action::Watch { reply }, _) if self.settings.is_deleted => reply.send(Ok(true)),
            (Action::Acquire { fetch, .. }, _)
                if self.settings.is_deleted && fetch.is_of_receiver() =>
            {
                fetch.fail(self.key, QueueError::Reset);
            }
            (Action::Acquire { fetch, is_new }, _) => {
                if is_new {
                    self.session_call = self.store.next_call();
                }
                self.store.check(is_new, now_ms);
                let mut waiter = Waiter::new(fetch, self.key, now_ms);
                waiter.call = self.session_call;
                self.waiting.fetches.push_back(waiter);
            }
            (Action::Watch { reply }, _) => {
                self.store.check(false, now_ms);
                self.waiting.watch(reply, now_ms);
            }
            (Action::Update { change, reply }, Some(queue)) => {
                let result = queue.apply(change, &self.settings.share, step);
                self.respond(result, reply, now_ms);
            }
            (Action::Release { member, is_clean }, Some(queue)) => {
                queue.records.release_member(&member, is_clean, &self.settings.share, now_ms);
            }
            (Action::Release { .. }, None) if !self.store.is_calling() => {}
            (action @ (Action::Update { .. } | Action::Release { .. }), None) => {
                self.deferred.push((now_ms + RESPONSE_TIMEOUT_MS, action));
            }
            (Action::Resume, queue) => {
                self.is_resuming |= queue.is_none() && !self.store.is_calling()
            }
            (Action::Describe { reply }, _) => reply.send(Ok(self.describe(step.high_watermark))),
        }
    }

    fn respond(
        &mut self,
        result: Result<Updated, QueueError>,
        reply: Reply<Result<Updated, QueueError>>,
        now_ms: u64,
    ) {
        if result.is_err() || is_planted(PlantedBug::AckConfirmedEarly) {
            return reply.send(result);
        }
        self.store.confirm(reply.map(|stored: Result<(), _>| stored.and(result)), None, now_ms);
    }

    fn describe(&self, high_watermark: u64) -> Option<Description> {
        let records = &self.queue.as_ref()?.records;
        Some(Description {
            start_offset: records.start(),
            lag: records.unfinished_count() + high_watermark.saturating_sub(records.end),
            in_flight: records.acquired.offset_count(),
            retrying: records.retrying.offset_count(),
            archiving: records.archiving.offset_count(),
            dead: records.dead_count,
            dead_letter_error: self.archiver.error().map(describe),
        })
    }

    pub(super) fn handle_event(&mut self, event: Event, step: &mut Step<'_>) {
        let now_ms = step.now.mono_ms;
        let is_resumed = matches!(event, Event::Read(_)) && std::mem::take(&mut self.is_resuming);
        let may_be_deleted = is_resumed || self.settings.is_deleted;
        if matches!(event, Event::Read(_) | Event::Permitted(_)) {
            self.store.unblock();
        }
        let call = match event {
            Event::Written(call, _) => call,
            _ => self.store.last_call(),
        };
        match event {
            // The group was deleted meanwhile, and only a fetch may start it again.
            Event::Read(Ok(StateRead { state: None, .. }))
                if may_be_deleted && !self.has_waiters() =>
            {
                self.unload(QueueError::Reset);
                self.store.handle_success(call, now_ms);
            }
            Event::Read(Ok(read)) => {
                if self.queue.is_none() || read.epoch != self.store.epoch {
                    self.unload(QueueError::Reset);
                    self.load(&read, step);
                }
                self.store.handle_success(call, now_ms);
            }
            Event::Written(_, Ok(())) => {
                let archived = self.store.handle_success(call, now_ms);
                let Some(Queue { records, .. }) = &mut self.queue else { return };
                if call == self.store.last_call() {
                    records.pages.handle_written();
                }
                archived.into_iter().for_each(|it| self.archiver.handle_durable(it, records));
            }
            Event::Read(Err(StateError::StaleEpoch))
            | Event::Written(_, Err(StateError::StaleEpoch)) => {
                self.unload(QueueError::Reset);
                self.store.handle_success(call, now_ms);
            }
            Event::Read(Err(error)) => self.handle_failure(error, now_ms),
            Event::Written(_, Err(error)) => {
                self.queue.iter_mut().for_each(|queue| queue.records.is_dirty = true);
                self.handle_failure(error, now_ms);
            }
            Event::Permitted(result) => self.handle_permitted(result.ok(), now_ms),
            Event::Appended { epoch, result } => {
                if let Some(queue) = self.queue.as_mut().filter(|_| epoch == self.store.epoch) {
                    self.archiver.handle_appended(result, &mut queue.records, now_ms);
                }
            }
            Event::Loaded(batches) => self.cache.handle_loaded(batches),
            Event::FoundStart(start) => {
                self.is_finding_start = false;
                match start {
                    Some(start) => self.begin(start),
                    None => self.stop(QueueError::Storage),
                }
            }
        }
    }

    /// After a failure, a write frees what may have been granted, and finds the cause.
    fn handle_permitted(&mut self, grant: Option<Grant>, now_ms: u64) {
        match grant {
            Some(_) => self.store.handle_permitted(),
            None => self.store.handle_failure(now_ms),
        }
        if let Some(queue) = &mut self.queue {
            queue.permits.handle_response(grant, now_ms);
            queue.records.is_dirty |= grant.is_none();
        }
    }

    fn handle_failure(&mut self, error: StateError, now_ms: u64) {
        self.store.handle_failure(now_ms);
        match error {
            StateError::Fenced => self.stop(QueueError::NotLeader),
            StateError::WrongGroupType => self.stop(QueueError::WrongGroupType),
            _ => {}
        }
    }

    fn load(&mut self, read: &StateRead, step: &mut Step<'_>) {
        self.store.adopt(read);
        let Some(state) = &read.state else {
            let is_finish = |it: &Action| {
                matches!(it, Action::Update { change: Change::Finish(_) | Change::Cancel(_), .. })
            };
            return match self.settings.share.offset_reset {
                _ if self.deferred.iter().any(|it| is_finish(&it.1)) => {
                    self.begin(step.log.start())
                }
                OffsetReset::Latest => self.begin(self.latest),
                OffsetReset::Earliest => self.begin(step.log.start()),
                OffsetReset::ByDuration { ms } => {
                    self.start_time =
                        Some(step.now.earliest_ms().saturating_sub_unsigned(ms).max(0));
                    self.is_finding_start = true;
                }
            };
        };
        let Some((mut records, round)) = Records::decode(state.start_offset, &state.data, step.now)
        else {
            tracing::error!(
                group = %self.store.key.group, topic = %self.settings.topic,
                partition = self.key.partition,
                "cannot decode the state of a share partition; its fetches fail until the group's \
                 offsets are reset"
            );
            return self.stop(QueueError::Storage);
        };
        let end = step.log.end_as_of(round);
        if records.end > end {
            tracing::warn!(
                group = %self.store.key.group, topic = %self.settings.topic,
                partition = self.key.partition, stored = records.end, offset = end,
                "a share group's position is beyond the records that its partition has kept; \
                 continuing at an earlier offset"
            );
            records.truncate(end);
        }
        records.dead_count = state.counts.dead;
        records.build_timers();
        // The state must name a round before this leader's records can be lost.
        records.is_dirty |= round == u32::MAX;
        self.archiver.handle_durable(0..u64::MAX, &records);
        let inherited_end = if state.data.is_empty() { 0 } else { step.high_watermark };
        let turns = Turns::new(records.end);
        self.queue = Some(Queue { records, turns, inherited_end, ..Queue::default() });
    }

    fn find_start(&mut self, step: &mut Step<'_>) {
        let Some(time) = self.start_time else { return };
        let Poll::Ready(remote) = step.log.poll_remote(Seek::timestamp(time)) else {
            return step.wake_at(step.now.mono_ms + REMOTE_POLL_MS);
        };
        let (log, end) = (step.log.local().clone(), step.high_watermark);
        let find =
            move || Event::FoundStart(remote.ok().and_then(|it| offset_at(it, &log, time, end)));
        step.commands.push(Command::Spawn(Box::new(find)));
        self.start_time = None;
    }

    /// Starts a new state, and stores it at once: the next leader might choose a later start.
    fn begin(&mut self, start: u64) {
        let records = Records { end: start, is_dirty: true, ..Records::default() };
        self.queue = Some(Queue { records, ..Queue::default() });
    }

    fn unload(&mut self, error: QueueError) {
        (self.queue, self.archiver) = (None, Archiver::default());
        self.store.abandon(error);
    }

    /// Drops the state, and fails all requests that wait.
    pub(super) fn stop(&mut self, error: QueueError) {
        self.unload(error);
        self.waiting.fail(error);
        self.deferred.drain(..).for_each(|(_, action)| action.fail(self.key, error));
    }

    fn step_deferred(&mut self, step: &mut Step<'_>) {
        for (deadline_ms, action) in std::mem::take(&mut self.deferred) {
            if self.queue.is_some() {
                self.handle(action, step);
            } else if deadline_ms <= step.now.mono_ms {
                action.fail(self.key, QueueError::TimedOut);
            } else {
                step.wake_at(deadline_ms);
                self.deferred.push((deadline_ms, action));
            }
        }
    }

    /// Does what the requests, the events and the time since the last step lead to.
    pub(super) fn step(&mut self, step: &mut Step<'_>) {
        let is_maintenance = step.now.mono_ms >= self.maintenance_ms;
        if is_maintenance {
            self.maintenance_ms = step.now.mono_ms + MAINTENANCE_MS;
            self.cache.trim(false);
        }
        step.wake_at(self.maintenance_ms);
        if self.settings.is_deleted {
            self.waiting.wake_watches();
        }
        self.find_start(step);
        self.step_deferred(step);
        if let Some(queue) = &mut self.queue {
            if self.archiver.revive(&mut queue.records, &self.settings) {
                // It is built again, with these records.
                queue.order = None;
            }
            queue.update(&self.settings.share, step);
            // Only a write shows that a group with unwritable dead letters was deleted.
            queue.records.is_dirty |= is_maintenance && !queue.records.archiving.is_empty();
            self.archiver.step(
                &mut queue.records,
                &self.store,
                &mut self.cache,
                &self.settings,
                step,
            );
        }
        let mut search = Search {
            cache: &mut self.cache,
            settings: &self.settings.share,
            queue: self.settings.queue.as_ref(),
            step,
        };
        self.waiting.step(self.queue.as_mut(), &mut self.store, &mut search);
        self.cache.trim(step.may_cache());
        let may_read = (self.has_waiters() || self.is_resuming) && !self.is_finding_start;
        let demand = self.queue.as_mut().and_then(|queue| queue.permits.take_demand());
        let state = self.queue.as_mut().map(|queue| {
            step.wake_at(queue.records.timer_ms);
            let counts = counts(queue, &self.archiver);
            (&mut queue.records, counts)
        });
        self.store.step(state, may_read, demand, &self.settings, step);
    }
}

fn counts(Queue { records, permits, .. }: &mut Queue, archiver: &Archiver) -> StateCounts {
    StateCounts {
        finished: records.end - records.start() - records.unfinished_count(),
        in_flight: permits.cover(records.acquired.offset_count()),
        retrying: records.retrying.offset_count(),
        dead: records.dead_count,
        archiving: records.archiving.offset_count(),
        dead_letter_error: archiver.error().map_or(0, ErrorCode::code),
    }
}

/// The first offset with a timestamp at or after `time`, or else `end`. It may block.
pub(super) fn offset_at(
    remote: Option<RemoteSlice>,
    log: &LogView,
    time: i64,
    end: u64,
) -> Option<u64> {
    let found = match remote {
        Some(mut it) => it.slice.batches.pop(),
        None => log.batch_for_timestamp(time, end).ok()?,
    };
    let Some(bytes) = found else { return Some(end) };
    let batch = Batches::new(bytes).next()?.ok()?;
    let mut records = batch.records(DECOMPRESSED_SIZE).into_iter().flatten().map_while(Result::ok);
    let found = records.find(|it| it.timestamp >= time).map(|it| it.offset);
    Some(found.unwrap_or(batch.header().base_offset).cast_unsigned())
}
