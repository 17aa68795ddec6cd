//! Deliberate bugs for the simulators to find. Without the feature `planted-bugs` none can be
//! enabled, and the compiler removes the branches that test for them.

#![cfg_attr(not(feature = "planted-bugs"), allow(dead_code, unreachable_pub))]

/// A bug to plant, by `ReplicaConfig::bug`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PlantedBug {
    /// Accepted is sent before the append is synced.
    AckBeforeSync,
    /// A Promise message is sent before the promise is synced.
    PromiseNotSynced,
    /// What was accepted under older ballots counts towards the decided end.
    OldBallotCounted,
    /// The acceptance of an adopted log is recorded before the log is written.
    AdoptNotesFirst,
    /// Adopt truncates the log at its starting point even where the entries match.
    TruncateMatching,
    /// One vote less than a majority suffices.
    MajorityMinusOne,
    /// An Accept beyond the end of the log is appended.
    AcceptOverGap,
    /// A decided end is taken from a leader that is superseded, or whose log was not adopted.
    StaleDecided,
    /// A round is promised again to another node.
    RoundPromisedTwice,
    /// A restarted replica resumes the ballot that it led.
    ResumeBallot,
    /// A multi-part adoption is recorded as accepted after its first part.
    AdoptNotesEarly,
    /// A faulty range is reported as never accepted.
    FaultyDenied,
    /// A candidate replaces an unresponsive source without checking that the new one is safe.
    AnySourceWillDo,
    /// A deletion completes when only the leader has persisted it.
    DeletedByLeaderAlone,
}

impl PlantedBug {
    /// All planted bugs.
    pub const ALL: [PlantedBug; 14] = [
        PlantedBug::AckBeforeSync,
        PlantedBug::PromiseNotSynced,
        PlantedBug::OldBallotCounted,
        PlantedBug::AdoptNotesFirst,
        PlantedBug::TruncateMatching,
        PlantedBug::MajorityMinusOne,
        PlantedBug::AcceptOverGap,
        PlantedBug::StaleDecided,
        PlantedBug::RoundPromisedTwice,
        PlantedBug::ResumeBallot,
        PlantedBug::AdoptNotesEarly,
        PlantedBug::FaultyDenied,
        PlantedBug::AnySourceWillDo,
        PlantedBug::DeletedByLeaderAlone,
    ];
}
