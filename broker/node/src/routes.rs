//! The calls that a broker serves for other brokers.

use crate::calls::{Append, Route};
use crate::groups::partition_state::{PeekState, ReadOffsets, ReadState, WriteState};

/// One route for each kind of call.
pub fn routes() -> Vec<Route> {
    vec![
        // Dead letters and scheduled records.
        Route::of::<Append>(),
        // The states of share partitions and schedules.
        Route::of::<ReadState>(),
        Route::of::<WriteState>(),
        Route::of::<PeekState>(),
        Route::of::<ReadOffsets>(),
    ]
}
