//! Batches that were rejected with a retriable error, and whose producers will send them again.
//!
//! A producer has up to five batches in flight. If one is rejected, those behind it must neither be
//! appended nor get a final error: librdkafka takes the success of a later batch as proof that the
//! earlier ones were written, and after OUT_OF_ORDER_SEQUENCE_NUMBER it sends everything again
//! under a new epoch, including batches that timed out but were written.
//!
//! The records are in memory only. Where one may be missing (under an earlier leader, for example),
//! the leader rejects the batch once. Producers retry their oldest batch first, so a batch that
//! returns over the same connection with no lower sequence before it has no missing predecessor.

use std::collections::BTreeMap;

use synod_cluster::limits::{LATE_REQUEST_MS, REJECTED_PRODUCERS, REJECTION_MS};
use synod_log::batch::BatchHeader;
use synod_log::producers::{RememberedBatch, lies_behind};

use crate::partition::AppendError;

/// Why the log alone cannot tell whether an earlier batch of the producer is still to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The batch does not continue the sequence, or the log has no sequence for its producer.
    Jump,
    /// The batch continues an aborted one, whose sequence numbers the producer may be reusing.
    AfterAbort,
}

/// The rejected batches of one producer, by their base sequences.
#[derive(Clone, Copy, Debug)]
struct Rejected {
    epoch: i16,
    first: i32,
    last: i32,
    /// The error for the batches after the first.
    error: AppendError,
    /// The connection on which the first batch most recently arrived.
    connection: u64,
    /// When that batch became the first.
    since_ms: u64,
}

/// The lowest batch of a transactional producer that got a final error since its last append.
#[derive(Clone, Copy, Debug)]
struct Failed {
    epoch: i16,
    sequence: i32,
    at_ms: u64,
}

/// The rejections of one partition on this broker.
#[derive(Debug, Default)]
pub(crate) struct Rejections {
    producers: BTreeMap<i64, Rejected>,
    failed: BTreeMap<i64, Failed>,
    /// The log end and the time when rejections may last have gone unrecorded. Entries may be
    /// missing for producers that have not written since, and at first for all: a client that
    /// changes leaders may send a batch while its predecessor is still on its way back from the
    /// other broker.
    missed_at: Option<(u64, u64)>,
    now_ms: u64,
}

impl Rejections {
    /// Checks that no earlier batch of the producer is still to come. `newest` is its newest batch
    /// in the log.
    pub(crate) fn check(
        &mut self,
        header: &BatchHeader,
        connection: u64,
        doubt: Doubt,
        newest: Option<&RememberedBatch>,
    ) -> Result<(), AppendError> {
        // With a batch in the log, the sequence numbers already show the gap.
        if newest.is_none() && self.follows_failure(header) {
            return Err(AppendError::OutOfOrderSequence);
        }
        if let Some(newest) = newest.filter(|_| doubt == Doubt::Jump) {
            // Another leader may have written the rejected batches since.
            self.remove_if(header, |it| !lies_behind(newest.last_sequence, it.last));
        }
        let newest = newest.map(|batch| batch.base_offset);
        let sequence = header.base_sequence();
        let now_ms = self.now_ms;
        let may_be_missing = self
            .missed_at
            .is_some_and(|(end, at_ms)| newest < Some(end) || now_ms < at_ms + LATE_REQUEST_MS);
        // Over another connection it may be an earlier attempt that was delayed.
        let is_retry =
            |it: &Rejected| it.connection == connection || now_ms >= it.since_ms + LATE_REQUEST_MS;
        match self.of(header) {
            Some(rejected) if rejected.first == sequence && is_retry(rejected) => Ok(()),
            Some(rejected) if lies_behind(rejected.first, sequence) => {
                if doubt == Doubt::AfterAbort {
                    // The abort may have discarded the rejected batch, so require only one retry.
                    rejected.first = sequence;
                }
                Err(rejected.error)
            }
            _ if may_be_missing => Err(AppendError::NotReady),
            _ => Ok(()),
        }
    }

