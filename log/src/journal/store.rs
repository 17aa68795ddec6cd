//! The journal without its thread: every method writes, syncs and returns.
//!
//! The simulator drives this directly; [`Journal`](super::Journal) drives it from its own thread.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::{JournalError, JournalOpenError};
use super::frame::{
    FRAME_PREFIX_SIZE, FRAMES_START, HEADER_SIZE, Header, Link, MAX_PAYLOAD_SIZE, encode_frame,
};
use super::queue::Submission;
use super::record::JournalRecord;
use super::recover::{Recovered, Repair, recover};
use super::state::{PartitionDurable, State};
use crate::error::is_resource_exhausted;
use crate::identity::Identity;
use crate::key::PartitionKey;
use crate::storage::{Access, File, Storage, read_file, temporary_path};

/// Size parameters, which tests reduce.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    /// Space is prepared in steps of this many bytes.
    pub(super) reserve_step: u64,
    /// Below this size a journal is not rewritten, however much of it is outdated.
    pub(super) rewrite_min_size: u64,
}

/// The production values.
const SIZES: Sizes = Sizes { reserve_step: 256 * 1024, rewrite_min_size: 1 << 20 };

/// A journal is rewritten when it is this many times as long as a rewritten one would be.
const REWRITE_FACTOR: u64 = 4;

/// A rewrite waits for an idle moment until the file is this many times `rewrite_min_size`.
const BUSY_FACTOR: u64 = 16;

/// No journal gets longer than this; a longer file is not read into memory.
const MAX_FILE_SIZE: u64 = 1 << 30;

/// What opening a journal found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalReport {
    /// Number of this opening: greater than that of every earlier one.
    pub incarnation: u64,
    /// Whether the journal was closed cleanly, so that it has every durability mark.
    pub clean: bool,
    /// Bytes of an unacknowledged torn write that were zeroed.
    pub torn_size: u64,
    /// Corrupt copies that were repaired from the intact ones.
    pub repaired_count: u64,
    /// The journal's progress before it was opened.
    pub progress: JournalProgress,
}

/// A counter that increases with each journal write, across rewrites, restarts and crashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalProgress(pub u64);

impl JournalProgress {
    /// Packs the generation, which each rewrite increments, and the frame sequence number. At one
    /// rewrite per second, the first layout lasts some months. The second has fewer bits for the
    /// sequence number, but still enough for the largest file.
    pub(super) fn new(generation: u64, sequence: u64) -> Self {
        const FIRST_FORM: u64 = 1 << 23;
        const LAST_SEQUENCE: u64 = (1 << 28) - 1;
        const _: () = assert!(FIRST_FORM << 40 == 1 << 63, "the second layout follows the first");
        Self(match generation.checked_sub(FIRST_FORM) {
            None => generation << 40 | sequence,
            Some(more) => 1 << 63 | more << 28 | sequence.min(LAST_SEQUENCE),
        })
    }
}

/// An open journal. After a failed write or sync every method returns [`JournalError::Failed`].
#[derive(Debug)]
pub struct JournalStore {
    storage: Arc<dyn Storage>,
    path: PathBuf,
    file: Arc<dyn File>,
    header: Header,
    state: State,
    position: u64,
    previous: u32,
    sequence: u64,
    /// File length at which a rewrite that found the disk full is tried again.
    rewrite_again_at: u64,
    /// The format that `state` needs. The file has an older one only while the disk is full.
    needed_format: u32,
    failed: Option<JournalError>,
    sizes: Sizes,
}

impl JournalStore {
    /// Atomically creates an empty journal for `identity`, replacing any existing file.
    ///
    /// # Errors
    /// Any IO error.
    pub fn create(storage: &dyn Storage, path: &Path, identity: Identity) -> io::Result<()> {
        Self::create_with(storage, path, identity, SIZES)
    }

    pub(super) fn create_with(
        storage: &dyn Storage,
        path: &Path,
        identity: Identity,
        sizes: Sizes,
    ) -> io::Result<()> {
        let header = Header { format: 1, identity, generation: 1 };
        write_fresh(storage, path, header, &State::default(), sizes).map(drop)
    }

    /// Whether a journal is intact and was never opened since it was created.
    ///
    /// # Errors
    /// Any IO error.
    pub fn is_unused(storage: &dyn Storage, path: &Path) -> io::Result<bool> {
        let content = read_file(storage, path, MAX_FILE_SIZE)?;
        Ok(recover(&content).is_ok_and(|recovered| recovered.state == State::default()))
    }

    /// Reads the state of each partition from a journal without modifying the file.
    ///
    /// # Errors
    /// See [`JournalOpenError`].
    pub fn read(
        storage: &dyn Storage,
        path: &Path,
    ) -> Result<BTreeMap<PartitionKey, PartitionDurable>, JournalOpenError> {
        Ok(recover(&read_file(storage, path, MAX_FILE_SIZE)?)?.state.partitions)
    }

