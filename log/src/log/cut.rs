//! Dropping the tail (truncate), the head (trim), or everything (restart) of a log.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::log::Log;
use crate::log::unsynced::Unsynced;
use crate::log_error::{LogError, LogResult};
use crate::mutex::lock_for_sync;
use crate::producers::ProducerStates;
use crate::segment::{Segment, SegmentExtent};
use crate::snapshots;
use crate::storage::remove_if_there;
use crate::walk::{Frame, Walker};

impl Log {
    /// Drops all batches at or beyond `end`, which must be a batch boundary, and makes that durable
    /// before it returns: no later crash brings them back. Afterwards all that is left is durable.
    ///
    /// The caller must *first* persist a durability mark at or below `end`; see the module
    /// documentation. The results of syncs in flight are ignored.
    ///
    /// # Errors
    /// [`LogError::OutOfRange`] and [`LogError::InsideBatch`] change nothing; all others poison the
    /// log. After [`LogError::ResourceExhausted`] it may be opened again.
    pub fn truncate(&mut self, end: u64) -> LogResult<()> {
        self.refuse_if_poisoned()?;
        if end < self.start() || end > self.end() {
            let held = self.start()..self.end();
            return Err(LogError::OutOfRange { offset: end, held });
        }
        if end == self.end() && self.faulty.is_none() {
            return Ok(());
        }
        let fence = self.fence.clone();
        let mut generation = lock_for_sync(&fence);
        // The fence blocks further replacements by a compaction. Apply the completed ones.
        self.take_rewritten();
        let segments = self.shared.segments();
        // A segment that starts at `end` is kept, empty, so that the earlier ones stay sealed.
        let at = segments.partition_point(|s| s.base() <= end).saturating_sub(1);
        let extent = extent_until(&segments[at], end)?;
        *generation += 1;
        self.maintenance.generation = *generation;
        drop(generation);
        self.shared.note_truncation();
        self.cancel_syncs();
        let cut = self.cut_behind(&segments[..=at], &segments[at + 1..], extent);
        self.shared.note_truncation();
        let done = cut.and_then(|()| self.rebuild_producers());
        // After a partial failure, only recovery can determine the state of the log.
        self.poisoned = done.is_err();
        done?;
        assert_eq!(self.end(), end, "wrong log end after a truncation");
        assert_eq!(self.segment_synced_end, end, "unsynced batches after a truncation");
        self.check_segments();
        self.check();
        Ok(())
    }

