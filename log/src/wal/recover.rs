//! WAL recovery: distinguishes valid frames, unacknowledged torn writes and lost frames.
//!
//! An intact frame proves that all frames before it were synced, except for the few that it counts
//! as in flight. Frames are acknowledged in order. From that follow the rules:
//!
//! * Bytes after the last intact frame are an unacknowledged torn write or left over from an
//!   earlier use of the file, and are ignored. A frame that must not be lost this way is written
//!   twice, or with parity.
//! * Frames below the floor of any intact frame are ignored, even if they are corrupt.
//! * A missing frame that no intact one proves synced is a torn write too, and so ends the WAL.
//! * Any other corrupt frame was acknowledged. If one of its summaries is intact, the
//!   logs of its partitions are checked for the batches. Otherwise the file is rejected.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;

use super::error::WalError;
use super::frame::{
    FORMAT, FRAMES_START, Frame, Header, HeaderFound, Kind, Line, MAX_BATCHES_SIZE,
    MAX_ENTRY_COUNT, Seal, Summary, most_size,
};
use crate::key::PartitionKey;
use crate::planted::{PlantedBug, is_planted};
use crate::write_policy::BLOCK_SIZE;

/// Batches that were appended to the WAL together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    /// Number of the frame.
    pub(super) sequence: u64,
    pub(super) base: u64,
    pub(super) end: u64,
    /// Back to back; `None` where the frame is corrupt.
    pub(super) batches: Option<Bytes>,
}

/// Each partition's live entries in append order. Offsets between two pieces were synced directly
/// to the segments.
pub(super) type Pieces = BTreeMap<PartitionKey, Vec<Piece>>;

/// A file as it was read.
#[derive(Clone, Debug)]
pub(super) struct Content {
    pub(super) path: PathBuf,
    pub(super) bytes: Bytes,
}

/// Reads the files of one WAL, of which one or both may be missing. Also returns them in the order
/// in which they were used.
///
/// # Errors
/// `NewerFormat`, `Corrupt`.
pub(super) fn recover(files: Vec<Content>) -> Result<(Pieces, Vec<Content>), WalError> {
    assert!(files.len() <= 2, "a WAL has two files");
    let mut used = Vec::new();
    let mut unused = Vec::new();
    for file in files {
        match Header::find(&file.bytes) {
            HeaderFound::Good(header) => used.push((header, file)),
            HeaderFound::Unused => unused.push(file),
            HeaderFound::Newer(found) => {
                let (path, supported) = (file.path, FORMAT);
                return Err(WalError::NewerFormat { path, found, supported });
            }
            HeaderFound::Unreadable => {
                return Err(corrupted(&file, 0, "its header cannot be read"));
            }
        }
    }
    used.sort_by_key(|(header, _)| header.seal.generation);
    if let [(first, _), (second, file)] = &used[..]
        && (first.seal.salt != second.seal.salt
            || first.seal.generation + 1 != second.seal.generation)
    {
        return Err(corrupted(file, 0, "it does not match the other WAL file"));
    }
    if let ([(header, _)], [file]) = (&used[..], &unused[..])
        && header.seal.generation > 1
    {
        return Err(corrupted(file, 0, "its header is missing"));
    }
    let mut found = Found::default();
    for (index, (header, file)) in used.iter().enumerate() {
        let next = used.get(index + 1).map(|(header, _)| *header);
        Scan { file, seal: header.seal, next, at: FRAMES_START as usize, found: &mut found }
            .run(header)?;
    }
    let Found { mut pieces, floor, gone, corrupt } = found;
    // A frame below the floor may have been partly erased.
    for (sequence, path, entries) in corrupt.into_iter().filter(|it| it.0 >= floor) {
        tracing::error!(
            path = %path.display(), sequence, entries,
            "a frame of the shared WAL is corrupt; its records are lost on this broker unless \
             they were synced to their segments; check the disk"
        );
    }
    if let Some((_, error)) = gone.into_iter().find(|(sequence, _)| *sequence >= floor) {
        return Err(error);
    }
    pieces.retain(|_, pieces| {
        pieces.retain(|piece| piece.sequence >= floor);
        !pieces.is_empty()
    });
    Ok((pieces, used.into_iter().map(|(_, file)| file).chain(unused).collect()))
}

/// The results of scanning the files.
#[derive(Default)]
struct Found {
    pieces: Pieces,
    /// The greatest floor of all intact frames.
    floor: u64,
    /// Corrupt frames without an intact summary.
    gone: Vec<(u64, WalError)>,
    /// The other corrupt frames, with their files and their numbers of entries.
    corrupt: Vec<(u64, PathBuf, usize)>,
}

struct Scan<'a> {
    file: &'a Content,
    seal: Seal,
    /// Header of the file that was used next.
    next: Option<Header>,
    at: usize,
    found: &'a mut Found,
}

