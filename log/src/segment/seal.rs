//! Sealing: writing the footer of a finished segment, so that recovery need not scan it.
//!
//! Batches that this process wrote were verified before the write, and rereading them would only
//! check the page cache, so their headers are summarized as they are appended. After a restart or a
//! truncation, the active segment's headers are read again, in steps that the owner can pace.
//! Recovered batches are verified in full.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crc_fast::{CrcAlgorithm, Digest};

use crate::batch::{Batch, BatchHeader};
use crate::epochs::EpochHistory;
use crate::index_block::{Footer, IndexEntry};
use crate::log_error::{Corruption, LogError, LogResult};
use crate::mutex::lock;
use crate::segment::{Fence, PREPARE_UNIT, Segment};
use crate::walk::{Frame, Walker};

/// Bytes that one step of a check covers.
const STEP_SIZE: u64 = 4 << 20;

/// Walks the batches of the segment's first `size` bytes and writes its index file again; with the
/// footer if those are all of a sealed segment. Does nothing if the log was truncated since
/// `generation`.
///
/// # Errors
/// [`LogError::Corrupt`] if a batch is corrupt; then no footer is written.
pub(crate) fn seal(
    segment: &Segment,
    size: u64,
    is_sealed: bool,
    fence: &Fence,
    generation: u64,
) -> LogResult<()> {
    let checked = check_on(segment, size, generation);
    let current = lock(fence);
    if *current != generation {
        // The log was truncated, which may have caused any error of the check.
        return Ok(());
    }
    let (checked, entries) = checked?;
    assert_eq!(checked.position, size, "the check did not reach the end");
    if !is_sealed {
        let result = segment.index.replace(&entries, None);
        return result.map_err(LogError::io(segment.path()));
    }
    assert!(segment.is_sealed(), "footer for an unsealed segment");
    assert_eq!(size, segment.size(), "a segment is sealed as a whole");
    let footer = checked.footer(segment, entries.len());
    segment.index.replace(&entries, footer.as_ref()).map_err(LogError::io(segment.path()))?;
    let file = segment.file().map_err(LogError::io(segment.path()))?;
    let unused = size.next_multiple_of(PREPARE_UNIT)..file.size();
    if !unused.is_empty() {
        file.release(unused);
    }
    segment.close();
    Ok(())
}

/// A check of all batches that a segment had at its beginning, in steps. It changes nothing.
#[derive(Debug)]
pub(crate) struct Scrub {
    pub(crate) segment: Arc<Segment>,
    size: u64,
    checked: Checked,
    epochs: Arc<EpochHistory>,
    fence: Arc<Fence>,
    generation: u64,
}

impl Scrub {
    pub(crate) fn new(
        segment: Arc<Segment>,
        epochs: Arc<EpochHistory>,
        fence: Arc<Fence>,
        generation: u64,
    ) -> Scrub {
        Scrub {
            size: segment.size(),
            checked: Checked::new(&segment),
            segment,
            epochs,
            fence,
            generation,
        }
    }

    /// Returns whether batches are left. It ends without a fault if the log was truncated since
    /// `generation`, or the segment is gone by now.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] if a batch is corrupt or cannot be read.
    pub(crate) fn step(&mut self) -> LogResult<bool> {
        let Scrub { segment, size, checked, epochs, fence, generation } = self;
        let until = (checked.position + STEP_SIZE).min(*size);
        match checked.extend(segment, *size, until, u64::MAX, Some(epochs), &mut Vec::new()) {
            _ if *lock(fence) != *generation => Ok(false),
            Err(LogError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Ok(false)
            }
            result => result.map(|()| checked.position < *size),
        }
    }
}

/// Verifies the whole segment, to locate the corruption that broke its chain of headers.
///
/// # Errors
/// [`LogError::Corrupt`] from the first corrupt batch on.
pub(crate) fn verify(segment: &Segment) -> LogResult<()> {
    let size = segment.size();
    Checked::new(segment).extend(segment, size, size, u64::MAX, None, &mut Vec::new())
}

