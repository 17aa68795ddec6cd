//! The batches at a log's end that no sync job covers yet.

use crate::batch::Batch;
use crate::jobs::SmallAppend;

/// Batches that no sync job covers yet. They are kept while they are small enough for the WAL.
#[derive(Debug)]
pub(crate) struct Unsynced {
    base: u64,
    size: usize,
    /// `None` once they exceed the size limit.
    batches: Option<Vec<Batch>>,
}

impl Unsynced {
    /// An empty range that starts at `base`.
    pub(crate) fn from(base: u64) -> Unsynced {
        Unsynced { base, size: 0, batches: Some(Vec::new()) }
    }

    /// Records appended batches, and keeps them while their total size is at most `most` bytes.
    pub(crate) fn note(&mut self, batches: &[Batch], most: u32) {
        self.size += batches.iter().map(Batch::size).sum::<usize>();
        if self.size > most as usize {
            self.batches = None;
        }
        if let Some(held) = &mut self.batches {
            held.extend_from_slice(batches);
        }
    }

    /// Bytes of the batches.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Whether there are batches, and the first has this offset.
    pub(crate) fn begins_at(&self, offset: u64) -> bool {
        self.size > 0 && self.base == offset
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.batches.is_some()
    }

    pub(crate) fn check(&self, durable_end: u64, log_end: u64) {
        assert!(self.base >= durable_end, "unsynced range starts below the durable end");
        assert_eq!(self.size == 0, self.base == log_end, "unsynced size does not match the range");
        let Some(batches) = &self.batches else { return };
        let first = batches.first().map_or(log_end, Batch::base_offset);
        let end = batches.last().map_or(self.base, Batch::end_offset);
        assert_eq!((first, end), (self.base, log_end), "unsynced batches do not match the range");
    }

    /// Converts the batches into a WAL append, if they were kept and start at `from`.
    pub(crate) fn into_small(self, from: u64, end_position: u64) -> Option<SmallAppend> {
        let Unsynced { base, size, batches } = self;
        let batches = batches.filter(|batches| base == from && !batches.is_empty())?;
        let (is_sole, needs_two_copies) = (false, false);
        Some(SmallAppend { base, batches, size, end_position, is_sole, needs_two_copies })
    }
}