impl Scan<'_> {
    fn run(mut self, header: &Header) -> Result<(), WalError> {
        let bytes = self.file.bytes.clone();
        let (mut sequence, mut previous) = (header.sequence, header.previous);
        loop {
            let here = Frame::parse(&bytes, self.at, self.seal).map(|frame| (self.at, frame));
            let behind = || match is_planted(PlantedBug::CorruptFrameEnds) {
                true => None,
                false => Frame::search(&bytes, self.at, self.seal),
            };
            let next = here.or_else(behind);
            let is_missing = next.as_ref().is_none_or(|(_, it)| it.summary.sequence > sequence);
            let upto = next.as_ref().map_or(bytes.len(), |(position, _)| *position);
            let repaired = is_missing.then(|| self.repair(upto, sequence)).flatten();
            let (source, next) = match &repaired {
                Some((at, frame)) => (frame, Frame::parse(frame, 0, self.seal).map(|it| (*at, it))),
                None => (&bytes, next),
            };
            let Some((position, frame)) = next else { break };
            let found = frame.summary.sequence;
            let end = position + frame.size();
            assert!(end > self.at, "the scan made no progress");
            if found < sequence {
                // The second copy of a frame that was already read.
                self.at = end;
                continue;
            }
            if found > sequence {
                let synced = self.synced_end(position, &frame.summary);
                if synced < found {
                    self.lose(position, sequence..synced);
                    return Ok(());
                }
                self.lose(position, sequence..found);
            } else if frame.summary.previous != previous {
                return Err(self.corrupted("a frame does not follow the previous one"));
            }
            self.found.floor = self.found.floor.max(frame.summary.floor);
            for (line, batches) in frame.entries() {
                self.note(found, line, Some(source.slice_ref(batches)));
            }
            // At its expected place it is the first copy, else perhaps the second.
            self.at = if position == self.at { frame.summary.end(position) } else { end };
            (sequence, previous) = (found + 1, frame.crc);
        }
        match self.next {
            Some(next) if next.sequence > sequence => {
                self.lose(bytes.len(), sequence..next.sequence);
                Ok(())
            }
            Some(next) if (next.sequence, next.previous) != (sequence, previous) => {
                Err(self.corrupted("the next file does not follow this one"))
            }
            Some(_) => Ok(()),
            None => self.refuse_if_cut(sequence),
        }
    }

    /// The number up to which the frames before the one at `position` are proven to be synced.
    fn synced_end(&self, position: usize, summary: &Summary) -> u64 {
        if self.next.is_some() {
            return summary.sequence;
        }
        let (bytes, mut synced) = (&self.file.bytes, summary.synced);
        let mut later = Summary::search(bytes, position..bytes.len(), self.seal);
        while synced < summary.sequence
            && let Some((_, it)) = later.next()
        {
            synced = synced.max(it.synced);
        }
        synced
    }

    /// Restores the first frame from this number on that lies before `upto` and that its parity can
    /// repair. The corrupt block may hold earlier frames too. Also gives the frame's position.
    fn repair(&self, upto: usize, sequence: u64) -> Option<(usize, Bytes)> {
        let bytes = &self.file.bytes;
        let upto = upto.min(self.at + most_size(MAX_ENTRY_COUNT, MAX_BATCHES_SIZE, 2) as usize);
        let (position, frame) = Summary::search(bytes, self.at..upto, self.seal)
            .filter(|(at, summary)| *at >= self.at && summary.sequence >= sequence)
            .find_map(|(at, summary)| Some((at, summary.repair(bytes, at, self.seal)?)))?;
        tracing::warn!(
            path = %self.file.path.display(), position,
            "repaired a torn or corrupt frame of the shared WAL from its parity"
        );
        Some((position, frame.into()))
    }

    fn note(&mut self, sequence: u64, line: Line, batches: Option<Bytes>) {
        match line.kind {
            Kind::Invalidation => drop(self.found.pieces.remove(&line.key)),
            Kind::Batches { base, end, .. } => {
                let piece = Piece { sequence, base, end, batches };
                self.found.pieces.entry(line.key).or_default().push(piece);
            }
        }
    }

    /// Records the corrupt frames `sequences`, which lie before `upto`, from their summaries.
    fn lose(&mut self, upto: usize, sequences: Range<u64>) {
        let range = self.at.min(upto)..upto;
        let found: BTreeMap<u64, Summary> = Summary::search(&self.file.bytes, range, self.seal)
            .map(|(_, summary)| (summary.sequence, summary))
            .collect();
        for sequence in sequences {
            let Some(summary) = found.get(&sequence) else {
                let error = self.corrupted("a frame is missing before an intact one");
                self.found.gone.push((sequence, error));
                continue;
            };
            self.found.floor = self.found.floor.max(summary.floor);
            self.found.corrupt.push((sequence, self.file.path.clone(), summary.lines.len()));
            for line in &summary.lines {
                self.note(sequence, *line, None);
            }
        }
    }

    /// Detects a truncated file. Space is preallocated, so even a torn frame ends inside the file.
    fn refuse_if_cut(&self, sequence: u64) -> Result<(), WalError> {
        let bytes = &self.file.bytes;
        let is_cut = |at: usize| {
            Summary::in_front(bytes, at, self.seal).is_some_and(|torn| {
                torn.sequence == sequence && at + torn.frame_size() > bytes.len()
            })
        };
        // The frame before may have parity, and padding.
        let ends = [self.at, self.at + BLOCK_SIZE];
        match ends.into_iter().any(|end| is_cut(end) || is_cut(end.next_multiple_of(BLOCK_SIZE))) {
            true => Err(self.corrupted("the file is truncated")),
            false => Ok(()),
        }
    }

    fn corrupted(&self, reason: &'static str) -> WalError {
        corrupted(self.file, self.at, reason)
    }
}

fn corrupted(file: &Content, position: usize, reason: &'static str) -> WalError {
    WalError::Corrupt { path: file.path.clone(), position: position as u64, reason }
}
