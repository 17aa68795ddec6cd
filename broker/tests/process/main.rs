//! Tests of the broker process: kill, shutdown, restart, and startups that must fail.

#[path = "../support/mod.rs"]
mod support;

mod corruption;
mod descriptors;
mod fetch_sessions;
mod kill;
mod load;
mod metadata_log;
#[cfg(debug_assertions)]
mod moves;
mod permissions;
mod refusals;
mod restart;
mod scarce;
mod stop;
mod unit;
