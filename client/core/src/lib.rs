//! The producer, consumer and admin client of `synod-client`, which re-exports this package.
//!
//! Items marked `#[doc(hidden)]` exist for Synod's other packages, and are not a stable API.

#![deny(missing_docs)]
// Requests are built so that they stay valid when the codec's messages gain fields.
#![allow(clippy::needless_update)]

mod backoff;
mod config;
mod connection;
mod coordinator;
mod error;

pub mod admin;
pub mod cluster;
pub mod consumer;
#[cfg(unix)]
#[doc(hidden)]
pub mod hangup;
pub mod history;
pub mod producer;
pub mod security;

pub use cluster::Cluster;
pub use config::ClientConfig;
#[doc(hidden)]
pub use connection::Versions;
pub use connection::{Connection, Pending};
pub use error::{Error, Remedy};
pub use synod_security::encoding::text_of_file;
pub use synod_wire as wire;
pub use synod_wire::batch::Compression;
