//! S21: memory and queues are bounded: a process never queues more than its load can explain.

use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S21 bounded queues";

/// More than any run's clients and partitions can have in flight at once.
const MOST: usize = 2_000;

/// So much waits in a process.
pub(crate) fn check(who: impl std::fmt::Display, waiting: usize) -> Checked {
    demand(NAME, waiting <= MOST, || format!("{waiting} things wait in {who}"))
}
