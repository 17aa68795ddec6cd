//! Deliberate bugs for the simulator to find. Without the feature `planted-bugs` none can be
//! enabled, and the compiler removes the branches that test for them.

#![cfg_attr(not(feature = "planted-bugs"), allow(dead_code, unreachable_pub))]

/// A bug to plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PlantedBug {
    /// The producer states are not rebuilt after a restart.
    DedupForgotten,
    /// Corruption below the durability mark is truncated like a torn tail.
    TornTailBelowMark,
    /// Truncated bytes are not zeroed.
    CutNotZeroed,
    /// The directory is not synced after a segment is created.
    DirectoryNotSynced,
    /// A failed sync is retried, and the retry's success is trusted.
    SyncRetried,
    /// A log's WAL entries are not invalidated before the log is truncated.
    InvalidationNotWritten,
    /// A WAL file is used again before its entries are synced to their segments.
    WalReusedEarly,
    /// A corrupt WAL frame is treated as the end of the WAL.
    CorruptFrameEnds,
    /// The staged pieces of one batch are used for another batch.
    StagedForAnother,
    /// A segment is synced without the batches in its buffer.
    BufferNotSynced,
    /// Recovery syncs the batches beyond the mark without writing them again.
    PageCacheTrusted,
}

impl PlantedBug {
    /// All planted bugs.
    pub const ALL: [PlantedBug; 11] = [
        PlantedBug::DedupForgotten,
        PlantedBug::TornTailBelowMark,
        PlantedBug::CutNotZeroed,
        PlantedBug::DirectoryNotSynced,
        PlantedBug::SyncRetried,
        PlantedBug::InvalidationNotWritten,
        PlantedBug::WalReusedEarly,
        PlantedBug::CorruptFrameEnds,
        PlantedBug::StagedForAnother,
        PlantedBug::BufferNotSynced,
        PlantedBug::PageCacheTrusted,
    ];
}

#[cfg(feature = "planted-bugs")]
mod switch {
    use std::cell::Cell;

    use super::PlantedBug;

    thread_local! {
        static PLANTED: Cell<Option<PlantedBug>> = const { Cell::new(None) };
    }

    /// Plants a bug in every log that this thread works on. `None` removes it.
    pub fn plant(bug: Option<PlantedBug>) {
        PLANTED.set(bug);
    }

    pub(crate) fn is_planted(bug: PlantedBug) -> bool {
        PLANTED.get() == Some(bug)
    }
}

#[cfg(not(feature = "planted-bugs"))]
mod switch {
    use super::PlantedBug;

    pub(crate) fn is_planted(_bug: PlantedBug) -> bool {
        false
    }
}

pub(crate) use switch::is_planted;
#[cfg(feature = "planted-bugs")]
pub use switch::plant;
