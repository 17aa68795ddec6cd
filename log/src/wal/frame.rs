//! The format of a WAL file.
//!
//! Two equal headers, each in a sector of its own, then frames:
//!
//! ```text
//! header   0  8  "SYNODCAR"            frame   0  4  "SCF1"
//!          8  4  format, 2 or 3                4  4  CRC-32 of the rest of the frame
//!         12  4  0                             8 36  summary: see below
//!         16  8  salt                         44     directory: one line per entry
//!         24  8  generation                          batches, entry by entry
//!         32  8  number of the first frame           directory, again
//!         40  4  CRC-32 of the frame before          "SCT1"
//!         44  4  CRC-32 of the above              36  summary, again
//!         48     zeros to 512
//!
//! summary  0  4  size of the batches   line    0 20  partition
//!          4  4  CRC-32 of the frame before   20  1  kind: 1 batches, 2 invalidation
//!          8  8  number                       21  8  base offset
//!         16  8  floor                        29  8  end offset
//!         24  2  copies, 1 or 2               37  4  size of the batches
//!         26  2  frames in flight before this one
//!         28  4  lines of the directory
//!         32  4  CRC-32 of the above and the directory
//! ```
//!
//! All numbers are little-endian. Every checksum also covers the salt, which is random for each
//! startup, and the generation, which increases with each use of a file. So neither old frames nor
//! the content of a client's records can be mistaken for a valid frame. Frame numbers and the
//! checksum chain continue across files, so a file's header proves that the last frame of the
//! previous file was synced. Frames with numbers below the floor are obsolete.
//!
//! A frame that is written once may be followed by its [parity](super::parity), and a large frame
//! by zeros [up to the end of its block](padded_end). No field says so: a reader skips them like
//! any other bytes between two frames.
//!
//! Only in format 3 may a frame be written while others are in flight. It then begins a block.

use std::ops::{Deref, Range};

use bytes::BufMut as _;

use super::parity;
use crate::journal::{take, take_key, take_u32, take_u64};
use crate::key::PartitionKey;
use crate::write_policy::BLOCK_SIZE;

/// The newest format that this build reads.
pub(super) const FORMAT: u32 = 3;
/// The format without overlapping frames, which all releases read.
const SERIAL_FORMAT: u32 = 2;
/// The unit that a device writes atomically.
pub(super) const SECTOR_SIZE: usize = 512;
/// Where the first frame begins.
pub(super) const FRAMES_START: u64 = 2 * SECTOR_SIZE as u64;
/// Maximum bytes of batches in one frame.
pub(super) const MAX_BATCHES_SIZE: usize = 1 << 20;
/// Maximum entries in one frame.
pub(super) const MAX_ENTRY_COUNT: usize = 8192;

const MAGIC: &[u8; 8] = b"SYNODCAR";
const MARKER: &[u8; 4] = b"SCF1";
const TAIL_MARKER: &[u8; 4] = b"SCT1";
const HEADER_CHECKED: usize = 44;
/// Bytes before the directory.
const PREFIX_SIZE: usize = 8 + SUMMARY_SIZE;
const SUMMARY_SIZE: usize = 36;
const SUMMARY_CHECKED: usize = 32;
const LINE_SIZE: usize = 41;

const _: () = assert!(HEADER_CHECKED + size_of::<u32>() <= SECTOR_SIZE, "header exceeds a sector");
const _: () = assert!(SUMMARY_CHECKED + size_of::<u32>() == SUMMARY_SIZE, "wrong summary size");

/// The file header, rewritten each time the file is reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) seal: Seal,
    /// Number of the first frame.
    pub(super) sequence: u64,
    /// Checksum of the frame before that, which may lie in the other file.
    pub(super) previous: u32,
}

/// The salt and generation, which are mixed into every frame checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seal {
    pub(super) salt: u64,
    pub(super) generation: u64,
}

/// The result of reading the two header copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderFound {
    Good(Header),
    /// Nothing was ever written.
    Unused,
    Newer(u32),
    Unreadable,
}

impl Header {
    /// Encodes both copies.
    pub(super) fn encode(&self, may_overlap: bool) -> Vec<u8> {
        let mut copy = Vec::with_capacity(2 * SECTOR_SIZE);
        copy.extend_from_slice(MAGIC);
        copy.put_u32_le(if may_overlap { FORMAT } else { SERIAL_FORMAT });
        copy.extend_from_slice(&[0; 4]);
        copy.extend_from_slice(&self.seal.salt.to_le_bytes());
        copy.extend_from_slice(&self.seal.generation.to_le_bytes());
        copy.extend_from_slice(&self.sequence.to_le_bytes());
        copy.extend_from_slice(&self.previous.to_le_bytes());
        assert_eq!(copy.len(), HEADER_CHECKED, "the checksum covers the header");
        copy.extend_from_slice(&crc32fast::hash(&copy).to_le_bytes());
        copy.resize(SECTOR_SIZE, 0);
        copy.extend_from_within(..);
        copy
    }

