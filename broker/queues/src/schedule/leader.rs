//! The steps of a leader: confirm, plan, store, deliver.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;

use synod_cluster::metadata::{TopicId, named};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::key::PartitionKey;
use synod_log::producers::SCHEDULER_IDS;
use synod_replica::attached::Context;
use synod_replica::calls::{Caller, Port};

use super::batches::{Plan, Source, Target};
use super::outbox::{Outbox, RETRY_MS};
use super::progress::{Bound, Position, Progress};
use super::reader::{READ_AHEAD_MS, ReadError, Reader};
use super::store::{Store, Stored};
use super::tail::Tail;

/// Least time between two steps, unless there is a backlog. Each step writes to the coordinator.
const STEP_INTERVAL_MS: u64 = 20;

/// How often the progress is stored when there is nothing to deliver, if it has changed.
const STORE_INTERVAL_MS: u64 = 1000;

/// Most records of one step.
const STEP_COUNT: usize = 2048;

/// Most bytes of a batch with several records.
const BATCH_SIZE: usize = 512 << 10;

/// The reader's cache, and its size when the memory budget is used up.
const CACHE_SIZE: usize = 8 << 20;
const MIN_CACHE_SIZE: usize = 256 << 10;

/// Half of the step numbers that fit into a batch header.
const MAX_CLOCK_NUMBER: i64 = 1 << 44;

/// With this many bounds in the cursor, a backlog is worked off before more records are indexed.
const MAX_BOUNDS: usize = 8;

#[derive(Debug)]
enum Event {
    /// Whether this replica still led after the given time.
    Confirmed(u64, bool),
    Planned(Box<(Offer, Reader, Result<Plan, ReadError>)>),
}

/// The records that a step may deliver.
#[derive(Debug)]
struct Offer {
    records: Vec<Position>,
    origin: Origin,
}

#[derive(Clone, Copy, Debug)]
enum Origin {
    /// The index up to `end`. `all_due_ms` is set if no other record was due by that time.
    Index { end: u64, all_due_ms: Option<u64> },
    /// The oldest delivery to this partition of a deleted or abandoned topic.
    Orphan(PartitionKey),
}

/// Every record that was acknowledged before `time_ms` lies below `end`.
#[derive(Clone, Copy, Debug)]
struct Mark {
    time_ms: u64,
    end: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Loading,
    Idle,
    /// Waits for an [`Event`].
    Busy,
    /// Waits for the index to reach the mark.
    Indexing(Mark),
    Storing,
}

#[derive(Debug)]
pub(super) struct Leader {
    caller: Caller<Event>,
    store: Store,
    pub(super) outbox: Outbox,
    phase: Phase,
    /// What was last handed to the store. Only its outbox is out of date.
    progress: Progress,
    /// The latest step whose deliveries are stored.
    stored_number: u64,
    reader: Reader,
    /// Cancellations that were acknowledged before this time are indexed.
    horizon_ms: u64,
    /// The oldest mark that the index has not reached, because of an open transaction for example.
    mark: Option<Mark>,
    /// The latest step left due records behind.
    has_backlog: bool,
    /// Monotonic times.
    next_step_ms: u64,
    next_store_ms: u64,
    waiting_since_ms: Option<u64>,
    fault: Option<String>,
}

impl Leader {
    pub(super) fn new(port: &Port, round: u32) -> Leader {
        Leader {
            caller: Caller::new(port.clone()),
            store: Store::new(port.clone(), round),
            outbox: Outbox::new(port.clone()),
            phase: Phase::Loading,
            progress: Progress::default(),
            stored_number: 0,
            reader: Reader::default(),
            horizon_ms: 0,
            mark: None,
            has_backlog: false,
            next_step_ms: 0,
            next_store_ms: 0,
            waiting_since_ms: None,
            fault: None,
        }
    }

    pub(super) fn round(&self) -> u32 {
        self.store.round
    }

    pub(super) fn size(&self) -> usize {
        self.reader.size + self.outbox.size
    }

    /// Records in the outbox that have left the index.
    pub(super) fn stored_count(&self) -> usize {
        let stored = self.outbox.deliveries().filter(|it| it.number <= self.stored_number);
        stored.map(|it| it.records.len()).sum()
    }

    /// Whether more records may be indexed.
    pub(super) fn may_index(&self) -> bool {
        !self.has_backlog || self.progress.cursor.bounds.len() < MAX_BOUNDS
    }

