//! Replays the WAL into the logs, before anything else looks at them.

use std::collections::BTreeMap;
use std::io;
use std::iter;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;

use bytes::Bytes;

use super::error::WalError;
use super::frame::{FRAMES_START, Header, HeaderFound, SECTOR_SIZE};
use super::recover::{Content, Piece, Pieces, recover};
use super::store::file_path;
use crate::batch::Batch;
use crate::config::LogConfig;
use crate::data_dir::DataDir;
use crate::journal::{JournalError, JournalRecord, PartitionDurable};
use crate::key::PartitionKey;
use crate::log::Log;
use crate::log_error::LogError;
use crate::storage::{Access, File, Storage};

/// No WAL file gets longer than this; a longer one is not read into memory.
pub const MAX_FILE_SIZE: u64 = 1 << 30;

/// Maximum number of durability marks per journal write.
const MARK_GROUP: usize = 10_000;

/// Sectors of a file that may be unreadable before the whole file counts as unreadable.
const MOST_UNREADABLE: usize = 8;

/// How much of a file is read at a time.
const READ_SIZE: usize = 1 << 20;

/// What a replay did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayReport {
    /// Partitions that had entries in the WAL.
    pub partition_count: usize,
    /// Number of logs that were brought up to the end of their WAL entries.
    pub replayed_count: usize,
    /// Logs whose batches in the WAL are lost. They are reported as faulty when they are opened.
    pub lost_count: usize,
}

/// Replays all WALs of a data directory into the logs, journals the new durability marks, and
/// removes the WAL files. It is safe to repeat after a crash. Call it before opening any log or
/// creating a WAL.
///
/// `known` is the journal's state and is kept up to date. `journal` must make its records durable
/// before it returns. Each log needs its own syncs, so `thread_count` logs are replayed in
/// parallel.
///
/// # Errors
/// See [`WalError`].
pub fn replay(
    data_dir: &DataDir,
    known: &mut BTreeMap<PartitionKey, PartitionDurable>,
    config: impl Fn(PartitionKey) -> LogConfig,
    thread_count: usize,
    mut journal: impl FnMut(Vec<JournalRecord>) -> Result<(), JournalError>,
) -> Result<ReplayReport, WalError> {
    let storage = &**data_dir.storage();
    let dir = data_dir.wal_path();
    let mut report = ReplayReport::default();
    if !storage.exists(&dir).map_err(io_error(&dir))? {
        return Ok(report);
    }
    // A file that the last process removed must not come back after a power loss.
    storage.sync_dir(&dir).map_err(io_error(&dir))?;
    let mut outdated = Vec::new();
    let mut marks = Vec::new();
    for paths in file_pairs(storage, &dir)? {
        let read = paths.into_iter().map(|path| read(storage, path)).collect::<Result<_, _>>()?;
        let (pieces, files) = recover(read)?;
        outdated.extend(files.into_iter().map(|file| file.path));
        report.partition_count += pieces.len();
        let behind = behind(data_dir, known, &config, pieces)?;
        let reached = on_threads(thread_count, behind, |behind| {
            let (key, end) = (behind.key, behind.end);
            extend(data_dir, behind).map(|reached| (key, reached, end))
        });
        for extended in reached {
            let (key, reached, end) = extended?;
            if reached >= end {
                report.replayed_count += 1;
            } else {
                tracing::error!(
                    partition = %key, reached, end,
                    "cannot recover acknowledged records from the shared WAL; they must be \
                     repaired from another replica"
                );
                report.lost_count += 1;
            }
            // What is missing below the mark is reported when the log is opened.
            marks.push((key, reached.max(end)));
        }
    }
    for group in marks.chunks(MARK_GROUP) {
        journal(group.iter().map(|(key, end)| mark(*key, *end)).collect())?;
    }
    for (key, durable_end) in marks {
        known.entry(key).or_default().mark = durable_end;
    }
    // Remove each WAL's older file first: the newer one may invalidate its entries.
    for path in outdated {
        remove(storage, &dir, &path)?;
    }
    Ok(report)
}

