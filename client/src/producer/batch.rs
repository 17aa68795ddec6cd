//! A producer batch, from its first record to its last retry.

use std::sync::Arc;

use bytes::Bytes;
use synod_wire::batch::{Batch, BatchBuilder, BatchError, Compression, NewRecord, ProducerStamp};
use tokio::time::Instant;

use super::completion::{Completion, Delivery, Written};
use crate::Error;

/// A batch that still accepts records.
#[derive(Debug)]
pub(super) struct OpenBatch {
    builder: BatchBuilder,
    completion: Arc<Completion>,
    pub(super) created: Instant,
    /// Bytes of the buffer that its records hold.
    held: usize,
}

impl OpenBatch {
    pub(super) fn new(completion: Arc<Completion>, is_transactional: bool, now: Instant) -> Self {
        Self { builder: builder(is_transactional), completion, created: now, held: 0 }
    }

    /// Bytes so far, before compression.
    pub(super) fn size(&self) -> usize {
        self.builder.size()
    }

    /// Adds a record that holds `held` bytes of the buffer.
    pub(super) fn append(
        &mut self,
        record: &NewRecord<'_>,
        held: usize,
    ) -> Result<Delivery, BatchError> {
        let index = self.builder.append(record)?;
        self.held += held;
        Ok(Delivery::new(self.completion.clone(), index as u32, record.timestamp))
    }

    /// Closes the batch to further records.
    pub(super) fn seal(self, order: u64) -> SealedBatch {
        let count = self.builder.count() as u32;
        self.completion.seal(count);
        SealedBatch {
            order,
            content: Content::Built(self.builder),
            first_index: 0,
            count,
            completion: self.completion,
            created: self.created,
            held: self.held,
            stamp: None,
            sent: false,
            maybe_written: false,
            last_error: None,
        }
    }
}

/// The records of a sealed batch.
#[derive(Debug)]
enum Content {
    /// Not yet encoded; compression is deferred until the first send.
    Built(BatchBuilder),
    /// Encoded in wire format.
    Encoded(Batch),
}

/// A closed batch that is queued or in flight.
#[derive(Debug)]
pub(super) struct SealedBatch {
    /// The batch's ordinal within its partition.
    pub(super) order: u64,
    content: Content,
    /// Index of its first record in the completion; not 0 after a split.
    first_index: u32,
    pub(super) count: u32,
    completion: Arc<Completion>,
    pub(super) created: Instant,
    pub(super) held: usize,
    /// Producer id, epoch and sequence it was last sent with.
    pub(super) stamp: Option<ProducerStamp>,
    pub(super) sent: bool,
    /// Whether the last attempt failed with an unknown outcome.
    pub(super) maybe_written: bool,
    pub(super) last_error: Option<Arc<Error>>,
}

impl SealedBatch {
    /// Encodes the batch with its current producer stamp. Only the first call compresses.
    pub(super) fn encode(&mut self, compression: Compression) -> Result<Bytes, BatchError> {
        let stamp = self.stamp.unwrap_or(ProducerStamp::NONE);
        match &mut self.content {
            Content::Built(builder) => {
                let bytes = std::mem::take(builder).build(compression, stamp)?;
                self.set_encoded(bytes.clone())?;
                Ok(bytes)
            }
            Content::Encoded(batch) => {
                let header = batch.header();
                let current = ProducerStamp {
                    producer_id: header.producer_id,
                    producer_epoch: header.producer_epoch,
                    base_sequence: header.base_sequence,
                };
                if current == stamp {
                    return Ok(batch.bytes().clone());
                }
                let bytes = batch.with_producer(stamp);
                self.set_encoded(bytes.clone())?;
                Ok(bytes)
            }
        }
    }

    fn set_encoded(&mut self, mut bytes: Bytes) -> Result<(), BatchError> {
        self.content = Content::Encoded(Batch::split_from(&mut bytes)?);
        Ok(())
    }

    /// Size in bytes: the wire size once encoded, the uncompressed size before.
    pub(super) fn size(&self) -> usize {
        match &self.content {
            Content::Built(builder) => builder.size(),
            Content::Encoded(batch) => batch.size(),
        }
    }

    /// Completes the batch's records. Returns true if the whole completion is now resolved.
    pub(super) fn resolve(&self, outcome: Result<Written, Error>) -> bool {
        self.completion.resolve(self.first_index..self.first_index + self.count, outcome)
    }

    /// Splits a batch that the broker rejected as too large into two halves, which together keep
    /// its sequence numbers. `None` if it cannot be split.
    pub(super) fn split(&self, compression: Compression) -> Result<Option<[Self; 2]>, BatchError> {
        let Content::Encoded(batch) = &self.content else { return Ok(None) };
        if self.count < 2 {
            return Ok(None);
        }
        let first_count = self.count / 2;
        let is_transactional = batch.header().is_transactional();
        let mut builders = [builder(is_transactional), builder(is_transactional)];
        // These are our own records, so their size is known to be bounded.
        for (index, record) in (0..).zip(batch.records(usize::MAX - 1)?) {
            let record = record?;
            builders[usize::from(index >= first_count)].append(&NewRecord {
                timestamp: record.timestamp,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &record.headers,
            })?;
        }
        let [first, second] = builders;
        Ok(Some([
            // The first half releases the buffer space of both.
            self.part(first, 0, self.held, compression)?,
            self.part(second, first_count, 0, compression)?,
        ]))
    }

    /// A batch of the records from `skipped` on, which are in `builder`.
    fn part(
        &self,
        builder: BatchBuilder,
        skipped: u32,
        held: usize,
        compression: Compression,
    ) -> Result<Self, BatchError> {
        let count = builder.count() as u32;
        let stamp = self.stamp.map(|stamp| ProducerStamp {
            base_sequence: sequence_after(stamp.base_sequence, skipped),
            ..stamp
        });
        let mut bytes = builder.build(compression, stamp.unwrap_or(ProducerStamp::NONE))?;
        Ok(Self {
            order: self.order,
            content: Content::Encoded(Batch::split_from(&mut bytes)?),
            first_index: self.first_index + skipped,
            count,
            completion: self.completion.clone(),
            created: self.created,
            held,
            stamp,
            sent: self.sent,
            maybe_written: self.maybe_written,
            last_error: self.last_error.clone(),
        })
    }

    /// The sort key within a partition: the ordinal, then the first record index of a split batch.
    pub(super) fn position(&self) -> (u64, u32) {
        (self.order, self.first_index)
    }

    pub(super) fn completion(&self) -> &Arc<Completion> {
        &self.completion
    }
}

/// Creates an empty batch builder.
fn builder(is_transactional: bool) -> BatchBuilder {
    let builder = BatchBuilder::new();
    if is_transactional { builder.transactional() } else { builder }
}

/// The sequence number `count` records after `sequence`: they wrap to 0 after 2^31 - 1.
pub(super) fn sequence_after(sequence: i32, count: u32) -> i32 {
    (sequence as u32).wrapping_add(count) as i32 & i32::MAX
}
