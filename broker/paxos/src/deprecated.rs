//! Names that earlier releases exported, kept as aliases of today's names.

#![allow(deprecated)]
#![cfg_attr(feature = "planted-bugs", allow(non_upper_case_globals))]

#[cfg(feature = "planted-bugs")]
impl crate::planted::PlantedBug {
    /// Former name of [`Self::PromiseNotSynced`].
    #[deprecated(since = "0.2.0", note = "renamed to `PromiseNotSynced`")]
    pub const VowNotSynced: Self = Self::PromiseNotSynced;
}

/// Former name of [`LeaderAssignmentError`](crate::LeaderAssignmentError).
#[deprecated(since = "0.2.0", note = "renamed to `LeaderAssignmentError`")]
pub type AppointError = crate::LeaderAssignmentError;

impl crate::Replica {
    /// Former name of [`Self::handle_leader_assigned`].
    ///
    /// # Errors
    /// See [`Self::handle_leader_assigned`].
    #[deprecated(since = "0.2.0", note = "renamed to `handle_leader_assigned`")]
    pub fn handle_appointed(
        &mut self,
        ballot: crate::Ballot,
        set: crate::ReplicaSet,
    ) -> Result<(), crate::LeaderAssignmentError> {
        self.handle_leader_assigned(ballot, set)
    }
}