/// Removes the WAL files at a clean shutdown, when all segments are synced and all marks durable.
/// If a header is unreadable, the files are left for the next startup.
///
/// # Errors
/// See [`WalError`].
pub fn discard(data_dir: &DataDir) -> Result<(), WalError> {
    let storage = &**data_dir.storage();
    let dir = data_dir.wal_path();
    if !storage.exists(&dir).map_err(io_error(&dir))? {
        return Ok(());
    }
    for paths in file_pairs(storage, &dir)? {
        let mut files = Vec::new();
        for path in paths {
            files.push((generation(storage, &path)?, path));
        }
        // The older one first, as after a replay.
        files.sort();
        for (_, path) in files {
            remove(storage, &dir, &path)?;
        }
    }
    Ok(())
}

/// The generation in a file's header; 0 if the file was never used.
fn generation(storage: &dyn Storage, path: &Path) -> Result<u64, WalError> {
    let file = storage.open_file(path, Access::ReadOnly).map_err(io_error(path))?;
    let mut head = vec![0; file.size().min(FRAMES_START) as usize];
    file.read_at(&mut head, 0).map_err(io_error(path))?;
    match Header::find(&head) {
        HeaderFound::Good(header) => Ok(header.seal.generation),
        HeaderFound::Unused => Ok(0),
        HeaderFound::Newer(_) | HeaderFound::Unreadable => Err(WalError::Corrupt {
            path: path.to_owned(),
            position: 0,
            reason: "its header cannot be read",
        }),
    }
}

fn remove(storage: &dyn Storage, dir: &Path, path: &Path) -> Result<(), WalError> {
    storage.remove_file(path).map_err(io_error(path))?;
    storage.sync_dir(dir).map_err(io_error(dir))
}

fn mark(key: PartitionKey, durable_end: u64) -> JournalRecord {
    JournalRecord::Mark { key, durable_end }
}

/// A log that may lack batches which the WAL holds.
struct Behind {
    key: PartitionKey,
    config: LogConfig,
    mark: u64,
    /// End of its batches in the WAL.
    end: u64,
    pieces: Vec<Piece>,
}

/// The logs whose WAL entries end beyond their durability mark.
fn behind(
    data_dir: &DataDir,
    known: &BTreeMap<PartitionKey, PartitionDurable>,
    config: &impl Fn(PartitionKey) -> LogConfig,
    pieces: Pieces,
) -> Result<Vec<Behind>, WalError> {
    let mut found = Vec::new();
    for (key, pieces) in pieces {
        let mark = known.get(&key).map(|durable| durable.mark);
        let end = pieces.iter().map(|piece| piece.end).max().unwrap_or(0);
        if end <= mark.unwrap_or(0) {
            continue;
        }
        let path = data_dir.partition_path(key);
        // A partition with neither a mark nor a directory has been deleted.
        if mark.is_some() || data_dir.storage().exists(&path).map_err(io_error(&path))? {
            let mark = mark.unwrap_or(0);
            found.push(Behind { key, config: config(key), mark, end, pieces });
        }
    }
    Ok(found)
}

/// Opens a log and appends as many of its missing batches as possible. Returns the end up to which
/// it is then intact and synced.
fn extend(data_dir: &DataDir, behind: Behind) -> Result<u64, WalError> {
    let (storage, path) = (data_dir.storage(), data_dir.partition_path(behind.key));
    if !storage.exists(&path).map_err(io_error(&path))? {
        return Ok(0);
    }
    let mut log = match Log::open(storage.clone(), &path, behind.config, behind.mark) {
        Ok((log, _)) if log.faulty().is_none() => log,
        // The corruption is reported when the partition is opened.
        Ok(_) | Err(LogError::StartUnknown { .. } | LogError::Corrupt { .. }) => return Ok(0),
        Err(error) => return Err(error.into()),
    };
    append_missing(&mut log, behind.pieces)?;
    Ok(log.sync_segments()?)
}

