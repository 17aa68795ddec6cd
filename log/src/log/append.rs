//! Appending batches and rolling segments.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::batch::{Batch, HEADER_SIZE, Marker};
use crate::error::is_resource_exhausted;
use crate::log::Log;
use crate::log_error::{LogError, LogResult};
use crate::segment::{Opened, Segment, seal};
use crate::waiting;

/// One element for each segment of an append, which nearly always has only one.
type PerSegment<T> = SmallVec<T, 1>;

/// Batches of one append that go into one segment.
struct Part {
    segment: Arc<Segment>,
    batches: Range<usize>,
    size: u64,
}

impl Log {
    /// Appends stamped batches, all or none. Readers see them at once; they are durable after the
    /// next sync.
    ///
    /// # Errors
    /// [`LogError::ResourceExhausted`] leaves the log as it was, and it may be tried again.
    /// [`LogError::NotContiguous`] if the batches do not continue the log, [`LogError::Faulty`] and
    /// [`LogError::Poisoned`] if nothing may be appended; [`LogError::Io`] poisons the log.
    pub fn append(&mut self, batches: &[Batch]) -> LogResult<()> {
        self.refuse_if_unwritable()?;
        self.check_continues(batches)?;
        // On a full disk the log may not have been prepared.
        let _exception = self.is_short().then(waiting::allow);
        let Some(first) = batches.first() else { return Ok(()) };
        let mut staged_size = self.staged_size(first);
        if staged_size == 0 {
            self.unstage();
        }
        self.sync_before_first_append()?;
        self.reserve_epochs(batches)?;
        let parts = self.place(batches)?;
        let files = self.reserve(&parts)?;
        assert_eq!(files.len(), parts.len(), "one file for each part");
        for (part, file) in parts.iter().zip(&files) {
            let batches = &batches[part.batches.clone()];
            let ahead = std::mem::take(&mut staged_size);
            // A log that syncs alone would have to write the buffer at once.
            let is_buffered =
                self.maintenance.shares_syncs && part.size <= self.config.carry_max_size.into();
            let written = if is_buffered && ahead == 0 && file.can_buffer() {
                part.segment.buffer(file, batches, self.maintenance.allocation_step())
            } else {
                part.segment.write(file, batches, ahead)
            };
            if let Err(error) = written {
                self.unstage();
                return Err(self.undo_write(&parts, &files[0], error));
            }
        }
        self.staged = None;
        for (part, file) in parts.iter().zip(&files) {
            part.segment.leave(file).map_err(|error| self.poison(error, part.segment.path()))?;
        }
        for part in parts {
            self.publish(part, batches);
        }
        assert_eq!(batches.last().map(Batch::end_offset), Some(self.end()), "incomplete append");
        self.unsynced.note(batches, self.config.carry_max_size);
        self.check();
        Ok(())
    }

    /// Whether the next append, of `batch` if it is known, would wait for the disk unless the log
    /// is [prepared](Log::prepare_appends). That happens after a startup and after a truncation.
    #[inline]
    pub fn needs_preparation(&self, batch: Option<&Batch>) -> bool {
        let unstages = self.staged.is_some() && batch.is_none_or(|it| self.staged_size(it) == 0);
        (self.sync_before_append || unstages || self.active.stale_end().is_some())
            && self.faulty.is_none()
            && !self.is_short()
    }

    /// Durably zeroes the old bytes after the log's end. Waits for the disk.
    ///
    /// # Errors
    /// As [`Log::append`].
    pub fn prepare_appends(&mut self) -> LogResult<()> {
        self.refuse_if_unwritable()?;
        self.unstage();
        let active = self.active.clone();
        if let Some(end) = active.stale_end() {
            let size = end.saturating_sub(active.size() + HEADER_SIZE as u64);
            let (_, has_synced) =
                active.reserve(size).map_err(|error| self.refused(error, active.path()))?;
            self.sync_before_append &= !has_synced;
        }
        self.sync_before_first_append()
    }

    fn check_continues(&self, batches: &[Batch]) -> LogResult<()> {
        let (mut end, mut epoch) = (self.end(), self.epochs.latest().unwrap_or(0));
        for batch in batches {
            let header = batch.header();
            let continues = header.base_offset() == end
                && header.leader_epoch() >= epoch
                && header.end_offset() - end == header.offset_count();
            if !continues {
                return Err(LogError::NotContiguous {
                    base_offset: header.base_offset(),
                    leader_epoch: header.leader_epoch(),
                });
            }
            (end, epoch) = (header.end_offset(), header.leader_epoch());
        }
        Ok(())
    }

