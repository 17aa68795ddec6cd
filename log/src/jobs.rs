//! Work that a log hands out to be run on another thread: syncs and background maintenance.
//!
//! A job owns all its inputs and may run at any later time, in any order with other jobs of the
//! same log. Pass its `Done` result back to the log. A job that never runs only delays progress.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use smallvec::SmallVec;

use crate::batch::Batch;
use crate::epochs_file::{EpochsExtension, EpochsFile};
use crate::log_error::{LogError, LogResult};
use crate::mutex::lock;
use crate::planted::{PlantedBug, is_planted};
use crate::segment::{Fence, Segment, seal};
use crate::snapshots::{self, NewSnapshot, Snapshots};
use crate::start::StartFile;
use crate::storage::{Access, File, Storage, remove_if_there};

/// Makes everything that was appended before it was polled durable. Blocks: run it on a thread that
/// may wait for the device, then hand the result to
/// [`Log::handle_synced`](crate::Log::handle_synced).
#[must_use]
pub struct SyncJob {
    pub(crate) id: u64,
    pub(crate) end: u64,
    pub(crate) size: usize,
    pub(crate) files: FileSync,
    /// All batches of the job, if they are eligible for the WAL.
    pub(crate) small: Option<SmallAppend>,
}

/// The files that must be synced to make a log durable without the WAL.
pub(crate) struct FileSync {
    /// In order of base offset, because earlier segments must be durable first.
    pub(crate) segments: SmallVec<Arc<Segment>, 1>,
    /// Set if a directory entry may not be durable.
    pub(crate) dir: Option<(Arc<dyn Storage>, PathBuf)>,
    pub(crate) epochs: Option<(Arc<EpochsFile>, EpochsExtension)>,
    /// Another descriptor of the only segment, for a sync that overlaps others.
    pub(crate) descriptor: Option<Arc<dyn File>>,
}

/// Batches that start at the durable end and are small enough for the WAL.
#[derive(Debug)]
pub(crate) struct SmallAppend {
    pub(crate) base: u64,
    pub(crate) batches: Vec<Batch>,
    pub(crate) size: usize,
    /// Where they end in their segment.
    pub(crate) end_position: u64,
    /// No other replica has a copy of them.
    pub(crate) is_sole: bool,
    /// Their frame is written twice, however large it is.
    pub(crate) needs_two_copies: bool,
}

/// The result of a [`SyncJob`].
#[derive(Debug)]
#[must_use]
pub struct SyncDone {
    pub(crate) id: u64,
    /// Set if the batches were written to a [WAL](crate::wal) and the segments were not synced.
    pub(crate) in_wal: Option<InWal>,
    /// A WAL or a group has done it.
    pub(crate) is_shared: bool,
    pub(crate) result: LogResult<()>,
}

/// Batches that a WAL has made durable.
#[derive(Debug)]
pub(crate) struct InWal {
    pub(crate) segment: Arc<Segment>,
    pub(crate) end_position: u64,
    /// Their bytes in the frame, unless too many frames are in memory.
    pub(crate) copy: Option<Bytes>,
}

impl SyncJob {
    /// First offset that this job does not make durable.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Bytes that were appended since the job before.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Syncs. A failure is fatal and is never retried.
    pub fn run(self) -> SyncDone {
        SyncDone { id: self.id, in_wal: None, is_shared: false, result: self.files.run(None) }
    }

    /// Syncs several logs with few operations of the device. All writes begin before the first
    /// sync, so that one commit of the file system's journal covers them all.
    pub fn run_group<K>(jobs: Vec<(K, SyncJob)>) -> Vec<(K, SyncDone)> {
        let sizes = Vec::from_iter(jobs.iter().map(|(_, job)| job.files.begin_sync()));
        // The last write ends last. Its sync causes the commit, which the others then find done.
        let done = jobs.into_iter().zip(sizes).rev().map(|((key, job), size)| {
            let result = size.and_then(|size| job.files.run(size));
            (key, SyncDone { id: job.id, in_wal: None, is_shared: true, result })
        });
        let mut done = Vec::from_iter(done);
        done.reverse();
        done
    }

