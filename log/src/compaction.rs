//! Log compaction: rewrites sealed segments without their obsolete records.
//!
//! The caller decides what to keep of each batch, and this module writes the result. A removed
//! batch leaves a [gap](Batch::gap), and adjacent gaps of one leader epoch are merged. Small
//! adjacent segments are merged too, so that a shrinking log has fewer files.
//!
//! A new segment is written beside the old ones, synced, and replaces the first of them by one
//! rename. Readers that hold the old ones continue to read them.

pub(crate) mod progress;

use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::batch::{Batch, BatchHeader};
use crate::epochs::EpochHistory;
use crate::log_error::{Corruption, LogError, LogResult};
use crate::mutex::lock;
use crate::reader::Reader;
use crate::segment::seal::{self, Checked};
use crate::segment::{Fence, Segment, SegmentExtent};
use crate::storage::{File, Storage, remove_if_there, temporary_path};

use progress::ProgressFile;

/// Size of the write buffer in bytes.
const WRITE_SIZE: usize = 1 << 20;

/// Number of unsynced bytes above which the output is synced.
const BACKLOG_SIZE: u64 = 16 << 20;

/// The caller's decision about one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kept {
    /// Keep the batch unchanged.
    All,
    /// Replace it with this batch, which covers the same offsets.
    Changed(Bytes),
    /// Remove the batch.
    Nothing,
}

/// The result of one step of a [`Compaction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// There is more to do.
    More,
    /// All segments have been processed.
    Done,
    /// The log was truncated in the meantime. Start a new compaction.
    Void,
}

/// Segments that were rewritten, and the segment that replaces them.
#[derive(Debug)]
pub(crate) struct Rewritten {
    pub(crate) old: Vec<Arc<Segment>>,
    pub(crate) new: Arc<Segment>,
}

/// An incremental compaction of sealed segments, oldest first, that can run on any thread. Created
/// by [`Log::compact`](crate::Log::compact). Return it to the log after each step.
#[derive(Debug)]
pub struct Compaction {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) dir: PathBuf,
    pub(crate) index_interval: u32,
    pub(crate) segment_size: u64,
    pub(crate) epochs: Arc<EpochHistory>,
    pub(crate) progress: Arc<ProgressFile>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) generation: u64,
    /// See [`Progress`](progress::Progress).
    pub(crate) removed_end: u64,
    /// The segments to compact: contiguous and in offset order.
    pub(crate) sources: Vec<Arc<Segment>>,
    /// End offset of the sources when the compaction started. A truncation may shorten them.
    pub(crate) end: u64,
    /// Index of the source being read. `offset` is the next offset to read.
    pub(crate) at: usize,
    pub(crate) offset: u64,
    pub(crate) output: Option<Output>,
    /// Replacements that the log has not applied yet. Changed only while the fence is held.
    pub(crate) rewritten: Arc<Mutex<Vec<Rewritten>>>,
}

impl Compaction {
    /// Exclusive end of the offsets that this compaction covers.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Processes about `size` bytes of batches, and starts the writeback of the output.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] and [`LogError::ResourceExhausted`] end the compaction and harm
    /// nothing; [`LogError::Io`] is a failure of the device.
    pub fn step(
        &mut self,
        size: usize,
        judge: impl FnMut(&BatchHeader, &Bytes) -> Kept,
    ) -> LogResult<Step> {
        match self.go_on(size, judge) {
            // A truncation may have removed the source files.
            Err(_) if self.is_void() => Ok(Step::Void),
            step => step,
        }
    }

    /// Whether the log was truncated since the compaction started.
    fn is_void(&self) -> bool {
        *lock(&self.fence) != self.generation
    }

    fn go_on(
        &mut self,
        size: usize,
        mut judge: impl FnMut(&BatchHeader, &Bytes) -> Kept,
    ) -> LogResult<Step> {
        let mut left = size;
        while left > 0 {
            let Some(source) = self.sources.get(self.at).cloned() else { return Ok(Step::Done) };
            let mut output = match self.output.take() {
                Some(output) => output,
                None => Output::begin(self, &source)?,
            };
            let source_end = self.sources.get(self.at + 1).map_or(self.end, |next| next.base());
            let mut reader = Reader::at(&source, self.offset)?;
            let run = reader.read(&self.epochs, left, true, source_end)?;
            let Some(run) = run else { return Err(output.corrupt(Corruption::Missing)) };
            assert!(run.next_offset > self.offset, "the read made no progress");
            left = left.saturating_sub(run.bytes.len());
            let mut rest = run.bytes;
            while !rest.is_empty() {
                // The batch was intact when read, but a truncation zeroes the mapped bytes.
                let header = BatchHeader::parse_whole(&rest);
                let header = header.map_err(|e| output.corrupt(e.into()))?;
                let (found, expected) = (header.base_offset(), self.offset);
                if found != expected {
                    return Err(output.corrupt(Corruption::BaseOffset { found, expected }));
                }
                let batch = rest.split_to(header.size());
                output.take(&header, &batch, judge(&header, &batch))?;
                self.offset = header.end_offset();
            }
            if self.offset < source_end {
                self.output = Some(output);
                continue;
            }
            self.at += 1;
            if self.joins_next(&output) {
                self.output = Some(output);
            } else if !self.install(output)? {
                return Ok(Step::Void);
            }
        }
        if let Some(output) = &mut self.output {
            output.write_back()?;
        }
        Ok(if self.at < self.sources.len() { Step::More } else { Step::Done })
    }

