//! Sequence numbers: whether a batch of an idempotent producer is the next one, or a retry.

use synod_log::batch::BatchHeader;
use synod_log::producers::{ProducerBatch, ProducerCheck};

use super::append::{Stored, Verdict};
use super::{AppendError, Partition};

impl Partition {
    pub(super) fn check_sequence(&self, header: &BatchHeader) -> Result<Verdict, AppendError> {
        match self.log.producers().check(&ProducerBatch::from(header)) {
            ProducerCheck::Append => Ok(Verdict::Append),
            ProducerCheck::Duplicate(original) => Ok(Verdict::Repeated(Stored {
                base_offset: original.base_offset,
                end: original.base_offset + u64::from(original.last_offset_delta) + 1,
                // Kafka returns the batch's own time for a retry, whatever the topic's setting.
                log_append_time: Some(original.timestamp),
            })),
            // Kafka also reports a retry that is too old to be remembered as out of order.
            ProducerCheck::OldDuplicate | ProducerCheck::OutOfOrder { .. } => {
                Err(AppendError::OutOfOrderSequence)
            }
            ProducerCheck::OldEpoch { .. } => Err(AppendError::InvalidProducerEpoch),
        }
    }
}