    /// Whether a [WAL](crate::wal) append may replace this sync.
    pub fn is_wal_eligible(&self) -> bool {
        self.small.is_some()
    }

    /// Whether the job is eligible for the WAL and no other replica has its batches.
    pub fn is_sole_copy(&self) -> bool {
        self.small.as_ref().is_some_and(|small| small.is_sole)
    }

    /// Marks the job's batches as having no other replica.
    pub fn as_sole_copy(mut self) -> SyncJob {
        self.small.iter_mut().for_each(|small| small.is_sole = true);
        self
    }

    /// Makes the WAL write the batches twice, so that they survive one corrupt copy.
    pub fn with_two_copies(mut self) -> SyncJob {
        self.small.iter_mut().for_each(|small| small.needs_two_copies = true);
        self
    }

    /// Makes the job ineligible for the WAL.
    pub fn without_wal(mut self) -> SyncJob {
        self.small = None;
        self
    }

    /// Builds the result of a job whose batches a WAL has made durable.
    pub(crate) fn done_by_wal(mut self, copy: Option<Bytes>) -> SyncDone {
        let (Some(segment), Some(small)) = (self.files.segments.pop(), self.small) else {
            unreachable!("a WAL takes only small appends to one segment")
        };
        let in_wal = Some(InWal { segment, end_position: small.end_position, copy });
        SyncDone { id: self.id, in_wal, is_shared: true, result: Ok(()) }
    }
}

impl FileSync {
    /// If there is only one segment, begins to write it, and returns the size that this covers.
    fn begin_sync(&self) -> LogResult<Option<u64>> {
        let [segment] = &self.segments[..] else { return Ok(None) };
        let (size, Some(file)) = (segment.size(), segment.kept_file()) else { return Ok(None) };
        segment.ignore_if_dropped(file.begin_sync().map_err(LogError::io(segment.path())))?;
        Ok(Some(size))
    }

    fn run(&self, written_size: Option<u64>) -> LogResult<()> {
        assert!(self.segments.is_sorted_by_key(|it| it.base()), "older segments are synced first");
        if let Some((file, extension)) = &self.epochs {
            file.extend(extension).map_err(LogError::io(file.path()))?;
        }
        if let Some((storage, dir)) = &self.dir
            && !is_planted(PlantedBug::DirectoryNotSynced)
        {
            storage.sync_dir(dir).map_err(LogError::io(dir))?;
        }
        for segment in &self.segments {
            let mut synced = match (&self.descriptor, written_size) {
                (Some(descriptor), _) => segment.sync_through(&**descriptor),
                (None, Some(size)) => segment.sync_written(size),
                (None, None) => segment.sync(),
            };
            if is_planted(PlantedBug::SyncRetried) {
                synced = synced.or_else(|_| segment.sync());
            }
            segment.ignore_if_dropped(synced.map_err(LogError::io(segment.path())))?;
        }
        Ok(())
    }
}

impl fmt::Debug for SyncJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SyncJob")
            .field("id", &self.id)
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}

impl BackgroundDone {
    /// See [`BackgroundJob::is_scrub`].
    pub fn is_scrub(&self) -> bool {
        self.kind == WorkKind::Scrub
    }

    /// Whether it was asked for by [`Log::want_segment_sync`](crate::Log::want_segment_sync).
    pub fn is_segment_sync(&self) -> bool {
        self.kind == WorkKind::SegmentSync
    }
}

impl SyncDone {
    /// Whether the sync succeeded.
    pub fn is_ok(&self) -> bool {
        self.result.is_ok()
    }
}

/// Maintenance that no append has to wait for. Run it on any thread, then hand the result to
/// [`Log::handle_background`](crate::Log::handle_background).
#[must_use]
pub struct BackgroundJob(pub(crate) Work);