    /// Syncs the zeros after the log end, which may be only in memory after a startup. Otherwise a
    /// crash could leave a new batch on the device followed by an old one that seems to continue
    /// it.
    pub(crate) fn sync_before_first_append(&mut self) -> LogResult<()> {
        if !self.sync_before_append {
            return Ok(());
        }
        if let Err(error) = self.active.sync() {
            let path = self.active.path().to_owned();
            return Err(self.refused(error, &path));
        }
        self.sync_before_append = false;
        Ok(())
    }

    pub(crate) fn reserve_epochs(&mut self, batches: &[Batch]) -> LogResult<()> {
        // This is the first write of every append, staged or not.
        self.is_blank = false;
        let mut latest = self.epochs.latest();
        let mut count = self.epochs.entries().len();
        for batch in batches {
            if latest.is_none_or(|e| batch.leader_epoch() > e) {
                latest = Some(batch.leader_epoch());
                count += 1;
            }
        }
        if count > self.epochs.entries().len() {
            match self.epochs_file.reserve(count) {
                Ok(created) => self.dir_changes += u64::from(created),
                Err(error) => {
                    let path = self.epochs_file.path().to_owned();
                    return Err(self.refused(error, &path));
                }
            }
        }
        Ok(())
    }

    /// Decides which segments the batches go to, and creates new ones.
    fn place(&mut self, batches: &[Batch]) -> LogResult<PerSegment<Part>> {
        let mut parts = PerSegment::new();
        let mut part = Part { segment: self.active.clone(), batches: 0..0, size: 0 };
        let mut first_timestamp = self.active.first_timestamp();
        for (i, batch) in batches.iter().enumerate() {
            let size = part.segment.size() + part.size;
            // A staged batch is already assigned to the active segment.
            if size > 0
                && self.staged_size(batch) == 0
                && self.must_roll(part.segment.base(), size, first_timestamp, batch)
            {
                let segment = match self.create_segment(batch.base_offset()) {
                    Ok(segment) => segment,
                    Err(error) => {
                        parts.push(part);
                        let path = self.dir.clone();
                        return Err(self.refused_after_roll(segments(&parts), error, &path));
                    }
                };
                parts.push(std::mem::replace(&mut part, Part { segment, batches: i..i, size: 0 }));
                first_timestamp = None;
            }
            first_timestamp = first_timestamp.or(Some(batch.header().max_timestamp()));
            part.batches.end = i + 1;
            part.size += batch.size() as u64;
        }
        parts.push(part);
        // The first part is the active segment's, and has no batches if the append starts by
        // rolling.
        assert!(
            Arc::ptr_eq(&parts[0].segment, &self.active),
            "first part is not the active segment"
        );
        Ok(parts)
    }

    pub(crate) fn create_segment(&self, base: u64) -> io::Result<Arc<Segment>> {
        assert!(base > self.active.base(), "new segment must start after the active one");
        let interval = self.config.index_interval_size.get();
        Segment::create(&self.storage, &self.dir, base, interval).map(Arc::new)
    }

    /// Rolls the active segment if appending `batch` would.
    pub(crate) fn roll_before(&mut self, batch: &Batch) -> LogResult<()> {
        let mut batch = batch.clone();
        batch.stamp(self.end(), batch.leader_epoch());
        let (base, size) = (self.active.base(), self.active.size());
        if size > 0 && self.must_roll(base, size, self.active.first_timestamp(), &batch) {
            let path = self.dir.clone();
            let created = self.create_segment(self.end());
            let segment = created.map_err(|error| self.refused(error, &path))?;
            self.begin_segment(segment);
        }
        Ok(())
    }

    /// Opens the parts' files and reserves the space.
    fn reserve(&mut self, parts: &[Part]) -> LogResult<PerSegment<Opened>> {
        assert!(!self.sync_before_append, "the log end must be synced first");
        let mut files = PerSegment::new();
        for part in parts {
            let (file, late) = part.segment.reserve(part.size).map_err(|error| {
                self.refused_after_roll(segments(parts), error, part.segment.path())
            })?;
            self.maintenance.note_reserve(late, &self.config);
            files.push(file);
        }
        Ok(files)
    }

