//! Decides when a partition's log is due for compaction, and starts and ends the passes.

use synod_log::LogError;
use synod_log::log::Dirt;

use crate::compaction::{Goal, Pass};
use crate::partition::durability::change::JobResult;
use crate::partition::status::CompactionStatus;
use crate::partition::{Partition, PartitionError};

impl Partition {
    /// Before this offset the log holds only the last record of each key.
    pub fn compacted_end(&self) -> u64 {
        self.log.compacted_end()
    }

    /// First offset that is not decided, or belongs to an open transaction.
    fn compactable_end(&self) -> u64 {
        self.log.stable_end(self.decided_end())
    }

    /// The part of the log that is eligible for compaction at `now_ms`.
    pub fn dirt(&self, now_ms: i64) -> Dirt {
        let lag = self.view.config().compaction.lag_min.as_millis();
        let newest_ms = now_ms.saturating_sub(i64::try_from(lag).unwrap_or(i64::MAX));
        // Without a minimum lag, even records with future timestamps are eligible.
        self.log.dirt(self.compactable_end(), (lag > 0).then_some(newest_ms))
    }

    /// Compaction progress for status reports. `None` if the topic is not compacted.
    pub(crate) fn compaction_status(&self) -> Option<CompactionStatus> {
        self.view.config().compact.then(|| CompactionStatus {
            end: self.compacted_end(),
            time_ms: self.log.compacted_ms(),
            dirty_percent: (self.log.dirt(self.compactable_end(), None).ratio() * 100.0).round()
                as u8,
        })
    }

    /// The offset to compact up to, if this replica is the leader and a compaction is due.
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

    /// Requests a roll of the active segment when its first record has reached
    /// `max.compaction.lag.ms`. Followers roll theirs when the compaction is decided.
    pub(crate) fn enforce_compaction_lag(&mut self, now_ms: i64) {
        let config = self.view.config();
        if config.compact
            && self.is_ready()
            && self.log.is_loaded()
            && u128::from(self.active_lag_ms(now_ms)) > config.compaction.lag_max.as_millis()
        {
            self.log.want_roll_before(u64::MAX);
        }
    }

    /// For how long the active segment's first record has been waiting for a compaction.
    ///
    /// A leader knows when its own records arrived. By their timestamps, backdated ones would each
    /// cause a rewrite of the whole log. For records of an earlier round the timestamp counts too,
    /// so that restarts and failovers do not postpone their compaction.
    fn active_lag_ms(&self, now_ms: i64) -> u64 {
        let log = self.view.log();
        let epoch = log.epochs().epoch_at(log.active_start().max(log.start()));
        if epoch.map(i32::cast_unsigned) == self.view.leading_round() {
            self.log.active_held_ms()
        } else {
            self.log.active_age_ms(now_ms)
        }
    }

    /// Begins a pass over the log; `None` if it has to wait.
    ///
    /// # Errors
    /// [`LogError::Io`] is a device failure. All other errors are harmless.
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

    /// Applies the result of one step of the pass. Returns whether the pass should continue.
    pub fn handle_compacted(&mut self, pass: &mut Pass) -> bool {
        // If the log is lent, the result is applied after the next step or at the end of the pass.
        if !self.log.is_lent() {
            pass.report(&mut self.log);
        }
        self.ended.is_none()
    }

    /// Ends the pass, whether it succeeded or not.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn end_compaction(&mut self) -> Result<(), PartitionError> {
        self.take_result(JobResult::CompactionEnd)
    }
}
