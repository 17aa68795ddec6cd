//! The schema registry: a state machine on the log of one internal partition.
//!
//! ```text
//! rest, validation, codec, mirror     on any broker
//!          |
//!        Client                calls the partition's leader, through a failover
//!          |
//!       Service                on the leader: a query on its shard, an edit on another thread
//!          |
//!        Store                 on every replica; a replay parses no schema
//! ```
//!
//! Edits run one after the other, each on the result of the one before, so no two registrations
//! race. Like the rest of the broker's logic, this package has no runtime, clock or socket.

mod client;
mod codec;
mod content;
mod edit;
mod errors;
mod ids;
mod lru;
mod metadata;
pub mod mirror;
mod parsed;
mod query;
mod record;
pub mod rest;
mod service;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod validation;

pub use client::Client;
pub use codec::Codec;
pub use service::{Hub, kind};
pub use synod_schemas::api::{ApiError, Command};
pub use synod_schemas::{KEY_HEADER, VALUE_HEADER, split_with_header};
pub use validation::{Report, Validator};