/// Runs `work` for all items on up to `thread_count` threads.
fn on_threads<T: Send, R: Send>(
    thread_count: usize,
    items: Vec<T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let count = items.len();
    let thread_count = thread_count.min(count);
    let items = Mutex::new(items.into_iter());
    let run = || {
        let next = || items.lock().unwrap_or_else(PoisonError::into_inner).next();
        iter::from_fn(next).map(&work).collect::<Vec<R>>()
    };
    thread::scope(|scope| {
        let spawn = |_| thread::Builder::new().spawn_scoped(scope, run).ok();
        let others: Vec<_> = (1..thread_count).filter_map(spawn).collect();
        let mut done = run();
        for other in others {
            done.extend(other.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
        assert_eq!(done.len(), count, "every item is done");
        done
    })
}

/// Appends the batches after the log end, up to the first gap.
fn append_missing(log: &mut Log, pieces: Vec<Piece>) -> Result<(), WalError> {
    for piece in pieces {
        if piece.end <= log.end() {
            continue;
        }
        let missing = piece.batches.and_then(|it| batches_from(it, log.end(), piece.end));
        let Some(missing) = missing else { break };
        match log.append(&missing) {
            Err(LogError::NotContiguous { .. }) => break,
            other => other?,
        }
    }
    Ok(())
}

/// The batches of a piece that begin at or beyond `from`, if they follow it without a gap.
fn batches_from(mut bytes: Bytes, from: u64, end: u64) -> Option<Vec<Batch>> {
    let mut missing = Vec::new();
    let mut next = from;
    while !bytes.is_empty() {
        let (batch, rest) = Batch::parse(bytes).ok()?;
        bytes = rest;
        if batch.end_offset() > from {
            if batch.base_offset() != next || batch.verify_crc().is_err() {
                return None;
            }
            next = batch.end_offset();
            missing.push(batch);
        }
    }
    (next == end).then_some(missing)
}

/// The files of each WAL.
pub(super) fn file_pairs(storage: &dyn Storage, dir: &Path) -> Result<Vec<Vec<PathBuf>>, WalError> {
    let mut shards: BTreeMap<usize, Vec<PathBuf>> = BTreeMap::new();
    for entry in storage.list(dir).map_err(io_error(dir))? {
        let Some((shard, slot)) = parse_name(&entry.name) else { continue };
        let path = file_path(dir, shard, slot);
        if entry.size > MAX_FILE_SIZE {
            return Err(WalError::TooLong { path, size: entry.size });
        }
        shards.entry(shard).or_default().push(path);
    }
    Ok(shards.into_values().collect())
}

fn parse_name(name: &str) -> Option<(usize, usize)> {
    let (shard, slot) = name.split_once('-')?;
    let (shard, slot) = (shard.parse().ok()?, slot.parse().ok()?);
    (slot < 2 && format!("{shard}-{slot}") == name).then_some((shard, slot))
}

/// Reads a file. Unreadable sectors are filled with 0xff, so that they count as corrupt. Too many
/// of them indicate a failing device, and are an error.
fn read(storage: &dyn Storage, path: PathBuf) -> Result<Content, WalError> {
    let file = storage.open_file(&path, Access::ReadOnly).map_err(io_error(&path))?;
    let mut bytes = vec![0; file.size() as usize];
    let mut unreadable_count = 0;
    for (index, part) in bytes.chunks_mut(READ_SIZE).enumerate() {
        let position = (index * READ_SIZE) as u64;
        if file.read_at(part, position).is_err() {
            let read = read_sectors(&*file, part, position, &mut unreadable_count);
            read.map_err(io_error(&path))?;
        }
    }
    Ok(Content { path, bytes: bytes.into() })
}

fn read_sectors(
    file: &dyn File,
    part: &mut [u8],
    position: u64,
    unreadable_count: &mut usize,
) -> io::Result<()> {
    for (index, sector) in part.chunks_mut(SECTOR_SIZE).enumerate() {
        let at = position + (index * SECTOR_SIZE) as u64;
        if let Err(error) = file.read_at(sector, at) {
            *unreadable_count += 1;
            if *unreadable_count > MOST_UNREADABLE {
                return Err(error);
            }
            tracing::error!(
                position = at, %error,
                "cannot read a sector of the shared WAL; treating it as corrupt; check the disk"
            );
            sector.fill(0xff);
        }
    }
    Ok(())
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> WalError {
    let path: PathBuf = path.to_owned();
    move |source| WalError::Io { path, source }
}
