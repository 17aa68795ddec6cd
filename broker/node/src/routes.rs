//! The calls that a broker serves for other brokers.

use crate::calls::{Append, AppendAccepted, Route, Trim};
use crate::deduplication::AppendOnce;
use crate::groups::CopyOffsets;
use crate::groups::partition_state::{
    CopyState, DropStates, HasOffsets, PeekState, ReadOffsets, ReadPositions, ReadState,
    ReadTopics, ReadUse, WritePages, WriteState,
};
use crate::kv::Forwarder;
use crate::queues::{FindTime, Receive, ReceiveRuns, Resume, Update, Watch};
use crate::schedule::CountPending;
use crate::transactions::{HasUnfinishedCommits, serve_verification, write_markers};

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
        Route::of::<PeekState>(),
        Route::of::<ReadOffsets>(),
        Route::of::<ReadTopics>(),
        Route::of::<ReadPositions>(),
        Route::of::<ReadUse>(),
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
    ]
}
