//! Names that earlier releases exported, kept as aliases of today's names.

#![allow(deprecated)]
#![cfg_attr(feature = "planted-bugs", allow(non_upper_case_globals))]

pub use self::in_error::*;
pub use self::in_journal::*;
pub use self::in_log_error::*;

/// Re-exported by [`crate::journal`].
pub(crate) mod in_journal {
    /// Former name of [`PersistedPromise`](crate::journal::PersistedPromise).
    #[deprecated(since = "0.2.0", note = "renamed to `PersistedPromise`")]
    pub type Vow = crate::journal::PersistedPromise;
}

/// Former name of [`Wal`](crate::wal::Wal).
#[deprecated(since = "0.2.0", note = "renamed to `Wal`")]
pub type Carrier = crate::wal::Wal;

/// Former name of [`WalError`](crate::wal::WalError).
#[deprecated(since = "0.2.0", note = "renamed to `WalError`")]
pub type CarrierError = crate::wal::WalError;

/// Former name of [`crate::wal`].
#[deprecated(since = "0.2.0", note = "renamed to `wal`")]
pub mod carrier {
    pub use super::{Carrier, CarrierError};
    #[cfg(feature = "planted-bugs")]
    pub use crate::wal::inspect;
    pub use crate::wal::{MAX_FILE_SIZE, MIN_FILE_SIZE, ReplayReport, discard, replay};

    /// Former name of [`WalOutcome`](crate::wal::WalOutcome).
    #[deprecated(since = "0.2.0", note = "renamed to `WalOutcome`")]
    pub type Carried = crate::wal::WalOutcome;

    /// Former name of [`WalDone`](crate::wal::WalDone).
    #[deprecated(since = "0.2.0", note = "renamed to `WalDone`")]
    pub type CarrierDone = crate::wal::WalDone;

    /// Former name of [`WalPreparation`](crate::wal::WalPreparation).
    #[deprecated(since = "0.2.0", note = "renamed to `WalPreparation`")]
    pub type CarrierPreparation = crate::wal::WalPreparation;

    /// Former name of [`WalPrepared`](crate::wal::WalPrepared).
    #[deprecated(since = "0.2.0", note = "renamed to `WalPrepared`")]
    pub type CarrierPrepared = crate::wal::WalPrepared;

    /// Former name of [`WalRound`](crate::wal::WalRound).
    #[deprecated(since = "0.2.0", note = "renamed to `WalRound`")]
    pub type CarrierRound = crate::wal::WalRound;
}

impl crate::DataDir {
    /// Former name of [`Self::wal_path`].
    #[deprecated(since = "0.2.0", note = "renamed to `wal_path`")]
    pub fn carrier_path(&self) -> std::path::PathBuf {
        self.wal_path()
    }

    /// Former name of [`Self::set_uses_wal`].
    ///
    /// # Errors
    /// See [`Self::set_uses_wal`].
    #[deprecated(since = "0.2.0", note = "renamed to `set_uses_wal`")]
    pub fn set_carries(&self, uses_wal: bool) -> Result<(), crate::DataDirError> {
        self.set_uses_wal(uses_wal)
    }
}

impl crate::check::DirReport {
    /// Former name of [`is_intact`](Self::is_intact).
    #[deprecated(since = "0.2.0", note = "renamed to `is_intact`")]
    pub fn is_sound(&self) -> bool {
        self.is_intact()
    }
}

impl crate::SyncJob {
    /// Former name of [`Self::is_wal_eligible`].
    #[deprecated(since = "0.2.0", note = "renamed to `is_wal_eligible`")]
    pub fn is_carriable(&self) -> bool {
        self.is_wal_eligible()
    }

    /// Former name of [`Self::without_wal`].
    #[deprecated(since = "0.2.0", note = "renamed to `without_wal`")]
    pub fn uncarried(self) -> Self {
        self.without_wal()
    }
}

impl crate::Log {
    /// Former name of [`Self::wal_end`].
    #[deprecated(since = "0.2.0", note = "renamed to `wal_end`")]
    pub fn carried_end(&self) -> u64 {
        self.wal_end()
    }
}

#[cfg(feature = "planted-bugs")]
impl crate::planted::PlantedBug {
    /// Former name of [`Self::WalReusedEarly`].
    #[deprecated(since = "0.2.0", note = "renamed to `WalReusedEarly`")]
    pub const CarrierReusedEarly: Self = Self::WalReusedEarly;
}

impl crate::Wal {
    /// Former name of [`Self::invalidate`].
    #[deprecated(since = "0.2.0", note = "renamed to `invalidate`")]
    pub fn void(&mut self, key: crate::PartitionKey) -> bool {
        self.invalidate(key)
    }
}

#[cfg(feature = "planted-bugs")]
impl crate::planted::PlantedBug {
    /// Former name of [`Self::InvalidationNotWritten`].
    #[deprecated(since = "0.2.0", note = "renamed to `InvalidationNotWritten`")]
    pub const VoidNotWritten: Self = Self::InvalidationNotWritten;
}

impl crate::Log {
    /// Former name of [`Self::segment_synced_end`].
    #[deprecated(since = "0.2.0", note = "renamed to `segment_synced_end`")]
    pub fn settled_end(&self) -> u64 {
        self.segment_synced_end()
    }

