//! The leader's checks of a batch against the partition's state, just before the append.

use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::named;
use synod_log::LazyLog;
use synod_log::batch::BatchHeader;
use synod_log::key::PartitionKey;
use synod_wire::mirror::MirrorState;

use super::append::{AppendError, AppendItem, Stored, Verdict};
use super::fence::Claim;
use super::schedule::Schedule;
use crate::partition::view::PartitionView;

/// Minimum memory that a scheduled record uses, in bytes.
const RECORD_SIZE: u64 = 8;

/// The state of a ready leader that decides whether a batch is appended.
pub(crate) struct Admission<'a> {
    pub(crate) key: PartitionKey,
    pub(crate) log: &'a LazyLog,
    pub(crate) view: &'a PartitionView,
    pub(crate) config: &'a TopicConfig,
}

impl Admission<'_> {
    /// Whether the batch is to be appended, is a retry, or is rejected.
    pub(crate) fn check(&self, item: &AppendItem) -> Result<Verdict, AppendError> {
        if item.only_in.is_some_and(|round| self.view.leading_round() != Some(round)) {
            return Err(AppendError::NotLeader);
        }
        // After an unsafe recovery, the object store may have offsets that the log has lost.
        if self.config.is_restoring || self.log.end() < self.view.tiered_end() {
            let continues = item.mirrored_in == self.view.leading_round()
                && item.batch.base_offset() == self.log.end();
            return if continues { Ok(Verdict::Append) } else { Err(AppendError::NotReady) };
        }
        if self.config.is_deleted
            && let Some(verdict) = self.judge_deleted(item.batch.header())
        {
            return verdict;
        }
        if let Some(verdict) = self.judge_mirrored(item) {
            return verdict;
        }
        let header = item.batch.header();
        if !header.is_transactional() {
            self.check_outside_transaction(header)?;
        }
        if let repeated @ Verdict::Repeated(_) = self.check_sequence(item)? {
            return Ok(repeated);
        }
        if !header.is_control() {
            self.pass_fence(item.claim.as_deref())?;
        }
        match header.is_transactional() {
            true => self.judge(&item.batch, item.verified),
            false => Ok(Verdict::Append),
        }
    }

    /// Checks a mirror's batch, or a client's batch for a mirror topic. `None` for other batches.
    fn judge_mirrored(&self, item: &AppendItem) -> Option<Result<Verdict, AppendError>> {
        let (state, end) = (self.config.mirror, self.log.end());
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

    fn pass_fence(&self, claim: Option<&Claim>) -> Result<(), AppendError> {
        if self.config.fence_lock.as_ref() != claim.map(|claim| &claim.fence.lock) {
            // The setting has changed since the batch arrived. The producer will retry.
            return Err(AppendError::NotReady);
        }
        let Some(claim) = claim else { return Ok(()) };
        let round = self.view.leading_round().ok_or(AppendError::NotLeader)?;
        if claim.judge(self.view.fence().as_deref(), round)? {
            self.view.set_fence(claim.fence.clone());
        }
        Ok(())
    }

    /// Whether there is memory to schedule a batch's records. Markers always pass.
    pub(crate) fn admit_scheduled(&self, header: &BatchHeader) -> bool {
        let growth = u64::from(header.record_count().unsigned_abs()) * RECORD_SIZE;
        let admits = |Schedule { charge, .. }: &Schedule| {
            header.is_control() || charge.budget().admits(named(self.key), charge.size(), growth)
        };
        self.config.schedule_target.is_none() || self.view.schedule().as_deref().is_none_or(admits)
    }
}
