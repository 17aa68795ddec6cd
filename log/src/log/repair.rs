//! Repairing corrupt batches in place with another replica's copies, so that the intact batches
//! behind them are kept.
//!
//! The other replica may hold diverging or differently compacted batches at the same offsets. A run
//! of its batches is therefore used only up to an *anchor*, a header in this log that proves that
//! both logs are equal up to there:
//!
//! * a header that is identical to the copy's, at the position where the copy would lie; or
//! * the header directly after that position, if it continues the copy, and either it or what is
//!   left of the corrupt header has the copy's leader epoch.
//!
//! The leader-epoch history must agree as well. An epoch and an offset name one batch, and logs
//! that share a batch share everything before it.

use std::sync::Arc;

use crate::batch::{Batch, BatchHeader, HEADER_SIZE};
use crate::epochs::{EpochHistory, LEADER_EPOCH};
use crate::log::Log;
use crate::log::cut::extent_until;
use crate::log_error::LogResult;
use crate::segment::Segment;

/// Consecutive batches that replace corrupt bytes. They are written at once: a device can overwrite
/// an unreadable page only as a whole.
struct Patch {
    segment: Arc<Segment>,
    position: u64,
    bytes: Vec<u8>,
}

impl Log {
    /// Overwrites corrupt batches with `copies`, another replica's contiguous and verified batches,
    /// as far as those are provably what this log held. `end` is where the log ended before it was
    /// corrupt. Returns whether anything was repaired: that is durable, and the log must be opened
    /// again before it is used.
    ///
    /// # Errors
    /// Resource exhaustion, or a failure of the device, which poisons the log.
    pub fn repair(&mut self, copies: &[Batch], end: u64) -> LogResult<bool> {
        self.refuse_if_poisoned()?;
        // The in-memory history ends at a faulty tail, but the file has the later epochs too.
        let epochs = self.epochs_file.load()?.filter(|it| it.intact);
        let (Some(first), Some(epochs)) = (copies.first(), epochs) else { return Ok(false) };
        let patches = self.patches(copies, end, &epochs.history).unwrap_or_default();
        if patches.is_empty() {
            return Ok(false);
        }
        self.is_repaired = true;
        if let Err(error) = self.write_patches(first.base_offset(), &patches) {
            let dir = self.dir.clone();
            return Err(self.refused(error, &dir));
        }
        Ok(true)
    }

    /// The copies up to the last anchor that differ from what the files hold.
    fn patches(&self, copies: &[Batch], end: u64, epochs: &EpochHistory) -> Option<Vec<Patch>> {
        let (segments, from) = (self.shared.segments(), copies.first()?.base_offset());
        let mut at = segments.partition_point(|it| it.base() <= from).checked_sub(1)?;
        let mut position = extent_until(&segments[at], from).ok()?.size;
        let (mut differing, mut proved_count) = (Vec::new(), 0);
        for copy in copies {
            let (segment, next_base) = (&segments[at], segments.get(at + 1).map(|it| it.base()));
            // Recovery does not find the size of a segment that has a corrupt header and no footer.
            let has_size = next_base.map_or(self.faulty.is_none(), |base| base == segment.end());
            let size = if has_size { segment.size() } else { segment.file().ok()?.size() };
            let behind = position + copy.size() as u64;
            let fits = behind <= size && copy.end_offset() <= next_base.unwrap_or(end);
            if !fits || epochs.check(copy.header()).is_err() {
                break;
            }
            let (held, bytes) = (read(segment, position, copy.size()), copy.to_bytes());
            let has_epoch = held.as_ref().is_some_and(|it| it[LEADER_EPOCH] == bytes[LEADER_EPOCH]);
            if held.is_none_or(|held| held != bytes) {
                differing.push((segment, position, copy));
            }
            if header_at(segment, position) == Some(*copy.header()) {
                proved_count = differing.len();
            }
            position = behind;
            if next_base == Some(copy.end_offset()) {
                let is_uncompacted = self.compacted_end() <= segment.base();
                if if has_size { behind != size } else { !is_uncompacted } {
                    break;
                }
                (at, position) = (at + 1, 0);
            }
            let continues = |next: BatchHeader| {
                next.base_offset() == copy.end_offset()
                    && (has_epoch || next.leader_epoch() == copy.leader_epoch())
                    && next.end_offset() <= end
                    && epochs.check(&next).is_ok()
            };
            if header_at(&segments[at], position).is_some_and(continues) {
                proved_count = differing.len();
            }
        }
        Some(join(&differing[..proved_count]))
    }

    fn write_patches(&mut self, from: u64, patches: &[Patch]) -> std::io::Result<()> {
        // Snapshots and indexes may have been built from the corrupt bytes.
        self.cancel_jobs();
        self.snapshots.truncate(from)?;
        for Patch { segment, .. } in patches {
            if segment.index.read_footer().is_none() {
                segment.index.truncate(segment.base())?;
            }
        }
        self.storage.sync_dir(&self.dir)?;
        patches.iter().try_for_each(|patch| patch.segment.overwrite(patch.position, &patch.bytes))
    }
}

fn join(batches: &[(&Arc<Segment>, u64, &Batch)]) -> Vec<Patch> {
    let mut patches: Vec<Patch> = Vec::new();
    for &(segment, position, batch) in batches {
        let bytes = batch.to_bytes();
        match patches.last_mut() {
            Some(last)
                if Arc::ptr_eq(&last.segment, segment)
                    && last.position + last.bytes.len() as u64 == position =>
            {
                last.bytes.extend_from_slice(&bytes);
            }
            _ => patches.push(Patch { segment: segment.clone(), position, bytes: bytes.into() }),
        }
    }
    patches
}

fn read(segment: &Segment, position: u64, size: usize) -> Option<Vec<u8>> {
    let mut bytes = vec![0; size];
    segment.file().ok()?.read_at(&mut bytes, position).ok()?;
    Some(bytes)
}

fn header_at(segment: &Segment, position: u64) -> Option<BatchHeader> {
    BatchHeader::parse(&read(segment, position, HEADER_SIZE)?).ok()
}
