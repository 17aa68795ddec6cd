//! The log's side of compaction: measuring dirty data, starting a run and applying its results.

use std::sync::Arc;

use crate::compaction::{Compaction, Rewritten};
use crate::log::Log;
use crate::log_error::LogResult;
use crate::mutex::lock;
use crate::segment::Segment;

/// The amount of clean (already compacted) and dirty data in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dirt {
    /// Bytes of segments that were compacted before.
    pub clean_size: u64,
    /// Bytes of uncompacted segments that are eligible now.
    pub dirty_size: u64,
    /// End offset of the dirty segments; 0 if there are none.
    pub end: u64,
    /// The earliest first timestamp of the dirty segments, if known.
    pub oldest_ms: Option<i64>,
}

impl Dirt {
    /// The dirty ratio: dirty bytes divided by clean plus dirty bytes.
    pub fn ratio(&self) -> f64 {
        let total = self.clean_size + self.dirty_size;
        if total == 0 { 0.0 } else { self.dirty_size as f64 / total as f64 }
    }
}

impl Log {
    /// Before this offset only the last record of each key is left.
    pub fn compacted_end(&self) -> u64 {
        self.progress.get().compacted_end
    }

    /// Start time of the last completed compaction, in ms since 1970.
    pub fn compacted_ms(&self) -> Option<i64> {
        let progress = self.progress.get();
        (progress.compacted_end > 0).then_some(progress.time_ms)
    }

    /// Measures the sealed segments below `upto`, stopping at the first dirty one with a record
    /// newer than `newest_ms`. Without timestamps, the file's modification time is used.
    pub fn dirt(&self, upto: u64, newest_ms: Option<i64>) -> Dirt {
        let (compacted_end, limit) = (self.compacted_end(), upto.min(self.segment_synced_end));
        let segments = self.shared.segments();
        let mut dirt = Dirt::default();
        for segment in segments.iter().take_while(|s| s.is_sealed() && s.end() <= limit) {
            if segment.end() <= compacted_end {
                assert_eq!(dirt.dirty_size, 0, "clean segment after a dirty one");
                dirt.clean_size += segment.size();
            } else if newest_ms.is_some() && self.newest_ms(segment) > newest_ms {
                break;
            } else {
                let first_ms = segment.first_timestamp().filter(|time| *time >= 0);
                // Files are written in order, so only the oldest one's modification time is read.
                let first_ms = first_ms.or(dirt.oldest_ms).or_else(|| self.newest_ms(segment));
                dirt.oldest_ms = dirt.oldest_ms.into_iter().chain(first_ms).min();
                dirt.dirty_size += segment.size();
                dirt.end = segment.end();
            }
        }
        dirt
    }

    /// Requests a roll if the active segment begins before `upto`, and returns whether it does. If
    /// not, [`Log::compact`] does not wait for the disk.
    pub fn want_roll_before(&mut self, upto: u64) -> bool {
        let begins_before = self.active.base() < upto;
        self.maintenance.roll_wanted |= begins_before && self.active.size() > 0;
        begins_before
    }

    /// The age of the active segment's first batch: by its timestamp, or for how long this process
    /// has had it if that is more.
    pub fn active_age_ms(&self, now_ms: i64) -> u64 {
        let first_ms = self.active.first_timestamp().filter(|time| *time >= 0);
        let age_ms = first_ms.and_then(|time| u64::try_from(now_ms.saturating_sub(time)).ok());
        age_ms.unwrap_or(0).max(self.active_held_ms())
    }

    /// For how long this process has had the active segment's first batch, as of the last tick.
    pub fn active_held_ms(&self) -> u64 {
        self.maintenance.age_ms(self.active.base())
    }

