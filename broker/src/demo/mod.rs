//! `synod demo`: starts a local cluster of child processes, injects faults and checks the result.
//!
//! The tests with real processes also use its modules: [`brokers`] starts, kills and pauses
//! `synod serve` processes, [`proxy`] is the network between them, [`workload`] runs clients that
//! record what they see.

pub mod brokers;
pub mod clients;
pub mod port;
pub mod proxy;
mod scratch;
mod screen;
mod script;
pub mod workload;

pub use script::{DemoError, Plan, Summary, run};
