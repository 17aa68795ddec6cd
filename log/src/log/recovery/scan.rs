//! The segment scan of log recovery.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Found, RecoveryReport, TAIL_CHECK_SIZE};
use crate::batch::BatchHeader;
use crate::epochs::EpochHistory;
use crate::epochs_file::EpochsFile;
use crate::file_names::{INDEX_SUFFIX, LOG_SUFFIX, file_name};
use crate::jobs::DELETED_EXTENSION;
use crate::log_error::{Corruption, LogError, LogResult};
use crate::rewrite::rewrite;
use crate::segment::{Segment, SegmentExtent};
use crate::start::StartFile;
use crate::storage::{File, Storage, find_nonzero, remove_if_there};
use crate::walk::{Frame, Walker};

/// Number of bytes that are zeroed from an invalid frame on.
const WIPE_SIZE: u64 = 1 << 20;

/// Number of bytes after a clean log end that are searched for stale data to zero.
const LOOK_SIZE: u64 = 64 << 10;

/// The state of a recovery in progress.
pub(super) struct Recovery<'a> {
    pub(super) storage: &'a Arc<dyn Storage>,
    pub(super) dir: &'a Path,
    pub(super) interval: u32,
    pub(super) mark: u64,
    pub(super) epochs: EpochHistory,
    /// The leader epoch file is intact.
    pub(super) epochs_intact: bool,
    /// If the epoch history was rebuilt: offsets of batches whose epochs contradict one another.
    pub(super) contradicting: Vec<Range<u64>>,
    pub(super) report: RecoveryReport,
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) unsealed: Vec<Arc<Segment>>,
    /// Set if the last segment's readable batches end below the durability mark.
    pub(super) tail_faulty: Option<Range<u64>>,
    pub(super) is_dir_synced: bool,
}