    /// For how long due records have been waiting.
    pub(super) fn late_ms(&self, now_ms: u64) -> u64 {
        let since = self.waiting_since_ms.into_iter().chain(self.outbox.since_ms()).min();
        since.map_or(0, |since| now_ms - since)
    }

    pub(super) fn fault(&self) -> Option<&String> {
        self.outbox.fault().or(self.store.fault.as_ref()).or(self.fault.as_ref())
    }

    /// Does all that can be done at `time_ms` by the guarded clock. Returns the monotonic time at
    /// which there is more.
    pub(super) fn step(&mut self, tail: &mut Tail, context: &Context<'_>, time_ms: u64) -> u64 {
        let now_ms = context.now.mono_ms;
        while let Some(event) = self.caller.poll() {
            self.handle(event, tail, context);
        }
        match self.store.poll(context) {
            Some(Stored::Loaded(progress)) => self.load(progress, tail, context),
            Some(Stored::Written) => {
                tail.adopt(&self.progress);
                (self.phase, self.stored_number) = (Phase::Idle, self.progress.number);
            }
            None => {}
        }
        let is_planted_bug = is_planted(PlantedBug::DeliveredBeforeStored);
        let number = if is_planted_bug { self.progress.number } else { self.stored_number };
        let producer_id = self.progress.producer_id;
        let source = || Source::new(context, producer_id);
        let target = context.view.config().schedule_target.clone().unwrap_or_default();
        self.outbox.abandon_former_targets(context.image.topic_id(&target), now_ms);
        let outbox_timer = self.outbox.step(number, context.image, &source, now_ms);
        let is_due = self.is_due(tail, context, time_ms);
        if is_due || tail.fault.is_some() || matches!(self.phase, Phase::Loading) {
            self.waiting_since_ms.get_or_insert(now_ms);
        } else {
            (self.waiting_since_ms, self.fault, self.has_backlog) = (None, None, false);
        }
        let timer = match self.phase {
            Phase::Idle => self.idle(tail, context, time_ms),
            Phase::Indexing(mark) => self.select(mark, tail, context),
            Phase::Loading | Phase::Busy | Phase::Storing => None,
        };
        let timers = [outbox_timer, timer, self.store.step(context)];
        timers.into_iter().flatten().min().unwrap_or(u64::MAX)
    }

    /// Whether another leader has taken over the stored progress, or it was deleted.
    pub(super) fn is_fenced(&self) -> bool {
        self.store.is_fenced
    }

    fn load(&mut self, progress: Option<Progress>, tail: &mut Tail, context: &Context<'_>) {
        self.progress = progress.unwrap_or_else(|| {
            let mut hasher = DefaultHasher::new();
            (context.view.key(), self.round(), context.now.wall_ms).hash(&mut hasher);
            let producer_id = SCHEDULER_IDS | (hasher.finish() >> 8).cast_signed();
            Progress { producer_id, ..Progress::default() }
        });
        self.check_for_lost_data(context);
        tail.adopt(&self.progress);
        for delivery in &self.progress.outbox {
            let mut delivery = delivery.clone();
            if is_planted(PlantedBug::DeliveryRenumbered) {
                self.progress.number += 1;
                delivery.number = self.progress.number;
            }
            self.outbox.push(delivery, None, context.now.mono_ms);
        }
        (self.phase, self.stored_number) = (Phase::Idle, self.progress.number);
    }

    /// Adapts the progress to an unsafe recovery of this partition or of the coordinator's.
    fn check_for_lost_data(&mut self, context: &Context<'_>) {
        let (round, progress) = (self.round(), &mut self.progress);
        let written = progress.rounds.written.replace(round);
        let end = context.view.reader().end_as_of(written.unwrap_or(u32::MAX));
        if progress.truncate(end) {
            progress.rounds.truncated = Some(round);
            tracing::warn!(
                partition = %named(context.view.key()), offset = end,
                "the progress of scheduled delivery is beyond the records that the partition has \
                 kept; continuing at an earlier offset"
            );
        }
        // The coordinator may have lost later steps, whose numbers the target would take for
        // duplicates. Steps are slower than the clock.
        let clock = context.now.wall_ms.clamp(0, MAX_CLOCK_NUMBER).cast_unsigned();
        progress.number = progress.number.max(clock);
    }

