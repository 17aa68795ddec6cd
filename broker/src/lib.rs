//! The `synod` binary: the broker with its settings, the command line, the demo and the benches.

pub mod cli;
pub mod config;
mod console;
pub mod demo;
pub mod logging;
