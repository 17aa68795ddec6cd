//! Correcting one flipped bit in a small log without another copy of it.
//!
//! The difference between a batch's stored and computed CRC-32C identifies a single flipped bit,
//! and two flipped bits are never mistaken for one. Random bytes are, with a chance of the batch's
//! bits in 2^32. That is too high for opaque user records, but not for a log of small batches whose
//! records are parsed strictly afterwards.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::batch::{self, BatchHeader, CRC_START};
use crate::epochs::{EpochHistory, LEADER_EPOCH};
use crate::epochs_file::EpochsFile;
use crate::file_names::{LOG_SUFFIX, file_name, parse_file_name};
use crate::log_error::{LogError, LogResult};
use crate::rewrite::patch;
use crate::storage::{Access, Storage, read_file};

/// The polynomial of CRC-32C, reflected.
const POLYNOMIAL: u32 = 0x82F6_3B78;

/// Larger segments are not read into memory.
const MAX_SEGMENT_SIZE: u64 = 256 << 20;

/// A corrected byte.
struct Correction {
    path: PathBuf,
    position: u64,
    byte: u8,
}

/// Corrects the log in `dir` if flipping one bit makes all of it intact below `mark`, its
/// durability mark. Returns whether it did. Reads the whole log, which must not be open.
///
/// # Errors
/// The correction could not be written. Read errors surface later, when the log is opened.
pub fn correct(storage: &Arc<dyn Storage>, dir: &Path, mark: u64) -> LogResult<bool> {
    let Some(Correction { path, position, byte }) = find(storage, dir, mark) else {
        return Ok(false);
    };
    let file = storage.open_file(&path, Access::ReadWrite).map_err(LogError::io(&path))?;
    let write = || file.write_at(&[IoSlice::new(&[byte])], position).and_then(|()| file.sync());
    patch(&**storage, &path, write).map_err(LogError::io(&path))?;
    tracing::warn!(
        path = %path.display(), position,
        "corrected a flipped bit; no record is lost, but check the disk"
    );
    Ok(true)
}

fn find(storage: &Arc<dyn Storage>, dir: &Path, mark: u64) -> Option<Correction> {
    let epochs = EpochsFile::at(storage, dir).load().ok()?.filter(|it| it.intact)?.history;
    let entries = storage.list(dir).ok()?;
    let bases: Vec<u64> =
        entries.iter().filter_map(|entry| parse_file_name(&entry.name, LOG_SUFFIX)).collect();
    let mut correction = None;
    for (&base, next_base) in bases.iter().zip(bases.iter().skip(1).chain([&mark])) {
        let path = dir.join(file_name(base, LOG_SUFFIX));
        let mut bytes = read_file(&**storage, &path, MAX_SEGMENT_SIZE).ok()?;
        let (mut position, mut offset) = (0, base);
        while offset < mark.min(*next_base) {
            let rest = &mut bytes[position..];
            let header = match intact(rest, offset, &epochs) {
                Some(header) => header,
                None if correction.is_some() => return None,
                None => {
                    let (at, header) = flip_back(rest, offset, &epochs)?;
                    // Without a later batch to confirm it, the epoch history may be the wrong one.
                    if LEADER_EPOCH.contains(&at) && header.end_offset() >= mark {
                        return None;
                    }
                    let (path, position) = (path.clone(), (position + at) as u64);
                    correction = Some(Correction { path, position, byte: rest[at] });
                    header
                }
            };
            (position, offset) = (position + header.size(), header.end_offset());
        }
    }
    correction
}

/// The header of the batch that `bytes` begin with, if it is intact and belongs at `offset`.
fn intact(bytes: &[u8], offset: u64, epochs: &EpochHistory) -> Option<BatchHeader> {
    let header = BatchHeader::parse(bytes).ok()?;
    let is_intact = header.base_offset() == offset
        && epochs.check(&header).is_ok()
        && header.check_crc(batch::checksum(bytes.get(..header.size())?)).is_ok();
    is_intact.then_some(header)
}

/// Flips the bit that makes the first batch intact. Returns its byte's position and the header.
fn flip_back(bytes: &mut [u8], offset: u64, epochs: &EpochHistory) -> Option<(usize, BatchHeader)> {
    // The header may not even parse, so each of its bits is tried.
    let in_header = 0..8 * batch::HEADER_SIZE.min(bytes.len());
    in_header.chain(bit_by_checksum(bytes)).find_map(|bit| {
        let (at, mask) = (bit / 8, 1 << (bit % 8));
        bytes[at] ^= mask;
        let header = intact(bytes, offset, epochs);
        if header.is_none() {
            bytes[at] ^= mask;
        }
        Some((at, header?))
    })
}

/// The one bit of the first batch whose flip would explain its wrong checksum.
fn bit_by_checksum(bytes: &[u8]) -> Option<usize> {
    let header = BatchHeader::parse(bytes).ok()?;
    let difference = header.crc() ^ batch::checksum(bytes.get(..header.size())?);
    // The difference that the last bit makes, then the one before it, and so on.
    let mut effect = 1u32;
    (8 * CRC_START..8 * header.size()).rev().find(|_| {
        effect = (effect >> 1) ^ if effect & 1 == 1 { POLYNOMIAL } else { 0 };
        effect == difference
    })
}