/// Base offset of the first corrupt batch that overlaps `range` or makes it unreachable.
pub(crate) fn first_corrupt(
    segment: &Segment,
    range: &Range<u64>,
    epochs: &EpochHistory,
) -> Option<u64> {
    let (from, end) = (range.start.max(segment.base()), range.end.min(segment.end()));
    if from >= end {
        return None;
    }
    let Ok(file) = segment.file() else { return Some(from) };
    let (offset, position) = segment.index.find_offset(from).map_or((segment.base(), 0), |entry| {
        (segment.base() + u64::from(entry.offset_delta), u64::from(entry.position))
    });
    let mut walker = Walker::new(&*file, position, offset, segment.size());
    while walker.offset() < end {
        let Ok(Frame::Batch(header)) = walker.peek() else { return Some(walker.offset()) };
        let intact = |walker: &mut Walker<'_>| {
            walker.check(&header).is_ok() && epochs.check(&header).is_ok()
        };
        if header.end_offset() > from && !intact(&mut walker) {
            return Some(walker.offset());
        }
        walker.advance(&header);
    }
    None
}

/// A summary of the checked batches before a position in a segment.
#[derive(Debug, Clone)]
pub(crate) struct Checked {
    position: u64,
    /// First offset that was not checked.
    end: u64,
    /// Where the last index entry points, 0 if there is none.
    entry_position: u64,
    /// Checksum of all headers, which hold the checksums of their records.
    headers: Digest,
    max_timestamp: i64,
    leader_epoch: i32,
}

/// Whether [`seal`] need not read the batches before `position`.
pub(crate) fn is_checked(segment: &Segment, position: u64, generation: u64) -> bool {
    let known = lock(&segment.checked);
    known.as_ref().filter(|it| it.0 == generation).map_or(0, |it| it.1.position) >= position
}

/// Checks the next part of a segment's first `size` bytes, and saves the progress for [`seal`].
///
/// # Errors
/// [`LogError::Corrupt`] if a batch is corrupt.
pub(crate) fn check_ahead(
    segment: &Segment,
    size: u64,
    fence: &Fence,
    generation: u64,
) -> LogResult<()> {
    let mut checked = known(segment, generation).unwrap_or_else(|| Checked::new(segment));
    let end = (checked.position + STEP_SIZE).min(size);
    let result = checked.extend(segment, size, end, segment.found_size(), None, &mut Vec::new());
    if *lock(fence) != generation {
        return Ok(());
    }
    result?;
    *lock(&segment.checked) = Some((generation, Box::new(checked)));
    Ok(())
}

/// Summarizes batches before they are published. If the page cache dropped them before the segment
/// is sealed, each header would cost one operation of the device.
pub(crate) fn note_appended(segment: &Segment, batches: &[Batch], generation: u64) {
    let (mut known, size) = (lock(&segment.checked), segment.size());
    if size == 0 {
        *known = Some((generation, Box::new(Checked::new(segment))));
    }
    if let Some((of, checked)) = &mut *known
        && (*of, checked.position) == (generation, size)
    {
        batches.iter().for_each(|it| _ = checked.note(segment, it.header()));
    }
}

fn known(segment: &Segment, generation: u64) -> Option<Checked> {
    let known = lock(&segment.checked);
    known.as_ref().filter(|(of, _)| *of == generation).map(|(_, checked)| Checked::clone(checked))
}

/// Checks the first `size` bytes. Resumes after [`check_ahead`] if the index has those entries.
fn check_on(
    segment: &Segment,
    size: u64,
    generation: u64,
) -> LogResult<(Checked, Vec<IndexEntry>)> {
    let known = known(segment, generation).filter(|known| known.position <= size);
    let known = known.and_then(|it| Some((segment.index.entries_before(it.position)?, it)));
    let (mut entries, mut checked) = known.unwrap_or_else(|| (Vec::new(), Checked::new(segment)));
    checked.extend(segment, size, size, segment.found_size(), None, &mut entries)?;
    Ok((checked, entries))
}

impl Checked {
    pub(crate) fn new(segment: &Segment) -> Self {
        Self {
            position: 0,
            end: segment.base(),
            entry_position: 0,
            headers: Digest::new(CrcAlgorithm::Crc32Iscsi),
            max_timestamp: -1,
            leader_epoch: -1,
        }
    }