    fn cut_behind(
        &mut self,
        kept: &[Arc<Segment>],
        cut: &[Arc<Segment>],
        extent: SegmentExtent,
    ) -> LogResult<()> {
        fn io(segment: &Segment) -> impl FnOnce(std::io::Error) -> LogError {
            LogError::io(segment.path())
        }
        let Some((last, sealed)) = kept.split_last() else { unreachable!("no segment is kept") };
        assert!(cut.first().is_none_or(|s| s.base() >= extent.end), "removing a needed segment");
        self.shared.set_segments(kept.to_vec());
        self.active = last.clone();
        self.maintenance.retain_seals(|s| sealed.iter().any(|kept| Arc::ptr_eq(kept, s)));
        // The footer describes the segment's bytes, so remove it durably before changing them.
        last.index.truncate(extent.end).map_err(io(last))?;
        cut.iter().for_each(|segment| segment.note_dropped());
        // The newest first: a crash midway leaves a log without a gap.
        for segment in cut.iter().rev() {
            segment.index.truncate(segment.base()).map_err(io(segment))?;
            remove_if_there(&*self.storage, segment.path()).map_err(io(segment))?;
        }
        self.snapshots.truncate(extent.end).map_err(LogError::io(&self.dir))?;
        // Batches that are appended at these offsets later may be uncompacted.
        self.progress.change(|it| it.compacted_end = it.compacted_end.min(extent.end))?;
        self.storage.sync_dir(&self.dir).map_err(LogError::io(&self.dir))?;
        let file = last.file().map_err(io(last))?;
        last.set_sealed(false);
        // After a faulty tail, the extent of the old batches is unknown. After any corruption the
        // mark may remain, and a repair must not use a stale header below it. So zero all the rest.
        let old_size = if self.corrupt.is_empty() { last.size() } else { file.size() };
        last.set_extent(extent, file.size());
        last.wipe(extent.size..old_size.max(extent.size)).map_err(io(last))?;
        for segment in std::mem::take(&mut self.rolled) {
            if sealed.iter().any(|s| Arc::ptr_eq(s, &segment)) {
                segment.sync().map_err(io(&segment))?;
                self.maintenance.queue_seal(&segment);
            }
        }
        let cut_epochs = self.epochs.truncate(extent.end);
        let is_stored = self.stored_epoch_count == self.epochs.entries().len();
        // The file still has the epochs of a faulty tail.
        if cut_epochs || !is_stored || self.faulty.is_some() {
            let path = self.epochs_file.path().to_owned();
            self.epochs_file.replace(&self.epochs).map_err(LogError::io(&path))?;
        }
        self.stored_epoch_count = self.epochs.entries().len();
        self.shared.set_epochs(self.epochs.clone());
        self.durable_dir_changes = self.dir_changes;
        self.sync_before_append = false;
        self.note_cut(extent.end);
        self.faulty = None;
        self.collect_corruption_reports();
        self.corrupt.retain(|range| range.start < extent.end);
        Ok(())
    }

    /// Keeps the jobs that are in flight from changing any more files.
    pub(super) fn cancel_jobs(&mut self) {
        self.maintenance.generation += 1;
        *lock_for_sync(&self.fence) = self.maintenance.generation;
    }

    /// Resets the sync state after a truncation or restart: the log is durable up to `end`.
    fn note_cut(&mut self, end: u64) {
        self.segment_synced_end = end;
        self.durable_end = end;
        self.wal_end = self.wal_end.min(end);
        self.unsynced = Unsynced::from(end);
        self.unstage();
        self.maintenance.forget_segment_sync();
    }

    /// Moves the log's start up to `new_start`; it may lie inside a batch. Segments that end before
    /// it are removed in the background. A lower start than the present one is ignored.
    ///
    /// The new start is durable on return, except on a full disk. There it is stored after segments
    /// have been removed; if none is removed, the owner has to trim again after a restart.
    ///
    /// # Errors
    /// [`LogError::OutOfRange`] if `new_start` lies beyond the durable end; [`LogError::Io`]
    /// poisons the log.
    pub fn trim(&mut self, new_start: u64) -> LogResult<()> {
        self.refuse_if_poisoned()?;
        if new_start > self.durable_end {
            let held = self.start()..self.durable_end;
            return Err(LogError::OutOfRange { offset: new_start, held });
        }
        if new_start <= self.start() {
            return Ok(());
        }
        if new_start > self.segment_synced_end {
            self.sync_all()?;
        }
        let segments = self.shared.segments();
        let dropped = segments[..segments.len() - 1].partition_point(|s| s.end() <= new_start);
        let inherited = match dropped {
            0 => Ok(()),
            _ => self.inherit_at(segments[dropped].base()),
        };
        match inherited.and_then(|()| self.start_file.raise(new_start)) {
            Ok(()) | Err(LogError::ResourceExhausted { .. }) => {}
            Err(LogError::Io { path, source }) => return Err(self.poison(source, &path)),
            Err(error) => return Err(error),
        }
        self.drop_segments_before(new_start);
        self.trim_transactions();
        self.check();
        Ok(())
    }

    /// Like [`Log::trim`], but a background job makes it durable.
    ///
    /// # Panics
    /// If `new_start` lies before the start or beyond the segment-synced end.
    pub fn advance_start(&mut self, new_start: u64) {
        self.drop_segments_before(new_start);
        self.maintenance.start = new_start;
        self.check();
    }