    /// Starts to compact all segments that begin before `upto`. Returns `None` if it has to wait
    /// for `decided_end` to advance, for a sync or for a roll. The compaction may remove
    /// transaction markers before `removed_end`.
    ///
    /// # Errors
    /// [`LogError::Io`](crate::LogError::Io) poisons the log. With
    /// [`LogError::ResourceExhausted`](crate::LogError::ResourceExhausted) there is no space for a
    /// new active segment, and the log is as it was.
    pub fn compact(
        &mut self,
        upto: u64,
        decided_end: u64,
        removed_end: u64,
    ) -> LogResult<Option<Compaction>> {
        assert!(!self.is_compacting, "a compaction is already in progress");
        assert!(removed_end <= self.compacted_end(), "a marker must outlive its records");
        self.refuse_if_poisoned()?;
        if self.active.base() < upto {
            self.roll_soon()?;
        }
        let segments = self.shared.segments();
        let count = segments.partition_point(|segment| segment.base() < upto);
        let is_ready = |segment: &Arc<Segment>| {
            segment.is_sealed() && segment.end() <= decided_end.min(self.segment_synced_end)
        };
        let sources = &segments[..count];
        let first = sources.first().map_or(0, |segment| segment.base());
        let end = sources.last().map_or(0, |segment| segment.end());
        let is_corrupt = self.corrupt.iter().any(|range| range.start < upto);
        // A pending seal of an old segment must not overwrite the new segment's index and footer.
        let awaits_seal = self.maintenance.seals_before(upto)
            || self.rolled.iter().any(|segment| segment.base() < upto);
        if count == 0 || is_corrupt || awaits_seal || !sources.iter().all(is_ready) {
            return Ok(None);
        }
        let follows = |pair: &[Arc<Segment>]| pair[0].end() == pair[1].base();
        debug_assert!(sources.windows(2).all(follows), "gap between source segments");
        // Aborted transactions are reported to readers only while their markers exist.
        self.shared.transactions_mut().trim(removed_end);
        self.is_compacting = true;
        Ok(Some(Compaction {
            storage: self.storage.clone(),
            dir: self.dir.clone(),
            index_interval: self.config.index_interval_size.get(),
            segment_size: self.config.segment_size.get().into(),
            epochs: self.shared.epochs(),
            progress: self.progress.clone(),
            fence: self.fence.clone(),
            generation: self.maintenance.generation,
            removed_end,
            sources: sources.to_vec(),
            end,
            at: 0,
            offset: first,
            output: None,
            rewritten: self.rewritten.clone(),
        }))
    }

    /// Applies the result of one compaction step.
    pub fn handle_compacted(&mut self, compaction: &mut Compaction) {
        let is_own = Arc::ptr_eq(&self.rewritten, &compaction.rewritten);
        assert!(self.is_compacting && is_own, "not the compaction in progress");
        self.take_rewritten();
    }

    /// Replaces the old segments in the segment list with those that the compaction wrote.
    pub(crate) fn take_rewritten(&mut self) {
        let rewritten = std::mem::take(&mut *lock(&self.rewritten));
        for Rewritten { old, new } in rewritten {
            assert!(new.is_sealed(), "a compacted segment must be sealed");
            let mut segments = Vec::clone(&self.shared.segments());
            let at = segments.iter().position(|segment| Arc::ptr_eq(segment, &old[0]));
            // If the log was restarted in the meantime, it has neither the old nor the new ones.
            let Some(at) = at else { continue };
            let replaced = segments.splice(at..at + old.len(), [new]);
            assert!(replaced.zip(&old).all(|(a, b)| Arc::ptr_eq(&a, b)), "sources not adjacent");
            self.shared.set_segments(segments);
            old.iter().for_each(|segment| segment.note_dropped());
            self.check_segments();
        }
    }

    /// Ends the compaction in progress, whether or not it succeeded.
    pub fn end_compaction(&mut self) {
        assert!(self.is_compacting, "no compaction is in progress");
        self.take_rewritten();
        self.is_compacting = false;
        self.drop_segments_before(self.start());
    }

    /// Seals the active segment: now if nothing is in progress, else with the next append.
    fn roll_soon(&mut self) -> LogResult<()> {
        let is_idle = self.segment_synced_end == self.end() && self.syncs.is_empty();
        if !is_idle {
            self.maintenance.roll_wanted = true;
            return Ok(());
        }
        self.roll()
    }
}
