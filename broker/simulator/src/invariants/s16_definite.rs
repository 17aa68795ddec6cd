//! S16: a batch is in no log if all its attempts failed with a definite error.

use crate::checks::history::History;
use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S16 definite errors";

/// At the end, when every attempt was answered or never will be.
pub(crate) fn check_end(history: &History) -> Checked {
    for (id, batch) in history.batches() {
        let Some(offset) = batch.decided_at else { continue };
        demand(NAME, batch.denied < batch.attempts, || {
            format!("batch {id} of {} was refused and is decided at {offset}", batch.key)
        })?;
    }
    Ok(())
}
