//! Observation of a run: feeds the invariants, and checks liveness after the faults.

pub(crate) mod assignments;
pub(crate) mod history;
pub(crate) mod liveness;
pub(crate) mod markers;
pub(crate) mod observe;
pub(crate) mod snapshot;
pub(crate) mod violation;
