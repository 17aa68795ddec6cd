//! Read-only inspection of a log's files, for tools. Nothing is repaired.
//!
//! The log may be in use by a running broker; then the end of the last segment may be caught in the
//! middle of an append.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::batch::{BatchHeader, HEADER_SIZE};
use crate::epochs::EpochHistory;
use crate::epochs_file::EpochsFile;
use crate::file_names::{INDEX_SUFFIX, LOG_SUFFIX, file_name, parse_file_name};
use crate::index::Index;
use crate::jobs::DELETED_EXTENSION;
use crate::log_error::{Corruption, LogError, LogResult};
use crate::producers::ProducerStates;
use crate::snapshots::SNAPSHOT_SUFFIX;
use crate::start::StartFile;
use crate::storage::{Access, File, Storage, find_nonzero, read_file};
use crate::walk::{Frame, Walker};

/// The search for batches stops after this many consecutive zeros. Recovery leaves older bytes
/// beyond that distance in place and treats them as unused.
const ZEROS_LOOKED_BEHIND: u64 = 64 << 10;

/// An item of a segment file. Items are returned in order of position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Found {
    /// A batch with a valid header.
    Batch {
        /// Where it begins, bytes.
        position: u64,
        /// Its header.
        header: BatchHeader,
        /// What is wrong with its records, if anything.
        corruption: Option<Corruption>,
    },
    /// Bytes that are not a batch. The scan continues at the next intact batch, if there is one.
    Bad {
        /// Where they begin, bytes.
        position: u64,
        /// The offset that was expected there.
        offset: u64,
        /// What is wrong.
        corruption: Corruption,
    },
    /// Zeros up to the end of the file: preallocated, unused space.
    Unused {
        /// Where they begin, bytes.
        position: u64,
        /// Their size in bytes.
        size: u64,
    },
}

/// A sequential scan of one segment file that verifies every checksum.
#[derive(Debug)]
pub struct SegmentDump {
    file: Arc<dyn File>,
    path: PathBuf,
    position: u64,
    offset: u64,
    ended: bool,
}

impl SegmentDump {
    /// Begins at the first batch of a file named by its base offset.
    ///
    /// # Errors
    /// [`LogError::Io`], with `InvalidInput` if the name is not a segment's.
    pub fn open(storage: &dyn Storage, path: &Path) -> LogResult<Self> {
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        let Some(base) = parse_file_name(name, LOG_SUFFIX) else {
            let source =
                crate::storage::invalid("not a segment file name: expected 20 digits and .log");
            return Err(LogError::Io { path: path.to_owned(), source });
        };
        let file = storage.open_file(path, Access::ReadOnly).map_err(LogError::io(path))?;
        Ok(Self { file, path: path.to_owned(), position: 0, offset: base, ended: false })
    }

    /// Returns the next item, or `None` at the end of the file.
    ///
    /// # Errors
    /// [`LogError::Io`] when the file cannot be read at all.
    pub fn step(&mut self) -> LogResult<Option<Found>> {
        let size = self.file.size();
        if self.ended || self.position >= size {
            return Ok(None);
        }
        let (position, offset) = (self.position, self.offset);
        let file = self.file.clone();
        let mut walker = Walker::new(&*file, position, offset, size);
        match walker.peek().map_err(LogError::io(&self.path))? {
            Frame::Batch(header) => {
                let corruption = walker.check(&header).err();
                walker.advance(&header);
                self.go_to(&walker);
                Ok(Some(Found::Batch { position, header, corruption }))
            }
            Frame::Bad(corruption) => {
                self.go_behind(&mut walker);
                Ok(Some(Found::Bad { position, offset, corruption }))
            }
            Frame::End => {
                let rest = find_nonzero(&*file, position..size);
                let Some(at) = rest.map_err(LogError::io(&self.path))? else {
                    self.ended = true;
                    return Ok(Some(Found::Unused { position, size: size - position }));
                };
                if at - position < ZEROS_LOOKED_BEHIND {
                    // A batch may itself begin with zeros.
                    walker.seek(at.saturating_sub(HEADER_SIZE as u64).max(position), offset);
                    self.go_behind(&mut walker);
                } else {
                    self.ended = true;
                }
                Ok(Some(Found::Bad { position: at, offset, corruption: Corruption::Missing }))
            }
        }
    }

