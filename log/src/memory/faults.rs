//! Fault injection for the simulated disk.

use std::collections::BTreeMap;

use super::disk::{Fate, NodeId};
use crate::random::Random;

/// A fault that is injected once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// A sync fails. The pending writes are randomly kept, lost or torn and are never retried, and
    /// the next sync returns `Ok`. As with a real kernel, retrying the sync loses data.
    SyncError,
    /// A write fails with an input/output error, after some of it was done.
    WriteError,
    /// A write, a zeroing or a creation finds the disk full.
    DiskFull,
    /// A read fails with an input/output error.
    ReadError,
    /// A write is visible to reads but never reaches the device, although a sync succeeds.
    LostWrite,
    /// Like `LostWrite`, and the bytes land some sectors away in the same file.
    MisdirectedWrite,
    /// Power loss: this and every later operation fails until
    /// [`crash`](super::MemoryStorage::crash).
    PowerOff,
}

/// Rates of random faults, per million applicable operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultRates {
    /// See [`Fault::SyncError`].
    pub sync_error: u32,
    /// See [`Fault::WriteError`].
    pub write_error: u32,
    /// See [`Fault::DiskFull`].
    pub disk_full: u32,
    /// See [`Fault::ReadError`].
    pub read_error: u32,
    /// See [`Fault::LostWrite`].
    pub lost_write: u32,
    /// See [`Fault::MisdirectedWrite`].
    pub misdirected_write: u32,
}

/// What kind of operation is about to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    Sync,
    /// Reads directory entries.
    Names,
    /// Creates, renames or removes a directory entry.
    Change,
}

impl Fault {
    fn strikes(self, operation: Operation) -> bool {
        match self {
            Self::PowerOff => true,
            Self::SyncError => operation == Operation::Sync,
            Self::ReadError => operation == Operation::Read,
            Self::WriteError | Self::LostWrite | Self::MisdirectedWrite => {
                operation == Operation::Write
            }
            Self::DiskFull => matches!(operation, Operation::Write | Operation::Change),
        }
    }
}

/// The pending faults and the random fault rates.
#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    pub(super) rates: FaultRates,
    /// Faults by the number of the earliest operation at which they fire.
    scheduled: BTreeMap<u64, Fault>,
    /// Faults that fire at the next applicable operation on a file.
    aimed: Vec<(NodeId, Fault)>,
}

impl Plan {
    pub(super) fn schedule(&mut self, operation: u64, fault: Fault) {
        self.scheduled.insert(operation, fault);
    }

    pub(super) fn aim(&mut self, node: NodeId, fault: Fault) {
        self.aimed.push((node, fault));
    }

    /// Returns the fault to inject into this operation, if any.
    pub(super) fn strike(
        &mut self,
        number: u64,
        operation: Operation,
        node: Option<NodeId>,
        random: &mut Random,
    ) -> Option<Fault> {
        let due = self
            .scheduled
            .range(..=number)
            .find(|(_, fault)| fault.strikes(operation))
            .map(|(at, _)| *at);
        if let Some(at) = due {
            return self.scheduled.remove(&at);
        }
        let aimed =
            |(target, fault): &(NodeId, Fault)| Some(*target) == node && fault.strikes(operation);
        if let Some(index) = self.aimed.iter().position(aimed) {
            return Some(self.aimed.remove(index).1);
        }
        let FaultRates {
            sync_error,
            write_error,
            disk_full,
            read_error,
            lost_write,
            misdirected_write,
        } = self.rates;
        [
            (Fault::SyncError, sync_error),
            (Fault::WriteError, write_error),
            (Fault::DiskFull, disk_full),
            (Fault::ReadError, read_error),
            (Fault::LostWrite, lost_write),
            (Fault::MisdirectedWrite, misdirected_write),
        ]
        .into_iter()
        .find(|(fault, rate)| fault.strikes(operation) && random.chance_per_million(*rate))
        .map(|(fault, _)| fault)
    }
}

/// What the device does with a write under `fault`.
pub(super) fn fate(fault: Option<Fault>, random: &mut Random) -> Fate {
    match fault {
        Some(Fault::LostWrite) => Fate::Lost,
        Some(Fault::MisdirectedWrite) => {
            let distance = 1 + random.below(16) as i64;
            Fate::Misdirected(if random.below(2) == 0 { distance } else { -distance })
        }
        _ => Fate::Normal,
    }
}
