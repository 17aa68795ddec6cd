//! Planning, starting and following partition reassignments.

pub(crate) mod assignment;
pub(crate) mod copying;
pub(crate) mod placement;
pub(crate) mod reassign;
pub(crate) mod stuck;