    fn go_to(&mut self, walker: &Walker<'_>) {
        assert!(self.ended || walker.position() > self.position, "the scan made no progress");
        (self.position, self.offset) = (walker.position(), walker.offset());
    }

    /// Skips to the next intact batch after the walker's position.
    fn go_behind(&mut self, walker: &mut Walker<'_>) {
        self.ended = !walker.find_intact();
        self.go_to(walker);
    }
}

/// The result of checking one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentReport {
    /// The data file.
    pub path: PathBuf,
    /// Offset in its name.
    pub base_offset: u64,
    /// Offset after its last intact batch.
    pub end_offset: u64,
    /// How many intact batches there are.
    pub batch_count: u64,
    /// Number of records, according to the batch headers.
    pub record_count: u64,
    /// Bytes of batches.
    pub size: u64,
    /// Bytes of the file.
    pub file_size: u64,
    /// Greatest timestamp, milliseconds.
    pub max_timestamp: Option<i64>,
    /// Whether the index file has a valid footer.
    pub is_sealed: bool,
}

/// Something wrong in a log's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The file.
    pub path: PathBuf,
    /// Where in it, bytes.
    pub position: u64,
    /// What is wrong.
    pub what: String,
    /// True if records may be lost or wrong; false for derived data that the next startup rebuilds,
    /// and for bytes at the log's end that may never have been acknowledged.
    pub is_serious: bool,
}

/// What [`check_dir`] found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DirReport {
    /// The durable log start.
    pub start: u64,
    /// Offset after the last intact batch of the last segment.
    pub end: u64,
    /// All segments, ascending.
    pub segments: Vec<SegmentReport>,
    /// Everything that is wrong.
    pub problems: Vec<Problem>,
}

impl DirReport {
    /// Whether no record is lost or wrong, as far as the files tell.
    pub fn is_intact(&self) -> bool {
        self.problems.iter().all(|p| !p.is_serious)
    }

    fn note(&mut self, path: &Path, position: u64, what: impl ToString, is_serious: bool) {
        let what = what.to_string();
        self.problems.push(Problem { path: path.to_owned(), position, what, is_serious });
    }
}

/// Checks every byte of a partition's directory. `mark` is the partition's durability mark if that
/// is known: everything before it was acknowledged.
///
/// # Errors
/// [`LogError::Io`] when the directory or a file cannot be read at all.
pub fn check_dir(
    storage: &Arc<dyn Storage>,
    dir: &Path,
    mark: Option<u64>,
) -> LogResult<DirReport> {
    let mut report = DirReport::default();
    let entries = storage.list(dir).map_err(LogError::io(dir))?;
    match StartFile::open(storage, dir) {
        Ok(start) => report.start = start.get(),
        Err(LogError::StartUnknown { path }) => {
            report.note(&path, 0, "both copies are corrupt", true)
        }
        Err(error) => return Err(error),
    }
    let epochs_file = EpochsFile::at(storage, dir);
    let epochs = epochs_file.load()?.filter(|decoded| {
        if !decoded.intact {
            report.note(epochs_file.path(), 0, "corrupt; the next startup will rebuild it", false);
        }
        decoded.intact
    });
    let epochs = epochs.map(|d| d.history);
    let bases: Vec<u64> =
        entries.iter().filter_map(|e| parse_file_name(&e.name, LOG_SUFFIX)).collect();
    debug_assert!(bases.is_sorted(), "segments are not sorted");
    for (i, base) in bases.iter().enumerate() {
        let next = bases.get(i + 1).copied();
        check_segment(storage, dir, (*base, next), epochs.as_ref(), mark, &mut report)?;
    }
    for entry in &entries {
        let path = dir.join(&entry.name);
        if let Some(base) = parse_file_name(&entry.name, INDEX_SUFFIX)
            && !bases.contains(&base)
        {
            report.note(&path, 0, "index of a missing segment", false);
        }
        if parse_file_name(&entry.name, SNAPSHOT_SUFFIX).is_some() {
            let image = read_file(&**storage, &path, 1 << 30).map_err(LogError::io(&path))?;
            if ProducerStates::decode(&image).is_none() {
                report.note(&path, 0, "corrupt producer snapshot", false);
            }
        }
    }
    if let (Some(first), Some(last)) = (report.segments.first(), report.segments.last()) {
        let (first, path, end) = (first.base_offset, first.path.clone(), last.end_offset);
        report.end = end;
        // Segments are renamed for deletion before the start is stored, if the disk is full.
        let is_trimming = entries.iter().any(|entry| entry.name.ends_with(DELETED_EXTENSION));
        if first > report.start && !is_trimming && (report.start > 0 || mark.is_some()) {
            report.note(&path, 0, format!("segments from {} on are missing", report.start), true);
        }
        report.start = report.start.max(first);
    }
    if let Some(mark) = mark.filter(|mark| *mark > report.end.max(report.start)) {
        let path = report.segments.last().map_or(dir, |last| &last.path).to_owned();
        let what = format!("ends at {}, acknowledged up to {mark}", report.end);
        report.note(&path, report.segments.last().map_or(0, |last| last.size), what, true);
    }
    Ok(report)
}