    /// Persists that the log is compacted up to `end`, unless it was truncated in the meantime.
    /// `time_ms` is the start time of the compaction.
    ///
    /// # Errors
    /// As [`Compaction::step`].
    pub fn finish(&mut self, end: u64, time_ms: i64) -> LogResult<()> {
        assert!(end <= self.end(), "end beyond the compacted range");
        assert!(self.output.is_none(), "the last output is not installed");
        let current = lock(&self.fence);
        if *current != self.generation {
            return Ok(());
        }
        self.progress.change(|it| {
            it.compacted_end = it.compacted_end.max(end);
            it.time_ms = time_ms;
        })
    }

    /// Whether the next segment goes into the same file.
    fn joins_next(&self, output: &Output) -> bool {
        self.sources.get(self.at).is_some_and(|next| {
            let offset_count = next.end() - output.segment.base();
            output.size + next.size() <= self.segment_size && offset_count <= Batch::GAP_LENGTH
        })
    }

    /// Replaces the source segments with the new one. Returns `false` if the log was truncated in
    /// the meantime.
    fn install(&mut self, mut output: Output) -> LogResult<bool> {
        output.close_gap()?;
        output.sync()?;
        let old = self.sources[output.first..self.at].to_vec();
        let Some((first, others)) = old.split_first() else { unreachable!("no source segment") };
        let (storage, dir) = (&*self.storage, &self.dir);
        let io = || LogError::io(dir);
        let new = output.segment.clone();
        {
            let current = lock(&self.fence);
            if *current != self.generation {
                return Ok(false);
            }
            assert_eq!(output.end(), self.offset, "a new segment ends where the old ones did");
            for segment in &old {
                segment.pin().map_err(LogError::io(segment.path()))?;
            }
            self.progress.change(|it| {
                it.removed_end = it.removed_end.max(self.removed_end);
                if !others.is_empty() {
                    // Lets recovery finish an interrupted merge.
                    it.joined = first.base()..output.end();
                }
            })?;
            // The footer describes the old file, so its removal must be durable first.
            first.index.remove().map_err(io())?;
            storage.sync_dir(dir).map_err(io())?;
            storage.rename(&output.path, first.path()).map_err(io())?;
            storage.sync_dir(dir).map_err(io())?;
            for segment in others {
                segment.index.remove().map_err(io())?;
                remove_if_there(storage, segment.path()).map_err(io())?;
            }
            if !others.is_empty() {
                storage.sync_dir(dir).map_err(io())?;
            }
            output.is_installed = true;
            new.adopt(output.extent());
            *lock(&new.checked) = Some((self.generation, Box::new(output.checked.clone())));
            // A truncation that is waiting for the fence must see the new files.
            lock(&self.rewritten).push(Rewritten { old, new: new.clone() });
        }
        seal::seal(&new, new.size(), true, &self.fence, self.generation)?;
        Ok(true)
    }
}

/// A segment that is being written.
#[derive(Debug)]
pub(crate) struct Output {
    storage: Arc<dyn Storage>,
    /// Index of its first source segment.
    first: usize,
    /// The segment under its final path. The file is renamed to that path last.
    segment: Arc<Segment>,
    path: PathBuf,
    file: Arc<dyn File>,
    /// Batches that are not written yet.
    buffer: Vec<u8>,
    size: u64,
    written_back: u64,
    synced_size: u64,
    first_timestamp: Option<i64>,
    /// The data for the footer.
    checked: Checked,
    /// Offsets without a record, and their leader epoch.
    gap: Option<(std::ops::Range<u64>, i32)>,
    is_installed: bool,
}