/// The result of a [`BackgroundJob`].
#[derive(Debug)]
#[must_use]
pub struct BackgroundDone {
    pub(crate) kind: WorkKind,
    /// The remainder of a scrub.
    pub(crate) rest: Option<Box<seal::Scrub>>,
    pub(crate) result: LogResult<()>,
}

/// Extension of a segment file that is marked as deleted and awaits removal.
pub(crate) const DELETED_EXTENSION: &str = "log.deleted";

pub(crate) enum Work {
    /// Sync the segments whose batches are durable only in the WAL.
    SegmentSync(FileSync),
    /// Zero-fill a segment ahead of the writer.
    Prepare { segment: Arc<Segment>, target: u64 },
    /// Store the full blocks of an index.
    StoreIndex { segment: Arc<Segment>, fence: Arc<Fence>, generation: u64 },
    /// Verify a segment up to `size` and rewrite its index. The footer is written only if the
    /// segment was sealed when the job was created; otherwise it may have grown beyond `size`.
    Seal { segment: Arc<Segment>, size: u64, is_sealed: bool, fence: Arc<Fence>, generation: u64 },
    /// Check the next part of a segment that is to be sealed or evicted.
    CheckAhead { segment: Arc<Segment>, size: u64, fence: Arc<Fence>, generation: u64 },
    /// Evict a segment up to `end` from the page cache.
    Evict { segment: Arc<Segment>, end: u64 },
    /// Check the next part of a segment.
    Scrub(Box<seal::Scrub>),
    /// Install a producer snapshot.
    Snapshot { snapshots: Arc<Snapshots>, new: NewSnapshot },
    /// Persist the log start offset and the producer state before it, then remove the older files.
    Remove {
        storage: Arc<dyn Storage>,
        snapshots: Arc<Snapshots>,
        /// Base offset of the first remaining segment. `producers` is the state before it.
        first: u64,
        producers: Vec<u8>,
        start_file: Arc<StartFile>,
        start: u64,
        paths: Vec<PathBuf>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WorkKind {
    SegmentSync,
    Prepare,
    StoreIndex,
    Seal,
    Evict,
    Scrub,
    Snapshot,
    Remove,
}

impl fmt::Debug for BackgroundJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BackgroundJob").field(&self.0.kind()).finish()
    }
}

impl Work {
    pub(crate) fn kind(&self) -> WorkKind {
        match self {
            Self::SegmentSync(_) => WorkKind::SegmentSync,
            Self::Prepare { .. } => WorkKind::Prepare,
            Self::StoreIndex { .. } => WorkKind::StoreIndex,
            Self::Seal { .. } => WorkKind::Seal,
            Self::Evict { .. } => WorkKind::Evict,
            Self::Scrub { .. } | Self::CheckAhead { .. } => WorkKind::Scrub,
            Self::Snapshot { .. } => WorkKind::Snapshot,
            Self::Remove { .. } => WorkKind::Remove,
        }
    }

    /// The segment that the job works on, if any.
    fn segment(&self) -> Option<&Arc<Segment>> {
        match self {
            Self::Prepare { segment, .. }
            | Self::StoreIndex { segment, .. }
            | Self::Seal { segment, .. }
            | Self::CheckAhead { segment, .. }
            | Self::Evict { segment, .. } => Some(segment),
            Self::Scrub(scrub) => Some(&scrub.segment),
            Self::SegmentSync(_) | Self::Snapshot { .. } | Self::Remove { .. } => None,
        }
    }
}

impl BackgroundJob {
    /// Whether it is a step of a [scrub](crate::Log::scrub_next), or of the check of a recovered
    /// segment. It may be delayed: only that segment's seal, eviction and compaction wait for it.
    pub fn is_scrub(&self) -> bool {
        self.0.kind() == WorkKind::Scrub
    }

