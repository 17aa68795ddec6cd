//! One group's share of one partition, as a state machine: requests and events go in, responses and
//! commands come out.

use std::collections::VecDeque;
use std::sync::Arc;

use synod_cluster::kafka_config::OffsetReset;
use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::metadata::TopicId;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_groups::groups::partition_state::{StateCounts, StateError, StateKey, StateRead};
use synod_log::LogView;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;
use synod_wire::batch::Batches;

use super::cache::{Cache, Stall};
use super::context::{Command, Event, Settings, Step};
use super::dead_letters::{Archiver, describe};
use super::fetch::Waiter;
use super::linger::Linger;
use super::queue::{Queue, Search};
use super::records::Records;
use super::store::Store;
use super::{Ack, AckKind, Action, Description, QueueError};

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
    linger: Linger,
    /// In the order of their arrival.
    waiters: VecDeque<Waiter>,
    /// The call that later fetches wait for: it notices a reset before their session began.
    session_call: u64,
    /// The write that all fetches wait for.
    required_call: u64,
    /// The high watermark when the fetch arrived that loads the state: the start for `latest`.
    latest: u64,
    is_finding_start: bool,
    /// The state is wanted for its dead letters, until the next read ends.
    is_resuming: bool,
    /// An earlier leader may have delivered the records before this offset.
    inherited_end: u64,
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
            linger: Linger::default(),
            waiters: VecDeque::new(),
            session_call: 0,
            required_call: 0,
            latest: 0,
            is_finding_start: false,
            is_resuming: false,
            inherited_end: 0,
            requested_ms: now_ms,
            maintenance_ms: now_ms + MAINTENANCE_MS,
        }
    }

    /// An estimate of its memory.
    pub(super) fn size(&self) -> usize {
        BASE_SIZE + self.cache.size() + self.queue.as_ref().map_or(0, Queue::size)
    }

    pub(super) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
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
        };
        let is_busy = self.has_waiters() || self.store.is_calling || self.is_finding_start;
        // Without a state it still remembers `latest` for the fetch that follows a short one.
        let is_unused = now_ms >= self.requested_ms + MAINTENANCE_MS;
        !is_busy && self.queue.as_ref().map_or(is_unused, is_settled)
    }

    pub(super) fn handle(&mut self, action: Action, step: &mut Step<'_>) {
        let now_ms = step.now.mono_ms;
        match action {
            Action::Acquire { fetch, is_new } => {
                self.requested_ms = now_ms;
                if self.queue.is_some() || !(self.store.is_calling || self.store.is_failing()) {
                    self.latest = step.high_watermark;
                }
                if is_new {
                    self.session_call = self.store.next_call();
                }
                self.store.check(is_new, now_ms);
                let mut waiter = Waiter::new(fetch, self.key, now_ms);
                (waiter.call, waiter.confirmation) = (self.session_call, step.leadership.request());
                self.waiters.push_back(waiter);
            }
            Action::Acknowledge { member, acks, reply } => {
                self.requested_ms = now_ms;
                self.acknowledge(&member, &acks, reply, now_ms);
            }
            Action::Release { member } => {
                if let Some(queue) = &mut self.queue {
                    queue.records.release_member(&member, &self.settings.share, now_ms);
                }
            }
            Action::Resume if self.queue.is_some() || self.store.is_calling => {}
            Action::Resume => (self.is_resuming, self.latest) = (true, step.high_watermark),
            Action::Describe { reply } => reply.send(Ok(self.describe(step.high_watermark))),
        }
    }

    fn acknowledge(
        &mut self,
        member: &Arc<str>,
        acks: &[Ack],
        reply: Reply<Result<(), QueueError>>,
        now_ms: u64,
    ) {
        let Some(Queue { records, .. }) = &mut self.queue else {
            return reply.send(Err(QueueError::InvalidRecordState));
        };
        let delivered_end = records.end.max(self.inherited_end);
        if acks.last().is_some_and(|it| it.offsets.end > delivered_end)
            && records.unfinished_count() > 0
        {
            return reply.send(Err(QueueError::InvalidRequest));
        }
        match records.acknowledge(member, acks, &self.settings.share, now_ms) {
            Ok(()) if is_planted(PlantedBug::AckConfirmedEarly) => reply.send(Ok(())),
            Ok(()) if acks.iter().any(|it| it.kind != AckKind::Renew) => {
                self.store.confirm(reply, now_ms);
            }
            result => reply.send(result),
        }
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
        match event {
            // The group was deleted meanwhile, and only a fetch may start it again.
            Event::Read(Ok(StateRead { state: None, .. })) if is_resumed && !self.has_waiters() => {
                self.store.handle_success(now_ms);
            }
            Event::Read(Ok(read)) => {
                if self.queue.is_none() || read.epoch != self.store.epoch {
                    self.unload(QueueError::Reset);
                    self.load(&read, step);
                }
                self.store.handle_success(now_ms);
            }
            Event::Written(Ok(())) => {
                let ended = self.store.handle_success(now_ms);
                let Some(Queue { records, order }) = &mut self.queue else { return };
                order.iter_mut().for_each(|it| it.handle_ended(&ended, records, now_ms));
                for offsets in ended {
                    self.archiver.handle_durable(offsets, records);
                }
            }
            Event::Read(Err(StateError::StaleEpoch))
            | Event::Written(Err(StateError::StaleEpoch)) => {
                self.unload(QueueError::Reset);
                self.store.handle_success(now_ms);
            }
            Event::Read(Err(error)) => self.handle_failure(error, now_ms),
            Event::Written(Err(error)) => {
                self.queue.iter_mut().for_each(|queue| queue.records.is_dirty = true);
                self.handle_failure(error, now_ms);
            }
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
            return match self.settings.share.offset_reset {
                OffsetReset::Latest => self.begin(self.latest),
                OffsetReset::Earliest => self.begin(step.log.start()),
                OffsetReset::ByDuration { ms } => {
                    let (log, end) = (step.log.clone(), step.high_watermark);
                    let time = step.now.earliest_ms().saturating_sub_unsigned(ms).max(0);
                    let find = move || Event::FoundStart(offset_at(&log, time, end));
                    step.commands.push(Command::Spawn(Box::new(find)));
                    self.is_finding_start = true;
                }
            };
        };
        let Some(mut records) = Records::decode(state.start_offset, &state.data, step.now) else {
            tracing::error!(
                group = %self.store.key.group, topic = %self.settings.topic,
                partition = self.key.partition,
                "cannot decode the state of a share partition; its fetches fail until the group's \
                 offsets are reset"
            );
            return self.stop(QueueError::Storage);
        };
        records.dead_count = state.counts.dead;
        self.archiver.handle_durable(0..u64::MAX, &records);
        self.inherited_end = if state.data.is_empty() { 0 } else { step.high_watermark };
        self.queue = Some(Queue { records, order: None });
    }

    /// Starts a new state. Nothing is delivered before it is durable, because the next leader might
    /// choose a later start.
    fn begin(&mut self, start: u64) {
        let records = Records { end: start, is_dirty: true, ..Records::default() };
        self.queue = Some(Queue { records, order: None });
        self.required_call = self.store.next_call();
    }

    fn unload(&mut self, error: QueueError) {
        (self.queue, self.archiver, self.inherited_end) = (None, Archiver::default(), 0);
        self.store.abandon(error);
    }

    /// Drops the state, and fails all requests that wait.
    pub(super) fn stop(&mut self, error: QueueError) {
        self.unload(error);
        self.waiters.drain(..).for_each(|mut waiter| waiter.fail(error));
    }

    /// Does what the requests, the events and the time since the last step lead to.
    pub(super) fn step(&mut self, step: &mut Step<'_>) {
        let is_maintenance = step.now.mono_ms >= self.maintenance_ms;
        if is_maintenance {
            self.maintenance_ms = step.now.mono_ms + MAINTENANCE_MS;
            self.cache.trim(false);
        }
        step.wake_at(self.maintenance_ms);
        if let Some(queue) = &mut self.queue {
            if queue.update(&self.settings.share, step) {
                self.required_call = self.store.next_call();
            }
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
        let (mut waiters, mut is_drained) = (std::mem::take(&mut self.waiters), false);
        waiters
            .retain_mut(|waiter| !waiter.is_closed() && self.serve(waiter, &mut is_drained, step));
        self.waiters = waiters;
        self.cache.trim(step.may_cache());
        let may_read = (self.has_waiters() || self.is_resuming) && !self.is_finding_start;
        let state = self.queue.as_mut().map(|Queue { records, order }| {
            if order.as_mut().is_some_and(|it| std::mem::take(&mut it.has_new_gap)) {
                (records.is_dirty, self.required_call) = (true, self.store.next_call());
            }
            step.wake_at(records.timer_ms);
            let counts = counts(records, &self.archiver);
            (records, counts)
        });
        self.store.step(state, may_read, step);
    }

    /// Gives a fetch its records if there are any. Returns whether it goes on waiting.
    fn serve(&mut self, waiter: &mut Waiter, is_drained: &mut bool, step: &mut Step<'_>) -> bool {
        // While acknowledgements cannot be stored, more deliveries would only be repeated later.
        if self.store.is_failing() {
            waiter.visit();
            return true;
        }
        let is_admitted = self.store.succeeded >= waiter.call.max(self.required_call)
            && step.leadership.has_confirmed(waiter.confirmation);
        let Some(queue) = self.queue.as_mut().filter(|_| is_admitted) else { return true };
        let (settings, now_ms) = (&self.settings.share, step.now.mono_ms);
        let unseen = step.high_watermark.saturating_sub(queue.records.end);
        let backlog = queue.records.available.offset_count() + unseen;
        if now_ms < self.linger.until_ms() && backlog > 0 && waiter.can_wait_for_more(backlog) {
            step.wake_at(self.linger.until_ms());
            waiter.visit();
            return true;
        }
        let search = &mut Search { cache: &mut self.cache, settings, step };
        let found = match *is_drained || queue.free_locks(settings) == 0 {
            true => Ok(None),
            false => queue.next(0..u64::MAX, search),
        };
        let stall = match found {
            Ok(None) => {
                *is_drained = true;
                None
            }
            Ok(Some(_)) if !search.step.leadership.is_recent(now_ms) => {
                waiter.confirmation = search.step.leadership.request();
                return true;
            }
            Ok(Some(_)) => {
                let Some(claim) = waiter.claim(now_ms) else {
                    search.step.wake_at(now_ms + 1);
                    return true;
                };
                let delivery = queue.acquire(waiter.member(), claim, search);
                let count = delivery.acquired.record_count();
                waiter.complete(delivery.acquired, delivery.is_alone);
                if count > 0 {
                    self.linger.handle_delivered(count, now_ms);
                    waiter.visit();
                    return false;
                }
                delivery.stall
            }
            Err(stall) => Some(stall),
        };
        match stall {
            None => waiter.visit(),
            Some(Stall::Pending) => {}
            Some(Stall::Unreadable) => waiter.fail(QueueError::Storage),
        }
        stall != Some(Stall::Unreadable)
    }
}

fn counts(records: &Records, archiver: &Archiver) -> StateCounts {
    StateCounts {
        finished: records.end - records.start() - records.unfinished_count(),
        in_flight: records.acquired.offset_count(),
        retrying: records.retrying.offset_count(),
        dead: records.dead_count,
        archiving: records.archiving.offset_count(),
        dead_letter_error: archiver.error().map_or(0, ErrorCode::code),
    }
}

/// The first offset with a timestamp at or after `time`, or else `end`. It may block.
fn offset_at(log: &LogView, time: i64, end: u64) -> Option<u64> {
    let Some(bytes) = log.batch_for_timestamp(time, end).ok()? else { return Some(end) };
    let batch = Batches::new(bytes).next()?.ok()?;
    let mut records = batch.records(DECOMPRESSED_SIZE).into_iter().flatten().map_while(Result::ok);
    let found = records.find(|it| it.timestamp >= time).map(|it| it.offset);
    Some(found.unwrap_or(batch.header().base_offset).cast_unsigned())
}
