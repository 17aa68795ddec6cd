//! The calls that a broker serves for other brokers.

use crate::calls::{Append, Route};

/// One route for each kind of call.
pub fn routes() -> Vec<Route> {
    vec![
        // Dead letters and scheduled records.
        Route::of::<Append>(),
    ]
}