    /// Does the work.
    pub fn run(self) -> BackgroundDone {
        let (kind, mut rest) = (self.0.kind(), None);
        let segment = self.0.segment().cloned();
        let result = match self.0 {
            Work::SegmentSync(files) => files.run(None),
            Work::Prepare { segment, target } => {
                segment.prepare(target).map_err(LogError::io(segment.path()))
            }
            Work::StoreIndex { segment, fence, generation } => {
                store_index(&segment, &fence, generation)
            }
            Work::CheckAhead { segment, size, fence, generation } => {
                seal::check_ahead(&segment, size, &fence, generation)
            }
            Work::Evict { segment, end } => {
                segment.evict(end).map_err(LogError::io(segment.path()))
            }
            Work::Scrub(mut scrub) => scrub.step().map(|has_more| rest = has_more.then_some(scrub)),
            Work::Seal { segment, size, is_sealed, fence, generation } => {
                seal::seal(&segment, size, is_sealed, &fence, generation)
            }
            Work::Snapshot { snapshots, new } => {
                snapshots.install(&new).map_err(LogError::io(snapshots.dir()))
            }
            Work::Remove { storage, snapshots, first, producers, start_file, start, paths } => {
                let note = || {
                    let inherited = snapshots.inherit(first, &producers);
                    inherited.map_err(LogError::io(snapshots.dir()))?;
                    start_file.raise(start)?;
                    snapshots.trim(first).map_err(LogError::io(snapshots.dir()))
                };
                remove(&*storage, note, &paths, &producers)
            }
        };
        let result = match segment {
            Some(segment) => segment.ignore_if_dropped(result),
            None => result,
        };
        BackgroundDone { kind, result, rest }
    }
}

fn store_index(segment: &Segment, fence: &Fence, generation: u64) -> LogResult<()> {
    let current = lock(fence);
    if *current != generation {
        return Ok(());
    }
    segment.index.store(false).map_err(LogError::io(segment.path()))
}

/// Removes data files before the log start. First, `note` persists the producer state and the log
/// start offset, so that recovery after a crash does not report the removal as data loss.
///
/// On a full disk `note` may fail. The last file is then renamed, to record that it and all earlier
/// files were deleted on purpose. If `note` still fails after their space is freed, the job fails
/// and is retried.
fn remove(
    storage: &dyn Storage,
    note: impl Fn() -> LogResult<()>,
    paths: &[PathBuf],
    producers: &[u8],
) -> LogResult<()> {
    debug_assert!(paths.is_sorted(), "the last path must be the newest segment");
    let Some((last, others)) = paths.split_last() else { return note() };
    match note() {
        Ok(()) => remove_segments(storage, paths),
        Err(LogError::ResourceExhausted { .. }) => {
            give_up_space(storage, last, producers).map_err(LogError::io(last))?;
            remove_segments(storage, others)?;
            if let Some(dir) = last.parent() {
                // Space comes back when the removals are durable.
                storage.sync_dir(dir).map_err(LogError::io(dir))?;
            }
            note()?;
            remove_segments(storage, std::slice::from_ref(last))
        }
        Err(error) => Err(error),
    }
}

fn remove_segments(storage: &dyn Storage, paths: &[PathBuf]) -> LogResult<()> {
    for path in paths {
        for path in ["log", "index", DELETED_EXTENSION].map(|it| path.with_extension(it)) {
            remove_if_there(storage, &path).map_err(LogError::io(&path))?;
        }
    }
    Ok(())
}

/// Renames a data file durably and frees its space, except for that which takes the producer state.
fn give_up_space(storage: &dyn Storage, path: &Path, producers: &[u8]) -> io::Result<()> {
    let doomed = path.with_extension(DELETED_EXTENSION);
    match storage.rename(path, &doomed) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        other => other?,
    }
    if let Some(dir) = path.parent() {
        storage.sync_dir(dir)?;
    }
    match storage.open_file(&doomed, Access::ReadWrite) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        file => {
            let file = file?;
            file.release(snapshots::embed(&*file, producers)?..file.size());
            Ok(())
        }
    }
}
