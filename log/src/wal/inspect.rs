//! Lists the frames of WAL files, so that tests can corrupt specific ones.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::frame::{
    FRAMES_START, Frame, Header, HeaderFound, Kind, SECTOR_SIZE, Seal, Summary, padded_end,
};
use super::parity;
use super::replay::file_pairs;
use crate::key::PartitionKey;
use crate::storage::{Storage, read_file};
use crate::write_policy::BLOCK_SIZE;

/// A frame, or the header of a file, as it lies on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameFound {
    /// The file.
    pub path: PathBuf,
    /// Where its intact copies lie.
    pub copies: Vec<Range<u64>>,
    /// Parity follows it, which repairs one corrupt block.
    pub has_parity: bool,
    /// No later frame or header proves that it was synced.
    pub is_last: bool,
    /// Offset ranges of its live batches: those that are neither below the floor nor invalidated by
    /// a later frame.
    pub batches: Vec<(PartitionKey, Range<u64>)>,
    sequence: u64,
    floor: u64,
    synced: u64,
}

/// Lists the headers and frames in a WAL directory, up to the first corrupt frame of each file.
///
/// # Errors
/// Any IO error.
pub fn frames(storage: &dyn Storage, dir: &Path) -> io::Result<Vec<FrameFound>> {
    let mut all = Vec::new();
    for paths in file_pairs(storage, dir).map_err(io::Error::other)? {
        let mut used = Vec::new();
        for path in paths {
            let bytes = read_file(storage, &path, super::MAX_FILE_SIZE)?;
            if let HeaderFound::Good(header) = Header::find(&bytes) {
                used.push((header.seal, path, bytes));
            }
        }
        used.sort_by_key(|(seal, ..)| seal.generation);
        let mut found: Vec<FrameFound> = Vec::new();
        for (seal, path, bytes) in &used {
            found.extend(header(path, bytes));
            scan(path, bytes, *seal, &mut found);
        }
        let floor = found.iter().map(|it| it.floor).max().unwrap_or(0);
        found.iter_mut().filter(|it| it.sequence < floor).for_each(|it| it.batches.clear());
        let unproven = found.last().map_or(0, |it| it.sequence - it.synced + 1);
        found.iter_mut().rev().take(unproven as usize).for_each(|it| it.is_last = true);
        all.append(&mut found);
    }
    Ok(all)
}

/// The header, if its two copies are the same.
fn header(path: &Path, bytes: &[u8]) -> Option<FrameFound> {
    let size = SECTOR_SIZE as u64;
    let is_whole = bytes.get(..SECTOR_SIZE)? == bytes.get(SECTOR_SIZE..2 * SECTOR_SIZE)?;
    let copies = vec![0..size, size..2 * size];
    is_whole.then_some(FrameFound {
        path: path.to_owned(),
        copies,
        has_parity: false,
        is_last: false,
        batches: Vec::new(),
        sequence: 0,
        floor: 0,
        synced: 0,
    })
}

fn scan(path: &Path, bytes: &[u8], seal: Seal, found: &mut Vec<FrameFound>) {
    let mut at = FRAMES_START as usize;
    while let Some(frame) = Frame::parse(bytes, at, seal) {
        let size = frame.size();
        let end = frame.summary.end(at);
        let starts = [Some(at), (end > at + size).then(|| end - size)];
        let same = |from: &usize| {
            Frame::parse(bytes, *from, seal).is_some_and(|it| it.summary == frame.summary)
        };
        let copies = starts.into_iter().flatten().filter(same);
        let copies = copies.map(|from| from as u64..(from + size) as u64).collect();
        let mut batches = Vec::new();
        for line in &frame.summary.lines {
            match line.kind {
                Kind::Batches { base, end, .. } => batches.push((line.key, base..end)),
                Kind::Invalidation => {
                    batches.retain(|(key, _)| *key != line.key);
                    for earlier in found.iter_mut() {
                        earlier.batches.retain(|(key, _)| *key != line.key);
                    }
                }
            }
        }
        let Summary { sequence, floor, synced, .. } = frame.summary;
        let has_parity = bytes.get(at..end + BLOCK_SIZE).is_some_and(parity::is_intact);
        let (path, is_last) = (path.to_owned(), false);
        found.push(FrameFound {
            path,
            copies,
            has_parity,
            is_last,
            batches,
            sequence,
            floor,
            synced,
        });
        let end = if has_parity { end + BLOCK_SIZE } else { end };
        at = padded_end(at as u64..end as u64, &frame.summary.lines) as usize;
        let block = at.next_multiple_of(BLOCK_SIZE);
        if Summary::in_front(bytes, block, seal).is_some_and(|it| it.sequence == sequence + 1) {
            at = block;
        }
    }
}
