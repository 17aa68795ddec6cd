//! A cluster's settings and metadata, and the decisions of its controller.
//!
//! A part of `synod-node`, which describes and re-exports these modules.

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