    /// Reads both copies. If a crash left them with different generations, uses the later one.
    pub(super) fn find(file: &[u8]) -> HeaderFound {
        let copies = [0, SECTOR_SIZE].map(|at| file.get(at..at + SECTOR_SIZE).unwrap_or_default());
        let headers = copies.map(read_header);
        if let Some(header) = headers.into_iter().flatten().max_by_key(|h| h.seal.generation) {
            return HeaderFound::Good(header);
        }
        let formats = copies.map(read_format);
        match formats[0].filter(|format| *format > FORMAT && formats[0] == formats[1]) {
            Some(newer) => HeaderFound::Newer(newer),
            None if copies.concat().iter().all(|byte| *byte == 0) => HeaderFound::Unused,
            None => HeaderFound::Unreadable,
        }
    }
}

fn read_format(mut copy: &[u8]) -> Option<u32> {
    (take::<8>(&mut copy)? == *MAGIC).then(|| take_u32(&mut copy))?
}

fn read_header(copy: &[u8]) -> Option<Header> {
    if !(SERIAL_FORMAT..=FORMAT).contains(&read_format(copy)?) {
        return None;
    }
    let mut fields = copy.get(16..)?;
    let seal = Seal { salt: take_u64(&mut fields)?, generation: take_u64(&mut fields)? };
    let (sequence, previous) = (take_u64(&mut fields)?, take_u32(&mut fields)?);
    let crc = take_u32(&mut fields)?;
    (crc == crc32fast::hash(&copy[..HEADER_CHECKED])).then_some(Header { seal, sequence, previous })
}

impl Seal {
    fn checksum(&self, parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.salt.to_le_bytes());
        hasher.update(&self.generation.to_le_bytes());
        for part in parts {
            hasher.update(part.as_ref());
        }
        hasher.finalize()
    }
}

/// An entry of a frame's directory, which describes one partition's part of the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) key: PartitionKey,
    pub(super) kind: Kind,
}

/// The type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Consecutive batches with a total of `size` bytes.
    Batches { base: u64, end: u64, size: u32 },
    /// The partition's earlier entries must not be replayed.
    Invalidation,
}

impl Line {
    fn size(&self) -> usize {
        match self.kind {
            Kind::Batches { size, .. } => size as usize,
            Kind::Invalidation => 0,
        }
    }

    fn encode(&self, mut out: &mut [u8]) {
        let (kind, base, end, size) = match self.kind {
            Kind::Batches { base, end, size } => (1, base, end, size),
            Kind::Invalidation => (2, 0, 0, 0),
        };
        assert!(kind == 2 || base < end, "empty offset range");
        out.put_slice(&self.key.topic);
        out.put_u32_le(self.key.partition);
        out.put_u8(kind);
        out.put_u64_le(base);
        out.put_u64_le(end);
        out.put_u32_le(size);
    }

    fn decode(bytes: &mut &[u8]) -> Option<Line> {
        let key = take_key(bytes)?;
        let kind = take::<1>(bytes)?[0];
        let (base, end, size) = (take_u64(bytes)?, take_u64(bytes)?, take_u32(bytes)?);
        let kind = match kind {
            1 if base < end => Kind::Batches { base, end, size },
            2 => Kind::Invalidation,
            _ => return None,
        };
        Some(Line { key, kind })
    }
}

/// A frame's metadata, stored at both of its ends with a separate checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    /// Bytes of batches.
    size: usize,
    pub(super) previous: u32,
    pub(super) sequence: u64,
    /// Number of the oldest frame that was still needed when this one was written.
    pub(super) floor: u64,
    /// All frames with lower numbers were synced when this one was written.
    pub(super) synced: u64,
    copies: usize,
    pub(super) lines: Vec<Line>,
}

impl Summary {
    /// Bytes that one copy of the frame takes.
    pub(super) fn frame_size(&self) -> usize {
        frame_size(self.lines.len(), self.size)
    }

    /// Where the next frame begins, if this one begins at `at`.
    pub(super) fn end(&self, at: usize) -> usize {
        let end = at + self.frame_size();
        if self.copies == 2 { second_copy(end) + self.frame_size() } else { end }
    }

