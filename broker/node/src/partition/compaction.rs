//! When a partition's log should be compacted, and doing that.

use synod_log::LogError;
use synod_log::log::Dirt;

use super::change::JobResult;
use super::status::CompactionStatus;
use super::{Partition, PartitionError};
use crate::compaction::{Goal, Pass};

impl Partition {
    /// Before this offset the log holds only the last record of each key.
    pub fn compacted_end(&self) -> u64 {
        self.log.compacted_end()
    }

    /// First offset that is not decided, or belongs to an open transaction.
    fn compactable_end(&self) -> u64 {
        self.log.stable_end(self.decided_end())
    }

    /// What there is to compact in the log at that time.
    pub fn dirt(&self, now_ms: i64) -> Dirt {
        let lag = self.view.config().compaction.lag_min.as_millis();
        let newest_ms = now_ms.saturating_sub(i64::try_from(lag).unwrap_or(i64::MAX));
        // Without a lag nothing is too new, not even what is dated in the future.
        self.log.dirt(self.compactable_end(), (lag > 0).then_some(newest_ms))
    }

    /// How far a compacted log is, as operators are told.
    pub(super) fn compaction_status(&self) -> Option<CompactionStatus> {
        self.view.config().compact.then(|| CompactionStatus {
            end: self.compacted_end(),
            time_ms: self.log.compacted_ms(),
            dirty_percent: (self.log.dirt(self.compactable_end(), None).ratio() * 100.0).round()
                as u8,
        })
    }

    /// Up to where the partition should be compacted, if it is led here and it is time.
    pub fn due_compaction(&self, now_ms: i64) -> Option<u64> {
        let config = self.view.config();
        if !config.compact || !self.is_ready() {
            return None;
        }
        let (dirt, config) = (self.dirt(now_ms), config.compaction);
        let age_ms = dirt.oldest_ms.map_or(0, |oldest| now_ms.saturating_sub(oldest));
        let is_old = u128::from(age_ms.unsigned_abs()) > config.lag_max.as_millis();
        let is_dirty = dirt.ratio() * 1e6 > f64::from(config.dirty_share);
        (dirt.dirty_size > 0 && (is_dirty || (age_ms > 0 && is_old))).then_some(dirt.end)
    }

    /// Has the active segment rolled when its first record has reached `max.compaction.lag.ms`.
    /// Followers roll theirs when the compaction is decided.
    pub(super) fn enforce_compaction_lag(&mut self, now_ms: i64) {
        let config = self.view.config();
        if config.compact
            && self.is_ready()
            && self.log.is_loaded()
            && u128::from(self.log.active_age_ms(now_ms)) > config.compaction.lag_max.as_millis()
        {
            self.log.want_roll_before(u64::MAX);
        }
    }

    /// Begins a pass over the log; `None` if it has to wait.
    ///
    /// # Errors
    /// [`LogError::Io`] is a failure of the device; all others harm nothing.
    pub fn begin_compaction(&mut self, goal: Goal, now_ms: i64) -> Result<Option<Pass>, LogError> {
        if self.ended.is_some() || self.durability.writes.has_cut() || self.has_new_corruption() {
            return Ok(None);
        }
        if self.log.is_lent() || self.log.want_roll_before(goal.end) {
            return Ok(None);
        }
        let stable_end = self.compactable_end();
        let config = self.view.config().compaction;
        let pass = Pass::begin(&mut self.log, stable_end, goal, &config, now_ms)?;
        self.jobs_out += usize::from(pass.is_some());
        Ok(pass)
    }

    /// Takes in what a step of the pass did. Returns whether the next one makes sense.
    pub fn handle_compacted(&mut self, pass: &mut Pass) -> bool {
        // Otherwise the log takes it in after the next step, or at the end.
        if !self.log.is_lent() {
            pass.report(&mut self.log);
        }
        self.ended.is_none()
    }

    /// The pass is over, however it ended.
    ///
    /// # Errors
    /// The log failed for good.
    pub fn end_compaction(&mut self) -> Result<(), PartitionError> {
        self.take_result(JobResult::CompactionEnd)
    }
}
