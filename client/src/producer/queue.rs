//! The batch queue of one partition: open, waiting, in-flight and retried batches.
//!
//! Three rules preserve the order. First, after a batch fails, nothing is sent until all of the
//! partition's in-flight batches have completed; sending then resumes with the oldest. Second, a
//! retried batch is the only one in flight: brokers deduplicate only a producer's last five
//! batches, so five others must never follow a batch that was written but not acknowledged. Third,
//! the first batch of a new producer id or epoch is also the only one in flight: Apache Kafka
//! accepts any initial sequence from an unknown producer, so it could write the second batch after
//! rejecting the first because the leader was not ready.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use synod_wire::batch::{BatchError, NewRecord, ProducerStamp};
use tokio::time::Instant;

use super::batch::{OpenBatch, SealedBatch, sequence_after};
use super::completion::{Completion, Delivery};
use crate::Error;
use crate::backoff::Backoff;

/// A partition's producer id, producer epoch and next sequence number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Identity {
    producer_id: i64,
    epoch: i16,
    next_sequence: i32,
    /// Whether a batch has been written with this id and epoch.
    is_established: bool,
}

/// When a partition is ready to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    /// Send now.
    Now,
    /// Not before this time.
    At(Instant),
    /// Not until a new record or a response arrives.
    No,
}

/// How to retry a failed batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// It may have been written: resend it with the same sequence number.
    Unknown,
    /// It was not written: send it again.
    NotWritten,
    /// It was not written, and the broker no longer accepts this producer's sequence: send it again
    /// under a new epoch.
    SequenceLost,
}

#[derive(Debug)]
pub(super) struct PartitionQueue {
    is_transactional: bool,
    open: Option<OpenBatch>,
    /// Sealed and not in flight, oldest first.
    waiting: VecDeque<SealedBatch>,
    /// Sort keys of the few batches in flight.
    in_flight: Vec<(u64, u32)>,
    /// Whether the batch in flight is a retry, which blocks further sends.
    is_repeating: bool,
    next_order: u64,
    identity: Option<Identity>,
    /// A batch failed, so sending waits until no batch is in flight.
    recovering: bool,
    /// Whether to bump the producer epoch and restart at sequence 0 after the recovery.
    wants_new_epoch: bool,
    retry_at: Option<Instant>,
    /// The broker id and leader epoch of the last failed attempt.
    failed_leader: Option<(i32, i32)>,
    backoff: Backoff,
}

impl PartitionQueue {
    pub(super) fn new(is_transactional: bool, backoff: Backoff) -> Self {
        Self {
            is_transactional,
            open: None,
            waiting: VecDeque::new(),
            in_flight: Vec::new(),
            is_repeating: false,
            next_order: 0,
            identity: None,
            recovering: false,
            wants_new_epoch: false,
            retry_at: None,
            failed_leader: None,
            backoff,
        }
    }

