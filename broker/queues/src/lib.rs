//! Share partitions and scheduled delivery.
//!
//! A part of `synod-node`, which describes and re-exports these modules.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod deduplication;
pub mod queues;
pub mod schedule;
