//! The coordinators of consumer groups and transactions.
//!
//! It has no IO, no clock and no thread, so the server and the simulator both drive it.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod groups;
pub mod transactions;