    /// Whether a segment begins at `offset`, or the log ends there.
    pub fn is_segment_boundary(&self, offset: u64) -> bool {
        offset == self.end()
            || self.shared.segments().binary_search_by_key(&offset, |it| it.base()).is_ok()
    }

    /// Drops the aborted transactions before the durable log start offset. The in-memory start is
    /// not used, because a crash may revert it.
    pub(crate) fn trim_transactions(&self) {
        self.shared.transactions_mut().trim(self.start_file.get());
    }

    pub(super) fn inherited_image(&self, first: u64) -> Vec<u8> {
        let transactions = self.shared.transactions();
        self.producers.image_with_markers(first, snapshots::MAX_SIZE as usize, &transactions)
    }

    /// Persists the producer state from the batches before `first`, the new first segment's base.
    fn inherit_at(&mut self, first: u64) -> LogResult<()> {
        let image = self.inherited_image(first);
        let path = self.dir.clone();
        let written = self.snapshots.inherit(first, &image);
        written.map_err(|error| self.refused(error, &path))
    }

    /// Moves the start and drops the segments that end at or before it, all but the active one.
    pub(crate) fn drop_segments_before(&mut self, new_start: u64) {
        assert!(
            new_start >= self.start() && new_start <= self.segment_synced_end,
            "new start is outside the synced log"
        );
        let segments = self.shared.segments();
        let sealed = &segments[..segments.len() - 1];
        let dropped = sealed.partition_point(|s| s.end() <= new_start);
        self.shared.set_start(new_start);
        segments[dropped].deleted_end.store(new_start, Ordering::Relaxed);
        self.corrupt.retain(|range| range.end > new_start);
        // During a compaction, segments are dropped only when it ends.
        if dropped == 0 || self.is_compacting {
            return;
        }
        self.shared.set_segments(segments[dropped..].to_vec());
        segments[..dropped].iter().for_each(|segment| segment.note_dropped());
        let gone = |s: &Arc<Segment>| segments[..dropped].iter().any(|d| Arc::ptr_eq(d, s));
        self.maintenance.retain_seals(|s| !gone(s));
        self.rolled.retain(|s| !gone(s));
        let paths: Vec<PathBuf> = segments[..dropped].iter().map(|s| s.path().to_owned()).collect();
        self.maintenance.queue_removal(paths);
        self.check_segments();
    }

    /// Durably replaces the log with an empty one that starts at `offset`, for a replica whose end
    /// lies before the leader's start. `producers` is the leader's producer state before `offset`,
    /// as [`ProducerStates::image_with_markers`] encodes it; it replaces the local state.
    ///
    /// # Errors
    /// [`LogError::OutOfRange`] if `offset` lies before the log's end;
    /// [`LogError::ResourceExhausted`] before anything was dropped, or with the log poisoned: then
    /// it may be opened again; [`LogError::Io`] poisons the log.
    pub fn restart_at(&mut self, offset: u64, producers: &[u8]) -> LogResult<()> {
        self.refuse_if_poisoned()?;
        let end = self.faulty.as_ref().map_or(self.end(), |f| f.end);
        if offset < end {
            return Err(LogError::OutOfRange { offset, held: self.start()..end });
        }
        self.is_blank = false;
        let inherited = ProducerStates::decode(producers).filter(|it| it.offset == offset);
        if inherited.is_some() {
            // Persist it before the new start: it is not sent again once the log starts there.
            let path = self.dir.clone();
            let written = self.snapshots.inherit(offset, producers);
            written.map_err(|error| self.refused(error, &path))?;
        }
        match self.start_file.raise(offset) {
            Err(LogError::Io { path, source }) => return Err(self.poison(source, &path)),
            other => other?,
        }
        // From here on the old content is gone, whatever happens.
        self.cancel_jobs();
        self.cancel_syncs();
        (self.producers, *self.shared.transactions_mut()) =
            inherited.map(|it| (it.states, it.transactions)).unwrap_or_default();
        let begun = self.begin_empty(offset);
        self.poisoned = begun.is_err();
        begun?;
        assert_eq!((self.start(), self.end()), (offset, offset), "a restarted log must be empty");
        self.check_segments();
        self.check();
        Ok(())
    }