impl Recovery<'_> {
    /// Finishes an interrupted compaction by removing segments that were merged into an earlier
    /// one.
    pub(super) fn drop_joined(&mut self, found: &mut Found, joined: &Range<u64>) -> LogResult<()> {
        let is_inside = |base: u64| joined.start < base && base < joined.end;
        let first = found.segments.iter().find(|(base, _)| *base == joined.start);
        let are_left = found.segments.iter().any(|(base, _)| is_inside(*base));
        let Some(&(base, size)) = first.filter(|_| are_left) else { return Ok(()) };
        // Only a scan of its batches shows whether the merged file has replaced the first one.
        let segment = Segment::at(self.storage, self.dir, base, self.interval);
        let file = segment.file().map_err(LogError::io(segment.path()))?;
        let mut walker = Walker::new(&*file, 0, base, size);
        while walker.offset() < joined.end {
            let frame = walker.peek().map_err(LogError::io(segment.path()))?;
            let Frame::Batch(header) = frame else { return Ok(()) };
            walker.advance(&header);
        }
        for (base, _) in found.segments.extract_if(.., |(base, _)| is_inside(*base)) {
            self.remove_segment(base)?;
        }
        Ok(())
    }

    pub(super) fn remove_leftovers(&self, found: &Found) -> LogResult<()> {
        for name in &found.leftovers {
            let path = self.dir.join(name);
            remove_if_there(&**self.storage, &path).map_err(LogError::io(&path))?;
        }
        Ok(())
    }

    /// Removes segments that lie wholly before the log's start. Returns the start as far as known.
    pub(super) fn drop_before_start(
        &mut self,
        found: &mut Found,
        start_file: &StartFile,
    ) -> LogResult<u64> {
        let mut start = start_file.get();
        // A segment renamed as deleted records that the log starts after it, until there is disk
        // space to store the log start offset.
        if let Some(deleted) = found.deleted.last() {
            let next = found.segments.iter().find(|(base, _)| base > deleted);
            start = start.max(next.map_or(*deleted, |(base, _)| *base));
            match start_file.raise(start) {
                Ok(()) if found.embedded.is_some() => {}
                Ok(()) => {
                    self.sync_before_removal()?;
                    for base in &found.deleted {
                        let name = file_name(*base, &format!(".{DELETED_EXTENSION}"));
                        let path = self.dir.join(name);
                        remove_if_there(&**self.storage, &path).map_err(LogError::io(&path))?;
                    }
                }
                Err(LogError::ResourceExhausted { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        while found.segments.len() > 1 && found.segments[1].0 <= start {
            let (base, _) = found.segments.remove(0);
            self.remove_segment(base)?;
        }
        // A deletion that a full disk or a crash interrupted leaves the segment's index.
        let first = found.segments.first().map_or(0, |(base, _)| start.min(*base));
        for base in found.indexes.iter().filter(|base| **base < first) {
            let path = self.dir.join(file_name(*base, INDEX_SUFFIX));
            remove_if_there(&**self.storage, &path).map_err(LogError::io(&path))?;
        }
        Ok(start)
    }

    /// Removes all segments if the first one starts after both the log start and the mark. A crash
    /// before a directory sync can keep later files and lose earlier ones. None of their batches
    /// was acknowledged.
    pub(super) fn drop_headless(&mut self, found: &mut Found, start: u64) -> LogResult<()> {
        let first = found.segments.first().map_or(start, |(base, _)| *base);
        if first > start && first > self.mark {
            for (base, _) in std::mem::take(&mut found.segments) {
                self.remove_segment(base)?;
                self.report.cut_segment_count += 1;
            }
        }
        Ok(())
    }

    /// The last process may not have synced the rename that makes a segment obsolete.
    fn sync_before_removal(&mut self) -> LogResult<()> {
        if !std::mem::replace(&mut self.is_dir_synced, true) {
            self.storage.sync_dir(self.dir).map_err(LogError::io(self.dir))?;
        }
        Ok(())
    }

    fn remove_segment(&mut self, base: u64) -> LogResult<()> {
        self.sync_before_removal()?;
        for suffix in [INDEX_SUFFIX, LOG_SUFFIX] {
            let path = self.dir.join(file_name(base, suffix));
            remove_if_there(&**self.storage, &path).map_err(LogError::io(&path))?;
        }
        Ok(())
    }

    /// Renames an unreadable segment with acknowledged records, to keep it outside the log.
    fn set_aside(&self, base: u64) -> LogResult<()> {
        let path = self.dir.join(file_name(base, LOG_SUFFIX));
        let aside = path.with_extension("log.corrupt");
        tracing::error!(
            path = %aside.display(),
            "cannot read a segment; renaming it to keep it out of the log; check the disk"
        );
        self.storage.rename(&path, &aside).map_err(LogError::io(&path))
    }

    pub(super) fn recover_segments(&mut self, found: &[(u64, u64)], start: u64) -> LogResult<()> {
        self.rebuild_epochs(found)?;
        for (i, (base, file_size)) in found.iter().copied().enumerate() {
            let next_base = found.get(i + 1).map(|(next, _)| *next);
            if let Some(previous) = self.segments.last() {
                let end = previous.end();
                assert!(end <= base, "segments overlap");
                if end != base && end >= self.mark {
                    return self.cut_segments(&found[i..]);
                }
                if end != base {
                    self.rewrite_faulty(previous, base)?;
                    self.report.faulty.push(end..base);
                }
            }
            let interval = self.interval;
            let segment = Arc::new(Segment::at(self.storage, self.dir, base, interval));
            segment.deleted_end.store(start, Ordering::Relaxed);
            let sealed = next_base.is_some_and(|next| self.trust(&segment, next, file_size));
            if !sealed {
                self.recover_segment(&segment, file_size, start, next_base)?;
            }
            self.segments.push(segment);
        }
        if let Some(last) = self.segments.last() {
            // An end before the start is left for `recover_start`.
            if last.end() < self.mark && last.end() >= start {
                let seen_end =
                    last_intact_end(last, self.mark).map_err(LogError::io(last.path()))?;
                self.rewrite_faulty(last, seen_end)?;
                let faulty = last.end()..seen_end;
                self.report.faulty.push(faulty.clone());
                self.tail_faulty = Some(faulty);
            }
        }
        Ok(())
    }

    /// Rewrites the batches that follow a corrupt header and end at `end`, if that is beyond the
    /// mark. They will count as durable once the header is repaired.
    fn rewrite_faulty(&self, segment: &Segment, end: u64) -> LogResult<()> {
        if end <= self.mark {
            return Ok(());
        }
        let rewritten = segment.file().and_then(|it| rewrite(&*it, segment.size()..it.size()));
        rewritten.map_err(LogError::io(segment.path()))
    }

    /// Loads a sealed segment from its footer, if that matches the file size and the next segment.
    fn trust(&mut self, segment: &Segment, next_base: u64, file_size: u64) -> bool {
        let Some(footer) = segment.index.read_footer() else { return false };
        let size = u64::from(footer.size);
        if footer.end != next_base || size > file_size {
            return false;
        }
        let extent = SegmentExtent {
            size,
            end: footer.end,
            max_timestamp: footer.max_timestamp,
            first_timestamp: None,
        };
        segment.set_extent(extent, file_size);
        segment.set_sealed(true);
        segment.index.set_sealed(footer.entry_count);
        true
    }

    /// Finds the end of a segment that has no footer.
    fn recover_segment(
        &mut self,
        segment: &Arc<Segment>,
        file_size: u64,
        start: u64,
        next_base: Option<u64>,
    ) -> LogResult<()> {
        if file_size == 0 {
            return Ok(());
        }
        let io = |error| LogError::io(segment.path())(error);
        let file = segment.file().map_err(io)?;
        let entered = self.enter(segment, &*file, file_size, next_base).map_err(io)?;
        let (mut walker, mut max_timestamp) = entered;
        let from = walker.position();
        let mut tail: VecDeque<(u64, BatchHeader)> = VecDeque::new();
        let mut rewritten_end = 0;
        let bad = loop {
            if next_base == Some(walker.offset()) {
                break None;
            }
            let header = match self.step(&mut walker, next_base).map_err(io)? {
                Frame::Batch(header) => header,
                Frame::End => break None,
                Frame::Bad(corruption) => break Some(corruption),
            };
            let at = walker.position();
            if header.end_offset() > self.mark && at + header.size() as u64 > rewritten_end {
                rewritten_end = rewrite_batches(&*file, &mut walker, header).map_err(io)?;
                continue;
            }
            // Deleted records need no repair, and no peer could send them.
            if (start + 1..=self.mark).contains(&header.end_offset()) {
                let is_far =
                    |(p, h): &(u64, BatchHeader)| p + h.size() as u64 + TAIL_CHECK_SIZE < at;
                tail.push_back((at, header));
                while tail.front().is_some_and(is_far) {
                    tail.pop_front();
                }
            }
            if at > from {
                segment.index.note(header.base_offset(), at, max_timestamp);
            }
            max_timestamp = max_timestamp.max(header.max_timestamp());
            walker.advance(&header);
        };
        let (size, end) = (walker.position(), walker.offset());
        walker.seek(0, segment.base());
        let first_timestamp = match walker.peek() {
            Ok(Frame::Batch(header)) => Some(header.max_timestamp()),
            _ => None,
        };
        self.report.scanned_size += size - from;
        self.check_tail(&mut walker, &tail);
        segment.set_extent(SegmentExtent { size, end, max_timestamp, first_timestamp }, file_size);
        if next_base == Some(end) {
            segment.set_sealed(true);
            self.unsealed.push(segment.clone());
        } else if end >= self.mark {
            // If the last batch's length is corrupt, what follows is the rest of that batch.
            if self.report.faulty.last().is_none_or(|faulty| faulty.end != end) {
                self.wipe(segment, size..file_size, bad)?;
                // Appends get new pages, not those of a zero-fill that may have failed.
                file.evict(size..file_size);
            }
        } else if next_base.is_some() {
            segment.set_sealed(true);
        }
        Ok(())
    }

    /// Starts a scan at the last reliable index entry, and also returns the greatest timestamp
    /// before it. Ignores entries after `next_base`, which an index copied from another state of
    /// the log may have.
    fn enter<'f>(
        &self,
        segment: &Segment,
        file: &'f dyn File,
        file_size: u64,
        next_base: Option<u64>,
    ) -> io::Result<(Walker<'f>, i64)> {
        let limit = next_base.map_or(self.mark, |next| next.min(self.mark));
        if let Some(entry) = segment.index.load(limit, file_size)? {
            let offset = segment.base() + u64::from(entry.offset_delta);
            let mut walker = Walker::new(file, u64::from(entry.position), offset, file_size);
            if matches!(walker.peek()?, Frame::Batch(_)) {
                return Ok((walker, entry.max_timestamp_before));
            }
            segment.index.truncate(segment.base())?;
        }
        Ok((Walker::new(file, 0, segment.base(), file_size), -1))
    }

    /// Checks the next frame: in full beyond the mark, and only its header below the mark.
    fn step(&self, walker: &mut Walker<'_>, next_base: Option<u64>) -> io::Result<Frame> {
        let frame = walker.peek()?;
        let Frame::Batch(header) = frame else { return Ok(frame) };
        if let Err(corruption) = self.epochs.check(&header) {
            return Ok(Frame::Bad(corruption));
        }
        if let Some(expected) = next_base.filter(|next| header.end_offset() > *next) {
            // It would reach into the next segment.
            let found = header.end_offset();
            return Ok(Frame::Bad(Corruption::BaseOffset { found, expected }));
        }
        if (header.end_offset() > self.mark || self.hides_acked(walker, &header)?)
            && let Err(corruption) = walker.check(&header)
        {
            return Ok(Frame::Bad(corruption));
        }
        Ok(frame)
    }

    /// Whether a batch claims to end at the mark although one of an earlier offset follows. If its
    /// count is corrupt, those that follow were acknowledged and must not be wiped.
    fn hides_acked(&self, walker: &mut Walker<'_>, header: &BatchHeader) -> io::Result<bool> {
        if header.end_offset() != self.mark {
            return Ok(false);
        }
        let position = walker.position();
        walker.advance(header);
        let next = walker.peek()?;
        walker.seek(position, header.base_offset());
        Ok(matches!(next, Frame::Bad(Corruption::BaseOffset { found, .. }) if found < self.mark))
    }

    /// Verifies the checksums of the batches just below the mark. Their headers are valid, so a
    /// corrupt batch does not affect the others.
    fn check_tail(&mut self, walker: &mut Walker<'_>, tail: &VecDeque<(u64, BatchHeader)>) {
        for (position, header) in tail {
            walker.seek(*position, header.base_offset());
            if let Err(corruption) = walker.check(header) {
                let faulty = header.base_offset()..header.end_offset();
                tracing::error!(
                    dir = %self.dir.display(), ?faulty, %corruption,
                    "found corruption in acknowledged records; they must be repaired before they \
                     can be read"
                );
                self.report.faulty.push(faulty);
            }
        }
    }

    /// Zeroes stale bytes just after the end of the last segment.
    fn wipe(
        &mut self,
        segment: &Segment,
        rest: Range<u64>,
        bad: Option<Corruption>,
    ) -> LogResult<()> {
        let io = |error| LogError::io(segment.path())(error);
        let file = segment.file().map_err(io)?;
        let size = if bad.is_some() { WIPE_SIZE } else { LOOK_SIZE };
        let near = rest.start..rest.end.min(rest.start + size);
        // An unreadable range is zeroed too.
        let dirty = find_nonzero(&*file, near.clone()).unwrap_or(Some(near.start)).is_some();
        if !dirty {
            return Ok(());
        }
        if let Some(corruption) = bad {
            // A new epoch is stored with the segment's next sync. The WAL has its batches.
            if !matches!(corruption, Corruption::LeaderEpoch { found, expected } if found > expected)
            {
                tracing::warn!(
                    path = %segment.path().display(), position = rest.start, %corruption,
                    "discarding an incomplete, unacknowledged write at the end of the log"
                );
            }
            self.report.cut_size += near.end - near.start;
        }
        segment.wipe(near).map_err(io)
    }

    /// Removes the segments after a truncation point, newest first, so that a crash leaves no gap.
    fn cut_segments(&mut self, behind: &[(u64, u64)]) -> LogResult<()> {
        let was_acked = |(base, _): &(u64, u64)| *base < self.mark;
        assert!(!behind.iter().any(was_acked), "removing an acknowledged segment");
        for (base, _) in behind.iter().rev() {
            self.remove_segment(*base)?;
        }
        self.storage.sync_dir(self.dir).map_err(LogError::io(self.dir))?;
        self.report.cut_segment_count += behind.len();
        Ok(())
    }

    /// Determines the log start offset, and ensures that there is a segment to append to.
    pub(super) fn recover_start(&mut self, start: u64) -> LogResult<u64> {
        let end = self.segments.last().map_or(0, |s| s.end());
        let first = self.segments.first().map_or(start, |s| s.base());
        if first > start {
            // The first segment is missing, and no deletion was recorded.
            self.report.faulty.insert(0, start..first.min(self.mark.max(start)));
            self.report.faulty.retain(|range| !range.is_empty());
        }
        let start = start.max(first);
        let is_new = self.segments.is_empty() && self.mark == 0;
        if self.segments.is_empty() || end < start {
            for segment in std::mem::take(&mut self.segments) {
                if self.mark > start {
                    self.set_aside(segment.base())?;
                } else {
                    self.remove_segment(segment.base())?;
                }
            }
            self.unsealed.clear();
            let created = Segment::create(self.storage, self.dir, start, self.interval)
                .map_err(LogError::io(self.dir))?;
            // The first sync of a new log also syncs the directory.
            if !is_new {
                self.storage.sync_dir(self.dir).map_err(LogError::io(self.dir))?;
            }
            if self.mark > start {
                let faulty = start..self.mark;
                self.report.faulty = vec![faulty.clone()];
                self.tail_faulty = Some(faulty);
            }
            self.segments.push(Arc::new(created));
        }
        if let Some(last) = self.segments.last() {
            last.set_sealed(false);
        }
        let last = self.segments.last().cloned();
        self.unsealed.retain(|s| last.as_ref().is_none_or(|last| !Arc::ptr_eq(s, last)));
        debug_assert!(self.report.faulty.is_sorted_by_key(|range| range.start), "unsorted ranges");
        let was_acked = |range: &Range<u64>| range.start < self.mark;
        debug_assert!(self.report.faulty.iter().all(was_acked), "faulty range beyond the mark");
        Ok(start)
    }

    /// Makes the history and its file agree with the batches.
    pub(super) fn recover_epochs(&mut self, start: u64, file: &EpochsFile) -> LogResult<()> {
        let end = self.segments.last().map_or(0, |s| s.end());
        let mut changed = self.epochs.truncate(end);
        if !self.epochs_intact {
            self.report.epochs_rebuilt = true;
            changed = true;
            // The scan ended a segment at any contradiction that it reached. Report the others.
            let is_held = |range: &Range<u64>| {
                let holds = |s: &Arc<Segment>| s.base() <= range.start && range.start < s.end();
                range.end > start && self.segments.iter().any(holds)
            };
            self.report.faulty.extend(self.contradicting.drain(..).filter(is_held));
            self.report.faulty.sort_by_key(|range| range.start);
        }
        // Keep the epochs of the whole first segment: scans also read batches before the start.
        changed |= self.epochs.trim(self.segments.first().map_or(start, |s| s.base()));
        // Repairing a faulty tail needs its epochs. A truncation drops them before any append.
        if changed && !(self.epochs_intact && self.tail_faulty.is_some()) {
            file.replace(&self.epochs).map_err(LogError::io(file.path()))?;
        }
        Ok(())
    }

    /// Rebuilds the epoch history from the batches if its file is corrupt, before anything uses it.
    /// Records the batches that contradict it or one another.
    fn rebuild_epochs(&mut self, found: &[(u64, u64)]) -> LogResult<()> {
        // An empty history is corrupt if the log has acknowledged batches.
        let was_acked = |(base, size): &(u64, u64)| *size > 0 && *base < self.mark;
        if self.epochs.entries().is_empty() && found.iter().any(was_acked) {
            self.epochs_intact = false;
        }
        if self.epochs_intact {
            return Ok(());
        }
        let known = self.epochs.entries().last().map_or(0, |e| e.start);
        let known_count = self.epochs.entries().len();
        for (i, (base, size)) in found.iter().copied().enumerate() {
            let next_base = found.get(i + 1).map(|(next, _)| *next);
            if size == 0 || next_base.is_some_and(|next| next <= known) {
                continue;
            }
            let segment = Segment::at(self.storage, self.dir, base, self.interval);
            let file = segment.file().map_err(LogError::io(segment.path()))?;
            let mut walker = Walker::new(&*file, 0, base, size);
            loop {
                let Frame::Batch(header) = walker.peek().map_err(LogError::io(segment.path()))?
                else {
                    // Intact batches after a corrupt range also contribute their epochs.
                    if walker.offset() < next_base.unwrap_or(self.mark) && walker.find_intact() {
                        continue;
                    }
                    break;
                };
                if next_base.is_some_and(|next| header.end_offset() > next) {
                    break;
                }
                let counts = header.end_offset() <= self.mark || walker.check(&header).is_ok();
                if header.base_offset() >= known && counts {
                    let faulty = note_epoch(&mut self.epochs, known_count, &header);
                    self.contradicting.extend(faulty);
                }
                walker.advance(&header);
            }
        }
        Ok(())
    }
}

/// Rewrites the walker's next batch and all that follow it, and returns the position of their end.
/// The walker then reads them again.
fn rewrite_batches(
    file: &dyn File,
    walker: &mut Walker<'_>,
    first: BatchHeader,
) -> io::Result<u64> {
    let start = walker.position();
    walker.advance(&first);
    while let Frame::Batch(header) = walker.peek()? {
        walker.advance(&header);
    }
    let end = walker.position();
    rewrite(file, start..end)?;
    walker.seek(start, first.base_offset());
    walker.forget();
    Ok(end)
}

/// Adds the next batch's epoch to a history whose first `known_count` entries are intact. If it
/// contradicts the history, returns the offsets that are unreliable.
fn note_epoch(
    epochs: &mut EpochHistory,
    known_count: usize,
    header: &BatchHeader,
) -> Option<Range<u64>> {
    let (epoch, mut faulty) = (header.leader_epoch(), header.base_offset()..header.end_offset());
    // Epochs never decrease. Either this one or an earlier, higher one is corrupt. There is no way
    // to tell which, so the batches of both are faulty.
    let mut is_intact = true;
    while let Some(last) = epochs.entries()[known_count..].last().copied()
        && last.leader_epoch > epoch
    {
        epochs.truncate(last.start);
        faulty.start = last.start;
        is_intact = false;
    }
    let last = epochs.entries().last();
    let is_next = last.map_or(epoch >= 0, |last| {
        epoch == last.leader_epoch || epoch > last.leader_epoch && header.base_offset() > last.start
    });
    if is_next {
        epochs.note(epoch, header.base_offset());
    }
    (!is_next || !is_intact).then_some(faulty)
}

/// End offset of the intact batches after the corruption that ends a segment; at least `mark`. The
/// mark may lag behind the acknowledged offsets, so these batches may have been acknowledged too.
fn last_intact_end(segment: &Segment, mark: u64) -> io::Result<u64> {
    let file = segment.file()?;
    let mut walker = Walker::new(&*file, segment.size(), segment.end(), file.size());
    let mut end = mark;
    while walker.find_intact() {
        while let Frame::Batch(header) = walker.peek()? {
            walker.advance(&header);
        }
        end = end.max(walker.offset());
    }
    Ok(end)
}
