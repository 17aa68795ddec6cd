//! Names that earlier releases exported, kept as aliases of today's names.

#![allow(deprecated)]
#![cfg_attr(feature = "planted-bugs", allow(non_upper_case_globals))]

#[cfg(feature = "planted-bugs")]
impl crate::planted::PlantedBug {
    /// Former name of [`Self::PromiseNotSynced`].
    #[deprecated(since = "0.2.0", note = "renamed to `PromiseNotSynced`")]
    pub const VowNotSynced: Self = Self::PromiseNotSynced;
}
