//! The state of each record of a share partition, and the transitions between the states.
//!
//! ```text
//! available ──► acquired ──► finished
//!     ▲          │  │  └───► archiving ──► finished
//!     ├──────────┘  ▼
//!     └───────── retrying
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_wire::jobs::UNLIMITED_DELIVERIES;

use super::Receiver;
use super::pages::Pages;
use super::receipts::ReceiptKey;
use super::state_map::{Changes, StateMap};
use super::timers::Timers;

/// Least time between two searches for expired locks and due retries.
const TIMER_INTERVAL_MS: u64 = 10;

/// Most errors of jobs that are kept, and the bytes of one.
const MAX_ERRORS: usize = 256;
const ERROR_SIZE: usize = 1024;

/// The deliveries of a record so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Attempts {
    pub(super) count: u16,
    /// How many records its first delivery had. Not stored.
    pub(super) first_size: u16,
    /// The session of a member that held it has ended, perhaps by a crash. Not stored.
    pub(super) is_abandoned: bool,
    /// Deliveries that were not counted, because their session was closed. Not stored.
    pub(super) uncounted: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    Member(Arc<str>, Term),
    /// A receive without a session: its id, and its place among the receives of this leader.
    Receive {
        id: u64,
        number: u64,
    },
}

/// What a failover does to a member's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Term {
    /// It lasts until the member fetches from the new leader.
    Short,
    /// It stays as it is. It was renewed, or the group's lock duration is long.
    Long,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) holder: Holder,
    /// When the delivery began, and how many records it had. Not stored.
    pub(super) delivery: (u64, u16),
    pub(super) expiry_ms: u64,
    /// An earlier leader stored it, and may have failed to send the records. So the delivery to a
    /// member counts only if that member acknowledges or renews it.
    pub(super) is_inherited: bool,
    /// Including this delivery.
    pub(super) attempts: Attempts,
}

impl Lock {
    pub(super) fn is_of(&self, member: &str) -> bool {
        matches!(&self.holder, Holder::Member(id, _) if **id == *member)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Retry {
    pub(super) due_ms: u64,
    pub(super) attempts: Attempts,
}

/// Why a record goes to the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) delivery_count: u16,
    pub(super) is_rejected: bool,
}

/// An offset before `end` is in one of the maps, or else it is finished.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// The first offset that has no state yet.
    pub(super) end: u64,
    pub(super) available: StateMap<Attempts>,
    pub(super) acquired: StateMap<Lock>,
    pub(super) retrying: StateMap<Retry>,
    pub(super) archiving: StateMap<Failure>,
    pub(super) pages: Pages,
    /// Covers all locks and retries once [`Records::build_timers`] has run.
    pub(super) timers: Timers,
    /// Records that were rejected or reached the delivery limit.
    pub(super) dead_count: u64,
    /// Unfinished records that were deleted from the log, or were too old to deliver.
    pub(super) expired_count: u64,
    /// The last errors that workers have reported for unfinished records, by offset.
    pub(super) errors: BTreeMap<u64, Box<str>>,
    /// Set by the first receive.
    pub(super) receipt_key: Option<ReceiptKey>,
    pub(super) receive_count: u64,
    /// Members with locks from an earlier leader that have not fetched from this one.
    pub(super) inherited: BTreeSet<Arc<str>>,
    /// No lock expires and no retry is due before this time.
    pub(super) timer_ms: u64,
    /// There are changes that must be stored now.
    pub(super) is_dirty: bool,
    /// Offsets that will never be delivered again, since the owner last took them.
    pub(super) ended: Vec<Range<u64>>,
    /// Offsets that have begun archiving since the last write began.
    pub(super) archived: Vec<Range<u64>>,
    /// Offsets that have become available again, since the owner last took them.
    pub(super) returned: Vec<Range<u64>>,
}

impl Records {
    /// The first offset that is not finished: Kafka's share-partition start offset.
    pub(super) fn start(&self) -> u64 {
        let open = self.next_open(0).map_or(self.end, |it| it.start);
        self.archiving.next(0).map_or(open, |(it, _)| it.start.min(open))
    }

    /// The first range at or after `from` that may still be delivered.
    pub(super) fn next_open(&self, from: u64) -> Option<Range<u64>> {
        let firsts = [
            self.available.next(from).map(|it| it.0),
            self.acquired.next(from).map(|it| it.0),
            self.retrying.next(from).map(|it| it.0),
        ];
        firsts.into_iter().flatten().min_by_key(|it| it.start)
    }

    pub(super) fn unfinished_count(&self) -> u64 {
        self.available.offset_count()
            + self.acquired.offset_count()
            + self.retrying.offset_count()
            + self.archiving.offset_count()
    }

