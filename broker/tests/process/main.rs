//! Tests of the broker process: kill, shutdown, restart, and startups that must fail.

#[path = "../support/mod.rs"]
mod support;

mod corruption;
mod descriptors;
mod fetch_sessions;
mod kill;
mod load;
mod metadata_log;
mod permissions;
mod refusals;
mod restart;
mod scarce;
mod stop;
mod unit;
