//! A cluster's settings and metadata, and the decisions of its controller.
//!
//! It has no IO, no clock and no thread, so the server and the simulator both drive it.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod clock;
pub mod config;
pub mod controller;
pub mod failure_detection;
pub mod kafka_config;
pub mod limits;
pub mod metadata;
pub mod planted;
pub mod reply;
pub mod security;
pub mod state_log;
pub mod text;
