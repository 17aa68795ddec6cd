//! Log recovery at startup.
//!
//! Invalid bytes at or beyond the durability mark count as unacknowledged, and the log is truncated
//! there. Invalid bytes below the mark were acknowledged, so they are kept and reported as faulty.
//!
//! The cost does not grow with the log. Sealed segments are trusted by their footers. The scan of
//! the last segment starts at the last index entry below the mark; from there only headers are read
//! up to the mark, the last [`TAIL_CHECK_SIZE`] bytes before the mark are checked in full, and so
//! is everything beyond it. Batches beyond the mark may be only in the page cache, so they are
//! written again first.
//!
//! Truncated bytes close to the new end are zeroed here. Older bytes further on count as unprepared
//! space, which [`Segment::reserve`] zeroes and syncs before an append gets near.

mod deleted;
mod scan;

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use self::scan::Recovery;
use crate::compaction::progress::ProgressFile;
use crate::config::LogConfig;
use crate::epochs_file::EpochsFile;
use crate::file_names::{INDEX_SUFFIX, LOG_SUFFIX, file_name, parse_file_name};
use crate::jobs::DELETED_EXTENSION;
use crate::log::Log;
use crate::log::maintenance::Maintenance;
use crate::log::unsynced::Unsynced;
use crate::log_error::{Corruption, LogError, LogResult};
use crate::planted::{PlantedBug, is_planted};
use crate::producers::ProducerSnapshot;
use crate::rewrite::{PATCHING_EXTENSION, finish_patch};
use crate::segment::{Segment, seal};
use crate::snapshots::{SNAPSHOT_SUFFIX, Snapshots};
use crate::start::StartFile;
use crate::storage::{EntryKind, Storage};
use crate::view::Shared;
use crate::walk::{Frame, Walker};

/// Number of bytes before the mark whose checksums every startup verifies. The most recent writes
/// are the ones that a drive may tear or lose in a power failure.
pub const TAIL_CHECK_SIZE: u64 = 128 << 10;

/// What opening a log found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveryReport {
    /// The log start offset.
    pub start: u64,
    /// The log end offset.
    pub end: u64,
    /// Bytes of batches that were scanned, in full or by header.
    pub scanned_size: u64,
    /// Bytes that were wiped from the first bad frame beyond the mark on; 0 if there was none.
    pub cut_size: u64,
    /// Number of segments after the truncation point that were removed.
    pub cut_segment_count: usize,
    /// Offsets below the mark that cannot be read, ascending. They were acknowledged: this replica
    /// must not vote on them before they are repaired from a peer. Where the leader-epoch history
    /// was corrupted, also those whose epochs contradict one another, wherever they are.
    pub faulty: Vec<Range<u64>>,
    /// The leader-epoch history was missing or corrupt and was rebuilt from the batches.
    pub epochs_rebuilt: bool,
    /// Segments without an intact footer, which get one in the background.
    pub unsealed_count: usize,
}

impl RecoveryReport {
    /// Whether recovery found nothing to truncate, repair or rebuild.
    pub fn is_clean(&self) -> bool {
        self.cut_size == 0
            && self.cut_segment_count == 0
            && self.faulty.is_empty()
            && !self.epochs_rebuilt
    }
}

/// The files in a log's directory, by kind.
#[derive(Debug, Default)]
struct Found {
    /// Base offset and file size of each segment, ascending.
    segments: Vec<(u64, u64)>,
    snapshots: Vec<u64>,
    /// Base offsets of index files.
    indexes: Vec<u64>,
    /// Names of leftover temporary files.
    leftovers: Vec<String>,
    /// Base offsets of segments that were being deleted, ascending.
    deleted: Vec<u64>,
    /// The producer state in the last of those, if the disk is still too full for its snapshot.
    embedded: Option<ProducerSnapshot>,
    /// Base offsets of segments that were being repaired.
    patched: Vec<u64>,
    /// Entries of any kind, segments included.
    entry_count: usize,
}

impl Found {
    /// Whether there is nothing but, perhaps, an empty first segment.
    fn is_blank(&self) -> bool {
        self.entry_count == self.segments.len() && matches!(self.segments[..], [] | [(0, 0)])
    }

    fn holds_nothing(&self) -> bool {
        self.segments.iter().all(|(_, size)| *size == 0)
    }
}

/// See [`Log::open`].
pub(crate) fn open(
    storage: Arc<dyn Storage>,
    dir: &Path,
    config: LogConfig,
    mark: u64,
) -> LogResult<(Log, RecoveryReport)> {
    let mark = if is_planted(PlantedBug::TornTailBelowMark) { 0 } else { mark };
    let found = find(&*storage, dir)?;
    for base in &found.patched {
        let path = dir.join(file_name(*base, LOG_SUFFIX));
        finish_patch(&*storage, &path).map_err(LogError::io(&path))?;
    }
    if mark > 0 || !found.is_blank() {
        return recover(storage, dir, config, mark, found);
    }
    let log = Log::blank(&storage, dir, config, Arc::new(Shared::blank()));
    if found.segments.is_empty() {
        storage.create_file(log.active.path()).map_err(LogError::io(dir))?;
    }
    Ok((log, RecoveryReport::default()))
}