    fn handle(&mut self, event: Event, tail: &Tail, context: &Context<'_>) {
        match event {
            Event::Confirmed(time_ms, true) => {
                self.phase = Phase::Indexing(Mark { time_ms, end: context.view.high_watermark() });
            }
            Event::Confirmed(_, false) => self.fail("cannot reach a majority of replicas", context),
            Event::Planned(planned) => {
                let (offer, reader, plan) = *planned;
                self.reader = reader;
                match plan {
                    Ok(_) if self.is_outdated(&offer, context) => self.phase = Phase::Idle,
                    Ok(plan) => self.accept(&offer, plan, tail, context),
                    Err(error) => self.fail(&format!("cannot read the log: {error}"), context),
                }
            }
        }
    }

    /// Whether the offer is of an orphan whose topic has been restored since.
    fn is_outdated(&self, offer: &Offer, context: &Context<'_>) -> bool {
        let Origin::Orphan(target) = offer.origin else { return false };
        let orphan = self.outbox.orphan(context.image);
        orphan.is_none_or(|it| it.target() != target || it.records != offer.records)
    }

    /// Gives up the step. The next one begins after a pause.
    fn fail(&mut self, fault: &str, context: &Context<'_>) {
        (self.phase, self.fault) = (Phase::Idle, Some(fault.to_owned()));
        (self.next_step_ms, self.has_backlog) = (context.now.mono_ms + 2 * RETRY_MS, false);
    }

    fn is_due(&self, tail: &Tail, context: &Context<'_>, time_ms: u64) -> bool {
        tail.index.next_due_ms().is_some_and(|due| due <= time_ms)
            || self.outbox.orphan(context.image).is_some()
    }

    /// Begins a step if records are due.
    fn idle(&mut self, tail: &Tail, context: &Context<'_>, time_ms: u64) -> Option<u64> {
        let now_ms = context.now.mono_ms;
        let until_due_ms = tail.index.next_due_ms().map(|due| due.saturating_sub(time_ms));
        if until_due_ms.is_none_or(|ms| ms > READ_AHEAD_MS) {
            self.reader = Reader::default();
        }
        if now_ms >= self.next_store_ms {
            self.next_store_ms = now_ms + STORE_INTERVAL_MS;
            let has_changed = self.start(tail) > self.progress.cursor.start
                || !self.outbox.deliveries().eq(&self.progress.outbox);
            if has_changed {
                self.write(tail);
                return None;
            }
        }
        if !self.is_due(tail, context, time_ms) {
            return until_due_ms.map(|ms| now_ms + ms);
        }
        if self.outbox.is_full() && self.outbox.orphan(context.image).is_none() {
            return None;
        }
        if now_ms < self.next_step_ms {
            return Some(self.next_step_ms);
        }
        (self.phase, self.next_step_ms) = (Phase::Busy, now_ms + STEP_INTERVAL_MS);
        let event = move |leads| Event::Confirmed(time_ms, leads);
        self.caller.confirm(context.view.key(), self.round(), event);
        None
    }

    /// Chooses the step's records once the index has caught up, and has them read.
    fn select(&mut self, mark: Mark, tail: &Tail, context: &Context<'_>) -> Option<u64> {
        let end = tail.index.end();
        let reachable_end = mark.end.min(context.view.last_stable_offset());
        let is_planted_bug = is_planted(PlantedBug::DeliveredBeforeIndexed);
        if end < reachable_end && !tail.is_paused && !is_planted_bug {
            return None;
        }
        for mark in self.mark.take().into_iter().chain([mark]) {
            if mark.end <= end || is_planted_bug {
                self.horizon_ms = mark.time_ms;
            } else {
                self.mark.get_or_insert(mark);
            }
        }
        if !self.is_due(tail, context, mark.time_ms) {
            // The due records have been cancelled.
            self.phase = Phase::Idle;
            return Some(context.now.mono_ms);
        }
        let chosen = self.target(context).and_then(|target| {
            let offer = self.offer(mark.time_ms, tail, context);
            match (offer.records.is_empty(), tail.is_paused) {
                (false, _) => Ok((target, offer)),
                (true, false) => Err("an open transaction hides possible cancellations".into()),
                (true, true) => Err("memory limit reached (memory.schedules)".into()),
            }
        });
        let (target, offer) = match chosen {
            Ok(chosen) => chosen,
            Err(fault) => {
                self.fail(&fault, context);
                return Some(self.next_step_ms);
            }
        };
        let mut reader = mem::take(&mut self.reader);
        reader.capacity = if tail.has_spare_memory() { CACHE_SIZE } else { MIN_CACHE_SIZE };
        let source = Source::new(context, self.progress.producer_id);
        let number = self.progress.number + 1;
        self.phase = Phase::Busy;
        self.caller.spawn(move || {
            let plan = source.plan(&mut reader, &offer.records, target, number);
            Event::Planned(Box::new((offer, reader, plan)))
        });
        None
    }