    fn must_roll(&self, base: u64, size: u64, first_timestamp: Option<i64>, batch: &Batch) -> bool {
        let timestamp = batch.header().max_timestamp();
        let age = match first_timestamp {
            Some(first) if first >= 0 && timestamp >= 0 => {
                u64::try_from(timestamp.saturating_sub(first)).unwrap_or(0)
            }
            _ => self.maintenance.age_ms(base),
        };
        let aged = self.config.segment_ms.is_some_and(|ms| age >= ms);
        let full = size + batch.size() as u64 > u64::from(self.config.segment_size.get());
        // Relative offsets must fit 32 bits, both in Kafka and in the index entries.
        let far = batch.end_offset() - base > i32::MAX as u64;
        aged || full || far || self.maintenance.roll_wanted
    }

    /// Like [`Log::refused`], and also removes the segments that the failed append created.
    pub(crate) fn refused_after_roll<'a>(
        &mut self,
        segments: impl IntoIterator<Item = &'a Arc<Segment>>,
        error: io::Error,
        path: &Path,
    ) -> LogError {
        match self.remove_created(segments) {
            Ok(()) => self.refused(error, path),
            Err(poisoned) => poisoned,
        }
    }

    /// Removes unused new segments. One that survived a crash would overlap later appends to the
    /// active segment, so the next sync also syncs the directory.
    fn remove_created<'a>(
        &mut self,
        segments: impl IntoIterator<Item = &'a Arc<Segment>>,
    ) -> LogResult<()> {
        let active = self.active.clone();
        for created in segments.into_iter().filter(|segment| !Arc::ptr_eq(segment, &active)) {
            assert_eq!(created.size(), 0, "removing a segment that has batches");
            let path = created.path();
            self.dir_changes += 1;
            self.storage.remove_file(path).map_err(|error| self.poison(error, path))?;
        }
        Ok(())
    }

    /// Handles a write that failed although its space was reserved, as can happen on a full
    /// copy-on-write file system. In that case the partial write is zeroed and the log is
    /// unchanged. `file` belongs to the active segment.
    fn undo_write(&mut self, parts: &[Part], file: &Opened, error: io::Error) -> LogError {
        let path = self.active.path().to_owned();
        if !is_resource_exhausted(&error) {
            return self.poison(error, &path);
        }
        let from = self.active.size();
        let _exception = waiting::allow();
        if let Err(error) = self.active.wipe_in(file, from..from + parts[0].size) {
            return self.poison(error, &path);
        }
        self.refused_after_roll(segments(parts), error, &path)
    }

    pub(crate) fn begin_segment(&mut self, segment: Arc<Segment>) {
        assert_eq!(segment.base(), self.end(), "a segment begins where the one before ends");
        assert_eq!(segment.size(), 0, "a new segment must be empty");
        self.active.set_sealed(true);
        self.rolled.push(std::mem::replace(&mut self.active, segment.clone()));
        self.shared.push_segment(segment);
        self.dir_changes += 1;
        self.maintenance.roll_wanted = false;
        self.maintenance.want_snapshot();
        self.check_segments();
    }

    fn publish(&mut self, part: Part, batches: &[Batch]) {
        if !Arc::ptr_eq(&part.segment, &self.active) {
            assert!(!part.batches.is_empty(), "rolled without a batch to append");
            self.begin_segment(part.segment.clone());
        }
        let batches = &batches[part.batches];
        let mut new_epoch = false;
        for batch in batches {
            let header = batch.header();
            new_epoch |= self.epochs.note(header.leader_epoch(), header.base_offset()).is_some();
            self.producers.note(&header.into());
            if header.is_transactional() {
                let marker = Marker::parse(header, batch.body());
                self.shared.transactions_mut().note(header, marker);
            }
        }
        if new_epoch {
            self.shared.set_epochs(self.epochs.clone());
        }
        let size = part.segment.size() + part.size;
        seal::note_appended(&part.segment, batches, self.maintenance.generation);
        part.segment.publish(batches);
        assert_eq!(part.segment.size(), size, "appended size differs from the reserved size");
        self.maintenance.note_appended(part.size);
    }
}

fn segments(parts: &[Part]) -> impl Iterator<Item = &Arc<Segment>> {
    parts.iter().map(|part| &part.segment)
}