    fn begin_empty(&mut self, offset: u64) -> LogResult<()> {
        assert!(offset >= self.end(), "restart offset before the log end");
        let old = self.shared.segments();
        let reuse = self.active.base() == offset && self.active.size() == 0;
        let active = if reuse {
            self.active.clone()
        } else {
            let interval = self.config.index_interval_size.get();
            let created = Segment::create(&self.storage, &self.dir, offset, interval);
            Arc::new(created.map_err(LogError::io(&self.dir))?)
        };
        self.epochs.truncate(0);
        let path = self.epochs_file.path().to_owned();
        self.epochs_file.replace(&self.epochs).map_err(LogError::io(&path))?;
        self.stored_epoch_count = 0;
        // Keep the leader's snapshot at `offset`. Without one, any snapshot there is stale.
        let kept_from = if self.producers.is_empty() { offset + 1 } else { offset };
        self.snapshots.restart(kept_from).map_err(LogError::io(&self.dir))?;
        self.storage.sync_dir(&self.dir).map_err(LogError::io(&self.dir))?;
        self.durable_dir_changes = self.dir_changes;
        self.shared.note_truncation();
        self.shared.set_epochs(self.epochs.clone());
        self.shared.set_start(offset);
        self.shared.set_segments(vec![active.clone()]);
        self.shared.note_truncation();
        self.active = active;
        self.note_cut(offset);
        self.rolled.clear();
        self.faulty = None;
        self.corrupt.clear();
        self.maintenance.retain_seals(|_| false);
        let gone = old.iter().filter(|s| !Arc::ptr_eq(s, &self.active));
        gone.clone().for_each(|segment| segment.note_dropped());
        self.maintenance.queue_removal(gone.map(|s| s.path().to_owned()).collect());
        Ok(())
    }
}

/// Computes the extent that the segment would have if it were truncated at `end`.
pub(super) fn extent_until(segment: &Segment, end: u64) -> LogResult<SegmentExtent> {
    let io = |error| LogError::Io { path: segment.path().to_owned(), source: error };
    let first_timestamp = segment.first_timestamp().filter(|_| end > segment.base());
    // The index is only a hint, so the end position comes from the last kept batch's header.
    let entry = end.checked_sub(1).and_then(|last| segment.index.find_offset(last));
    let (offset, position, mut max_timestamp) = entry.map_or((segment.base(), 0, -1), |e| {
        let offset = segment.base() + u64::from(e.offset_delta);
        (offset, u64::from(e.position), e.max_timestamp_before)
    });
    let at = |size, max_timestamp| SegmentExtent { size, end, max_timestamp, first_timestamp };
    if offset == end {
        return Ok(at(position, max_timestamp));
    }
    let file = segment.file().map_err(io)?;
    let mut walker = Walker::new(&*file, position, offset, segment.size());
    while walker.offset() < end {
        match walker.peek().map_err(io)? {
            Frame::Batch(header) => {
                max_timestamp = max_timestamp.max(header.max_timestamp());
                walker.advance(&header);
            }
            Frame::End => break,
            Frame::Bad(reason) => {
                return Err(LogError::Corrupt {
                    path: segment.path().to_owned(),
                    position: walker.position(),
                    offsets: walker.offset()..segment.end(),
                    reason,
                });
            }
        }
    }
    if walker.offset() != end {
        return Err(LogError::InsideBatch { offset: end });
    }
    Ok(at(walker.position(), max_timestamp))
}
