//! The calls that read and write the state of a share partition at its group coordinator.
//!
//! Each write holds all that no earlier write has confirmed. So one write covers all locks and
//! acknowledgements since the previous one, a failed write is simply followed by the next, and the
//! coordinator may ignore a write that a later one has overtaken.
//!
//! A slow write is overlapped by the next one: across regions, a change that waited for the write
//! before it would take twice as long. A request for permits follows the writes at once. Nothing
//! follows such a request, whose permits a write would drop, nor a read.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use synod_cluster::limits::{MAX_OVERLAP_COUNT, OVERLAP_MS};
use synod_cluster::reply::Reply;
use synod_groups::groups::partition_state::{
    Demand, PartitionState, ReadState, StateCounts, StateKey, StateRead, TakePermits, WritePages,
    WriteState,
};

use super::context::{Command, Settings, Step};
use super::records::Records;
use super::{AcquiredRange, QueueError};

/// Longest time for which a response waits for its write: Kafka's write timeout.
pub(super) const RESPONSE_TIMEOUT_MS: u64 = 5000;

/// Delay of a write that only updates the start offset or the counts for display.
const LAZY_WRITE_MS: u64 = 1000;

/// While fetches arrive, the coordinator is asked this often whether the state was reset.
const CHECK_INTERVAL_MS: u64 = 10_000;

/// The delay before a repeated call grows by this much with each failure, up to the maximum.
const RETRY_STEP_MS: u64 = 10;
const RETRY_MAX_MS: u64 = 2000;

/// The next write repeats the pages of an unconfirmed one, so it waits if there are more than this.
const MAX_REPEATED_PAGES: usize = 8;

/// The records that a response delivers to a member.
pub(super) type Delivered = Option<(Arc<str>, Vec<AcquiredRange>)>;

#[derive(Debug)]
struct Pending {
    delivered: Delivered,
    call: u64,
    deadline_ms: u64,
    reply: Reply<Result<(), QueueError>>,
}

#[derive(Debug)]
pub(super) struct Store {
    pub(super) key: StateKey,
    round: u32,
    /// The state epoch, which a reset or a deletion changes.
    pub(super) epoch: u64,
    sequence: u64,
    /// The sequence number of the state that was read, and that of the first write since then.
    read_sequence: u64,
    first_sequence: Option<u64>,
    /// Reads and writes are numbered from 1. These are the last one sent, the highest one that
    /// succeeded, and the last one that a fetch waits for.
    sent: u64,
    pub(super) succeeded: u64,
    wanted: u64,
    in_flight_count: usize,
    /// A read or a request for permits is in flight.
    is_blocked: bool,
    /// From when the last write may be overlapped, if it may at all.
    overlap_ms: Option<u64>,
    failure_count: u64,
    /// When the last call ended.
    returned_ms: u64,
    /// The start offset and the counts of the last write, and when the next one is due.
    shown: (u64, StateCounts),
    lazy_write_ms: Option<u64>,
    /// Dead letters that are not durable yet, each with the first write that holds it.
    archived: Vec<(u64, Range<u64>)>,
    pending: VecDeque<Pending>,
}

impl Store {
    pub(super) fn new(key: StateKey, round: u32) -> Store {
        Store {
            key,
            round,
            epoch: 0,
            sequence: 0,
            read_sequence: 0,
            first_sequence: None,
            sent: 0,
            succeeded: 0,
            wanted: 0,
            in_flight_count: 0,
            overlap_ms: None,
            is_blocked: false,
            failure_count: 0,
            returned_ms: 0,
            shown: Default::default(),
            lazy_write_ms: None,
            archived: Vec::new(),
            pending: VecDeque::new(),
        }
    }

    pub(super) fn is_calling(&self) -> bool {
        self.in_flight_count > 0
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failure_count > 0
    }

    /// The number of the next call. It is a write if the records are dirty.
    pub(super) fn next_call(&self) -> u64 {
        self.sent + 1
    }

