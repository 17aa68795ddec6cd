//! `synod demo`: starts a local cluster of child processes, injects faults and checks the result.
//!
//! The tests with real processes also use [`workload`], which runs clients that record what they
//! see.

pub mod clients;
mod screen;
mod script;
pub mod workload;

pub use script::{DemoError, Plan, Summary, run};
