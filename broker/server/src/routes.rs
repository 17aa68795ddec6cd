//! The calls that a broker serves for other brokers.

use synod_groups::groups::CopyOffsets;
use synod_groups::groups::partition_state::{
    CopyState, DropStates, HasOffsets, PeekState, ReadLastCommit, ReadOffsets, ReadPositions,
    ReadState, ReadTopics, ReadUse, TakePermits, WritePages, WriteState,
};
use synod_groups::transactions::{HasUnfinishedCommits, serve_verification, write_markers};
use synod_kv::Forwarder;
use synod_queues::deduplication::AppendOnce;
use synod_queues::queues::{FindTime, Receive, ReceiveRuns, Resume, Update, Watch};
use synod_queues::schedule::{CountPending, FindPending};
use synod_replica::calls::{Append, AppendAccepted, Route, Trim};

/// One route for each kind of call.
pub fn routes(kv: &Forwarder) -> Vec<Route> {
    vec![
        Route::kafka(write_markers),
        Route::kafka(serve_verification),
        kv.route(),
        // Dead letters and scheduled records.
        Route::of::<Append>(),
        // The states of share partitions and schedules.
        Route::of::<ReadState>(),
        Route::of::<WriteState>(),
        Route::of::<WritePages>(),
        Route::of::<TakePermits>(),
        Route::of::<PeekState>(),
        Route::of::<ReadOffsets>(),
        Route::of::<ReadTopics>(),
        Route::of::<ReadPositions>(),
        Route::of::<ReadUse>(),
        Route::of::<ReadLastCommit>(),
        Route::of::<DropStates>(),
        Route::of::<Resume>(),
        Route::of::<CopyOffsets>(),
        Route::of::<CopyState>(),
        // The deletion of internal topics.
        Route::of::<HasOffsets>(),
        Route::of::<HasUnfinishedCommits>(),
        // Queue operations without a session.
        Route::of::<AppendAccepted>(),
        Route::of::<AppendOnce>(),
        Route::of::<Receive>(),
        Route::of::<ReceiveRuns>(),
        Route::of::<FindTime>(),
        Route::of::<Watch>(),
        Route::of::<Update>(),
        Route::of::<Trim>(),
        Route::of::<CountPending>(),
        Route::of::<FindPending>(),
    ]
}
