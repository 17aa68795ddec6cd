//! Parsing and completion of the arguments that several commands take.

pub(crate) mod complete;
pub(crate) mod offset_argument;
pub(crate) mod principal;
pub(crate) mod schedule;
pub(crate) mod time;
pub(crate) mod topic_names;
pub(crate) mod units;
