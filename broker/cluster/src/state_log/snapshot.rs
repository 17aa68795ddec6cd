//! Writes a snapshot into the log a few records at a time, alternating with other proposals so that
//! no request waits for the whole snapshot.

use std::fmt;

use super::{AppliedState, EncodedRecord, Parts, StateMachine};
use crate::planted::{PlantedBug, is_planted};

/// A log whose records are smaller than this is left alone.
const SMALL_LOG_SIZE: u64 = 8 << 20;

/// Tests have snapshots of small logs as well.
#[cfg(any(test, feature = "simulator"))]
mod small {
    use std::cell::Cell;

    thread_local! {
        static SIZE: Cell<u64> = const { Cell::new(super::SMALL_LOG_SIZE) };
    }

    /// Sets the size for all that this thread runs.
    pub fn set_small_log_size(size: u64) {
        SIZE.set(size);
    }

    pub fn small_log_size() -> u64 {
        SIZE.get()
    }
}

#[cfg(not(any(test, feature = "simulator")))]
mod small {
    pub fn small_log_size() -> u64 {
        super::SMALL_LOG_SIZE
    }
}

#[cfg(any(test, feature = "simulator"))]
pub use small::set_small_log_size;
pub use small::small_log_size;

/// A number of bytes to read or write at a time; small logs have small steps.
pub fn step_size(most: usize) -> usize {
    most.min(usize::try_from(small_log_size() / 8).unwrap_or(most))
}

/// A snapshot is written when the records are this many times as large as it would be.
const WASTE_FACTOR: u64 = 2;

/// Records that are proposed at a time, unless one part has more.
const CHUNK_RECORDS: usize = 250;

/// Bytes that are proposed at a time, unless one part has more.
const CHUNK_SIZE: usize = 256 << 10;

/// A snapshot that is to be written.
pub(super) struct Snapshot<S: StateMachine> {
    /// `None` until its first records are proposed: what is in flight before them belongs to it.
    begun: Option<Begun<S>>,
}

struct Begun<S: StateMachine> {
    parts: Parts<S>,
    /// Where it begins in the log.
    from: u64,
    /// Bytes of the records before it.
    before_size: u64,
    size: u64,
}

impl<S: StateMachine> Snapshot<S> {
    pub(super) fn new() -> Self {
        Self { begun: None }
    }

    /// Whether it is time for one.
    pub(super) fn is_due(applied: &AppliedState<S>) -> bool {
        let live_size = applied.snapshot_size.max(applied.state.snapshot_size());
        applied.size > small_log_size() + WASTE_FACTOR * live_size
    }

    /// The records that come next, to stand at the end of `applied`, behind which nothing is in
    /// flight. None when all have been written and decided: then the log before the offset that
    /// comes instead is of no use any more.
    pub(super) fn next_records(
        &mut self,
        applied: &mut AppliedState<S>,
    ) -> Result<Vec<EncodedRecord>, u64> {
        let begun = self.begun.get_or_insert_with(|| Begun {
            parts: applied.state.parts().unwrap_or_else(|| unreachable!("it writes snapshots")),
            from: applied.end,
            before_size: applied.size,
            size: 0,
        });
        let (mut records, mut size) = (Vec::new(), 0);
        let most = step_size(CHUNK_SIZE);
        while records.len() < CHUNK_RECORDS
            && size < most
            && let Some(restate) = begun.parts.next()
        {
            let restated = restate(&applied.state);
            if is_planted(PlantedBug::SnapshotPartMissing) {
                begun.parts.next();
            }
            records.extend(restated.iter().map(S::encode).inspect(|record| size += record.size()));
        }
        begun.size += size as u64;
        if records.is_empty() {
            applied.size -= begun.before_size;
            applied.snapshot_size = begun.size;
            return Err(begun.from);
        }
        Ok(records)
    }
}

impl<S: StateMachine> fmt::Debug for Snapshot<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").field("from", &self.begun.as_ref().map(|it| it.from)).finish()
    }
}
