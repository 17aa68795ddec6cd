//! A cluster of child processes on loopback, for `synod dev`, `synod demo` and the tests.
//!
//! [`brokers`] starts, kills and pauses the processes, and [`proxy`] is the network between them.

pub mod brokers;
pub mod port;
pub mod proxy;
pub(crate) mod scratch;
