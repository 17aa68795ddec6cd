//! Reading batches of one segment through its map.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::batch::{self, BatchError, BatchHeader, HEADER_SIZE};
use crate::epochs::EpochHistory;
use crate::log_error::{Corruption, LogError, LogResult};
use crate::segment::{BufferedFile, Segment};
use crate::storage::File;

/// Minimum size of the read window in bytes.
const WINDOW_SIZE: u64 = 32 << 10;

/// Consecutive whole batches in one buffer.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) bytes: Bytes,
    pub(crate) first_offset: u64,
    pub(crate) next_offset: u64,
}

/// The next item at a reader's position.
#[derive(Debug)]
pub(crate) enum Next {
    Batch(BatchHeader),
    /// The caller's end, or the segment's.
    End,
}

/// A cursor over the batches of one segment.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    segment: &'a Segment,
    file: Arc<BufferedFile>,
    /// Bytes of the segment that hold batches.
    size: u64,
    /// Position from which batches may be in the file's write buffer. Windows and runs end here, so
    /// that earlier bytes are not copied.
    buffer_position: u64,
    /// Offset from which batches are wanted.
    from: u64,
    /// Base offset and position of the next batch.
    offset: u64,
    position: u64,
    window: Bytes,
    window_position: u64,
    /// Each window is loaded into the page cache before it is read.
    is_loading: bool,
}

impl<'a> Reader<'a> {
    /// Begins at the index entry before the batch that contains `offset`.
    pub(crate) fn at(segment: &'a Segment, offset: u64) -> LogResult<Self> {
        assert!(segment.base() <= offset, "offset before the segment");
        let entry = segment.index.find_offset(offset);
        Self::begin(segment, offset, entry)
    }

    /// Begins at the index entry before the first batch with a timestamp at or after `timestamp`.
    pub(crate) fn at_timestamp(segment: &'a Segment, timestamp: i64) -> LogResult<Self> {
        let entry = segment.index.find_timestamp(timestamp);
        let offset = entry.map_or(segment.base(), |e| segment.base() + u64::from(e.offset_delta));
        Self::begin(segment, offset, entry)
    }

    fn begin(
        segment: &'a Segment,
        from: u64,
        entry: Option<crate::index_block::IndexEntry>,
    ) -> LogResult<Self> {
        let file = segment.buffered_file().map_err(LogError::io(segment.path()))?;
        let (offset, position) = entry.map_or((segment.base(), 0), |e| {
            (segment.base() + u64::from(e.offset_delta), u64::from(e.position))
        });
        let size = segment.size();
        Ok(Self {
            segment,
            buffer_position: file.buffer_position().unwrap_or(u64::MAX),
            file,
            size,
            from,
            offset,
            position,
            window: Bytes::new(),
            window_position: position,
            is_loading: false,
        })
    }

    /// Makes it wait for the device, and fail on a bad sector instead of raising a signal.
    pub(crate) fn loading(self) -> Self {
        Self { is_loading: true, ..self }
    }

    /// The next batch that ends after the wanted offset and not beyond `end`.
    #[inline(always)]
    pub(crate) fn next(&mut self, end: u64) -> LogResult<Next> {
        loop {
            if self.position >= self.size {
                return Ok(Next::End);
            }
            let header = self.header()?;
            if header.end_offset() > end {
                return Ok(Next::End);
            }
            if header.end_offset() > self.from {
                return Ok(Next::Batch(header));
            }
            self.skip(&header);
        }
    }

    /// Moves past the batch that [`next`](Self::next) returned.
    #[inline]
    pub(crate) fn skip(&mut self, header: &BatchHeader) {
        assert_eq!(header.base_offset(), self.offset, "skipping a batch that is not the next");
        self.position += header.size() as u64;
        assert!(self.position <= self.size, "a batch lies in its segment");
        self.offset = header.end_offset();
    }

    /// The first batch for which `wanted` is true. Fetch `epochs` after creating the reader.
    pub(crate) fn find(
        &mut self,
        epochs: &EpochHistory,
        end: u64,
        wanted: impl Fn(&BatchHeader) -> bool,
    ) -> LogResult<Option<Bytes>> {
        while let Next::Batch(header) = self.next(end)? {
            if wanted(&header) {
                self.verify(epochs, &header)?;
                return self.bytes(header.size()).map(Some);
            }
            self.skip(&header);
        }
        Ok(None)
    }

    /// Whole, checked batches of at most `max_size` bytes together, or one of any size with
    /// `min_one`. `None` if there are none. A corrupt batch ends the run, and is an error only at
    /// its beginning; the run also ends at [the buffer](Self::is_at_buffer). Fetch `epochs` after
    /// creating the reader.
    pub(crate) fn read(
        &mut self,
        epochs: &EpochHistory,
        max_size: usize,
        min_one: bool,
        end: u64,
    ) -> LogResult<Option<Run>> {
        let Next::Batch(first) = self.next(end)? else { return Ok(None) };
        let (begin, first_offset) = (self.position, first.base_offset());
        if first.size() > max_size && !min_one {
            return Ok(None);
        }
        self.look_ahead(max_size.max(first.size()) as u64);
        self.verify(epochs, &first)?;
        self.skip(&first);
        while !self.is_at_buffer()
            && let Ok(Next::Batch(header)) = self.next(end)
        {
            let whole = self.position + header.size() as u64 - begin;
            if whole > max_size as u64 || self.verify(epochs, &header).is_err() {
                break;
            }
            self.skip(&header);
        }
        let size = (self.position - begin) as usize;
        assert!(size <= max_size.max(first.size()), "a run is no longer than asked for");
        self.position = begin;
        let mut bytes = self.bytes(size)?;
        self.position += size as u64;
        if begin >= self.buffer_position && size < self.window.len() / 2 {
            // A slice would keep the whole copied window allocated.
            bytes = Bytes::copy_from_slice(&bytes);
        }
        Ok(Some(Run { bytes, first_offset, next_offset: self.offset }))
    }

