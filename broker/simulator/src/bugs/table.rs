//! Every planted bug, with the workload or scenario that detects it.

use synod_cluster::planted::PlantedBug as Broker;
use synod_log::planted::PlantedBug as Log;
use synod_paxos::PlantedBug as Core;

use self::Detector::{Scenario, Seeds, Test};
use crate::bugs::bug::Bug;
use crate::checks::violation::Checked;
use crate::faults::network_partitions::partition_five_brokers;
use crate::workloads::archive::slow_upload::clean_up_during_slow_uploads;
use crate::workloads::flags::Workload;
use crate::workloads::queues::fetch_from_deposed_leader;

/// The way in which a planted bug is detected.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Detector {
    /// Random seeds of this workload.
    Seeds(Workload),
    /// A scripted run.
    Scenario(fn(Option<Bug>) -> Checked),
    /// A test outside the simulator, which plants the bug itself.
    Test(&'static str),
}

/// Generates the list of bugs and an exhaustive `match` from the same rows, so that a bug without
/// a row is a compile error.
macro_rules! table {
    ($($detector:expr => $layer:ident [$($bug:ident,)+])+) => {
        impl Bug {
            pub(crate) const ALL: &[Bug] = &[$($(Bug::$layer($layer::$bug),)+)+];

            pub(crate) fn detector(self) -> Detector {
                match self {
                    $(Bug::$layer($($layer::$bug)|+) => $detector,)+
                }
            }
        }
    };
}

table! {
    Seeds(Workload::SCRIPTED) => Core [
        AckBeforeSync, PromiseNotSynced, OldBallotCounted, AdoptNotesFirst, TruncateMatching,
        MajorityMinusOne, AcceptOverGap, StaleDecided, RoundPromisedTwice, ResumeBallot,
        AdoptNotesEarly, FaultyDenied, AnySourceWillDo, DeletedByLeaderAlone,
    ]
    Seeds(Workload::SCRIPTED) => Log [
        DedupForgotten, TornTailBelowMark, CutNotZeroed, DirectoryNotSynced, SyncRetried,
        StagedForAnother, PageCacheTrusted,
    ]
    Seeds(Workload { wal: true, ..Workload::SCRIPTED }) => Log [
        InvalidationNotWritten, WalReusedEarly, CorruptFrameEnds, BufferNotSynced,
    ]
    Seeds(Workload::SCRIPTED) => Broker [
        WatermarkLowered, MessagesNotHeld, MarkNotLowered,
    ]
    Seeds(Workload::GOVERNED) => Broker [
        TruncatedBatchAcked, OrphanDirectoryDeleted, UnknownIncarnationVotes, StartsCounted,
        RoundAssignedTwice, AnsweredBeforeDecided, RefusedTakenForDone, BegunTooEarly,
        ServedTooLong, SnapshotPartMissing, LogDroppedEarly, GapSkipped, DeadGenerationCommits,
        AssignedBeforeRevoked, ReopenedWithOldJournal,
    ]
    Seeds(Workload::MOVING) => Broker [
        ObserverVotes, JointSkipped, ReleasedVotes, DeletedEarly, BothAlone, IdInherited,
        OldVotersDecide, VersionIgnored,
    ]
    Seeds(Workload { transacts: true, ..Workload::GOVERNED }) => Broker [
        LateMarkerObeyed, UnverifiedBatchTaken, RemoteRejectionIgnored, LateEndObeyed, EpochReused,
        MarkedByOne, PreparedForgotten, NextBeforeMarkers, OutcomeChanged, FencedGoesOn, EpochKept,
        StableOffsetFalls, MarkerBeforeDecision,
    ]
    Seeds(Workload { third_party: true, ..Workload::MOVING }) => Broker [
        FirstBatchSkipped, OutOfOrderAfterRejection, ReusedSequenceAcked, NewRoundFailsTransaction,
        PlainBatchInTransaction, RequestsOvertake,
    ]
    Seeds(Workload { compacts: true, ..Workload::GOVERNED }) => Broker [
        TombstonesDroppedAtOnce, GapNotCut, AbortedOutdates,
    ]
    Seeds(Workload { kv: true, ..Workload::GOVERNED }) => Broker [
        ReadUnconfirmed, ForwardedWriteRepeated, WatchGoesBack, CompactedEventsSkipped,
        DeletionCompactedEarly, ProgressBeforeEvents, LockedWithoutLease, LivingLeaseRevoked,
        RemovalsNotSaved, CheckpointTakenForAll, FenceLowered,
    ]
    Seeds(Workload { schemas: true, ..Workload::GOVERNED }) => Broker [
        SchemaUnchecked, SchemaReadUnconfirmed,
    ]
    Seeds(Workload { queues: true, ..Workload::GOVERNED }) => Broker [
        AckConfirmedEarly, AllLocksReleased, LocksStoredAsFinished, DeadLetterDropped,
        LocksForgotten, StaleReceiptAccepted, DeduplicationIdsForgotten,
        ReleaseUnblocksKey, BackoffIgnored, AbortedJobDelivered,
    ]
    Seeds(Workload { scheduled: true, ..Workload::GOVERNED }) => Broker [
        ClockJumpBelieved, OverdueRecordSkipped, ReplacedRecordKept, AbortedRecordScheduled,
        DeliveredBeforeStored, DeliveryRenumbered, DeliveredBeforeIndexed, PendingRecordExpired,
    ]
    Seeds(Workload { archives: true, transacts: true, ..Workload::GOVERNED }) => Broker [
        LateUploadAccepted, TrimmedBeforeUpload, UnstableRecordsTiered, BackupObjectDeleted,
        CutWithoutPause, RestoredTransactionsOpen,
    ]
    Seeds(Workload { mirrors: true, ..Workload::GOVERNED }) => Broker [
        SourceEpochInBatch, SourceEpochInCommit, DivergenceUnchecked, CopiedAfterSeal,
        MirroredProducersKept, PromotedOnStaleEnd, AbortMarkersOmitted, CopiedOverLiveGroup,
        DeletedRangeFilled,
    ]
    Scenario(fetch_from_deposed_leader) => Broker [
        DeliveryUnconfirmed,
    ]
    Scenario(clean_up_during_slow_uploads) => Broker [
        PendingUploadDeleted,
    ]
    Scenario(partition_five_brokers) => Broker [
        ConnectivityIgnored,
    ]
    Test("synod_replica::partition::produce::fence::tests") => Broker [
        FenceOfOldRound, LockReadInOldRound,
    ]
}