    /// Makes sure that the state epoch is checked now, or soon enough.
    pub(super) fn check(&mut self, is_urgent: bool, now_ms: u64) {
        if is_urgent || (!self.is_calling() && now_ms >= self.returned_ms + CHECK_INTERVAL_MS) {
            self.wanted = self.next_call();
        }
    }

    /// Responds when the next call, which must be a write, or a later one has succeeded.
    pub(super) fn confirm(
        &mut self,
        reply: Reply<Result<(), QueueError>>,
        delivered: Delivered,
        now_ms: u64,
    ) {
        let (call, deadline_ms) = (self.next_call(), now_ms + RESPONSE_TIMEOUT_MS);
        self.pending.push_back(Pending { delivered, call, deadline_ms, reply });
    }

    /// Times out responses, and makes the next call. It reads only while the state is
    /// wanted, because a read creates a deleted state again.
    pub(super) fn step(
        &mut self,
        mut state: Option<(&mut Records, StateCounts)>,
        may_read: bool,
        demand: Option<Demand>,
        settings: &Settings,
        step: &mut Step<'_>,
    ) {
        let now_ms = step.now.mono_ms;
        while self.pending.front().is_some_and(|it| it.deadline_ms <= now_ms) {
            let delivered = self.respond(Err(QueueError::TimedOut));
            if let Some(((member, ranges), (records, _))) = delivered.zip(state.as_mut()) {
                ranges.iter().for_each(|range| records.cancel(&member, range));
            }
        }
        self.pending.front().into_iter().for_each(|it| step.wake_at(it.deadline_ms));
        if self.is_blocked || (self.is_calling() && self.is_failing()) {
            return;
        }
        let retry_ms = self.returned_ms + RETRY_MAX_MS.min(self.failure_count * RETRY_STEP_MS);
        if now_ms < retry_ms {
            return step.wake_at(retry_ms);
        }
        let must_read = state.is_none() || self.wanted > self.sent || self.is_failing();
        let must_read = must_read && may_read;
        match state {
            Some((records, counts)) if self.is_calling() => {
                records.is_dirty |= must_read;
                match self.overlap_ms.filter(|_| self.in_flight_count < MAX_OVERLAP_COUNT) {
                    _ if !records.is_dirty => {}
                    Some(due_ms) if now_ms >= due_ms => self.write(records, counts, settings, step),
                    Some(due_ms) => return step.wake_at(due_ms),
                    None => return,
                }
            }
            Some((records, counts)) => {
                // A write checks the epoch as well, and a read would return all pages.
                records.is_dirty |= must_read && !records.pages.is_empty();
                if self.is_write_due(records, counts, step) {
                    self.write(records, counts, settings, step);
                } else if must_read {
                    return self.read(step);
                }
            }
            None if must_read && !self.is_calling() => return self.read(step),
            None => return,
        }
        if let Some(demand) = demand {
            self.take_permits(demand, settings, step);
        }
    }

    fn read(&mut self, step: &mut Step<'_>) {
        self.sent += 1;
        self.is_blocked = true;
        self.send(Command::Read(ReadState { key: self.key.clone(), round: self.round }), step);
    }

    fn take_permits(&mut self, demand: Demand, settings: &Settings, step: &mut Step<'_>) {
        let request = TakePermits {
            key: self.key.clone(),
            round: self.round,
            epoch: self.epoch,
            sequence: self.first_sequence.map_or(self.read_sequence, |_| self.sequence),
            held_count: self.shown.1.in_flight,
            limits: settings.share.limits,
            demand,
        };
        self.is_blocked = true;
        self.send(Command::TakePermits(request), step);
    }

    fn send(&mut self, command: Command, step: &mut Step<'_>) {
        self.in_flight_count += 1;
        step.commands.push(command);
    }

