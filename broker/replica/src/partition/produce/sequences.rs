//! Sequence numbers: whether a batch of an idempotent producer is the next one, or a retry.

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::batch::BatchHeader;
use synod_log::producers::{
    ProducerBatch, ProducerCheck, RememberedBatch, is_scheduler, lies_behind,
};

use super::admission::Admission;
use super::append::{Stored, Verdict};
use super::rejections::Doubt;
use crate::partition::{AppendError, AppendItem};

impl Admission<'_> {
    pub(crate) fn check_sequence(&self, item: &AppendItem) -> Result<Verdict, AppendError> {
        let header = item.batch.header();
        let check = self.log.producers().check(&ProducerBatch::from(header));
        if self.reuses_sequence(header, check) {
            return Err(AppendError::SequenceReused);
        }
        match check {
            ProducerCheck::Append => {
                if let Some(doubt) = self.doubt(header) {
                    self.check_rejections(item, doubt)?;
                }
                Ok(Verdict::Append)
            }
            ProducerCheck::Duplicate(original) => Ok(Verdict::Repeated(Stored {
                base_offset: original.base_offset,
                end: original.base_offset + u64::from(original.last_offset_delta) + 1,
                // Kafka returns the batch's own time for a retry, whatever the topic's setting.
                log_append_time: Some(original.timestamp),
            })),
            // A replica that copied a compacted log has not seen all of the last five batches.
            ProducerCheck::OldDuplicate if self.view.config().compact => {
                let is_decided = |it: &RememberedBatch| it.base_offset < self.view.high_watermark();
                match self.newest_batch(header).is_some_and(is_decided) {
                    true => Err(AppendError::DuplicateSequence),
                    false => Err(AppendError::NotReady),
                }
            }
            // Kafka also reports a retry that is too old to be remembered as out of order.
            ProducerCheck::OldDuplicate => Err(AppendError::OutOfOrderSequence),
            ProducerCheck::OutOfOrder { .. } => {
                if !is_planted(PlantedBug::OutOfOrderAfterRejection) {
                    self.check_rejections(item, Doubt::Jump)?;
                }
                Err(AppendError::OutOfOrderSequence)
            }
            ProducerCheck::OldEpoch { .. } => Err(AppendError::InvalidProducerEpoch),
        }
    }

    /// Whether a transactional batch has sequence numbers from before its transaction. librdkafka
    /// reuses those of batches that it discards in an abort, although they may have been written.
    fn reuses_sequence(&self, header: &BatchHeader, check: ProducerCheck) -> bool {
        if !header.is_transactional() || is_planted(PlantedBug::ReusedSequenceAcked) {
            return false;
        }
        let open_from = || self.log.transactions().first_offset(header.producer_id()?);
        match check {
            ProducerCheck::Duplicate(original) => {
                open_from().is_none_or(|first| original.base_offset < first)
            }
            ProducerCheck::OldDuplicate => open_from().is_none(),
            ProducerCheck::OutOfOrder { expected_sequence } => {
                lies_behind(header.base_sequence(), expected_sequence) && open_from().is_none()
            }
            ProducerCheck::Append | ProducerCheck::OldEpoch { .. } => false,
        }
    }

    /// Why a batch that the log would take may still have a missing predecessor.
    fn doubt(&self, header: &BatchHeader) -> Option<Doubt> {
        let id = header.producer_id().filter(|id| !header.is_control() && !is_scheduler(*id))?;
        let Some(newest) = self.newest_batch(header) else {
            // The producer may have been forgotten, so any sequence can be its next one.
            let jumps = header.base_sequence() != 0 && !is_planted(PlantedBug::FirstBatchSkipped);
            return jumps.then_some(Doubt::Jump);
        };
        let marker = self.log.transactions().last_marker(id);
        marker.filter(|marker| marker.end > newest.base_offset)?;
        let aborted =
            self.view.log().aborted_transactions(newest.base_offset, newest.base_offset + 1);
        aborted.iter().any(|it| it.producer_id == id).then_some(Doubt::AfterAbort)
    }

    fn check_rejections(&self, item: &AppendItem, doubt: Doubt) -> Result<(), AppendError> {
        let header = item.batch.header();
        self.view.rejections().check(header, item.connection, doubt, self.newest_batch(header))
    }

    /// The newest batch in the log with this producer id and epoch.
    fn newest_batch(&self, header: &BatchHeader) -> Option<&RememberedBatch> {
        let state = self.log.producers().state(header.producer_id()?)?;
        state.batches().next_back().filter(|_| state.producer_epoch == header.producer_epoch())
    }
}