    pub(super) fn range_count(&self) -> usize {
        self.available.range_count()
            + self.acquired.range_count()
            + self.retrying.range_count()
            + self.archiving.range_count()
    }

    pub(super) fn changes(&mut self) -> [&mut Changes; 4] {
        [
            &mut self.available.changes,
            &mut self.acquired.changes,
            &mut self.retrying.changes,
            &mut self.archiving.changes,
        ]
    }

    /// Makes the offsets up to `end` available.
    pub(super) fn extend(&mut self, end: u64) {
        self.available.insert(self.end..end, Attempts::default());
        self.end = end;
    }

    /// Finishes the records among these offsets that are not locked. Returns their number.
    pub(super) fn skip(&mut self, offsets: &Range<u64>) -> u64 {
        if offsets.end > self.end {
            self.extend(offsets.end);
        }
        let before = self.unfinished_count();
        while let Some((part, _)) = self.available.pop(offsets.clone()) {
            self.finish(part);
        }
        while let Some((part, _)) = self.retrying.pop(offsets.clone()) {
            self.finish(part);
        }
        before - self.unfinished_count()
    }

    /// As [`Records::skip`], with the locked records.
    pub(super) fn discard(&mut self, offsets: &Range<u64>) -> u64 {
        let locked_count = self.acquired.offset_count();
        while let Some((part, _)) = self.acquired.pop(offsets.clone()) {
            self.finish(part);
        }
        self.skip(offsets) + locked_count - self.acquired.offset_count()
    }

    /// Forgets the offsets from `end` on, because the log has lost them.
    pub(super) fn truncate(&mut self, end: u64) {
        self.discard(&(end..self.end));
        self.archiving.remove(&(end..self.end));
        self.errors.split_off(&end);
        // The receipts of the lost records must not apply to the new ones.
        self.receipt_key = None;
        self.end = end;
        self.set_pages(Pages::default());
        self.is_dirty = true;
    }

    /// Ends records that were taken out of their map.
    pub(super) fn finish(&mut self, offsets: Range<u64>) {
        if !self.errors.is_empty() {
            let reported = self.errors.range(offsets.clone()).map(|(offset, _)| *offset);
            for offset in Vec::from_iter(reported.filter(|it| self.archiving.get(*it).is_none())) {
                self.errors.remove(&offset);
            }
        }
        self.ended.push(offsets);
        self.is_dirty = true;
    }

    pub(super) fn lock(&mut self, offsets: Range<u64>, lock: Lock) {
        let expiry_ms = lock.expiry_ms;
        self.available.remove(&offsets);
        self.acquired.insert(offsets.clone(), lock);
        self.add_timer(offsets, expiry_ms);
        self.is_dirty = true;
    }

    fn add_timer(&mut self, offsets: Range<u64>, due_ms: u64) {
        self.timer_ms = self.timer_ms.min(due_ms);
        self.timers.add(offsets, due_ms);
        if self.timers.count()
            > 16 + 2 * (self.acquired.range_count() + self.retrying.range_count())
        {
            self.build_timers();
        }
    }

    pub(super) fn build_timers(&mut self) {
        let expiries = self.acquired.iter().map(|(offsets, lock)| (offsets, lock.expiry_ms));
        let retries = self.retrying.iter().map(|(offsets, retry)| (offsets, retry.due_ms));
        self.timers = Timers::new(expiries.chain(retries));
    }

    /// Keeps the start of a job's error. That of the oldest job gives way, unless it is dead.
    pub(super) fn note_error(&mut self, offset: u64, error: &str) {
        let end = (0..=ERROR_SIZE).rfind(|it| error.is_char_boundary(*it)).unwrap_or(0);
        if self.errors.len() >= MAX_ERRORS && !self.errors.contains_key(&offset) {
            let mut offsets = self.errors.keys().copied();
            let Some(other) = offsets.find(|it| self.archiving.get(*it).is_none()) else { return };
            self.errors.remove(&other);
            self.available.changes.note(&(other..other + 1));
        }
        self.available.changes.note(&(offset..offset + 1));
        self.errors.insert(offset, error[..end].into());
    }

    /// Releases expired locks, and makes records available whose backoff has passed.
    pub(super) fn expire(&mut self, settings: &ShareSettings, now_ms: u64) {
        if now_ms < self.timer_ms {
            return;
        }
        while let Some(due) = self.timers.pop_due(now_ms) {
            for (offsets, lock) in self.acquired.extract(due.clone(), |it| it.expiry_ms <= now_ms) {
                self.expire_lock(offsets, &lock, settings, now_ms);
            }
            for (offsets, retry) in self.retrying.extract(due, |it| it.due_ms <= now_ms) {
                self.make_available(offsets, retry.attempts);
            }
        }
        self.timer_ms = self.timers.next_ms().max(now_ms + TIMER_INTERVAL_MS);
    }

