//! Retention: dropping old segments by age and by size.

use crate::log::Log;
use crate::log_error::{LogError, LogResult};
use crate::segment::Segment;

impl Log {
    /// Drops the oldest segments that exceed `retention_ms` or `retention_size`, and returns the
    /// new start if it moved. Only what lies below `upto`, the decided end, and is synced to the
    /// segments is dropped. `now_ms` is wall time.
    ///
    /// A segment's age is that of its greatest timestamp, or that of its file where no record has
    /// one. The active segment is rolled first if it is dropped as well. Files are removed in the
    /// background.
    ///
    /// # Errors
    /// [`LogError::Io`] poisons the log. A full disk is not an error.
    pub fn retain(&mut self, now_ms: i64, upto: u64) -> LogResult<Option<u64>> {
        self.refuse_if_poisoned()?;
        let Some(new_start) = self.retention_start(now_ms, upto) else { return Ok(None) };
        if new_start == self.end() {
            match self.roll() {
                Err(LogError::ResourceExhausted { .. }) => return Ok(None),
                rolled => rolled?,
            }
        }
        self.advance_start(new_start);
        Ok(Some(new_start))
    }

    /// Where the log would start after [`Log::retain`], if that drops anything.
    pub fn retention_start(&self, now_ms: i64, upto: u64) -> Option<u64> {
        self.expired_end(now_ms, upto).max(self.surplus_end(upto))
    }

    /// The end of the oldest segments that exceed `retention_ms`, if there are any.
    pub fn expired_end(&self, now_ms: i64, upto: u64) -> Option<u64> {
        self.end_of_oldest(upto, |segment| self.is_expired(segment, now_ms))
    }

    /// The end of the oldest segments that exceed `retention_size`, if there are any.
    pub fn surplus_end(&self, upto: u64) -> Option<u64> {
        let max_size = self.config.retention_size?;
        let mut later_size: u64 = self.shared.segments().iter().map(|s| s.size()).sum();
        self.end_of_oldest(upto, |segment| {
            later_size -= segment.size();
            later_size >= max_size
        })
    }

    fn end_of_oldest(&self, upto: u64, mut is_due: impl FnMut(&Segment) -> bool) -> Option<u64> {
        let limit = upto.min(self.segment_synced_end);
        let segments = self.shared.segments();
        let due = segments.iter().take_while(|s| s.size() > 0 && s.end() <= limit && is_due(s));
        Some(due.last()?.end().max(self.start()))
    }

    fn is_expired(&self, segment: &Segment, now_ms: i64) -> bool {
        let Some(retention_ms) = self.config.retention_ms else { return false };
        let is_old = |time_ms: i64| time_ms < now_ms.saturating_sub_unsigned(retention_ms);
        let is_file_old =
            || self.storage.modified_ms(segment.path()).is_ok_and(|time| time.is_none_or(is_old));
        self.newest_ms(segment).is_some_and(is_old)
            && (!self.config.retains_from_append || is_file_old())
    }

    /// The greatest timestamp of a segment, or the time of its file where no record has one.
    pub(super) fn newest_ms(&self, segment: &Segment) -> Option<i64> {
        let newest = Some(segment.max_timestamp()).filter(|time| *time >= 0);
        newest.or_else(|| self.storage.modified_ms(segment.path()).ok().flatten())
    }

    /// Whether the active segment should be [rolled](Log::roll) without waiting for an append: all
    /// its records are deleted, or a compaction needs it.
    pub fn is_roll_due(&self) -> bool {
        (self.maintenance.roll_wanted || self.start() == self.end())
            && self.active.size() > 0
            && self.durable_end == self.end()
            && self.syncs.is_empty()
            && self.faulty.is_none()
    }

    /// Begins a new active segment, unless it is empty, and drops the old one if all its records
    /// are deleted. Waits for the disk.
    ///
    /// # Errors
    /// [`LogError::Io`] poisons the log; [`LogError::ResourceExhausted`] leaves it as it was.
    pub fn roll(&mut self) -> LogResult<()> {
        if self.active.size() == 0 {
            return Ok(());
        }
        self.sync_segments()?;
        let dir = self.dir.clone();
        let segment = self.create_segment(self.end()).map_err(|error| self.refused(error, &dir))?;
        if let Err(error) = self.storage.sync_dir(&self.dir) {
            return Err(self.refused_after_roll([&segment], error, &dir));
        }
        self.unstage();
        self.begin_segment(segment);
        // The segment is already synced, and the next sync may be far off, so seal it now.
        self.rolled.drain(..).for_each(|segment| self.maintenance.queue_seal(&segment));
        self.drop_segments_before(self.start());
        Ok(())
    }
}
