//! Distinguishes a workload that is stuck from one that has a long backlog.

use std::fmt::Debug;
use std::time::Instant;

use crate::chaos::cluster::WAIT_TIMEOUT;

/// A backlog grows during the faults, and a slow machine needs longer both for the faults and for
/// each record. So the timeout applies to the time without progress, not to the whole wait.
#[derive(Debug)]
pub(super) struct Progress<'a> {
    group: &'a str,
    highest: i64,
    since: Instant,
}

impl Progress<'_> {
    pub(super) fn new(group: &str) -> Progress<'_> {
        Progress { group, highest: 0, since: Instant::now() }
    }

    /// Fails the test if `position` has not risen for [`WAIT_TIMEOUT`].
    pub(super) fn check(&mut self, position: i64, goal: impl Debug) {
        if position > self.highest {
            (self.highest, self.since) = (position, Instant::now());
        }
        let Progress { group, highest, since } = self;
        assert!(since.elapsed() < WAIT_TIMEOUT, "{group} stays at {highest}, before {goal:?}");
    }
}

#[test]
#[should_panic(expected = "workers stays at 2, before 3")]
fn only_a_higher_position_restarts_the_timeout() {
    let long_ago = Instant::now() - WAIT_TIMEOUT;
    let mut progress = Progress { group: "workers", highest: 1, since: long_ago };
    progress.check(2, "the end");
    progress.since = long_ago;
    progress.check(0, 3);
}
