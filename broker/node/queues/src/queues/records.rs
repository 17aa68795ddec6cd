//! The state of each record of a share partition, and the transitions between the states.
//!
//! ```text
//! available ──► acquired ──► finished
//!     ▲          │  │  └───► archiving ──► finished
//!     ├──────────┘  ▼
//!     └───────── retrying
//! ```

use std::ops::Range;
use std::sync::Arc;

use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::planted::{PlantedBug, is_planted};

use super::range_map::RangeMap;
use super::{Ack, AckKind, QueueError};

/// Least time between two searches for expired locks and due retries.
const TIMER_INTERVAL_MS: u64 = 10;

/// The deliveries of a record so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Attempts {
    pub(super) count: u8,
    /// How many records its first delivery had. Not stored.
    pub(super) first_size: u16,
    /// The session of a member that held it has ended, perhaps by a crash. Not stored.
    pub(super) is_abandoned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) member: Arc<str>,
    pub(super) expiry_ms: u64,
    /// Including this delivery.
    pub(super) attempts: Attempts,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Retry {
    pub(super) due_ms: u64,
    pub(super) attempts: Attempts,
}

/// Why a record goes to the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) delivery_count: u8,
    pub(super) is_rejected: bool,
}

/// An offset before `end` is in one of the maps, or else it is finished.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// The first offset that has no state yet.
    pub(super) end: u64,
    pub(super) available: RangeMap<Attempts>,
    pub(super) acquired: RangeMap<Lock>,
    pub(super) retrying: RangeMap<Retry>,
    pub(super) archiving: RangeMap<Failure>,
    /// Records that were rejected or reached the delivery limit.
    pub(super) dead_count: u64,
    /// No lock expires and no retry is due before this time.
    pub(super) timer_ms: u64,
    /// There are changes that must be stored now.
    pub(super) is_dirty: bool,
    /// Offsets that will never be delivered again, since the last write began.
    pub(super) ended: Vec<Range<u64>>,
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

    /// Makes the offsets up to `end` available.
    pub(super) fn extend(&mut self, end: u64) {
        self.available.insert(self.end..end, Attempts::default());
        self.end = end;
    }

    /// Finishes the records among these offsets that no member holds. Returns whether there were
    /// any.
    pub(super) fn skip(&mut self, offsets: &Range<u64>) -> bool {
        let before = self.ended.len();
        while let Some((part, _)) = self.available.pop(offsets.clone()) {
            self.ended.push(part);
        }
        while let Some((part, _)) = self.retrying.pop(offsets.clone()) {
            self.ended.push(part);
        }
        let has_skipped = self.ended.len() > before || offsets.end > self.end;
        self.end = self.end.max(offsets.end);
        self.is_dirty |= has_skipped;
        has_skipped
    }

    pub(super) fn lock(&mut self, offsets: Range<u64>, lock: Lock) {
        self.timer_ms = self.timer_ms.min(lock.expiry_ms);
        self.available.remove(&offsets);
        self.acquired.insert(offsets, lock);
    }

    /// Applies all acknowledgements, or none if the member does not hold one of the records.
    /// Offsets before the start offset are ignored, as in Kafka.
    pub(super) fn acknowledge(
        &mut self,
        member: &str,
        acks: &[Ack],
        settings: &ShareSettings,
        now_ms: u64,
    ) -> Result<(), QueueError> {
        let start = self.start();
        for Ack { offsets, kind } in acks {
            let offsets = offsets.start.max(start)..offsets.end.max(start);
            let held = self.acquired.within(offsets.clone()).filter(|it| *it.1.member == *member);
            let held_count: u64 = held.map(|(part, _)| part.end - part.start).sum();
            let is_allowed = *kind != AckKind::Renew || settings.renew_enabled;
            if held_count < offsets.end.saturating_sub(offsets.start) || !is_allowed {
                return Err(QueueError::InvalidRecordState);
            }
        }
        for Ack { offsets, kind } in acks {
            let mut from = offsets.start;
            while from < offsets.end
                && let Some((part, lock)) = self.acquired.pop(from..offsets.end)
            {
                from = part.end;
                match kind {
                    AckKind::Accept | AckKind::Gap => self.ended.push(part),
                    AckKind::Release => self.release(part, lock.attempts, settings, now_ms),
                    AckKind::Reject => self.archive(part, lock.attempts, true, settings),
                    AckKind::Renew => {
                        let expiry_ms = now_ms + settings.lock_duration_ms;
                        self.lock(part, Lock { expiry_ms, ..lock });
                    }
                }
            }
            self.is_dirty |= *kind != AckKind::Renew;
        }
        Ok(())
    }

    pub(super) fn release_member(&mut self, member: &str, settings: &ShareSettings, now_ms: u64) {
        let is_all = is_planted(PlantedBug::AllLocksReleased);
        for (offsets, lock) in self.acquired.extract(|lock| *lock.member == *member || is_all) {
            let attempts = Attempts { is_abandoned: true, ..lock.attempts };
            self.release(offsets, attempts, settings, now_ms);
        }
    }

    /// Releases expired locks, and makes records available whose backoff has passed.
    pub(super) fn expire(&mut self, settings: &ShareSettings, now_ms: u64) {
        if now_ms < self.timer_ms {
            return;
        }
        for (offsets, lock) in self.acquired.extract(|lock| lock.expiry_ms <= now_ms) {
            self.release(offsets, lock.attempts, settings, now_ms);
        }
        for (offsets, retry) in self.retrying.extract(|retry| retry.due_ms <= now_ms) {
            self.make_available(offsets, retry.attempts);
        }
        let expiries = self.acquired.iter().map(|(_, lock)| lock.expiry_ms);
        let next = expiries.chain(self.retrying.iter().map(|(_, retry)| retry.due_ms)).min();
        self.timer_ms = next.unwrap_or(u64::MAX).max(now_ms + TIMER_INTERVAL_MS);
    }

    fn release(
        &mut self,
        offsets: Range<u64>,
        attempts: Attempts,
        settings: &ShareSettings,
        now_ms: u64,
    ) {
        self.is_dirty = true;
        if attempts.count >= delivery_limit(settings) {
            return self.archive(offsets, attempts, false, settings);
        }
        let factor = 2u64.saturating_pow(attempts.count.saturating_sub(1).into());
        match settings.retry_backoff_ms.saturating_mul(factor).min(settings.retry_backoff_max_ms) {
            0 => self.make_available(offsets, attempts),
            _ if is_planted(PlantedBug::BackoffIgnored) => self.make_available(offsets, attempts),
            backoff_ms => {
                let due_ms = now_ms.saturating_add(backoff_ms);
                self.timer_ms = self.timer_ms.min(due_ms);
                self.retrying.insert(offsets, Retry { due_ms, attempts });
            }
        }
    }

    fn make_available(&mut self, offsets: Range<u64>, attempts: Attempts) {
        self.available.insert(offsets.clone(), attempts);
        self.returned.push(offsets);
    }

    fn archive(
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
        }
        self.ended.push(offsets);
    }
}

pub(super) fn delivery_limit(settings: &ShareSettings) -> u8 {
    u8::try_from(settings.delivery_count_limit).unwrap_or(u8::MAX)
}
