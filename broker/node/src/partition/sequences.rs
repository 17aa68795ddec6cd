//! Sequence numbers: whether a batch of an idempotent producer is the next one, or a retry.

use synod_log::batch::BatchHeader;
use synod_log::producers::{ProducerBatch, ProducerCheck, RememberedBatch};

use super::append::{Stored, Verdict};
use super::rejections::Doubt;
use super::{AppendError, Partition};
use crate::planted::{PlantedBug, is_planted};

impl Partition {
    pub(super) fn check_sequence(&self, header: &BatchHeader) -> Result<Verdict, AppendError> {
        match self.log.producers().check(&ProducerBatch::from(header)) {
            ProducerCheck::Append => {
                let is_first = header.base_sequence() == 0 || header.is_control();
                if header.producer_id().is_some()
                    && !is_first
                    && self.newest_batch(header).is_none()
                    && !is_planted(PlantedBug::FirstBatchSkipped)
                {
                    // The producer may have been forgotten, so any sequence can be its next one.
                    self.check_rejections(header, Doubt::Jump)?;
                }
                Ok(Verdict::Append)
            }
            ProducerCheck::Duplicate(original) => Ok(Verdict::Repeated(Stored {
                base_offset: original.base_offset,
                end: original.base_offset + u64::from(original.last_offset_delta) + 1,
                // Kafka returns the batch's own time for a retry, whatever the topic's setting.
                log_append_time: Some(original.timestamp),
            })),
            // Kafka also reports a retry that is too old to be remembered as out of order.
            ProducerCheck::OldDuplicate => Err(AppendError::OutOfOrderSequence),
            ProducerCheck::OutOfOrder { .. } => {
                if !is_planted(PlantedBug::OutOfOrderAfterRejection) {
                    self.check_rejections(header, Doubt::Jump)?;
                }
                Err(AppendError::OutOfOrderSequence)
            }
            ProducerCheck::OldEpoch { .. } => Err(AppendError::InvalidProducerEpoch),
        }
    }

    fn check_rejections(&self, header: &BatchHeader, doubt: Doubt) -> Result<(), AppendError> {
        let newest = self.newest_batch(header).map(|batch| batch.base_offset);
        self.view.rejections().check(header, doubt, newest)
    }

    /// The newest batch in the log with this producer id and epoch.
    fn newest_batch(&self, header: &BatchHeader) -> Option<&RememberedBatch> {
        let state = self.log.producers().state(header.producer_id()?)?;
        state.batches().next_back().filter(|_| state.producer_epoch == header.producer_epoch())
    }
}
