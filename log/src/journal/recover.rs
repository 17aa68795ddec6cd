//! Journal recovery: distinguishes valid frames, unacknowledged torn writes and corruption.
//!
//! Frames are written into synced, zero-filled space, and each is synced before the next is
//! written. That gives these rules:
//!
//! * An intact frame proves that every frame before it was synced. If one of those is missing, the
//!   file is corrupt and rejected.
//! * Invalid bytes after the last intact frame are an unacknowledged torn write, and are zeroed.
//!   They could only be acknowledged data if both copies of the last frame were corrupt; a single
//!   corrupt copy is repaired from the other.
//! * Zeros always follow the last frame. A file that ends before them was truncated.
//! * If the previous process exited after a failed sync, data may exist only in clean pages of the
//!   page cache. So the last frame and the zeros after it are rewritten before anything else.

use std::ops::Range;

use super::error::JournalOpenError;
use super::frame::{FORMAT, FRAME_PREFIX_SIZE, FRAMES_START, Frame, Header, HeaderFound};
use super::state::State;

/// The result of reading a journal file.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) header: Header,
    pub(super) state: State,
    /// Where the next frame goes.
    pub(super) position: u64,
    /// Checksum that the next frame chains to.
    pub(super) previous: u32,
    /// Number of the next frame.
    pub(super) sequence: u64,
    /// Intact bytes to write over corrupt copies.
    pub(super) repairs: Vec<Repair>,
    /// An intact copy of the last frame, which may be in memory only.
    pub(super) last: Option<Range<usize>>,
    /// Byte range of a torn write.
    pub(super) torn: Option<Range<u64>>,
}

/// A corrupt copy and where the intact one lies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Repair {
    pub(super) from: Range<usize>,
    pub(super) to: u64,
}

/// Reads a whole file.
///
/// # Errors
/// Any error about the file's content, except `Foreign`.
pub(super) fn recover(file: &[u8]) -> Result<Recovered, JournalOpenError> {
    let (header, corrupt_headers) = match Header::find(file) {
        HeaderFound::Good { header, corrupt_copies } => (header, corrupt_copies),
        HeaderFound::Newer(found) => {
            return Err(JournalOpenError::NewerFormat { found, supported: FORMAT });
        }
        HeaderFound::Unreadable => return Err(JournalOpenError::BadHeader),
    };
    let mut scan = Scan {
        file,
        generation: header.generation,
        at: FRAMES_START as usize,
        previous: header.chain(),
        sequence: 1,
        state: State::default(),
        repairs: Vec::new(),
        last: None,
    };
    while scan.step()? {}
    if scan.is_cut() {
        return Err(corrupted(scan.at, "the file is truncated"));
    }
    assert!(scan.at + FRAME_PREFIX_SIZE <= file.len(), "the next frame begins inside the file");
    let torn = scan.torn();
    if corrupt_headers > 0 {
        tracing::warn!(
            "one copy of the journal's header is corrupt; repairing it from the other; check the \
             disk"
        );
    }
    Ok(Recovered {
        header,
        state: scan.state,
        position: scan.at as u64,
        previous: scan.previous,
        sequence: scan.sequence,
        repairs: scan.repairs,
        last: scan.last,
        torn,
    })
}

struct Scan<'a> {
    file: &'a [u8],
    generation: u64,
    at: usize,
    previous: u32,
    sequence: u64,
    state: State,
    repairs: Vec<Repair>,
    last: Option<Range<usize>>,
}

impl<'a> Scan<'a> {
    /// Takes the next frame, from whichever copy is intact; `false` when there is none.
    fn step(&mut self) -> Result<bool, JournalOpenError> {
        let rest = self.file.get(self.at..).unwrap_or_default();
        let first = Frame::parse(rest, self.generation).filter(|frame| self.continues(frame));
        let (frame, intact, other) = match first {
            Some(frame) => (frame, self.at, self.at + frame.size()),
            None => match Frame::search(rest, self.generation) {
                None => return Ok(false),
                Some((distance, frame)) if self.continues(&frame) && distance == frame.size() => {
                    (frame, self.at + distance, self.at)
                }
                Some(_) => {
                    return Err(corrupted(self.at, "a frame is missing before an intact one"));
                }
            },
        };
        if self.file.len() < self.at + 2 * frame.size() {
            return Err(corrupted(self.at, "the file is truncated"));
        }
        let records = frame.records();
        let records =
            records.ok_or_else(|| corrupted(self.at, "a frame contains unknown records"))?;
        self.state
            .apply(&records)
            .map_err(|_| corrupted(self.at, "a record reverts an earlier one"))?;
        let intact = intact..intact + frame.size();
        if self.file[other..other + frame.size()] != self.file[intact.clone()] {
            self.repairs.push(Repair { from: intact.clone(), to: other as u64 });
        }
        self.last = Some(intact);
        self.at += 2 * frame.size();
        self.previous = frame.crc;
        self.sequence += 1;
        Ok(true)
    }

    fn continues(&self, frame: &Frame<'a>) -> bool {
        frame.sequence == self.sequence && frame.previous == self.previous
    }

    /// Whether the file ends before the zeros that follow every frame, also one that was torn.
    fn is_cut(&self) -> bool {
        let rest = self.file.get(self.at..).unwrap_or_default();
        let need = Frame::claimed_size(rest).map_or(0, |size| 2 * size) + FRAME_PREFIX_SIZE;
        rest.len() < need
    }

    /// The bytes after the last frame that are not zero.
    fn torn(&self) -> Option<Range<u64>> {
        let rest = self.file.get(self.at..).unwrap_or_default();
        let first = rest.iter().position(|byte| *byte != 0)?;
        let last = rest.iter().rposition(|byte| *byte != 0)?;
        Some((self.at + first) as u64..(self.at + last + 1) as u64)
    }
}

fn corrupted(position: usize, reason: &'static str) -> JournalOpenError {
    JournalOpenError::Corrupt { position: position as u64, reason }
}