    /// Opens an existing journal, zeroes a torn write, repairs corrupt copies, and records the new
    /// incarnation. Everything it found is durable when it returns.
    ///
    /// # Errors
    /// See [`JournalOpenError`].
    pub fn open(
        storage: Arc<dyn Storage>,
        path: &Path,
        identity: Identity,
    ) -> Result<(Self, JournalReport), JournalOpenError> {
        Self::open_with(storage, path, identity, SIZES)
    }

    pub(super) fn open_with(
        storage: Arc<dyn Storage>,
        path: &Path,
        identity: Identity,
        sizes: Sizes,
    ) -> Result<(Self, JournalReport), JournalOpenError> {
        let file = storage.open_file(path, Access::ReadWrite)?;
        if file.size() > MAX_FILE_SIZE {
            return Err(JournalOpenError::TooLong(file.size()));
        }
        let mut content = vec![0; file.size() as usize];
        file.read_at(&mut content, 0)?;
        let recovered = recover(&content)?;
        let found = recovered.header.identity;
        if found != identity {
            return Err(JournalOpenError::Foreign { found, expected: identity });
        }
        repair(&*storage, path, &*file, &content, &recovered)?;
        let mut report = JournalReport {
            incarnation: recovered.state.incarnation + 1,
            clean: recovered.state.closed,
            torn_size: recovered.torn.map_or(0, |torn| torn.end - torn.start),
            repaired_count: recovered.repairs.len() as u64,
            progress: JournalProgress::new(recovered.header.generation, recovered.sequence),
        };
        if recovered.state.incarnation == 0 {
            // A journal that was never opened counts as cleanly closed.
            report.clean = true;
        }
        let mut store = Self {
            storage,
            path: path.to_owned(),
            file,
            header: recovered.header,
            state: recovered.state,
            position: recovered.position,
            previous: recovered.previous,
            sequence: recovered.sequence,
            rewrite_again_at: 0,
            needed_format: recovered.header.format,
            failed: None,
            sizes,
        };
        store.write(&[JournalRecord::Incarnation(report.incarnation)])?;
        Ok((store, report))
    }

    /// The state of each partition, including all records written so far.
    #[must_use]
    pub fn partitions(&self) -> &BTreeMap<PartitionKey, PartitionDurable> {
        &self.state.partitions
    }

    /// The journal's current durable progress.
    #[must_use]
    pub fn progress(&self) -> JournalProgress {
        JournalProgress::new(self.header.generation, self.sequence)
    }

    /// Makes the records durable, all or none.
    ///
    /// # Errors
    /// See [`JournalError`]. `Failed` is fatal; all other errors leave the journal unchanged.
    pub fn write(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        self.reserve_for(records)?;
        self.admit(records)?;
        self.write_admitted(records)
    }

    /// Makes a group durable in one write, and returns each submission's result. A rejected
    /// submission does not affect the others. Also rewrites a journal that has become very long.
    pub fn write_group<D>(
        &mut self,
        group: Vec<Submission<D>>,
    ) -> Vec<(Submission<D>, Result<(), JournalError>)> {
        let all: Vec<JournalRecord> = group.iter().flat_map(|s| s.records.clone()).collect();
        if let Err(error) = self.reserve_for(&all) {
            return group.into_iter().map(|s| (s, Err(error.clone()))).collect();
        }
        let mut admitted = Vec::with_capacity(all.len());
        let mut results = Vec::with_capacity(group.len());
        for submission in group {
            let result = self.admit(&submission.records);
            if result.is_ok() {
                admitted.extend_from_slice(&submission.records);
            }
            results.push((submission, result));
        }
        if !admitted.is_empty()
            && let Err(error) = self.write_admitted(&admitted)
        {
            for (_, result) in results.iter_mut().filter(|(_, result)| result.is_ok()) {
                *result = Err(error.clone());
            }
        }
        if self.position >= BUSY_FACTOR * self.sizes.rewrite_min_size {
            // The group is durable even if this fails. `failure` reports the error to the caller.
            let _ = self.rewrite_if_outdated();
        }
        results
    }

    /// The error that stopped the journal, if any.
    #[must_use]
    pub fn failure(&self) -> Option<&JournalError> {
        self.failed.as_ref()
    }

    /// Prepares the file for a write of these records: its format, and space.
    ///
    /// # Errors
    /// `DiskFull`, `TooLarge`, `Failed`.
    fn reserve_for(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        let size = payload_size(records);
        if size > MAX_PAYLOAD_SIZE {
            return Err(JournalError::TooLarge { size, limit: MAX_PAYLOAD_SIZE });
        }
        let formats = records.iter().map(JournalRecord::format);
        self.needed_format = formats.fold(self.needed_format, u32::max);
        self.upgrade_format()?;
        self.reserve(2 * (FRAME_PREFIX_SIZE + size) as u64 + FRAME_PREFIX_SIZE as u64)
    }

