//! Reading a log from any thread, concurrently with the writer.

use std::io;
use std::ops::{Deref, DerefMut, Range};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, RwLock};

use bytes::Bytes;

use crate::batch::{BatchHeader, HEADER_SIZE, Marker};
use crate::epochs::EpochHistory;
use crate::log_error::{Corruption, LogError, LogResult};
use crate::reader::{Next, Reader};
use crate::segment::Segment;
use crate::transactions::{AbortedTransaction, Transactions};

/// Maximum number of corruption reports queued for the owner. Further ones are dropped, and are
/// reported again by the next read of the range.
const CORRUPTION_REPORTS: usize = 16;

/// Shared by all blank logs.
static NO_SEGMENTS: LazyLock<Arc<Vec<Arc<Segment>>>> = LazyLock::new(Arc::default);
static NO_EPOCHS: LazyLock<Arc<EpochHistory>> = LazyLock::new(Arc::default);
static NO_TRANSACTIONS: LazyLock<Transactions> = LazyLock::new(Transactions::default);

/// What the owner of a log shares with its readers.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Ascending; the last one is active. Empty only while a blank log is unloaded.
    segments: RwLock<Arc<Vec<Arc<Segment>>>>,
    epochs: RwLock<Arc<EpochHistory>>,
    /// Allocated by the first change.
    transactions: RwLock<Option<Box<Transactions>>>,
    start: AtomicU64,
    /// Incremented by truncations, so that a reader can tell a concurrent one from corruption.
    generation: AtomicU64,
    /// Corrupt ranges that readers have found and the owner has not collected yet.
    corrupted: Mutex<Vec<Range<u64>>>,
}

impl Shared {
    pub(crate) fn new(segments: Vec<Arc<Segment>>, epochs: EpochHistory, start: u64) -> Self {
        assert!(!segments.is_empty(), "a log has an active segment");
        Self {
            segments: RwLock::new(Arc::new(segments)),
            epochs: RwLock::new(Arc::new(epochs)),
            start: AtomicU64::new(start),
            ..Self::blank()
        }
    }

    /// For a log that has never held a batch, and is not loaded.
    pub(crate) fn blank() -> Self {
        Self {
            segments: RwLock::new(NO_SEGMENTS.clone()),
            epochs: RwLock::new(NO_EPOCHS.clone()),
            transactions: RwLock::default(),
            start: AtomicU64::new(0),
            generation: AtomicU64::new(0),
            corrupted: Mutex::default(),
        }
    }

    /// Drops the empty segment of a blank log. Readers find no batch either way.
    pub(crate) fn unload(&self) {
        *self.segments.write().unwrap_or_else(PoisonError::into_inner) = NO_SEGMENTS.clone();
    }

