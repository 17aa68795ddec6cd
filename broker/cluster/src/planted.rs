//! Deliberate bugs that the simulator can plant, to prove that it detects them. In a build without
//! the simulator none can be enabled, and the compiler removes their branches.

#![cfg_attr(not(any(test, feature = "simulator")), allow(dead_code))]

/// A bug to plant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PlantedBug {
    /// A new leader serves its high watermark before it knows what is decided.
    WatermarkLowered,
    /// Messages leave before the writes that they tell of are durable.
    MessagesNotHeld,
    /// A former leader acknowledges a truncated batch when another is decided at its offsets.
    TruncatedBatchAcked,
    /// A log is cut while its durability mark still lies beyond the cut.
    MarkNotLowered,
    /// A directory that no decided record speaks of is removed.
    OrphanDirectoryDeleted,
    /// A broker that comes with another data directory is taken for the member that it says it is.
    UnknownIncarnationVotes,
    /// An older copy of a data directory is known by the number of its start alone.
    StartsCounted,
    /// The controller assigns any live replica as leader, whether or not it reaches a majority.
    ConnectivityIgnored,
    /// The controller assigns a leader in the round that is in force.
    RoundAssignedTwice,
    /// A request is answered when its records are proposed.
    AnsweredBeforeDecided,
    /// What the log refused is answered as done.
    RefusedTakenForDone,
    /// A service begins although not all that is decided is applied.
    BegunTooEarly,
    /// A service goes on when its replica leads no more.
    ServedTooLong,
    /// A snapshot lacks one part.
    SnapshotPartMissing,
    /// The log is dropped up to a snapshot that is not through.
    LogDroppedEarly,
    /// A replay that lacks records which are dropped goes on behind them.
    GapSkipped,
    /// Members of dead generations may commit.
    DeadGenerationCommits,
    /// A member of a consumer group gets a partition that another has yet to revoke.
    AssignedBeforeRevoked,
    /// A replica that had to stop is opened again with what the journal held when the broker began.
    ReopenedWithOldJournal,
    /// A share group's acknowledgement is confirmed before it is durable.
    AckConfirmedEarly,
    /// A share partition delivers records before their locks are durable.
    DeliveryUnconfirmed,
    /// The end of one member's session releases the records of all members.
    AllLocksReleased,
    /// Acquired records are stored as finished.
    LocksStoredAsFinished,
    /// A record is finished although its dead letter could not be appended.
    DeadLetterDropped,
    /// A new leader makes locked records available.
    LocksForgotten,
    /// The receipt of an earlier delivery is accepted.
    StaleReceiptAccepted,
    /// A new leader does not read the deduplication ids in its log.
    DeduplicationIdsForgotten,
    /// A released record lets the next record of its key pass.
    ReleaseUnblocksKey,
    /// A released record is available at once.
    BackoffIgnored,
    /// A share group with `read_committed` gets aborted records.
    AbortedJobDelivered,
    /// Keys are read without asking a quorum who leads (etcd #20418).
    ReadUnconfirmed,
    /// A forwarded write whose response is lost is reported as safe to retry.
    ForwardedWriteRepeated,
    /// A watch on a broker that lags goes on from where that broker is (etcd #15271).
    WatchGoesBack,
    /// A watch that fell behind goes on after what is compacted (as etcd #17529 lost events).
    CompactedEventsSkipped,
    /// Compaction takes a deletion at the compacted revision (etcd #18089).
    DeletionCompactedEarly,
    /// Progress is told before the events that it covers (etcd #15220).
    ProgressBeforeEvents,
    /// Who has waited gets the lock although its lease has ended (etcd #11456).
    LockedWithoutLease,
    /// Leases are ended by deadlines that knew nothing of renewals (etcd #15247).
    LivingLeaseRevoked,
    /// A checkpoint leaves out what was removed since the one before.
    RemovalsNotSaved,
    /// A start takes a checkpoint for the state of the whole log.
    CheckpointTakenForAll,
    /// The schema registry checks no compatibility.
    SchemaUnchecked,
    /// The schema registry reports an id as unknown without asking a quorum who leads.
    SchemaReadUnconfirmed,
    /// A token that once held the lock is not compared again before the append.
    FenceLowered,
    /// A broker that leads again goes by the fence that it had. Left to the model check.
    FenceOfOldRound,
    /// A read of the lock counts in a later round. Left to the model check.
    LockReadInOldRound,
    /// An unknown producer may begin at any sequence, even right after a rejection.
    FirstBatchSkipped,
    /// The batch behind a rejected one is out of order, and a new round times out all waiting ones.
    OutOfOrderAfterRejection,
    /// A batch that reuses the sequence of an aborted one is acknowledged as its duplicate.
    ReusedSequenceAcked,
    /// A batch that was verified in the round before fails its transaction.
    NewRoundFailsTransaction,
    /// A non-transactional batch is stored in the middle of its producer's transaction.
    PlainBatchInTransaction,
    /// A request starts while an earlier one of its connection still waits.
    RequestsOvertake,
    /// A broker believes its system clock, even against its peers or just after a jump.
    ClockJumpBelieved,
    /// A record that arrives overdue counts as delivered.
    OverdueRecordSkipped,
    /// A record that is replaced or cancelled stays pending.
    ReplacedRecordKept,
    /// Records of aborted transactions are scheduled.
    AbortedRecordScheduled,
    /// A delivery is appended before it is stored.
    DeliveredBeforeStored,
    /// A new leader repeats a stored delivery under a new number.
    DeliveryRenumbered,
    /// A step does not wait for the index, and misses cancellations.
    DeliveredBeforeIndexed,
    /// Retention deletes pending records.
    PendingRecordExpired,
    /// A mirrored batch keeps the source's leader epoch.
    SourceEpochInBatch,
    /// A copied offset keeps the source's leader epoch.
    SourceEpochInCommit,
    /// A mirror continues after a change of leader without comparing leader epochs.
    DivergenceUnchecked,
    /// A mirror appends what it had fetched before it promised to stop.
    CopiedAfterSeal,
    /// A promoted partition takes a local producer for a mirrored one with the same id.
    MirroredProducersKept,
    /// A promotion does not compare the copied ends with the source's.
    PromotedOnStaleEnd,
    /// A failover leaves mirrored transactions open.
    AbortMarkersOmitted,
    /// A mirror replaces the offsets of a group that has moved.
    CopiedOverLiveGroup,
    /// A mirror continues after records that the source deleted before they were copied.
    DeletedRangeFilled,
    /// The controller takes an upload from an old round, or one that skips a version.
    LateUploadAccepted,
    /// Local retention drops records whose upload is not decided.
    TrimmedBeforeUpload,
    /// Records of open transactions count as tiered.
    UnstableRecordsTiered,
    /// The cleanup deletes the objects of an upload in progress.
    PendingUploadDeleted,
    /// The cleanup deletes objects that only a backup needs.
    BackupObjectDeleted,
    /// Shards go on appending during a backup's cut.
    CutWithoutPause,
    /// A restore leaves out the markers of the transactions that were open.
    RestoredTransactionsOpen,
    /// A marker that comes again ends the next transaction.
    LateMarkerObeyed,
    /// A batch may begin a transaction that its coordinator does not know of.
    UnverifiedBatchTaken,
    /// A verification counts as passed although the coordinator on another broker rejected it.
    RemoteRejectionIgnored,
    /// An EndTxn that comes over an older connection ends the next transaction.
    LateEndObeyed,
    /// The next producer of a transactional id gets the epoch of the last.
    EpochReused,
    /// A transaction is complete when the first partition has its marker.
    MarkedByOne,
    /// Whoever coordinates next leaves decided transactions alone.
    PreparedForgotten,
    /// The next transaction begins before all partitions know of the last.
    NextBeforeMarkers,
    /// A decided outcome gives way to another request.
    OutcomeChanged,
    /// A producer that another one has superseded goes on.
    FencedGoesOn,
    /// A producer that aborts before anything of its transaction is known keeps its epoch.
    EpochKept,
    /// The last stable offset passes a transaction whose marker is not decided, and may be lost.
    StableOffsetFalls,
    /// Markers are sent when their outcome is proposed.
    MarkerBeforeDecision,
    /// Tombstones go with the first pass that comes to them.
    TombstonesDroppedAtOnce,
    /// A follower whose log ends inside of a gap gets nothing.
    GapNotCut,
    /// A value that was never committed takes the place of the one before it.
    AbortedOutdates,
    /// Adding replicas vote while they still copy the log.
    ObserverVotes,
    /// The replicas before are not asked any more while the new ones begin to vote.
    JointSkipped,
    /// A replica that was elsewhere for a while promises whatever it is asked.
    ReleasedVotes,
    /// Replicas that leave remove their files before a leader of the others serves.
    DeletedEarly,
    /// Where one of two replicas went on alone and is lost, the other one does so too.
    BothAlone,
    /// An empty directory gets the id of the one that it replaces.
    IdInherited,
    /// A controller goes on counting the voters from before a change.
    OldVotersDecide,
    /// What is new is used before the cluster's version is raised.
    VersionIgnored,
}

