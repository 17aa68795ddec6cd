//! What a replica's disk holds for sure, and what is on its way there.

use synod_log::journal::{PartitionDurable, PersistedPromise};

use super::Marks;
use super::on_demand::OnDemand;
use super::storing::{Mark, WaitingCut};
use super::writes::WriteStream;

/// The durable side of a replica: its writes in order, and what the journal knows of it.
#[derive(Debug)]
pub(super) struct Durability {
    pub(super) writes: OnDemand<WriteStream>,
    pub(super) marks: Marks,
    pub(super) mark: Mark,
    /// The cut that waits.
    pub(super) cut: Option<Box<WaitingCut>>,
    /// A WAL may hold something of the log.
    pub(super) may_be_in_wal: bool,
    /// What the journal holds for sure.
    pub(super) promise: Option<PersistedPromise>,
    /// … and up to where it holds the log to be deleted.
    pub(super) journaled_start: u64,
}

impl Durability {
    /// What the next incarnation finds in the journal.
    pub(super) fn journaled(&self) -> PartitionDurable {
        let (promise, mark, start) = (self.promise, self.mark.wanted(), self.journaled_start);
        PartitionDurable { vow: promise, mark, start }
    }

    /// Whether nothing is on its way to the journal that the next incarnation has to know.
    pub(super) fn is_quiet(&self) -> bool {
        self.cut.is_none() && !self.writes.has_promise_in_flight()
    }
}