    /// Whether no batch is open, waiting or in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.open.is_none() && self.waiting.is_empty() && self.in_flight.is_empty()
    }

    /// Appends a record; `make` creates the completion of a new batch. Returns the delivery, and
    /// whether the sender task must be woken.
    pub(super) fn append(
        &mut self,
        record: &NewRecord<'_>,
        held: usize,
        batch_size: usize,
        now: impl FnOnce() -> Instant,
        make: impl FnOnce() -> Arc<Completion>,
    ) -> Result<(Delivery, bool), BatchError> {
        let mut news = false;
        if let Some(open) = &self.open
            && open.size() + record.max_size() > batch_size
        {
            self.seal();
            news = true;
        }
        let open = self.open.get_or_insert_with(|| {
            news = true;
            OpenBatch::new(make(), self.is_transactional, now())
        });
        let delivery = open.append(record, held)?;
        Ok((delivery, news))
    }

    /// Returns when the partition is ready to send. `flush` ignores the linger time.
    pub(super) fn due(&self, now: Instant, linger: Duration, flush: bool) -> Due {
        let is_first = self.identity.is_some_and(|identity| !identity.is_established);
        let waits_for_answers = self.recovering || self.is_repeating || is_first;
        if waits_for_answers && !self.in_flight.is_empty() {
            return Due::No;
        }
        if let Some(at) = self.retry_at.filter(|&at| at > now) {
            return Due::At(at);
        }
        match &self.open {
            _ if !self.waiting.is_empty() => Due::Now,
            None => Due::No,
            Some(open) if flush || open.created + linger <= now => Due::Now,
            Some(open) => Due::At(open.created + linger),
        }
    }

    /// Takes the next batch and stamps it, unless it is larger than `remaining`. `producer` is the
    /// id and epoch to use if the partition has none yet, or `None` without idempotence.
    pub(super) fn take(
        &mut self,
        producer: Option<(i64, i16)>,
        remaining: usize,
    ) -> Option<SealedBatch> {
        if self.waiting.is_empty() {
            self.seal();
        }
        if self.waiting.front()?.size() > remaining {
            return None;
        }
        let mut batch = self.waiting.pop_front()?;
        if let Some((producer_id, epoch)) = producer {
            let identity = self.identity.get_or_insert(Identity {
                producer_id,
                epoch,
                next_sequence: 0,
                is_established: false,
            });
            if batch.stamp.is_none() {
                batch.stamp = Some(ProducerStamp {
                    producer_id: identity.producer_id,
                    producer_epoch: identity.epoch,
                    base_sequence: identity.next_sequence,
                });
                identity.next_sequence = sequence_after(identity.next_sequence, batch.count);
            }
        }
        self.is_repeating = batch.sent;
        batch.sent = true;
        self.in_flight.push(batch.position());
        Some(batch)
    }

    /// Handles the acknowledgement of a batch in flight.
    pub(super) fn handle_written(&mut self, batch: &SealedBatch) {
        self.landed(batch.position());
        if let (Some(identity), Some(stamp)) = (&mut self.identity, batch.stamp) {
            let written = (stamp.producer_id, stamp.producer_epoch);
            identity.is_established |= written == (identity.producer_id, identity.epoch);
        }
        self.try_now();
    }

    /// Requeues the failed batch at `position`, or its parts after a split.
    pub(super) fn handle_failed(
        &mut self,
        position: (u64, u32),
        batches: impl IntoIterator<Item = SealedBatch>,
        failure: Failure,
        now: Instant,
    ) {
        self.landed(position);
        if !self.recovering {
            self.recovering = true;
            self.retry_at = Some(now + self.backoff.next());
        }
        self.wants_new_epoch |= failure == Failure::SequenceLost;
        for mut batch in batches {
            batch.maybe_written = match failure {
                Failure::Unknown => true,
                Failure::NotWritten => false,
                // A broker that has forgotten the producer says nothing about earlier attempts.
                Failure::SequenceLost => batch.maybe_written,
            };
            let at = self.waiting.partition_point(|other| other.position() < batch.position());
            self.waiting.insert(at, batch);
        }
    }

    /// Records the broker id and leader epoch of a failed attempt.
    pub(super) fn handle_failed_leader(&mut self, leader: i32, round: i32) {
        self.failed_leader = Some((leader, round));
    }

    /// Ends the retry backoff after a leader change, because it applies only to the leader that
    /// failed. Returns true while no new leader is known after a failure.
    pub(super) fn handle_leader(&mut self, leader: Option<i32>, round: i32) -> bool {
        let Some((failed, failed_round)) = self.failed_leader else { return false };
        let is_other = leader.is_some_and(|it| it != failed || round > failed_round);
        if is_other {
            self.try_now();
        }
        !is_other
    }

    fn try_now(&mut self) {
        self.backoff.reset();
        self.retry_at = None;
        self.failed_leader = None;
    }

    /// Handles the permanent failure of a batch in flight, which may or may not have been written.
    /// The broker can no longer accept the following sequence numbers, so a new epoch is needed.
    pub(super) fn handle_given_up(&mut self, batch: &SealedBatch, idempotent: bool) {
        self.landed(batch.position());
        if idempotent {
            self.recovering = true;
            self.wants_new_epoch = true;
        }
    }

    /// Ends the recovery once no batch is in flight. Returns the batches that must fail: resending
    /// them with a new epoch would duplicate them if their earlier attempt succeeded.
    pub(super) fn recover(&mut self) -> Vec<SealedBatch> {
        if !self.recovering || !self.in_flight.is_empty() {
            return Vec::new();
        }
        self.recovering = false;
        if !std::mem::take(&mut self.wants_new_epoch) {
            return Vec::new();
        }
        let next_epoch = self.identity.and_then(|identity| {
            let epoch = identity.epoch.checked_add(1)?;
            Some(Identity { epoch, next_sequence: 0, is_established: false, ..identity })
        });
        // If the epoch overflows, the partition takes a new producer id at its next send.
        self.identity = next_epoch;
        let (given_up, mut again): (VecDeque<_>, VecDeque<_>) =
            self.waiting.drain(..).partition(|batch| batch.maybe_written);
        for batch in &mut again {
            batch.stamp = None;
        }
        self.waiting = again;
        given_up.into()
    }

    /// Whether no earlier batch is in flight or waiting. If so, an out-of-order sequence error is
    /// not the consequence of an earlier failure.
    pub(super) fn is_first(&self, batch: &SealedBatch) -> bool {
        let waiting = self.waiting.iter().map(SealedBatch::position);
        let mut others = waiting.chain(self.in_flight.iter().copied());
        !self.recovering && others.all(|other| other >= batch.position())
    }

    /// Removes the batches that have exceeded the delivery timeout and are not in flight.
    pub(super) fn expire(&mut self, now: Instant, timeout: Duration) -> Vec<SealedBatch> {
        let is_late = |created: Instant| created + timeout <= now;
        if self.open.as_ref().is_some_and(|open| is_late(open.created)) {
            self.seal();
        }
        // Stop at the first unexpired batch: there may be thousands, and the sender calls this in
        // every iteration.
        let late = self.waiting.iter().take_while(|batch| is_late(batch.created)).count();
        let expired: Vec<_> = self.waiting.drain(..late).collect();
        if expired.iter().any(|batch| batch.stamp.is_some()) {
            // The sequence numbers now have a gap.
            self.recovering = true;
            self.wants_new_epoch = true;
        }
        expired
    }

    /// Removes all batches that are not in flight.
    pub(super) fn abandon(&mut self) -> Vec<SealedBatch> {
        self.seal();
        self.waiting.drain(..).collect()
    }

    /// The time at which the oldest batch that is not in flight expires.
    pub(super) fn expires_at(&self, timeout: Duration) -> Option<Instant> {
        let oldest = self.waiting.front().map(|batch| batch.created);
        Some(oldest.or(self.open.as_ref().map(|open| open.created))? + timeout)
    }

    /// Nothing is sent before `at`: there is no leader, or it cannot be reached.
    pub(super) fn pause_until(&mut self, at: Instant) {
        self.retry_at = Some(self.retry_at.map_or(at, |known| known.max(at)));
    }

    fn landed(&mut self, position: (u64, u32)) {
        self.in_flight.retain(|other| *other != position);
    }

    fn seal(&mut self) {
        if let Some(open) = self.open.take() {
            self.waiting.push_back(open.seal(self.next_order));
            self.next_order += 1;
        }
    }
}

/// Builds the error for a batch that exceeded the delivery timeout.
pub(super) fn expired_error(
    batch: &SealedBatch,
    topic: &Arc<str>,
    partition: i32,
    after: Duration,
) -> Error {
    Error::Expired {
        topic: topic.clone(),
        partition,
        after,
        sent: batch.maybe_written,
        last: batch.last_error.clone(),
    }
}

#[cfg(test)]
mod tests;