impl PlantedBug {
    /// Those that show only with share groups.
    #[cfg(any(test, feature = "simulator"))]
    pub const OF_QUEUES: [PlantedBug; 11] = [
        PlantedBug::AckConfirmedEarly,
        PlantedBug::DeliveryUnconfirmed,
        PlantedBug::AllLocksReleased,
        PlantedBug::LocksStoredAsFinished,
        PlantedBug::DeadLetterDropped,
        PlantedBug::LocksForgotten,
        PlantedBug::StaleReceiptAccepted,
        PlantedBug::DeduplicationIdsForgotten,
        PlantedBug::ReleaseUnblocksKey,
        PlantedBug::BackoffIgnored,
        PlantedBug::AbortedJobDelivered,
    ];
}

#[cfg(any(test, feature = "simulator"))]
mod switch {
    use std::cell::Cell;

    use super::PlantedBug;

    thread_local! {
        static PLANTED: Cell<Option<PlantedBug>> = const { Cell::new(None) };
    }

    /// Plants a bug in all that this thread runs, or takes it back.
    pub fn plant(bug: Option<PlantedBug>) {
        PLANTED.set(bug);
    }

    pub fn is_planted(bug: PlantedBug) -> bool {
        PLANTED.get() == Some(bug)
    }
}

#[cfg(not(any(test, feature = "simulator")))]
mod switch {
    use super::PlantedBug;

    pub fn is_planted(_bug: PlantedBug) -> bool {
        false
    }
}

pub use switch::is_planted;
#[cfg(any(test, feature = "simulator"))]
pub use switch::plant;
