//! What an operator meets: the command line, the HTTP port, measurements, the identity of a cluster
//! and the files in `deploy/`.

mod bench;
mod cli;
mod cluster_config;
mod cluster_identity;
mod connections;
mod deploy;
mod erasure;
pub(crate) mod http;
mod kafka_config;
mod kubernetes;
mod lag;
mod machines;