    /// Rewrites the file in the format that its records need, since an older release would take
    /// unknown records for corruption.
    ///
    /// On a full disk the new records stay in memory until a rewrite succeeds. Nothing waits for
    /// them, whereas elections wait for the promises that they would hold up.
    fn upgrade_format(&mut self) -> Result<(), JournalError> {
        self.refuse_if_failed()?;
        if self.needed_format == self.header.format {
            return Ok(());
        }
        match self.rewrite() {
            Err(JournalError::DiskFull) => Ok(()),
            result => result,
        }
    }

    /// Validates records and applies them to the in-memory state. They must be written next.
    ///
    /// # Errors
    /// `Regression`, in which case none is applied.
    fn admit(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        self.state
            .apply(records)
            .map_err(|regression| JournalError::Regression { key: regression.0.key() })
    }

    /// Writes one frame of admitted records and syncs it, into space reserved before.
    ///
    /// # Errors
    /// `Failed`.
    fn write_admitted(&mut self, records: &[JournalRecord]) -> Result<(), JournalError> {
        self.refuse_if_failed()?;
        let is_writable = |record: &&JournalRecord| record.format() <= self.header.format;
        let records: Vec<JournalRecord> = records.iter().filter(is_writable).cloned().collect();
        if records.is_empty() {
            return Ok(());
        }
        let link = Link {
            generation: self.header.generation,
            previous: self.previous,
            sequence: self.sequence,
        };
        let (frame, crc) = encode_frame(link, &records);
        let end = self.position + 2 * frame.len() as u64;
        assert!(end + FRAME_PREFIX_SIZE as u64 <= self.file.size(), "space was reserved before");
        let both = [IoSlice::new(&frame), IoSlice::new(&frame)];
        let result = self.file.write_at(&both, self.position).and_then(|()| self.file.sync());
        result.map_err(|error| self.fail(error))?;
        self.position = end;
        self.previous = crc;
        self.sequence += 1;
        Ok(())
    }

    /// Idle-time maintenance: rewrites a mostly obsolete journal and preallocates space. A full
    /// disk is not reported until a write needs the space.
    ///
    /// # Errors
    /// `Failed`.
    pub fn maintain(&mut self) -> Result<(), JournalError> {
        self.upgrade_format()?;
        self.rewrite_if_outdated()?;
        match self.reserve(self.sizes.reserve_step / 2) {
            Err(JournalError::DiskFull) => Ok(()),
            result => result,
        }
    }

    /// Records a clean shutdown.
    ///
    /// # Errors
    /// As [`JournalStore::write`].
    pub fn close(mut self) -> Result<(), JournalError> {
        self.write(&[JournalRecord::Closed])
    }

    /// Bytes that frames take now, outdated ones included.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.position
    }

    fn rewrite_if_outdated(&mut self) -> Result<(), JournalError> {
        self.refuse_if_failed()?;
        if !self.wants_rewrite() {
            return Ok(());
        }
        match self.rewrite() {
            Err(JournalError::DiskFull) => {
                self.rewrite_again_at = self.position + self.sizes.rewrite_min_size;
                tracing::warn!(
                    "not enough disk space to compact the journal; it keeps growing until space is \
                     freed"
                );
                Ok(())
            }
            result => result,
        }
    }

    fn wants_rewrite(&self) -> bool {
        let rewritten = FRAMES_START + 2 * self.state.live_size();
        self.position >= self.sizes.rewrite_min_size.max(self.rewrite_again_at)
            && self.position > REWRITE_FACTOR * rewritten
    }

    fn rewrite(&mut self) -> Result<(), JournalError> {
        let format = self.needed_format;
        let header = Header { format, generation: self.header.generation + 1, ..self.header };
        match write_fresh(&*self.storage, &self.path, header, &self.state, self.sizes) {
            Ok(fresh) => {
                assert!(
                    fresh.position < self.position || format > self.header.format,
                    "a rewrite makes a journal shorter"
                );
                tracing::debug!(
                    before = self.position,
                    after = fresh.position,
                    "journal rewritten"
                );
                self.file = fresh.file;
                self.header = header;
                self.position = fresh.position;
                self.previous = fresh.previous;
                self.sequence = fresh.sequence;
                Ok(())
            }
            Err(error) if is_resource_exhausted(&error) => Err(JournalError::DiskFull),
            Err(error) => Err(self.fail(error)),
        }
    }

    /// Makes sure that `size` synced zeros follow the last frame.
    fn reserve(&mut self, size: u64) -> Result<(), JournalError> {
        self.refuse_if_failed()?;
        let (need, end) = (self.position + size, self.file.size());
        if need <= end {
            return Ok(());
        }
        match self.file.zero(end..need.next_multiple_of(self.sizes.reserve_step)) {
            Ok(()) => self.file.sync().map_err(|error| self.fail(error)),
            Err(error) if is_resource_exhausted(&error) => Err(JournalError::DiskFull),
            Err(error) => Err(self.fail(error)),
        }
    }

    fn refuse_if_failed(&self) -> Result<(), JournalError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn fail(&mut self, error: io::Error) -> JournalError {
        assert!(self.failed.is_none(), "IO was attempted after a failure");
        let failed = JournalError::Failed(Arc::new(error));
        self.failed = Some(failed.clone());
        failed
    }
}

