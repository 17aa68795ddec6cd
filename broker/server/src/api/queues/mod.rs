//! Queue operations that need no share session. Any broker serves them, by calling the leaders.

pub(crate) mod commands;
pub(crate) mod leader;
pub(crate) mod target;