    /// Records a rejection, when the log ends at `log_end`.
    pub(crate) fn handle_rejected(
        &mut self,
        header: &BatchHeader,
        connection: u64,
        error: AppendError,
        log_end: u64,
    ) {
        let Some(id) = header.producer_id().filter(|_| !header.is_control()) else { return };
        let (epoch, sequence) = (header.producer_epoch(), header.base_sequence());
        let (first, last, since_ms) = (sequence, sequence, self.now_ms);
        let new = Rejected { epoch, first, last, error, connection, since_ms };
        if self.producers.len() >= REJECTED_PRODUCERS && !self.producers.contains_key(&id) {
            self.producers.pop_first();
            self.handle_missed(log_end);
        }
        let rejected = self.producers.entry(id).or_insert(new);
        if rejected.epoch < epoch {
            *rejected = new;
        } else if rejected.epoch > epoch {
            // The producer no longer uses that epoch.
        } else if rejected.first == sequence {
            (rejected.error, rejected.connection) = (error, connection);
        } else if lies_behind(sequence, rejected.first) {
            *rejected = Rejected { last: rejected.last, ..new };
        } else if lies_behind(rejected.last, sequence) {
            rejected.last = sequence;
        }
    }

    /// Records an append. The producer's entry is removed once all rejected batches are retried.
    pub(crate) fn handle_appended(&mut self, header: &BatchHeader) {
        self.failed.remove(&header.producer_id().unwrap_or(-1));
        let sequence = header.base_sequence();
        let Some(rejected) = self.of(header).filter(|_| !header.is_control()) else { return };
        if lies_behind(sequence, rejected.first) {
            // A change of leader may still drop this batch.
            rejected.first = sequence;
        }
        self.remove_if(header, |it| !lies_behind(sequence, it.last));
    }

    /// Records a final error, so that later batches do not wait for this one. In a transaction they
    /// fail too; otherwise it could be committed without its first records.
    pub(crate) fn handle_failed(&mut self, header: &BatchHeader) {
        self.remove_if(header, |it| it.first == header.base_sequence());
        let is_news =
            header.is_transactional() && !header.is_control() && !self.follows_failure(header);
        let Some(id) = header.producer_id().filter(|_| is_news) else { return };
        let (epoch, sequence) = (header.producer_epoch(), header.base_sequence());
        if self.failed.get(&id).is_none_or(|it| it.epoch <= epoch) {
            self.failed.insert(id, Failed { epoch, sequence, at_ms: self.now_ms });
        }
        if self.failed.len() > REJECTED_PRODUCERS {
            self.failed.pop_first();
        }
    }

    fn follows_failure(&self, header: &BatchHeader) -> bool {
        header.producer_id().and_then(|id| self.failed.get(&id)).is_some_and(|it| {
            it.epoch == header.producer_epoch() && lies_behind(it.sequence, header.base_sequence())
        })
    }

    /// Notes that batches may have been rejected or lost untracked before the log reached
    /// `log_end`.
    pub(crate) fn handle_missed(&mut self, log_end: u64) {
        self.missed_at = Some((log_end, self.now_ms));
    }

    /// Removes entries that are too old to be retried, or whose producers have expired.
    pub(crate) fn expire(&mut self, now_ms: u64, producer_expiration_ms: u64, log_end: u64) {
        self.now_ms = now_ms;
        let (count, limit_ms) = (self.producers.len(), REJECTION_MS.min(producer_expiration_ms));
        self.producers.retain(|_, rejected| now_ms.saturating_sub(rejected.since_ms) < limit_ms);
        self.failed.retain(|_, failed| now_ms.saturating_sub(failed.at_ms) < limit_ms);
        if self.producers.len() < count {
            self.handle_missed(log_end);
        }
    }

    fn remove_if(&mut self, header: &BatchHeader, is_over: impl FnOnce(&Rejected) -> bool) {
        if self.of(header).is_some_and(|it| is_over(it)) {
            self.producers.remove(&header.producer_id().unwrap_or(-1));
        }
    }

    fn of(&mut self, header: &BatchHeader) -> Option<&mut Rejected> {
        let rejected = self.producers.get_mut(&header.producer_id()?)?;
        (rejected.epoch == header.producer_epoch()).then_some(rejected)
    }
}