fn recover(
    storage: Arc<dyn Storage>,
    dir: &Path,
    config: LogConfig,
    mark: u64,
    mut found: Found,
) -> LogResult<(Log, RecoveryReport)> {
    let start_file = StartFile::open(&storage, dir)?;
    let epochs_file = EpochsFile::at(&storage, dir);
    let (progress, is_progress_lost) = ProgressFile::open(&storage, dir)?;
    let decoded = epochs_file.load()?;
    let mut recovery = Recovery {
        storage: &storage,
        dir,
        interval: config.index_interval_size.get(),
        mark,
        epochs_intact: decoded.as_ref().map_or(found.holds_nothing(), |it| it.intact),
        epochs: decoded.map(|d| d.history).unwrap_or_default(),
        contradicting: Vec::new(),
        report: RecoveryReport::default(),
        segments: Vec::new(),
        unsealed: Vec::new(),
        tail_faulty: None,
        is_dir_synced: false,
    };
    recovery.drop_joined(&mut found, &progress.get().joined)?;
    recovery.remove_leftovers(&found)?;
    deleted::save_producers(&storage, dir, start_file.get(), &mut found)
        .map_err(LogError::io(dir))?;
    let start = recovery.drop_before_start(&mut found, &start_file)?;
    recovery.drop_headless(&mut found, start)?;
    recovery.recover_segments(&found.segments, start)?;
    let start = recovery.recover_start(start)?;
    recovery.recover_epochs(start, &epochs_file)?;
    let Recovery { epochs, mut report, segments, unsealed, tail_faulty, .. } = recovery;
    let Some(active) = segments.last().cloned() else { unreachable!("a log has a segment") };
    let end = active.end();
    let durable_end = mark.clamp(start, end.max(start));
    (report.start, report.end, report.unsealed_count) = (start, end, unsealed.len());
    // If the progress is lost, snapshots may list aborted transactions with removed markers.
    let snapshots_end = if is_progress_lost { segments[0].base() } else { end };
    let snapshots = open_snapshots(&storage, dir, found.snapshots, snapshots_end)?;
    let shared = Arc::new(Shared::new(segments, epochs.clone(), start));
    let mut log = Log {
        segment_synced_end: durable_end,
        durable_end,
        unsynced: Unsynced::from(end),
        sync_before_append: found.segments.last().is_some_and(|(_, size)| *size > 0),
        stored_epoch_count: epochs.entries().partition_point(|e| e.start < durable_end),
        epochs,
        epochs_file: Arc::new(epochs_file),
        start_file: Arc::new(start_file),
        snapshots: Arc::new(snapshots),
        maintenance: begin_maintenance(&unsealed, durable_end),
        faulty: tail_faulty,
        corrupt: report.faulty.clone(),
        progress: Arc::new(progress),
        ..Log::new(&storage, dir, config, shared, active)
    };
    log.rolled = log.undurable_segments();
    if let Some(embedded) = found.embedded.filter(|it| it.offset == log.shared.segments()[0].base())
    {
        log.producers = embedded.states;
    }
    log.begin_producers()?;
    log.check_segments();
    log.check();
    Ok((log, report))
}

/// Opens the snapshots up to `end` and deletes the later ones.
fn open_snapshots(
    storage: &Arc<dyn Storage>,
    dir: &Path,
    offsets: Vec<u64>,
    end: u64,
) -> LogResult<Snapshots> {
    let snapshots = Snapshots::new(storage, dir, offsets);
    if snapshots.truncate(end).map_err(LogError::io(dir))? {
        storage.sync_dir(dir).map_err(LogError::io(dir))?;
    }
    Ok(snapshots)
}

/// Queues a seal for each durable segment without a footer. A footer must not be durable before its
/// batches, so the other segments are sealed after the next sync.
fn begin_maintenance(unsealed: &[Arc<Segment>], durable_end: u64) -> Maintenance {
    let mut maintenance = Maintenance::default();
    for segment in unsealed.iter().filter(|s| s.end() <= durable_end) {
        maintenance.queue_seal(segment);
    }
    maintenance
}

