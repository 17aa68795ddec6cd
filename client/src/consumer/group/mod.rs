//! Consumer groups: membership, and the offsets that a group commits.

pub(crate) mod config;
pub(crate) mod heartbeats;
mod joining;
pub(crate) mod member;
pub(crate) mod offsets;
pub(crate) mod pace;