pub(super) fn payload_size(records: &[JournalRecord]) -> usize {
    records.iter().map(JournalRecord::encoded_size).sum()
}

/// Zeroes a torn write and repairs corrupt copies. Always rewrites and syncs the last frame and the
/// zeros after it, and syncs the directory: after a failed sync, they may be only in memory.
fn repair(
    storage: &dyn Storage,
    path: &Path,
    file: &dyn File,
    content: &[u8],
    recovered: &Recovered,
) -> io::Result<()> {
    if let Some(torn) = &recovered.torn {
        tracing::info!(
            bytes = torn.end - torn.start,
            "discarding an incomplete write at the end of the journal"
        );
    }
    // As in `rewrite`: evicting the pages makes the file system look up their blocks again.
    if !recovered.state.closed {
        file.evict(0..file.size());
    }
    file.zero(recovered.position..content.len() as u64)?;
    if let Some(last) = &recovered.last {
        let frame = IoSlice::new(&content[last.clone()]);
        let begin = recovered.position - 2 * last.len() as u64;
        assert!(begin >= FRAMES_START, "a frame overlaps the header");
        file.write_at(&[frame, frame], begin)?;
    }
    for Repair { from, to } in &recovered.repairs {
        tracing::warn!(
            position = to,
            "one copy of a journal frame is corrupt; repairing it from the other; check the disk"
        );
        file.write_at(&[IoSlice::new(&content[from.clone()])], *to)?;
    }
    let header = recovered.header.encode();
    if content[..2 * HEADER_SIZE] != header[..] {
        file.write_at(&[IoSlice::new(&header)], 0)?;
    }
    file.sync()?;
    storage.sync_dir(path.parent().ok_or(io::ErrorKind::InvalidInput)?)
}

/// A journal just written.
struct Fresh {
    file: Arc<dyn File>,
    position: u64,
    previous: u32,
    sequence: u64,
}

/// Writes a journal that contains only `state` and renames it to `path`. A failure before the
/// rename leaves the old file unchanged.
fn write_fresh(
    storage: &dyn Storage,
    path: &Path,
    header: Header,
    state: &State,
    sizes: Sizes,
) -> io::Result<Fresh> {
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let temporary = temporary_path(path)?;
    if storage.exists(&temporary)? {
        storage.remove_file(&temporary)?;
    }
    let file = storage.create_file(&temporary)?;
    let written = write_content(file, header, state, sizes);
    if written.as_ref().is_err_and(is_resource_exhausted) {
        storage.remove_file(&temporary)?;
    }
    let fresh = written?;
    storage.rename(&temporary, path)?;
    // After the rename, a crash may leave either file. So any failure of this sync must be fatal,
    // even a full disk, and the error kind is erased.
    storage.sync_dir(dir).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(fresh)
}

fn write_content(
    file: Arc<dyn File>,
    header: Header,
    state: &State,
    sizes: Sizes,
) -> io::Result<Fresh> {
    let mut content = header.encode();
    assert_eq!(content.len() as u64, FRAMES_START, "the first frame follows the header");
    let mut link = Link { generation: header.generation, previous: header.chain(), sequence: 1 };
    let records: Vec<JournalRecord> = state.records().collect();
    assert!(payload_size(&records) as u64 <= state.live_size(), "live_size is too small");
    // The longest record has 37 bytes.
    for group in records.chunks(MAX_PAYLOAD_SIZE / 37) {
        let (frame, crc) = encode_frame(link, group);
        content.extend_from_slice(&frame);
        content.extend_from_slice(&frame);
        link = Link { previous: crc, sequence: link.sequence + 1, ..link };
    }
    let position = content.len() as u64;
    file.write_at(&[IoSlice::new(&content)], 0)?;
    let step = sizes.reserve_step;
    file.zero(position..(position + step).next_multiple_of(step))?;
    file.sync()?;
    Ok(Fresh { file, position, previous: link.previous, sequence: link.sequence })
}