    fn offer(&self, time_ms: u64, tail: &Tail, context: &Context<'_>) -> Offer {
        if let Some(orphan) = self.outbox.orphan(context.image) {
            let origin = Origin::Orphan(orphan.target());
            return Offer { records: orphan.records.clone(), origin };
        }
        let (mut records, mut all_due_ms) = (Vec::new(), Some(time_ms));
        for (position, has_id) in tail.index.due(time_ms) {
            if records.len() == STEP_COUNT || (has_id && position.due_ms > self.horizon_ms) {
                all_due_ms = None;
                break;
            }
            records.push(position);
        }
        Offer { records, origin: Origin::Index { end: tail.index.end(), all_due_ms } }
    }

    fn target(&self, context: &Context<'_>) -> Result<Target, String> {
        // With the image of its own round, a leader knows every topic that its predecessors knew.
        // So a topic that it misses has been deleted.
        let (key, config) = (context.view.key(), context.view.config());
        let assigned = context.image.partition(TopicId::of(key), key.partition);
        if assigned.is_none_or(|it| it.round < self.round()) {
            return Err("the metadata is out of date".into());
        }
        if context.image.topic_by_id(TopicId::of(key)).is_some_and(|it| super::is_paused(it)) {
            return Err("schedule.paused is set".into());
        }
        let name = config.schedule_target.as_deref().unwrap_or_default();
        let topic = context.image.topic(name).filter(|topic| !topic.partitions.is_empty());
        let topic = topic.ok_or_else(|| format!("the target topic {name} does not exist"))?;
        let partition_count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
        let first = (self.progress.number % u64::from(partition_count)) as u32 + key.partition;
        let mut candidates = (first..first + partition_count).map(|it| it % partition_count);
        let keyless = candidates.find(|it| !self.outbox.has_fault_at(topic.id.partition(*it)));
        let limit = topic.configs.get("max.message.bytes").and_then(|it| it.parse().ok());
        Ok(Target {
            topic: topic.id.bytes(),
            partition_count,
            keyless_partition: keyless.unwrap_or(0),
            max_batch_size: BATCH_SIZE.min(limit.unwrap_or(config.max_batch_size as usize)),
        })
    }

    /// Moves the planned records to the outbox, and stores that.
    fn accept(&mut self, offer: &Offer, plan: Plan, tail: &Tail, context: &Context<'_>) {
        let now_ms = context.now.mono_ms;
        let since_ms = self.waiting_since_ms.unwrap_or(now_ms);
        let is_cut_short = plan.count < offer.records.len();
        self.has_backlog = is_cut_short || plan.count == STEP_COUNT;
        match offer.origin {
            Origin::Orphan(target) => self.outbox.remove(target, plan.count),
            Origin::Index { end, all_due_ms: Some(due_ms) } if !is_cut_short => {
                self.progress.cursor.add(Bound { end, last: Position { due_ms, offset: end } });
                self.waiting_since_ms = None;
            }
            Origin::Index { end, .. } => {
                self.progress.cursor.add(Bound { end, last: offer.records[plan.count - 1] });
            }
        }
        if self.has_backlog || matches!(offer.origin, Origin::Orphan(_)) {
            self.next_step_ms = now_ms;
        }
        for (delivery, batch) in plan.deliveries {
            self.outbox.push(delivery, Some(batch), since_ms);
        }
        (self.progress.number, self.fault) = (self.progress.number + 1, None);
        self.next_store_ms = now_ms + STORE_INTERVAL_MS;
        self.write(tail);
    }

    /// The lowest offset that may still be delivered.
    fn start(&self, tail: &Tail) -> u64 {
        tail.index.start().min(self.outbox.start().unwrap_or(u64::MAX))
    }

    fn write(&mut self, tail: &Tail) {
        self.progress.cursor.set_start(self.start(tail));
        self.progress.outbox = self.outbox.deliveries().cloned().collect();
        self.store.write(&self.progress);
        self.phase = Phase::Storing;
    }
}
