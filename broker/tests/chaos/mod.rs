//! Fault injection on real brokers, checked against the histories that clients record.
//!
//! Each test starts a cluster of `synod serve` processes on loopback, joined by a proxy for each
//! directed link, and kills brokers, pauses them and cuts links under client load. Durations are
//! printed, not asserted: timeouts only detect a cluster that does not recover.
//! `docs/internals/testing.md` lists the variables that make the runs longer.

mod acks;
mod aimed;
mod answers;
mod clocks;
pub(crate) mod cluster;
mod corruption;
mod costs;
mod demo;
mod disk;
mod failover;
pub(crate) mod faults;
mod fixtures;
mod follower;
mod frames;
pub(crate) mod full_disk;
mod groups;
mod growth;
mod health;
pub(crate) mod look;
mod low_disk;
mod moves;
mod operator;
mod outage;
mod overload;
mod power_cut;
mod probe;
mod redirects;
mod reserve;
mod schedules;
pub(crate) mod scrape;
mod shutdown;
mod soak;
mod stalled_disk;
mod suite;
mod tamper;
mod undelete;
mod window;

use std::env;
use std::time::Duration;

use crate::support::figures;

/// A number from the environment.
pub(crate) fn variable(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

/// The time that a promise allows. Unoptimized builds get twice as long: they are several times
/// slower, and most of what is promised is detection, which takes as long in any build.
fn promised(limit: Duration) -> Duration {
    if cfg!(debug_assertions) { limit * 2 } else { limit }
}
