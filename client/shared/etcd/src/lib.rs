//! The messages of etcd's API, as protocol buffers and as JSON. Both ends use it; it does no IO.
//!
//! Each message is declared once, with etcd's names and field numbers. Decoding has a budget, so
//! that a small request cannot take much memory.

#![allow(missing_docs, reason = "fields have etcd's names and meanings")]

mod error;
pub mod frame;
pub mod json;
mod key_range;
pub mod messages;
mod method;
pub mod protobuf;
mod schema;
#[cfg(test)]
mod tests;

pub use error::{Code, Error};
pub use key_range::KeyRange;
pub use method::Rpc;