fn find(storage: &dyn Storage, dir: &Path) -> LogResult<Found> {
    let mut found = Found::default();
    for entry in storage.list(dir).map_err(LogError::io(dir))? {
        found.entry_count += 1;
        if entry.kind != EntryKind::File {
            continue;
        }
        let name = entry.name.as_str();
        if let Some(base) = parse_file_name(name, LOG_SUFFIX) {
            found.segments.push((base, entry.size));
        } else if let Some(offset) = parse_file_name(name, SNAPSHOT_SUFFIX) {
            found.snapshots.push(offset);
        } else if let Some(base) = parse_file_name(name, &format!(".{DELETED_EXTENSION}")) {
            found.deleted.push(base);
        } else if let Some(base) = parse_file_name(name, &format!(".{PATCHING_EXTENSION}")) {
            found.patched.push(base);
        } else if let Some(base) = parse_file_name(name, INDEX_SUFFIX) {
            found.indexes.push(base);
        } else if name.ends_with(".tmp") {
            found.leftovers.push(entry.name);
        }
    }
    debug_assert!(found.segments.is_sorted_by_key(|(base, _)| base), "names sort as offsets do");
    Ok(found)
}

impl Log {
    /// Whether `dir` can be listed, and holds an empty first segment and nothing else.
    pub fn is_blank(storage: &dyn Storage, dir: &Path) -> bool {
        find(storage, dir).is_ok_and(|found| found.is_blank() && !found.segments.is_empty())
    }

    /// Sealed segments that reach beyond the durable end.
    fn undurable_segments(&self) -> Vec<Arc<Segment>> {
        let segments = self.shared.segments();
        let sealed = &segments[..segments.len() - 1];
        sealed.iter().filter(|s| s.end() > self.durable_end).cloned().collect()
    }

    /// Rebuilds the producer states at startup, and marks unreadable batches as corrupt.
    fn begin_producers(&mut self) -> LogResult<()> {
        if is_planted(PlantedBug::DedupForgotten) {
            return Ok(());
        }
        match self.rebuild_producers() {
            Err(LogError::Corrupt { offsets, .. }) => {
                self.note_corrupt(offsets);
                Ok(())
            }
            rebuilt => rebuilt,
        }
    }

    /// Rebuilds the producer states, from the newest snapshot on.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] if some of the batches cannot be read.
    pub(crate) fn rebuild_producers(&mut self) -> LogResult<()> {
        let segments = self.shared.segments();
        let first = segments[0].base();
        let epoch_fits = |offset: u64, epoch: Option<i32>| {
            offset == first || offset.checked_sub(1).and_then(|o| self.epochs.epoch_at(o)) == epoch
        };
        let newest = self.snapshots.newest(self.end()).map_err(LogError::io(&self.dir))?;
        let snapshot = newest.filter(|s| s.offset >= first && epoch_fits(s.offset, s.leader_epoch));
        let from = snapshot.as_ref().map_or(first, |s| s.offset);
        // Without a snapshot, keep the in-memory state from batches that were already trimmed.
        let (states, mut transactions) = match snapshot {
            Some(snapshot) => (snapshot.states, snapshot.transactions),
            None => {
                let markers = self.shared.transactions().markers_before(first);
                (self.producers.before(first, &markers), markers)
            }
        };
        self.producers = states;
        for segment in segments.iter().filter(|s| s.end() > from && s.size() > 0) {
            let file = segment.file().map_err(LogError::io(segment.path()))?;
            let entry = segment.index.find_offset(from);
            let (offset, position) = entry.map_or((segment.base(), 0), |e| {
                (segment.base() + u64::from(e.offset_delta), u64::from(e.position))
            });
            let mut walker = Walker::new(&*file, position, offset, segment.size());
            while walker.position() < segment.size() {
                let reason = match walker.peek().map_err(LogError::io(segment.path()))? {
                    Frame::Batch(header) => {
                        // Nothing repairs a deleted batch, so a corrupt producer id would stay.
                        let is_intact = header.end_offset() > self.start_file.get()
                            || self.producers.expects(&(&header).into())
                            || walker.check(&header).is_ok();
                        if header.base_offset() >= from && is_intact {
                            self.producers.note(&(&header).into());
                            if header.is_transactional() {
                                transactions.note(&header, walker.marker(&header));
                            }
                            self.maintenance.note_appended(header.size() as u64);
                        }
                        walker.advance(&header);
                        continue;
                    }
                    Frame::End => Corruption::Missing,
                    Frame::Bad(corruption) => corruption,
                };
                // Skipping batches would lose producer state and allow duplicates. Only headers
                // were read, so the corruption may start earlier: verify the whole segment.
                seal::verify(segment)?;
                *self.shared.transactions_mut() = transactions;
                return Err(LogError::Corrupt {
                    path: segment.path().to_owned(),
                    position: walker.position(),
                    offsets: walker.offset()..segment.end().max(walker.offset()),
                    reason,
                });
            }
        }
        transactions.trim(self.start_file.get().max(self.progress.get().removed_end));
        *self.shared.transactions_mut() = transactions;
        Ok(())
    }
}