fn check_segment(
    storage: &Arc<dyn Storage>,
    dir: &Path,
    (base, next_base): (u64, Option<u64>),
    epochs: Option<&EpochHistory>,
    mark: Option<u64>,
    report: &mut DirReport,
) -> LogResult<()> {
    let path = dir.join(file_name(base, LOG_SUFFIX));
    let mut dump = SegmentDump::open(&**storage, &path)?;
    let footer = Index::new(storage, dir, base, 1).read_footer();
    let mut segment = SegmentReport {
        path: path.clone(),
        base_offset: base,
        end_offset: base,
        batch_count: 0,
        record_count: 0,
        size: 0,
        file_size: dump.file.size(),
        max_timestamp: None,
        is_sealed: footer.is_some(),
    };
    // Invalid bytes at the end of the last segment may be an unacknowledged torn write, unless they
    // are below the durability mark or an intact batch follows them.
    let is_open_ended = next_base.is_none() && footer.is_none();
    let mut corrupted = Vec::new();
    let mut last_intact = None;
    while let Some(found) = dump.step()? {
        match found {
            Found::Batch { position, header, corruption } => {
                segment.end_offset = header.end_offset();
                segment.size = position + header.size() as u64;
                segment.batch_count += 1;
                segment.record_count += u64::from(header.record_count().unsigned_abs());
                segment.max_timestamp =
                    segment.max_timestamp.max(Some(header.max_timestamp()).filter(|t| *t >= 0));
                match corruption {
                    Some(corruption) => {
                        corrupted.push((position, header.base_offset(), corruption))
                    }
                    None => last_intact = Some(position),
                }
                let expected = epochs.and_then(|e| e.epoch_at(header.base_offset()));
                if let Some(expected) = expected.filter(|e| *e != header.leader_epoch()) {
                    let found = header.leader_epoch();
                    report.note(&path, position, Corruption::LeaderEpoch { found, expected }, true);
                }
            }
            Found::Bad { position, offset, corruption } => {
                corrupted.push((position, offset, corruption))
            }
            Found::Unused { .. } => {}
        }
    }
    for (position, offset, corruption) in corrupted {
        let is_acked = mark.is_some_and(|mark| offset < mark);
        let is_serious = !is_open_ended || is_acked || Some(position) < last_intact;
        report.note(&path, position, corruption, is_serious);
    }
    if let Some(next) = next_base.filter(|next| *next != segment.end_offset) {
        let what = format!("ends at {} and the next segment begins at {next}", segment.end_offset);
        report.note(&path, segment.size, what, true);
    }
    let fits =
        footer.is_none_or(|f| f.end == segment.end_offset && u64::from(f.size) == segment.size);
    if !fits {
        report.note(
            &path,
            segment.size,
            "the size or end offset has changed since the segment was sealed",
            true,
        );
    }
    report.segments.push(segment);
    Ok(())
}