    fn decode(
        seal: Seal,
        summary: &[u8],
        directory: impl Fn(usize) -> Option<Vec<u8>>,
    ) -> Option<Summary> {
        let mut fields = summary;
        let size = take_u32(&mut fields)? as usize;
        let (previous, sequence) = (take_u32(&mut fields)?, take_u64(&mut fields)?);
        let floor = take_u64(&mut fields)?;
        let copies = u16::from_le_bytes(take(&mut fields)?).into();
        let synced = sequence.checked_sub(u16::from_le_bytes(take(&mut fields)?).into())?;
        let count = take_u32(&mut fields)? as usize;
        let crc = take_u32(&mut fields)?;
        if size > MAX_BATCHES_SIZE || count > MAX_ENTRY_COUNT || !(1..=2).contains(&copies) {
            return None;
        }
        let directory = directory(count * LINE_SIZE)?;
        if crc != seal.checksum([&summary[..SUMMARY_CHECKED], &directory]) {
            return None;
        }
        let mut rest = &directory[..];
        let lines: Option<Vec<Line>> = (0..count).map(|_| Line::decode(&mut rest)).collect();
        let lines = lines.filter(|it| it.iter().map(Line::size).sum::<usize>() == size)?;
        Some(Summary { size, previous, sequence, floor, synced, copies, lines })
    }

    /// Reads the leading summary of a frame that starts at `at`.
    pub(super) fn in_front(file: &[u8], at: usize, seal: Seal) -> Option<Summary> {
        let bytes = file.get(at..).filter(|bytes| bytes.starts_with(MARKER))?;
        let summary = bytes.get(8..PREFIX_SIZE)?;
        let directory = |size| bytes.get(PREFIX_SIZE..PREFIX_SIZE + size).map(<[u8]>::to_vec);
        Summary::decode(seal, summary, directory)
    }

    /// Reads the trailing summary whose marker starts at `at`.
    pub(super) fn behind(file: &[u8], at: usize, seal: Seal) -> Option<Summary> {
        let bytes = file.get(at..).filter(|bytes| bytes.starts_with(TAIL_MARKER))?;
        let summary = bytes.get(4..4 + SUMMARY_SIZE)?;
        let directory = |size| file.get(at.checked_sub(size)?..at).map(<[u8]>::to_vec);
        Summary::decode(seal, summary, directory)
    }

    /// Finds all intact summaries in a range, each with the position of its frame.
    pub(super) fn search(
        file: &[u8],
        range: Range<usize>,
        seal: Seal,
    ) -> impl Iterator<Item = (usize, Summary)> {
        positions(file, range).filter_map(move |at| match Summary::in_front(file, at, seal) {
            Some(summary) => Some((at, summary)),
            None => {
                let summary = Summary::behind(file, at, seal)?;
                Some(((at + 4 + SUMMARY_SIZE).checked_sub(summary.frame_size())?, summary))
            }
        })
    }

    /// Restores the corrupt frame at `at` from the parity after it, if there is one.
    pub(super) fn repair(&self, file: &[u8], at: usize, seal: Seal) -> Option<Vec<u8>> {
        let bytes = file.get(at..at + self.frame_size() + BLOCK_SIZE)?;
        // Without parity, the "repair" can yield the frame that begins the next block.
        let is_same = |it: Frame<'_>| it.summary.sequence == self.sequence;
        parity::repair(bytes, at, |frame| Frame::parse(frame, 0, seal).is_some_and(is_same))
    }
}

/// Positions where a frame or its tail may begin.
fn positions(file: &[u8], range: Range<usize>) -> impl Iterator<Item = usize> {
    let bytes = file.get(range.clone()).unwrap_or_default();
    let begins = move |at: &usize| bytes[*at..].starts_with(&MARKER[..2]);
    (0..bytes.len()).filter(begins).map(move |at| range.start + at)
}

const fn frame_size(line_count: usize, batches_size: usize) -> usize {
    PREFIX_SIZE + 2 * line_count * LINE_SIZE + batches_size + 4 + SUMMARY_SIZE
}

/// Where the second copy begins if the first one ends at `end`: no sector holds parts of both.
fn second_copy(end: usize) -> usize {
    end.next_multiple_of(SECTOR_SIZE)
}

/// A frame that was found intact.
#[derive(Clone, Debug)]
pub(super) struct Frame<'a> {
    pub(super) summary: Summary,
    pub(super) crc: u32,
    batches: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The intact frame that begins at `at`, if there is one.
    pub(super) fn parse(file: &'a [u8], at: usize, seal: Seal) -> Option<Self> {
        let summary = Summary::in_front(file, at, seal)?;
        let bytes = file.get(at..at.checked_add(summary.frame_size())?)?;
        let mut fields = &bytes[4..];
        let crc = take_u32(&mut fields)?;
        if crc != seal.checksum([&bytes[8..]]) {
            return None;
        }
        let from = batches_start(summary.lines.len());
        Some(Self { batches: &bytes[from..from + summary.size], summary, crc })
    }

    /// The first intact frame at or after `from`, with its position.
    pub(super) fn search(file: &'a [u8], from: usize, seal: Seal) -> Option<(usize, Self)> {
        positions(file, from..file.len()).find_map(|at| Some((at, Self::parse(file, at, seal)?)))
    }

    /// Bytes of this copy.
    pub(super) fn size(&self) -> usize {
        self.summary.frame_size()
    }

    /// The lines with the batches that belong to them.
    pub(super) fn entries(&self) -> impl Iterator<Item = (Line, &'a [u8])> {
        let mut rest = self.batches;
        self.summary.lines.clone().into_iter().map(move |line| {
            let (batches, behind) = rest.split_at(line.size());
            rest = behind;
            (line, batches)
        })
    }
}

