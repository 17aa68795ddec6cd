//! Keeps a replica's index up to date with its log and with the stored progress.

use std::sync::Arc;

use synod_groups::groups::partition_state::{PartitionState, PeekState, SCHEDULE_GROUP};
use synod_replica::attached::Context;
use synod_replica::calls::{Caller, Port};
use synod_replica::memory::Charge;

use super::index::{Index, Scanned};
use super::progress::Progress;
use super::reader::{ReadError, scan};
use super::store::state_key;

/// How often a follower asks for the progress while records are due, and a failed scan is repeated.
const INTERVAL_MS: u64 = 1000;

/// An index of this size grows even when the memory budget is used up.
const GUARANTEED_SIZE: usize = 64 << 10;

#[derive(Debug)]
enum Event {
    /// The result of a scan from an offset.
    Scanned(u64, Result<(Vec<Scanned>, u64), ReadError>),
    /// `None` if the call failed.
    Peeked(Option<Option<PartitionState>>),
}

#[derive(Debug)]
pub(super) struct Tail {
    caller: Caller<Event>,
    pub(super) index: Index,
    pub(super) charge: Arc<Charge>,
    /// Indexing waits for the progress, so that delivered records never take memory.
    is_loaded: bool,
    /// The producer id and the last truncation of the progress that the index follows.
    history: Option<(i64, Option<u32>)>,
    /// Monotonic times; `u64::MAX` while one is in flight.
    next_scan_ms: u64,
    next_peek_ms: u64,
    /// Indexing waits until records have been delivered.
    pub(super) is_paused: bool,
    pub(super) fault: Option<String>,
}

impl Tail {
    pub(super) fn new(port: Port, charge: Charge) -> Tail {
        Tail {
            caller: Caller::new(port),
            index: Index::default(),
            charge: Arc::new(charge),
            is_loaded: false,
            history: None,
            next_scan_ms: 0,
            next_peek_ms: 0,
            is_paused: false,
            fault: None,
        }
    }

    pub(super) fn has_spare_memory(&self) -> bool {
        self.charge.budget().used() < self.charge.budget().limit
    }

    /// Takes in stored progress.
    pub(super) fn adopt(&mut self, progress: &Progress) {
        // If the progress was deleted or truncated, the index has skipped too many records.
        let before = self.history.replace((progress.producer_id, progress.rounds.truncated));
        if before != self.history && *self.index.cursor() != Default::default() {
            self.index = Index::default();
        }
        self.index.advance(&progress.cursor);
        self.is_loaded = true;
    }

    /// Takes in the results of scans and calls.
    pub(super) fn poll(&mut self, context: &Context<'_>) {
        let now_ms = context.now.mono_ms;
        while let Some(event) = self.caller.poll() {
            match event {
                Event::Scanned(from, Ok((records, end))) => {
                    if from <= self.index.end() {
                        self.index.extend(&records, end);
                    }
                    (self.next_scan_ms, self.fault) = (now_ms, None);
                }
                Event::Scanned(_, Err(error)) => {
                    self.fault = Some(format!("cannot read the log: {error}"));
                    self.next_scan_ms = now_ms + INTERVAL_MS;
                }
                Event::Peeked(state) => {
                    self.next_peek_ms = now_ms + INTERVAL_MS;
                    self.is_loaded |= matches!(state, Some(None));
                    let progress = state.flatten().and_then(|it| Progress::decode(&it.data));
                    // A leader knows better.
                    if let Some(progress) = progress.filter(|_| context.round.is_none()) {
                        self.adopt(&progress);
                    }
                }
            }
        }
        self.index.trim(context.view.log().start());
    }

    /// Starts to index the next part of the log, if there is one.
    pub(super) fn scan(&mut self, context: &Context<'_>) {
        let (from, end) = (self.index.end(), context.view.last_stable_offset());
        if from >= end {
            self.fault = None;
        } else if self.is_loaded && !self.is_paused && context.now.mono_ms >= self.next_scan_ms {
            self.next_scan_ms = u64::MAX;
            let log = context.view.log().clone();
            self.caller.spawn(move || Event::Scanned(from, scan(&log, from, end)));
        }
    }

    /// Producers are rejected well before this. It takes a log that was written without that check,
    /// such as that of a topic which has just got its target.
    pub(super) fn is_out_of_memory(&self) -> bool {
        let budget = self.charge.budget();
        budget.used() > budget.limit + budget.limit / 2 && self.index.size() > GUARANTEED_SIZE
    }

    /// On a follower: asks what the leader has delivered, if it can have delivered anything.
    pub(super) fn peek(&mut self, context: &Context<'_>, time_ms: u64) {
        let is_due = self.index.next_due_ms().is_some_and(|due| due <= time_ms);
        if (is_due || !self.is_loaded)
            && context.now.mono_ms >= self.next_peek_ms
            && let Some(coordinator) = self.caller.calls().group_coordinator(SCHEDULE_GROUP)
        {
            self.next_peek_ms = u64::MAX;
            let peek = PeekState { key: state_key(context.view.key()) };
            self.caller.call(coordinator, peek, |it| Event::Peeked(it.ok().and_then(Result::ok)));
        }
    }
}