impl Output {
    fn begin(compaction: &Compaction, source: &Segment) -> LogResult<Output> {
        let (storage, dir, base) = (&compaction.storage, &compaction.dir, source.base());
        assert_eq!(compaction.offset, base, "a new segment begins where an old one does");
        let segment = Segment::at(storage, dir, base, compaction.index_interval);
        let io = |error| LogError::io(segment.path())(error);
        let path = temporary_path(segment.path()).map_err(io)?;
        remove_if_there(&**storage, &path).map_err(io)?;
        let file = storage.create_file(&path).map_err(io)?;
        let checked = Checked::new(&segment);
        Ok(Output {
            storage: storage.clone(),
            first: compaction.at,
            segment: Arc::new(segment),
            path,
            file,
            buffer: Vec::new(),
            size: 0,
            written_back: 0,
            synced_size: 0,
            first_timestamp: None,
            checked,
            gap: None,
            is_installed: false,
        })
    }

    fn take(&mut self, header: &BatchHeader, batch: &Bytes, kept: Kept) -> LogResult<()> {
        match kept {
            Kept::All => self.push(header, batch),
            Kept::Changed(changed) => {
                let new = BatchHeader::parse_whole(&changed).map_err(|e| self.corrupt(e.into()))?;
                let same = (new.base_offset(), new.end_offset(), new.leader_epoch());
                let offsets = (header.base_offset(), header.end_offset(), header.leader_epoch());
                assert_eq!(same, offsets, "a changed batch must keep its offsets and epoch");
                self.push(&new, &changed)
            }
            Kept::Nothing => {
                let (offsets, epoch) =
                    (header.base_offset()..header.end_offset(), header.leader_epoch());
                match &mut self.gap {
                    Some((gap, of))
                        if *of == epoch && offsets.end - gap.start <= Batch::GAP_LENGTH =>
                    {
                        assert_eq!(gap.end, offsets.start, "merged gaps must be adjacent");
                        gap.end = offsets.end;
                        Ok(())
                    }
                    _ => {
                        self.close_gap()?;
                        self.gap = Some((offsets, epoch));
                        Ok(())
                    }
                }
            }
        }
    }

    fn push(&mut self, header: &BatchHeader, batch: &[u8]) -> LogResult<()> {
        self.close_gap()?;
        self.write(header, batch)
    }

    fn close_gap(&mut self) -> LogResult<()> {
        let Some((offsets, epoch)) = self.gap.take() else { return Ok(()) };
        let gap = Batch::gap(&offsets, epoch);
        self.write(gap.header(), gap.header().as_bytes())
    }

    fn write(&mut self, header: &BatchHeader, batch: &[u8]) -> LogResult<()> {
        assert_eq!(header.base_offset(), self.end(), "batches are contiguous");
        assert_eq!(batch.len(), header.size(), "batch size differs from its header");
        self.segment.index.note(self.end(), self.size, self.checked.max_timestamp());
        self.first_timestamp.get_or_insert(header.max_timestamp());
        self.checked.note(&self.segment, header);
        self.size += batch.len() as u64;
        self.buffer.extend_from_slice(batch);
        if self.buffer.len() >= WRITE_SIZE { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> LogResult<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let at = self.size - self.buffer.len() as u64;
        let written = self.file.write_at(&[IoSlice::new(&self.buffer)], at);
        self.buffer.clear();
        written.map_err(LogError::io(&self.path))
    }

    /// Starts the writeback of new data, and syncs if the backlog is large, because other syncs on
    /// the device would have to wait for all of it.
    fn write_back(&mut self) -> LogResult<()> {
        self.flush()?;
        self.file.evict(self.written_back..self.size);
        self.written_back = self.size;
        if self.size - self.synced_size > BACKLOG_SIZE { self.sync() } else { Ok(()) }
    }

    /// Syncs the output, except for a pending gap, which may still grow.
    fn sync(&mut self) -> LogResult<()> {
        self.flush()?;
        self.synced_size = self.size;
        self.file.sync().map_err(LogError::io(&self.path))
    }

    /// First offset that is not written.
    fn end(&self) -> u64 {
        self.checked.end()
    }

    fn extent(&self) -> SegmentExtent {
        assert_eq!(self.synced_size, self.size, "installing an unsynced segment");
        SegmentExtent {
            size: self.size,
            end: self.end(),
            max_timestamp: self.checked.max_timestamp(),
            first_timestamp: self.first_timestamp,
        }
    }

    fn corrupt(&self, reason: Corruption) -> LogError {
        let path = self.segment.path().to_owned();
        LogError::Corrupt { path, position: 0, offsets: self.end()..self.end(), reason }
    }
}

impl Drop for Output {
    /// Removes an uninstalled temporary file. If that fails, the next startup removes it.
    fn drop(&mut self) {
        if !self.is_installed {
            let _: io::Result<()> = self.storage.remove_file(&self.path);
        }
    }
}
