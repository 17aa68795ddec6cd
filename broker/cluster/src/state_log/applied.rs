//! The state of a log up to some offset.

use super::batches::Run;
use super::{EncodedRecord, StateError, StateMachine};

/// A state, and which records were applied to it.
#[derive(Clone, Debug, Default)]
pub struct AppliedState<S> {
    pub(super) state: S,
    /// Where it began.
    start: u64,
    /// First offset that is not applied.
    pub(super) end: u64,
    /// The work of a replay from the log's start, in bytes of records.
    pub(super) size: u64,
    /// Bytes of the last snapshot that this replica wrote; 0 before the first.
    pub(super) snapshot_size: u64,
}

impl<S: StateMachine> AppliedState<S> {
    /// Of a log that begins at `start`, nothing is applied as yet.
    #[must_use]
    pub fn new(start: u64) -> Self {
        Self { start, end: start, ..Self::default() }
    }

    /// Of a log that begins at `start`, `state` is the state up to `end`.
    pub fn restored(state: S, start: u64, end: u64) -> Self {
        Self { state, start, end, size: 0, snapshot_size: 0 }
    }

    /// First offset that is not applied.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.end
    }

    pub fn state(&self) -> &S {
        &self.state
    }

    /// Whether it has passed nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.end == self.start
    }

    /// Applies a decided batch and shows its records to `see`. A log may begin inside of a batch:
    /// what lies before is passed over.
    ///
    /// # Errors
    /// The batch is not the next one, or holds a record that cannot be read or applied. What came
    /// before that record is applied.
    pub fn apply(
        &mut self,
        base_offset: u64,
        records: &[EncodedRecord],
        mut see: impl FnMut(S::Record),
    ) -> Result<(), StateError> {
        let is_next = base_offset == self.end || (base_offset < self.end && self.is_empty());
        if !is_next {
            return Err(format!(
                "found a decided batch at offset {base_offset}, expected offset {}",
                self.end
            )
            .into());
        }
        for (offset, encoded) in (base_offset..).zip(records) {
            if offset < self.end {
                continue;
            }
            let record = S::decode(encoded)?;
            self.apply_next(&record, encoded)?;
            see(record);
        }
        Ok(())
    }

    /// Applies the record at its end.
    pub(super) fn apply_next(
        &mut self,
        record: &S::Record,
        encoded: &EncodedRecord,
    ) -> Result<(), StateError> {
        self.state.apply(self.end, record)?;
        self.end += 1;
        self.size += encoded.size() as u64 + self.state.replay_cost(record);
        Ok(())
    }

    /// Passes what compaction has left empty, up to the next record.
    pub(super) fn pass_gap(&mut self, next: u64) {
        self.end = self.end.max(next);
    }

    /// Applies what one run of a decided batch says.
    ///
    /// # Errors
    /// As [`AppliedState::apply`].
    pub fn apply_run(&mut self, run: &Run) -> Result<(), StateError> {
        if !run.records.is_empty() {
            self.apply(run.base, &run.records, drop)?;
        }
        self.pass_gap(run.next);
        Ok(())
    }

    /// The same state as if nothing had stood between its end and `start`.
    pub fn beyond_gap(self, start: u64) -> Self {
        Self { start, end: start, size: 0, ..self }
    }
}