    fn expire_lock(
        &mut self,
        offsets: Range<u64>,
        lock: &Lock,
        settings: &ShareSettings,
        now_ms: u64,
    ) {
        match lock.holder {
            Holder::Member(..) if lock.is_inherited => self.undo_delivery(offsets, lock.attempts),
            Holder::Member(..) => self.release(offsets, lock.attempts, None, settings, now_ms),
            Holder::Receive { .. } if settings.archives_on_receive => {
                self.make_available(offsets, lock.attempts);
                self.is_dirty = true;
            }
            Holder::Receive { id, .. } => {
                let delay_ms = (id & Receiver::NO_BACKOFF != 0).then_some(0);
                self.release(offsets, lock.attempts, delay_ms, settings, now_ms);
            }
        }
    }

    /// Ends a failed delivery. Without a delay, the group's backoff applies.
    pub(super) fn release(
        &mut self,
        offsets: Range<u64>,
        attempts: Attempts,
        delay_ms: Option<u64>,
        settings: &ShareSettings,
        now_ms: u64,
    ) {
        self.is_dirty = true;
        if attempts.count >= delivery_limit(settings) {
            return self.archive(offsets, attempts, false, settings);
        }
        let factor = 2u64.saturating_pow(attempts.count.saturating_sub(1).into());
        let backoff_ms = settings.retry_backoff_ms.saturating_mul(factor);
        match delay_ms.unwrap_or(backoff_ms.min(settings.retry_backoff_max_ms)) {
            0 => self.make_available(offsets, attempts),
            _ if is_planted(PlantedBug::BackoffIgnored) => self.make_available(offsets, attempts),
            delay_ms => {
                let due_ms = now_ms.saturating_add(delay_ms);
                self.retrying.insert(offsets.clone(), Retry { due_ms, attempts });
                self.add_timer(offsets, due_ms);
            }
        }
    }

    /// Ends a delivery without counting it.
    pub(super) fn undo_delivery(&mut self, offsets: Range<u64>, attempts: Attempts) {
        let count = attempts.count.saturating_sub(1);
        self.make_available(offsets, Attempts { count, ..attempts });
        self.is_dirty = true;
    }

    /// Ends a record's backoff, if it has one.
    pub(super) fn make_due(&mut self, offset: u64) {
        if let Some((offsets, retry)) = self.retrying.pop(offset..offset + 1) {
            self.make_available(offsets, retry.attempts);
        }
    }

    pub(super) fn end_timers(&mut self, settings: &ShareSettings, now_ms: u64) {
        for (offsets, lock) in self.acquired.extract(0..u64::MAX, |_| true) {
            self.expire_lock(offsets, &lock, settings, now_ms);
        }
        for (offsets, retry) in self.retrying.extract(0..u64::MAX, |_| true) {
            self.make_available(offsets, retry.attempts);
        }
    }

    fn make_available(&mut self, offsets: Range<u64>, attempts: Attempts) {
        self.available.insert(offsets.clone(), attempts);
        self.returned.push(offsets);
    }

    pub(super) fn archive(
        &mut self,
        offsets: Range<u64>,
        attempts: Attempts,
        is_rejected: bool,
        settings: &ShareSettings,
    ) {
        self.dead_count += offsets.end - offsets.start;
        if settings.dead_letters.is_some() {
            let failure = Failure { delivery_count: attempts.count, is_rejected };
            self.archiving.insert(offsets.clone(), failure);
            self.archived.push(offsets.clone());
        }
        self.finish(offsets);
    }

    /// Makes the unwritten dead letters available again if the group no longer has a delivery
    /// limit, unless a worker has rejected them. Returns their offsets.
    pub(super) fn revive(&mut self, settings: &ShareSettings) -> Vec<Range<u64>> {
        let is_unlimited = settings.delivery_count_limit >= UNLIMITED_DELIVERIES;
        let all = 0..if is_unlimited { self.end } else { 0 };
        let mut revived = Vec::new();
        for (offsets, failure) in self.archiving.extract(all, |failure| !failure.is_rejected) {
            self.dead_count = self.dead_count.saturating_sub(offsets.end - offsets.start);
            let attempts = Attempts { count: failure.delivery_count, ..Attempts::default() };
            self.available.insert(offsets.clone(), attempts);
            self.is_dirty = true;
            revived.push(offsets);
        }
        revived
    }
}

/// Without a limit, it is above every delivery count.
pub(super) fn delivery_limit(settings: &ShareSettings) -> u16 {
    match settings.delivery_count_limit {
        UNLIMITED_DELIVERIES.. => u16::MAX,
        limit => limit,
    }
}
