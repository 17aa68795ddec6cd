//! A replica's durable state and its pending writes.

use synod_log::journal::{PartitionDurable, PersistedPromise};

use super::Marks;
use super::on_demand::OnDemand;
use super::storing::{Mark, WaitingCut};
use super::writes::WriteStream;

/// A replica's ordered writes and its state in the journal.
#[derive(Debug)]
pub(super) struct Durability {
    pub(super) writes: OnDemand<WriteStream>,
    pub(super) marks: Marks,
    pub(super) mark: Mark,
    /// The truncation or restart that waits for the journal or the WAL.
    pub(super) cut: Option<Box<WaitingCut>>,
    /// The shared WAL may hold batches of this log.
    pub(super) may_be_in_wal: bool,
    /// The promise that is durable in the journal.
    pub(super) promise: Option<PersistedPromise>,
    /// The log start offset that is durable in the journal.
    pub(super) journaled_start: u64,
}

impl Durability {
    /// The journal state for the next incarnation.
    pub(super) fn journaled(&self) -> PartitionDurable {
        let (promise, mark, start) = (self.promise, self.mark.wanted(), self.journaled_start);
        PartitionDurable { vow: promise, mark, start }
    }

    /// Whether all journal writes that the next incarnation depends on have completed.
    pub(super) fn is_quiet(&self) -> bool {
        self.cut.is_none() && !self.writes.has_promise_in_flight()
    }
}
