//! Queue operations that need no share session. Any broker serves them, by calling the leaders.

pub(crate) mod commands;
pub(crate) mod definitions;
pub(crate) mod deletion;
pub(crate) mod expiry;
pub(crate) mod leader;
pub(crate) mod ordering;
mod permissions;
pub(crate) mod progress;
pub(crate) mod reports;
pub(crate) mod target;
