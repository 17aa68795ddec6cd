//! Tests of operator interfaces: the command line, the HTTP port, benchmarks, cluster identity and
//! the files in `deploy/`.

mod apply;
mod bench;
mod cli;
mod cluster_config;
mod cluster_identity;
mod connections;
mod containers;
mod deploy;
mod erasure;
pub(crate) mod http;
mod kafka_config;
pub(crate) mod kubernetes;
mod lag;
mod logging;
pub(crate) mod machines;
mod ownership;
mod policy;