    /// Former name of [`Self::sync_segments`].
    ///
    /// # Errors
    /// See [`Self::sync_segments`].
    #[deprecated(since = "0.2.0", note = "renamed to `sync_segments`")]
    pub fn settle(&mut self) -> Result<u64, crate::LogError> {
        self.sync_segments()
    }

    /// Former name of [`Self::want_segment_sync`].
    #[deprecated(since = "0.2.0", note = "renamed to `want_segment_sync`")]
    pub fn want_settled(&mut self) {
        self.want_segment_sync()
    }
}

impl crate::BackgroundDone {
    /// Former name of [`Self::is_segment_sync`].
    #[deprecated(since = "0.2.0", note = "renamed to `is_segment_sync`")]
    pub fn is_settle(&self) -> bool {
        self.is_segment_sync()
    }
}

impl crate::Wal {
    /// Former name of [`Self::poll_segment_sync`].
    #[deprecated(since = "0.2.0", note = "renamed to `poll_segment_sync`")]
    pub fn poll_settle(&mut self) -> Option<(crate::PartitionKey, u64)> {
        self.poll_segment_sync()
    }

    /// Former name of [`Self::handle_segments_synced`].
    #[deprecated(since = "0.2.0", note = "renamed to `handle_segments_synced`")]
    pub fn handle_settled(&mut self, key: crate::PartitionKey) {
        self.handle_segments_synced(key)
    }
}

/// Re-exported by [`crate::identity`].
pub(crate) mod in_identity {
    /// Former name of [`InitialMembership`](crate::identity::InitialMembership).
    #[deprecated(since = "0.2.0", note = "renamed to `InitialMembership`")]
    pub type Membership = crate::identity::InitialMembership;

    /// Former name of [`IncarnationHistory`](crate::identity::IncarnationHistory).
    #[deprecated(since = "0.2.0", note = "renamed to `IncarnationHistory`")]
    pub type Lineage = crate::identity::IncarnationHistory;
}

impl crate::ClaimedDir {
    /// Former name of [`Self::initial_membership`].
    #[deprecated(since = "0.2.0", note = "renamed to `initial_membership`")]
    pub fn membership(&self) -> Option<&crate::identity::InitialMembership> {
        self.initial_membership()
    }
}

impl crate::DataDir {
    /// Former name of [`Self::keep_membership`].
    ///
    /// # Errors
    /// See [`Self::keep_membership`].
    #[deprecated(since = "0.2.0", note = "renamed to `keep_membership`")]
    pub fn keep_roster(&self, membership: &str) -> std::io::Result<()> {
        self.keep_membership(membership)
    }
}

impl crate::ClaimedDir {
    /// Former name of [`Self::current_membership`].
    #[deprecated(since = "0.2.0", note = "renamed to `current_membership`")]
    pub fn roster(&self) -> Option<&str> {
        self.current_membership()
    }
}

impl crate::data_dir::Starts {
    /// Former name of [`Self::incarnation_history`].
    #[deprecated(since = "0.2.0", note = "renamed to `incarnation_history`")]
    pub fn lineage(&self) -> crate::identity::IncarnationHistory {
        self.incarnation_history()
    }
}

/// Re-exported by [`crate::error`].
pub(crate) mod in_error {
    /// Former name of [`is_resource_exhausted`](crate::is_resource_exhausted).
    #[deprecated(since = "0.2.0", note = "renamed to `is_resource_exhausted`")]
    pub fn is_shortage(error: &std::io::Error) -> bool {
        crate::is_resource_exhausted(error)
    }
}

/// Re-exported by [`crate::log_error`].
pub(crate) mod in_log_error {
    /// Former name of [`Corruption`](crate::log_error::Corruption).
    #[deprecated(since = "0.2.0", note = "renamed to `Corruption`")]
    pub type Damage = crate::log_error::Corruption;
}

#[cfg(feature = "planted-bugs")]
impl crate::planted::PlantedBug {
    /// Former name of [`Self::CorruptFrameEnds`].
    #[deprecated(since = "0.2.0", note = "renamed to `CorruptFrameEnds`")]
    pub const DamagedFrameEnds: Self = Self::CorruptFrameEnds;
}

#[cfg(test)]
mod tests {
    use std::any::type_name;

    /// Each former name must stay at every path that it was exported under.
    #[test]
    fn former_paths_name_the_renamed_items() {
        use crate::{carrier, identity, journal, log_error, wal};
        for (former, current) in [
            (type_name::<crate::Vow>(), type_name::<crate::PersistedPromise>()),
            (type_name::<journal::Vow>(), type_name::<crate::PersistedPromise>()),
            (type_name::<crate::Damage>(), type_name::<crate::Corruption>()),
            (type_name::<log_error::Damage>(), type_name::<crate::Corruption>()),
            (type_name::<crate::Carrier>(), type_name::<wal::Wal>()),
            (type_name::<carrier::Carrier>(), type_name::<wal::Wal>()),
            (type_name::<carrier::Carried>(), type_name::<wal::WalOutcome>()),
            (type_name::<identity::Lineage>(), type_name::<identity::IncarnationHistory>()),
            (type_name::<identity::Membership>(), type_name::<identity::InitialMembership>()),
        ] {
            assert_eq!(former, current);
        }
        let full = std::io::ErrorKind::StorageFull.into();
        assert!(crate::is_shortage(&full) && crate::error::is_shortage(&full));
    }
}