    pub(crate) fn segments(&self) -> Arc<Vec<Arc<Segment>>> {
        self.segments.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_segments(&self, segments: Vec<Arc<Segment>>) {
        assert!(!segments.is_empty(), "a log has an active segment");
        let ascend = |a: &Arc<Segment>, b: &Arc<Segment>| a.base() < b.base();
        debug_assert!(segments.is_sorted_by(ascend), "segments ascend");
        *self.segments.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(segments);
    }

    pub(crate) fn push_segment(&self, segment: Arc<Segment>) {
        let mut segments = Vec::clone(&self.segments());
        assert!(
            segments.last().is_none_or(|last| last.is_sealed()),
            "the last segment is unsealed"
        );
        segments.push(segment);
        self.set_segments(segments);
    }

    pub(crate) fn epochs(&self) -> Arc<EpochHistory> {
        self.epochs.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_epochs(&self, epochs: EpochHistory) {
        *self.epochs.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(epochs);
    }

    pub(crate) fn transactions(&self) -> impl Deref<Target = Transactions> {
        Locked(self.transactions.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn transactions_mut(&self) -> impl DerefMut<Target = Transactions> {
        Locked(self.transactions.write().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn start(&self) -> u64 {
        self.start.load(Ordering::Acquire)
    }

    pub(crate) fn set_start(&self, start: u64) {
        let before = self.start.swap(start, Ordering::AcqRel);
        assert!(before <= start, "the start only moves up");
    }

    pub(crate) fn note_truncation(&self) {
        self.generation.fetch_add(1, Ordering::AcqRel);
    }

    fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    fn note_corruption(&self, offsets: &Range<u64>) {
        let mut corrupted = self.corrupted.lock().unwrap_or_else(PoisonError::into_inner);
        if !offsets.is_empty()
            && corrupted.len() < CORRUPTION_REPORTS
            && !corrupted.contains(offsets)
        {
            corrupted.push(offsets.clone());
        }
    }

    /// Takes the corrupt ranges that readers have found since the last call.
    pub(crate) fn take_corruption(&self) -> Vec<Range<u64>> {
        std::mem::take(&mut *self.corrupted.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// A lock guard of transactions that may not be allocated yet.
struct Locked<G>(G);

impl<G: Deref<Target = Option<Box<Transactions>>>> Deref for Locked<G> {
    type Target = Transactions;

    fn deref(&self) -> &Transactions {
        self.0.as_deref().unwrap_or(&NO_TRANSACTIONS)
    }
}

impl<G: DerefMut<Target = Option<Box<Transactions>>>> DerefMut for Locked<G> {
    fn deref_mut(&mut self) -> &mut Transactions {
        self.0.get_or_insert_default()
    }
}

/// Whole batches, read without a copy unless they are still in their segment's buffer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Slice {
    /// Batches back to back: each element holds one or more whole batches of one segment. Sent in
    /// this order they are what a Fetch response carries.
    pub batches: Vec<Bytes>,
    /// Base offset of the first batch, at most the requested offset. Equal to the requested offset
    /// if the slice is empty.
    pub first_offset: u64,
    /// The offset for the next read: the end of the last batch.
    pub next_offset: u64,
}

impl Slice {
    /// Bytes of all batches.
    pub fn size(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    /// Whether there is no batch.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }
}

/// A reader's handle on a log: cheap to clone, and usable from any thread. It never waits for a
/// write.
///
/// A view does not know the decided end: every read takes the end that the caller may see. The
/// returned bytes stay valid when the segment is deleted. They change only if the range is
/// truncated, which never happens to decided batches.
///
/// Reads verify the checksum and leader epoch of every batch that they return. A page cache miss
/// blocks, so a thread that must not block calls [`LogView::is_resident`] first.
#[derive(Debug, Clone)]
pub struct LogView {
    shared: Arc<Shared>,
}

impl LogView {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// First offset that the log still holds.
    pub fn start(&self) -> u64 {
        self.shared.start()
    }

    /// First offset that is not in the log, synced or not.
    pub fn end(&self) -> u64 {
        self.shared.segments().last().map_or(0, |segment| segment.end())
    }

    /// Bytes of all batches in all segments.
    pub fn size(&self) -> u64 {
        self.shared.segments().iter().map(|s| s.size()).sum()
    }

    /// An estimate of the bytes from an offset on. It does not read the disk.
    pub fn size_from(&self, offset: u64) -> u64 {
        let part = |it: &Arc<Segment>| {
            let (count, after) = (it.end() - it.base(), it.end().saturating_sub(offset));
            (it.size() as f64 * after.min(count) as f64 / count.max(1) as f64) as u64
        };
        segments_from(&self.shared.segments(), offset).map(part).sum()
    }

    /// The base offset of the segment that is being written.
    pub fn active_start(&self) -> u64 {
        self.shared.segments().last().map_or(0, |it| it.base())
    }

    /// How many segments there are.
    pub fn segment_count(&self) -> usize {
        self.shared.segments().len().max(1)
    }

    /// The leader epochs of the log's batches.
    pub fn epochs(&self) -> Arc<EpochHistory> {
        self.shared.epochs()
    }

    /// Where the open transaction of a producer begins.
    pub fn open_transaction(&self, producer_id: i64) -> Option<u64> {
        self.shared.transactions().first_offset(producer_id)
    }

    /// The last marker of a producer, as long as it can be read.
    pub fn last_marker(&self, producer_id: i64) -> Option<Marker> {
        let end = self.shared.transactions().last_marker(producer_id)?.end;
        let slice = self.read(end - 1, 0, true, end).ok()?;
        let batch = slice.batches.first()?;
        Marker::parse(&BatchHeader::parse(batch).ok()?, &batch[HEADER_SIZE..])
    }

    /// The producers with an open transaction, and the offsets at which those begin.
    pub fn open_transactions(&self) -> Vec<(i64, u64)> {
        self.shared.transactions().open().collect()
    }

    /// How many producers have a transaction open here.
    pub fn open_transaction_count(&self) -> usize {
        self.shared.transactions().open_count()
    }

    /// The aborted transactions with records, or a marker, from `from` up to `end`. A
    /// `read_committed` consumer skips their producers' records, from each one's first offset to
    /// its marker.
    pub fn aborted_transactions(&self, from: u64, end: u64) -> Vec<AbortedTransaction> {
        self.shared.transactions().aborted_in(from, end)
    }

    /// The OffsetForLeaderEpoch result, with `end` as the visible log end: the greatest leader
    /// epoch not above `leader_epoch`, and the end of its batches.
    pub fn epoch_end_offset(&self, leader_epoch: i32, end: u64) -> Option<(i32, u64)> {
        self.shared.epochs().end_of(leader_epoch, self.start(), end)
    }

    /// The end of the records that the leader of an epoch can have had. A position that it stored
    /// lies beyond this only if an unsafe recovery has shortened the log since.
    pub fn end_as_of(&self, leader_epoch: u32) -> u64 {
        let found = self.epoch_end_offset(leader_epoch.try_into().unwrap_or(i32::MAX), self.end());
        found.map_or(self.end(), |(_, end)| end)
    }

    /// Reads whole batches below `end`, beginning with the one that contains `from`, as many as
    /// `max_size` bytes hold; with `min_one` at least one, however large. Nothing if `from` is
    /// `end`.
    ///
    /// # Errors
    /// [`LogError::OutOfRange`] if `from` is not in `start..=end`; [`LogError::Corrupt`] if the
    /// batch at `from` is corrupt (those before a corrupt one are returned without error);
    /// [`LogError::Io`].
    pub fn read(&self, from: u64, max_size: usize, min_one: bool, end: u64) -> LogResult<Slice> {
        self.retry(|| {
            let mut slice = Slice { batches: Vec::new(), first_offset: from, next_offset: from };
            self.check_range(from, end)?;
            if from == end {
                return Ok(slice);
            }
            for segment in segments_from(&self.shared.segments(), from) {
                // A full read must not touch the next segment, which may not be resident.
                let is_full = !slice.is_empty() && slice.size() >= max_size;
                if is_full || slice.next_offset >= end || segment.base() > slice.next_offset {
                    break;
                }
                match self.extend(&mut slice, segment, max_size, min_one, end) {
                    Ok(()) if slice.next_offset >= segment.end() => {}
                    Err(error) if slice.is_empty() => return Err(error),
                    Ok(()) | Err(_) => break,
                }
            }
            assert!(slice.first_offset <= from, "the read starts after the requested offset");
            assert!(slice.next_offset <= end, "the read passed the end offset");
            assert!(slice.is_empty() || slice.next_offset > from, "the read made no progress");
            let is_short = slice.size() <= max_size || (min_one && slice.batches.len() == 1);
            assert!(is_short, "only a first batch may be longer than asked for");
            Ok(slice)
        })
    }

    /// The batch that contains `offset`, for a thread that may wait for the device. It takes one
    /// search of the index, where [`LogView::load`] and [`LogView::read`] take three.
    ///
    /// # Errors
    /// As [`LogView::read`].
    pub fn load_batch(&self, offset: u64) -> LogResult<Option<Bytes>> {
        self.retry(|| {
            let end = self.end();
            self.check_range(offset, end)?;
            let segments = self.shared.segments();
            let segment = segments_from(&segments, offset).next().filter(|it| it.base() <= offset);
            let Some(segment) = segment else { return Ok(None) };
            Reader::at(segment, offset)?.loading().find(&self.shared.epochs(), end, |_| true)
        })
    }

    /// Continues a [read](LogView::read) with the batches of one segment.
    fn extend(
        &self,
        slice: &mut Slice,
        segment: &Segment,
        max_size: usize,
        min_one: bool,
        end: u64,
    ) -> LogResult<()> {
        let mut reader = Reader::at(segment, slice.next_offset)?;
        let epochs = self.shared.epochs();
        loop {
            let (left, is_first) = (max_size.saturating_sub(slice.size()), slice.is_empty());
            let Some(run) = reader.read(&epochs, left, min_one && is_first, end)? else {
                return Ok(());
            };
            if is_first {
                slice.first_offset = run.first_offset;
            }
            slice.next_offset = run.next_offset;
            slice.batches.push(run.bytes);
            if !reader.is_at_buffer() {
                return Ok(());
            }
        }
    }

    /// Whether [`LogView::read`] with these arguments would most likely not wait for the device.
    pub fn is_resident(&self, from: u64, max_size: usize) -> bool {
        crate::waiting::note_cache_check();
        let segments = self.shared.segments();
        let Some(first) = segments_from(&segments, from).next() else { return true };
        if !first.index.is_resident(from) {
            return false;
        }
        let mut reaches_end = false;
        let is_resident = file_ranges(&segments, from, max_size).all(|(segment, range)| {
            reaches_end |= range.end == segment.size() || segment.is_unsynced(range.start);
            is_range_resident(segment, range)
        });
        if !is_resident || reaches_end {
            return is_resident;
        }
        let size = first_batch_size(first, from);
        size <= max_size
            || file_ranges(&segments, from, size).all(|(it, range)| is_range_resident(it, range))
    }

    /// Whether the byte at `distance` after `from`, or else the log's last, is in the page cache.
    pub fn is_resident_ahead(&self, from: u64, distance: usize) -> bool {
        crate::waiting::note_cache_check();
        let segments = self.shared.segments();
        let Some(first) = segments_from(&segments, from).next() else { return true };
        first.index.is_resident(from)
            && file_ranges(&segments, from, distance)
                .last()
                .is_none_or(|(segment, range)| is_range_resident(segment, range.end - 1..range.end))
    }

    /// Asks the system to read ahead what [`LogView::read`] with these arguments would need.
    pub fn prefetch(&self, from: u64, max_size: usize) {
        for (segment, range) in file_ranges(&self.shared.segments(), from, max_size) {
            if let Ok(file) = segment.file() {
                file.prefetch(range);
            }
        }
    }

    /// Loads the range that [`LogView::read`] with these arguments needs into the page cache.
    /// Blocks. Errors are only logged; the following read returns them.
    pub fn load(&self, from: u64, max_size: usize) {
        self.load_ranges(from, max_size);
        let segments = self.shared.segments();
        let size = segments_from(&segments, from).next().map_or(0, |it| first_batch_size(it, from));
        if size > max_size {
            self.load_ranges(from, size);
        }
    }

    /// As [`LogView::load`], with one small read at a time, so that no sync waits long behind it.
    pub fn load_in_background(&self, from: u64, max_size: usize) {
        const STEP: usize = 256 << 10;
        for (segment, range) in file_ranges(&self.shared.segments(), from, max_size) {
            let Ok(file) = segment.file() else { continue };
            for step in range.clone().step_by(STEP).map(|at| at..range.end.min(at + STEP as u64)) {
                file.prefetch(step.clone());
                // The last call reports an error.
                let _ = file.load(step);
            }
        }
        self.load(from, max_size);
    }

    fn load_ranges(&self, from: u64, max_size: usize) {
        for (segment, range) in file_ranges(&self.shared.segments(), from, max_size) {
            if let Err(error) = segment.file().and_then(|file| file.load(range)) {
                tracing::warn!(
                    path = %segment.path().display(), %error,
                    "cannot load a segment range into the page cache; the read that needs it may \
                     fail"
                );
            }
        }
    }

    /// The first batch below `end` with a timestamp at or after `timestamp`. The first record at
    /// or after it lies in this batch, at an offset that only its (maybe compressed) records tell.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] and [`LogError::Io`].
    pub fn batch_for_timestamp(&self, timestamp: i64, end: u64) -> LogResult<Option<Bytes>> {
        self.batch_for_timestamp_in(timestamp, 0..end)
    }

    /// As [`LogView::batch_for_timestamp`], from the batch that contains `offsets.start` on.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] and [`LogError::Io`].
    pub fn batch_for_timestamp_in(
        &self,
        timestamp: i64,
        offsets: Range<u64>,
    ) -> LogResult<Option<Bytes>> {
        let end = offsets.end;
        self.retry(|| {
            let start = self.start().max(offsets.start);
            for segment in segments_from(&self.shared.segments(), start) {
                if segment.base() >= end {
                    break;
                }
                if segment.max_timestamp() < timestamp {
                    continue;
                }
                let mut reader = Reader::at_timestamp(segment, timestamp)?;
                let wanted =
                    |h: &BatchHeader| h.max_timestamp() >= timestamp && h.end_offset() > start;
                if let Some(found) = reader.find(&self.shared.epochs(), end, wanted)? {
                    return Ok(Some(found));
                }
            }
            Ok(None)
        })
    }

    /// Greatest timestamp of the batches below `end`; `None` if there are none or none has one.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] and [`LogError::Io`].
    pub fn max_timestamp(&self, end: u64) -> LogResult<Option<i64>> {
        self.max_timestamp_in(0..end)
    }

    /// As [`LogView::max_timestamp`], from the batch that contains `offsets.start` on.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] and [`LogError::Io`].
    pub fn max_timestamp_in(&self, offsets: Range<u64>) -> LogResult<Option<i64>> {
        let end = offsets.end;
        self.retry(|| {
            let start = self.start().max(offsets.start);
            let mut greatest = -1;
            for segment in segments_from(&self.shared.segments(), start) {
                if segment.base().max(start) >= end {
                    break;
                }
                if segment.base() >= start && segment.end() <= end {
                    greatest = greatest.max(segment.max_timestamp());
                    continue;
                }
                // The index's timestamps include those of trimmed batches.
                let entry = segment.index.find_offset(end - 1).filter(|_| segment.base() >= start);
                greatest = greatest.max(entry.map_or(-1, |it| it.max_timestamp_before));
                let from = segment.base() + entry.map_or(0, |it| u64::from(it.offset_delta));
                let mut reader = Reader::at(segment, from.max(start))?;
                while let Next::Batch(header) = reader.next(end)? {
                    greatest = greatest.max(header.max_timestamp());
                    reader.skip(&header);
                }
            }
            Ok(Some(greatest).filter(|t| *t >= 0))
        })
    }

    fn check_range(&self, from: u64, end: u64) -> LogResult<()> {
        let start = self.start();
        if from < start || from > end {
            return Err(LogError::OutOfRange { offset: from, held: start..end });
        }
        Ok(())
    }

    /// Runs `read`, and retries if it failed during a concurrent truncation or trim, which can look
    /// like corruption. Real corruption is reported to the owner through [`Log::corrupt`].
    ///
    /// [`Log::corrupt`]: crate::Log::corrupt
    fn retry<T>(&self, read: impl Fn() -> LogResult<T>) -> LogResult<T> {
        loop {
            let (generation, start) = (self.shared.generation(), self.start());
            let result = read();
            let moved = generation != self.shared.generation() || start != self.start();
            match result {
                Err(LogError::Corrupt { .. } | LogError::Io { .. }) if moved => {}
                Err(LogError::Io { path, source }) if source.kind() == io::ErrorKind::NotFound => {
                    let offsets = self.start()..self.start();
                    let reason = Corruption::Missing;
                    return Err(LogError::Corrupt { path, position: 0, offsets, reason });
                }
                other => {
                    if let Err(LogError::Corrupt { offsets, .. }) = &other {
                        self.shared.note_corruption(offsets);
                    }
                    return other;
                }
            }
        }
    }
}

/// The segments from the one that contains `from` on.
fn segments_from(segments: &[Arc<Segment>], from: u64) -> impl Iterator<Item = &Arc<Segment>> {
    let after = segments.partition_point(|s| s.base() <= from);
    segments[after.saturating_sub(1)..].iter()
}

fn is_range_resident(segment: &Segment, range: Range<u64>) -> bool {
    // Assume that unsynced bytes are cached: `mincore` costs more than a tailing consumer's read.
    segment.is_unsynced(range.start) || segment.file().is_ok_and(|file| file.is_resident(range))
}

/// The size of the batch that contains `from`, which a read returns whatever its limit is.
fn first_batch_size(segment: &Segment, from: u64) -> usize {
    match Reader::at(segment, from.max(segment.base())).and_then(|mut it| it.next(u64::MAX)) {
        Ok(Next::Batch(header)) => header.size(),
        Ok(Next::End) | Err(_) => 0,
    }
}

/// The byte ranges in each segment that a read of up to `max_size` bytes at `from` touches.
fn file_ranges(
    segments: &[Arc<Segment>],
    from: u64,
    max_size: usize,
) -> impl Iterator<Item = (&Arc<Segment>, Range<u64>)> {
    // A read also looks at the header of the batch that does not fit.
    let mut left = Some(max_size.saturating_add(HEADER_SIZE) as u64);
    segments_from(segments, from).map_while(move |segment| {
        let (wanted, size) = (left?, segment.size());
        let start = segment.index.find_offset(from).map_or(0, |entry| u64::from(entry.position));
        let skipped = if from > segment.base() { segment.index.interval() } else { 0 };
        let end = (start + skipped).saturating_add(wanted);
        left = end.checked_sub(size);
        let end = end.min(size);
        (start < end).then_some((segment, start..end))
    })
}
