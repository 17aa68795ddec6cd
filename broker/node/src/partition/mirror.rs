//! Mirrored partitions: append checks, and removal of the source cluster's producer states.

use synod_wire::mirror::MirrorState;

use super::append::{Stored, Verdict};
use super::{AppendError, AppendItem, Partition};
use crate::kafka_config::TopicConfig;
use crate::planted::{PlantedBug, is_planted};

impl Partition {
    /// Checks a mirror's batch, or a client's batch for a mirror topic. `None` for other batches.
    pub(super) fn judge_mirrored(
        &self,
        item: &AppendItem,
        config: &TopicConfig,
    ) -> Option<Result<Verdict, AppendError>> {
        let (state, end) = (config.mirror, self.log.end());
        if let Some(round) = item.mirrored_in {
            let continues = self.view.leading_round() == Some(round)
                && item.batch.base_offset() == end
                && state.is_some();
            return Some(if continues { Ok(Verdict::Append) } else { Err(AppendError::NotReady) });
        }
        Some(match state? {
            // The transaction wrote nothing here, and its coordinator would retry forever.
            _ if item.batch.header().is_control() => {
                Ok(Verdict::Repeated(Stored { base_offset: end, end, log_append_time: None }))
            }
            MirrorState::Mirroring => Err(AppendError::Mirrored),
            _ => Err(AppendError::BeingPromoted),
        })
    }

    /// Sets the offset before which producer ids are those of a mirror's source.
    pub fn set_own_start(&mut self, offset: u64) {
        if std::mem::replace(&mut self.own_start, offset) != offset {
            self.forget_mirrored_producers();
        }
    }

    /// Drops the source cluster's producer states, so that batches of a local producer with the
    /// same id are not mistaken for retries. Replaying the log restores those states, so each new
    /// leader does this too.
    pub(super) fn forget_mirrored_producers(&mut self) {
        if self.own_start > 0 && !is_planted(PlantedBug::MirroredProducersKept) {
            self.log.forget_producers_before(self.own_start);
        }
    }
}