    fn is_write_due(
        &mut self,
        records: &Records,
        counts: StateCounts,
        step: &mut Step<'_>,
    ) -> bool {
        if records.is_dirty {
            return true;
        }
        if self.shown == (records.start(), counts) {
            self.lazy_write_ms = None;
            return false;
        }
        let due_ms = *self.lazy_write_ms.get_or_insert(step.now.mono_ms + LAZY_WRITE_MS);
        if step.now.mono_ms < due_ms {
            step.wake_at(due_ms);
        }
        step.now.mono_ms >= due_ms
    }

    fn write(
        &mut self,
        records: &mut Records,
        counts: StateCounts,
        settings: &Settings,
        step: &mut Step<'_>,
    ) {
        self.sent += 1;
        let start_offset = records.start();
        self.shown = (start_offset, counts);
        self.lazy_write_ms = None;
        records.is_dirty = false;
        self.archived.extend(records.archived.drain(..).map(|offsets| (self.sent, offsets)));
        // The clock puts it above the writes of an earlier service of this round, which may still
        // be in flight.
        self.sequence = (self.sequence + 1).max(step.now.mono_ms << 10);
        let first_sequence = *self.first_sequence.get_or_insert(self.sequence);
        let rewrite = records.repage(settings.page_size);
        let data = records.encode(self.round, step.now);
        let state = PartitionState { start_offset, data, counts };
        let Store { round, epoch, sequence, read_sequence, .. } = *self;
        let write = WriteState { key: self.key.clone(), round, epoch, sequence, state };
        let encode = |page: Range<u64>| (page.start, records.encode_page(page, step.now));
        let pages = WritePages {
            write,
            read_sequence,
            first_sequence,
            replaced: rewrite.replaced,
            pages: rewrite.pages.into_iter().map(encode).collect(),
        };
        let is_small = pages.pages.len() <= MAX_REPEATED_PAGES;
        self.overlap_ms = is_small.then_some(step.now.mono_ms + OVERLAP_MS);
        self.send(Command::Write(self.sent, pages), step);
    }

    /// The number of the read in flight, or of the newest write.
    pub(super) fn last_call(&self) -> u64 {
        self.sent
    }

    /// Returns the dead letters that have become durable.
    pub(super) fn handle_success(&mut self, call: u64, now_ms: u64) -> Vec<Range<u64>> {
        self.in_flight_count -= 1;
        self.returned_ms = now_ms;
        self.succeeded = self.succeeded.max(call);
        if call == self.sent {
            self.failure_count = 0;
        }
        while self.pending.front().is_some_and(|it| it.call <= call) {
            self.respond(Ok(()));
        }
        let durable = self.archived.extract_if(.., |(first, _)| *first <= call);
        durable.map(|(_, offsets)| offsets).collect()
    }

    /// A read or a request for permits has returned, whatever its result.
    pub(super) fn unblock(&mut self) {
        self.is_blocked = false;
    }

    /// A request for permits confirms nothing.
    pub(super) fn handle_permitted(&mut self) {
        self.in_flight_count -= 1;
    }

    pub(super) fn handle_failure(&mut self, now_ms: u64) {
        self.in_flight_count -= 1;
        self.returned_ms = now_ms;
        self.failure_count += 1;
    }

    /// Continues from a stored state.
    pub(super) fn adopt(&mut self, read: &StateRead) {
        (self.epoch, self.sequence) = (read.epoch, self.sequence.max(read.sequence));
        self.read_sequence = read.sequence;
        self.first_sequence = None;
        self.shown = read.state.as_ref().map(|it| (it.start_offset, it.counts)).unwrap_or_default();
    }

    /// Gives up on what is not durable.
    pub(super) fn abandon(&mut self, error: QueueError) {
        self.archived.clear();
        self.pending.drain(..).for_each(|it| it.reply.send(Err(error)));
    }

    fn respond(&mut self, result: Result<(), QueueError>) -> Delivered {
        let Pending { reply, delivered, .. } = self.pending.pop_front()?;
        reply.send(result);
        delivered
    }
}
