//! The `synod` binary: the broker with its settings, the command line, and local clusters.

pub mod cli;
pub mod config;
mod console;
pub mod demo;
mod dev;
pub mod local_cluster;
pub mod logging;