/// Upper bound on the size of a frame's copies, including alignment.
pub(super) const fn most_size(line_count: usize, batches_size: usize, copies: usize) -> u64 {
    (copies * frame_size(line_count, batches_size) + SECTOR_SIZE) as u64
}

/// Where the next frame begins after one that takes `range` with its copies and its parity. If that
/// is the start of a block, the device does not have to write the last block of this one again.
/// Small frames get no padding, since it would fill the file.
pub(super) fn padded_end(range: Range<u64>, lines: &[Line]) -> u64 {
    let size = lines.iter().map(Line::size).sum();
    let end = range.end.next_multiple_of(BLOCK_SIZE as u64);
    let fits = end - range.start <= most_size(lines.len(), size, 2);
    if size >= BLOCK_SIZE && fits { end } else { range.end }
}

/// Where the batches begin in a frame.
pub(super) const fn batches_start(line_count: usize) -> usize {
    PREFIX_SIZE + line_count * LINE_SIZE
}

/// Writes a frame for position `at` of the file to the start of `out`, with its second copy or its
/// parity. Returns their size and the frame's checksum. `batches` are in the order of the lines.
pub(super) fn encode_frame(
    out: &mut [u8],
    at: u64,
    seal: Seal,
    link: Link,
    has_parity: bool,
    lines: &[Line],
    batches: impl Iterator<Item = impl Deref<Target = [u8]>>,
) -> (usize, u32) {
    let size: usize = lines.iter().map(Line::size).sum();
    assert!(size <= MAX_BATCHES_SIZE && lines.len() <= MAX_ENTRY_COUNT, "frame is too large");
    assert!((1..=2).contains(&link.copies), "a frame is written once or twice");
    assert!(!has_parity || link.copies == 1, "parity replaces the second copy");
    let frame_size = frame_size(lines.len(), size);
    let rest = &mut out[PREFIX_SIZE - SUMMARY_SIZE..frame_size];
    let (summary, rest) = rest.split_at_mut(SUMMARY_SIZE);
    let (directory, mut rest) = rest.split_at_mut(lines.len() * LINE_SIZE);
    lines.iter().zip(directory.chunks_mut(LINE_SIZE)).for_each(|(line, out)| line.encode(out));
    let (checked, mut summary_crc) = summary.split_at_mut(SUMMARY_CHECKED);
    let mut fields = &mut *checked;
    fields.put_u32_le(size as u32);
    fields.put_u32_le(link.previous);
    fields.put_u64_le(link.sequence);
    fields.put_u64_le(link.floor);
    fields.put_u16_le(link.copies as u16);
    fields.put_u16_le(link.in_flight as u16);
    fields.put_u32_le(lines.len() as u32);
    summary_crc.put_u32_le(seal.checksum([checked, directory]));

    batches.for_each(|part| rest.put_slice(&part));
    [&*directory, TAIL_MARKER, summary].into_iter().for_each(|part| rest.put_slice(part));
    assert!(rest.is_empty(), "the batches have the size that the lines give");

    let crc = seal.checksum([&out[PREFIX_SIZE - SUMMARY_SIZE..frame_size]]);
    let mut head = &mut *out;
    head.put_slice(MARKER);
    head.put_u32_le(crc);
    if has_parity {
        let (frame, out) = out.split_at_mut(frame_size);
        parity::write(out, frame);
        return (frame_size + BLOCK_SIZE, crc);
    }
    if link.copies == 1 {
        return (frame_size, crc);
    }
    let second = second_copy(at as usize + frame_size) - at as usize;
    out[frame_size..second].fill(0);
    out.copy_within(..frame_size, second);
    let most = most_size(lines.len(), size, link.copies);
    assert!((second + frame_size) as u64 <= most, "frame exceeds its size bound");
    (second + frame_size, crc)
}

/// A frame's place in the sequence of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// Checksum of the frame before.
    pub(super) previous: u32,
    pub(super) sequence: u64,
    /// Number of the oldest frame that is still needed.
    pub(super) floor: u64,
    /// Number of copies: 2 if one corrupt sector must not look like a torn write.
    pub(super) copies: usize,
    /// Number of earlier frames that are not known to be synced.
    pub(super) in_flight: usize,
}
