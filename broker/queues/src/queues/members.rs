//! What the members of a share group do with their locks.

use std::ops::Range;
use std::sync::Arc;

use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::planted::{PlantedBug, is_planted};

use super::records::{Attempts, Holder, Lock, Records, Term};
use super::{Ack, AckKind, AcquiredRange, QueueError};

/// Closed sessions that a record passes through before they count as deliveries. A record that
/// makes every worker close its consumer must still become a dead letter.
const MAX_UNCOUNTED: u8 = 20;

impl Records {
    /// Whether Kafka would accept these acknowledgements: the member holds all of the records,
    /// apart from those before the start offset.
    pub(super) fn are_held(&self, member: &str, acks: &[Ack]) -> bool {
        let start = self.start();
        acks.iter().all(|Ack { offsets, .. }| {
            let offsets = offsets.start.max(start)..offsets.end.max(start);
            let held = self.acquired.within(offsets.clone()).filter(|it| it.1.is_of(member));
            held.map(|(part, _)| part.end - part.start).sum::<u64>() == offsets.end - offsets.start
        })
    }

    /// Applies each acknowledgement that is still possible, and fails if another is not. Repeating
    /// one is not an error, and a record can be accepted until it is delivered again.
    pub(super) fn acknowledge(
        &mut self,
        member: &Arc<str>,
        acks: &[Ack],
        settings: &ShareSettings,
        now_ms: u64,
    ) -> Result<(), QueueError> {
        let mut is_whole = true;
        for Ack { offsets, kind } in acks {
            let mut rest = offsets.clone();
            is_whole &= rest.end <= self.end;
            while !rest.is_empty()
                && let Some(open) = self.next_open(rest.start).filter(|it| it.start < rest.end)
            {
                let part = open.start..open.end.min(rest.end);
                rest.start = part.end;
                is_whole &= self.apply(member, part, *kind, settings, now_ms);
            }
        }
        if is_whole { Ok(()) } else { Err(QueueError::InvalidRecordState) }
    }

    /// Acknowledges unfinished records that have the same state. Returns whether that is possible.
    fn apply(
        &mut self,
        member: &Arc<str>,
        part: Range<u64>,
        kind: AckKind,
        settings: &ShareSettings,
        now_ms: u64,
    ) -> bool {
        let Some(lock) = self.acquired.get(part.start).cloned() else {
            let was_delivered = self.available.get(part.start).is_none_or(|it| it.count > 0);
            return match kind {
                AckKind::Accept | AckKind::Gap => was_delivered && self.skip(&part) > 0,
                AckKind::Release | AckKind::Unused => true,
                AckKind::Reject | AckKind::Renew => false,
            };
        };
        if !lock.is_of(member) {
            return false;
        }
        self.acquired.remove(&part);
        match kind {
            AckKind::Accept | AckKind::Gap => self.finish(part),
            AckKind::Release => self.release(part, lock.attempts, None, settings, now_ms),
            AckKind::Reject => self.archive(part, lock.attempts, true, settings),
            AckKind::Unused => self.undo_delivery(part, lock.attempts),
            AckKind::Renew => {
                let holder = Holder::Member(member.clone(), Term::Long);
                let expiry_ms = now_ms + settings.lock_duration_ms;
                self.lock(part, Lock { holder, expiry_ms, is_inherited: false, ..lock });
            }
        }
        true
    }

    /// Releases the records of a member whose session has ended.
    pub(super) fn release_member(
        &mut self,
        member: &str,
        is_clean: bool,
        settings: &ShareSettings,
        now_ms: u64,
    ) {
        let is_all = is_planted(PlantedBug::AllLocksReleased);
        for (offsets, lock) in
            self.acquired.extract(0..u64::MAX, |lock| lock.is_of(member) || is_all)
        {
            let mut attempts = lock.attempts;
            if (is_clean || lock.is_inherited) && attempts.uncounted < MAX_UNCOUNTED {
                attempts.uncounted += 1;
                self.undo_delivery(offsets, attempts);
            } else {
                let attempts = Attempts { is_abandoned: true, ..attempts };
                self.release(offsets, attempts, None, settings, now_ms);
            }
        }
    }

    /// Takes back a delivery that was never sent to the member.
    pub(super) fn cancel(&mut self, member: &str, range: &AcquiredRange) {
        let is_same = |it: &Lock| it.is_of(member) && it.attempts.count == range.delivery_count;
        let held = self.acquired.within(range.offsets.clone()).filter(|it| is_same(it.1));
        for (part, attempts) in Vec::from_iter(held.map(|(part, lock)| (part, lock.attempts))) {
            self.acquired.remove(&part);
            self.undo_delivery(part, attempts);
        }
    }

    /// At a member's first fetch from this leader, has its short locks expire by `end_ms`. Most
    /// clients forget their records with their session, and the last response may have been lost.
    pub(super) fn end_inherited(&mut self, member: &Arc<str>, end_ms: u64) {
        if !self.inherited.remove(member) {
            return;
        }
        let short = Holder::Member(member.clone(), Term::Short);
        for (offsets, lock) in self.acquired.extract(0..u64::MAX, |lock| lock.holder == short) {
            self.lock(offsets, Lock { expiry_ms: lock.expiry_ms.min(end_ms), ..lock });
        }
    }
}