    /// Walks on to the first batch that begins at or after `until`; `size` bytes hold batches.
    /// Those that begin before `read_end` are read whole.
    fn extend(
        &mut self,
        segment: &Segment,
        size: u64,
        until: u64,
        read_end: u64,
        epochs: Option<&EpochHistory>,
        entries: &mut Vec<IndexEntry>,
    ) -> LogResult<()> {
        let file = segment.file().map_err(LogError::io(segment.path()))?;
        let mut walker = Walker::new(&*file, self.position, self.end, size);
        while walker.position() < until {
            let corruption = match walker.peek().map_err(LogError::io(segment.path()))? {
                Frame::Batch(header) => {
                    let is_read = walker.position() < read_end
                        && header.end_offset() > segment.deleted_end.load(Ordering::Relaxed);
                    let intact = if is_read { walker.check(&header) } else { Ok(()) }
                        .and_then(|()| epochs.map_or(Ok(()), |epochs| epochs.check(&header)));
                    match intact {
                        Ok(()) => {
                            entries.extend(self.note(segment, &header));
                            walker.advance(&header);
                            continue;
                        }
                        Err(corruption) => corruption,
                    }
                }
                Frame::End => Corruption::Missing,
                Frame::Bad(corruption) => corruption,
            };
            return Err(LogError::Corrupt {
                path: segment.path().to_owned(),
                position: walker.position(),
                offsets: walker.offset()..segment.end().max(walker.offset()),
                reason: corruption,
            });
        }
        let walked = (walker.position(), walker.offset());
        assert_eq!((self.position, self.end), walked, "the summary does not match the scan");
        Ok(())
    }

    /// First offset that was not checked.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Greatest timestamp of the batches; -1 if none has one.
    pub(crate) fn max_timestamp(&self) -> i64 {
        self.max_timestamp
    }

    /// Builds the footer. `None` if the segment is too large for one, which is possible only if
    /// this log did not write it. Such a segment is scanned at each startup.
    fn footer(&self, segment: &Segment, entry_count: usize) -> Option<Footer> {
        Some(Footer {
            base: segment.base(),
            end: self.end,
            size: u32::try_from(self.position).ok()?,
            checksum: self.headers.clone().finalize() as u32,
            max_timestamp: self.max_timestamp,
            entry_count: entry_count as u32,
            leader_epoch: self.leader_epoch,
        })
    }

    /// Adds the next batch. Returns its index entry, if it gets one.
    pub(crate) fn note(&mut self, segment: &Segment, header: &BatchHeader) -> Option<IndexEntry> {
        let position = self.position;
        let is_due = position > 0 && position - self.entry_position >= segment.index.interval();
        let offset_delta = u32::try_from(header.base_offset() - segment.base()).ok();
        let place = offset_delta.zip(u32::try_from(position).ok()).filter(|_| is_due);
        let max_timestamp_before = self.max_timestamp;
        let entry = place.map(|(offset_delta, position)| IndexEntry {
            offset_delta,
            position,
            max_timestamp_before,
        });
        self.entry_position = if entry.is_some() { position } else { self.entry_position };
        self.headers.update(header.as_bytes());
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp());
        self.leader_epoch = self.leader_epoch.max(header.leader_epoch());
        self.end = header.end_offset();
        self.position += header.size() as u64;
        entry
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::memory::MemoryStorage;
    use crate::storage::Storage;

    #[test]
    fn values_beyond_32_bits_get_no_index_entry_or_footer() {
        let storage: Arc<dyn Storage> = Arc::new(MemoryStorage::new(0));
        let segment = Segment::at(&storage, Path::new("/"), 0, 1);
        let limit = u64::from(u32::MAX);
        // Returns whether a batch here gets an index entry, and whether its segment gets a footer.
        let note = |position, end| {
            let mut checked = Checked { position, end, ..Checked::new(&segment) };
            let gap = Batch::gap(&(end..end + 1), 1);
            let entry = checked.note(&segment, gap.header());
            (entry.is_some(), checked.footer(&segment, 1).is_some())
        };
        assert_eq!(note(limit - 100, 9), (true, true));
        assert_eq!(note(limit, 9), (true, false));
        assert_eq!(note(limit + 1, 9), (false, false));
        assert_eq!(note(100, limit + 1), (false, true));
    }
}
