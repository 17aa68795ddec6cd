//! Retention: dropping old segments by age and by size.

use crate::log::Log;
use crate::log_error::{LogError, LogResult};
use crate::segment::Segment;

impl Log {
    /// Drops the oldest segments that `retention_ms` or `retention_size` no longer asks for, and
    /// returns the new start if it moved. Only what lies below `upto`, the decided end, and is
    /// synced to the segments is dropped. `now_ms` is wall time.
    ///
    /// A segment's age is that of its greatest timestamp, or that of its file where no record has
    /// one. The active segment is rolled first if it is to go as well. Files are removed in the
    /// background.
    ///
    /// # Errors
    /// [`LogError::Io`] poisons the log. A full disk is no error.
    pub fn retain(&mut self, now_ms: i64, upto: u64) -> LogResult<Option<u64>> {
        self.refuse_if_poisoned()?;
        let limit = upto.min(self.segment_synced_end);
        let segments = self.shared.segments();
        let expired = segments
            .iter()
            .take_while(|s| self.is_expired(s, now_ms) && s.size() > 0 && s.end() <= limit)
            .count();
        let mut total: u64 = segments.iter().map(|s| s.size()).sum();
        let surplus = segments
            .iter()
            .take_while(|s| {
                total -= s.size();
                s.size() > 0
                    && s.end() <= limit
                    && self.config.retention_size.is_some_and(|size| total >= size)
            })
            .count();
        let count = expired.max(surplus);
        if count == 0 {
            return Ok(None);
        }
        if count == segments.len()
            && let Err(error) = self.roll()
        {
            return match error {
                LogError::Shortage { .. } => Ok(None),
                other => Err(other),
            };
        }
        let new_start = segments[count - 1].end().max(self.start());
        assert!(new_start <= limit.max(self.start()), "only what is decided is dropped");
        self.drop_segments_before(new_start);
        self.check();
        Ok(Some(new_start))
    }

    fn is_expired(&self, segment: &Segment, now_ms: i64) -> bool {
        let Some(retention_ms) = self.config.retention_ms else { return false };
        let newest = self.newest_ms(segment);
        let age = newest.and_then(|time| u64::try_from(now_ms.saturating_sub(time)).ok());
        age.is_some_and(|age| age > retention_ms)
    }

    /// The greatest timestamp of a segment, or the time of its file where no record has one.
    pub(super) fn newest_ms(&self, segment: &Segment) -> Option<i64> {
        let newest = Some(segment.max_timestamp()).filter(|time| *time >= 0);
        newest.or_else(|| self.storage.modified_ms(segment.path()).ok().flatten())
    }

    /// Begins a new, empty active segment. The old one is wholly durable.
    pub(super) fn roll(&mut self) -> LogResult<()> {
        assert!(self.active.size() > 0, "an empty segment is not rolled");
        assert!(self.segment_synced_end == self.end(), "what is rolled here is durable");
        let dir = self.dir.clone();
        let segment = self.create_segment(self.end()).map_err(|error| self.refused(error, &dir))?;
        if let Err(error) = self.storage.sync_dir(&self.dir) {
            return Err(self.refused_after_roll([&segment], error, &dir));
        }
        self.unstage();
        self.begin_segment(segment);
        // No sync is owed, and none may come for long.
        self.rolled.drain(..).for_each(|segment| self.maintenance.queue_seal(&segment));
        Ok(())
    }
}
