//! Share partitions and scheduled delivery.
//!
//! It has no IO, no clock and no thread, so the server and the simulator both drive it.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod deduplication;
pub mod queues;
pub mod schedule;