    /// Whether the next batch is the first in the file's buffer, which begins another run.
    pub(crate) fn is_at_buffer(&self) -> bool {
        self.position == self.buffer_position
    }

    /// End position of a window of up to `size` bytes from the current position.
    fn window_end(&self, size: u64) -> u64 {
        let end = self.size.min(self.position.saturating_add(size));
        if self.position < self.buffer_position { end.min(self.buffer_position) } else { end }
    }

    /// Moves the window to the current position, so that a run of `size` bytes is one slice of it.
    fn look_ahead(&mut self, size: u64) {
        let range = self.position..self.window_end(size);
        let held = self.window_position + self.window.len() as u64;
        if range.end > held
            && let Ok(window) = self.read_window(range)
        {
            self.window = window;
            self.window_position = self.position;
        }
    }

    #[inline(always)]
    fn header(&mut self) -> LogResult<BatchHeader> {
        let size = (self.size - self.position).min(HEADER_SIZE as u64) as usize;
        let range = self.fill(size)?;
        let header = BatchHeader::parse(&self.window[range]).map_err(|e| self.corrupt(e.into()))?;
        if header.base_offset() != self.offset {
            let (found, expected) = (header.base_offset(), self.offset);
            return Err(self.corrupt(Corruption::BaseOffset { found, expected }));
        }
        // Otherwise the batch would look undecided, and readers would wait for it forever.
        if header.end_offset() > self.segment.end() {
            let (found, expected) = (header.end_offset(), self.segment.end());
            return Err(self.corrupt(Corruption::EndOffset { found, expected }));
        }
        let left = self.size - self.position;
        if header.size() as u64 > left {
            let (needed, available) = (header.size(), left as usize);
            return Err(self.corrupt(BatchError::Incomplete { needed, available }.into()));
        }
        Ok(header)
    }

    fn bytes(&mut self, size: usize) -> LogResult<Bytes> {
        self.fill(size).map(|range| self.window.slice(range))
    }

    /// The range of the window with `size` bytes at the position; the caller knows that the segment
    /// has them.
    #[inline(always)]
    fn fill(&mut self, size: usize) -> LogResult<Range<usize>> {
        let held = self.window_position..self.window_position + self.window.len() as u64;
        let wanted = self.position..self.position + size as u64;
        assert!(wanted.end <= self.size, "read beyond the last batch");
        if wanted.start < held.start || wanted.end > held.end {
            self.move_window(wanted)?;
        }
        let from = (self.position - self.window_position) as usize;
        Ok(from..from + size)
    }

    fn move_window(&mut self, wanted: Range<u64>) -> LogResult<()> {
        let range = wanted.start..self.window_end(WINDOW_SIZE).max(wanted.end);
        // The end of a window may be corrupt where its beginning is not.
        let read = self.read_window(range).or_else(|_| self.read_window(wanted.clone()));
        self.window = read.map_err(|_| self.corrupt(Corruption::Unreadable))?;
        self.window_position = wanted.start;
        Ok(())
    }

    fn read_window(&self, range: Range<u64>) -> io::Result<Bytes> {
        if self.is_loading && !self.file.is_resident(range.clone()) {
            self.file.load(range.clone())?;
        }
        self.file.read(range)
    }

    /// Verifies the checksum and the leader epoch of the batch at the position. The base offset was
    /// checked with the header.
    #[inline(always)]
    fn verify(&mut self, epochs: &EpochHistory, header: &BatchHeader) -> LogResult<()> {
        let range = self.fill(header.size())?;
        let checksum = batch::checksum(&self.window[range]);
        let intact = header.check_crc(checksum).map_err(Corruption::from);
        intact.and_then(|()| epochs.check(header)).map_err(|corruption| self.corrupt(corruption))
    }

    #[cold]
    fn corrupt(&self, reason: Corruption) -> LogError {
        let end = match reason {
            Corruption::Batch(BatchError::BadChecksum { .. }) | Corruption::LeaderEpoch { .. } => {
                self.corrupt_batch_end().unwrap_or(self.segment.end())
            }
            _ => self.segment.end(),
        };
        LogError::Corrupt {
            path: self.segment.path().to_owned(),
            position: self.position,
            offsets: self.offset..end.max(self.offset),
            reason,
        }
    }

    /// End of the batch at the position, whose header is intact.
    fn corrupt_batch_end(&self) -> Option<u64> {
        let from = (self.position - self.window_position) as usize;
        BatchHeader::parse(self.window.get(from..)?).ok().map(|h| h.end_offset())
    }
}
