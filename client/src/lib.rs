//! Async client for Kafka-compatible brokers.
//!
//! * [`Cluster`] finds the brokers and keeps connections to them; everything else is built on it.
//! * [`producer::Producer`] writes records: idempotent, batched, with back-pressure.
//! * [`consumer::Consumer`] reads partitions, alone or in a consumer group.
//! * [`consumer::ShareConsumer`] takes records from a queue, as a member of a share group.
//! * [`admin::Admin`] manages topics, ACLs, users and quotas.
//! * [`security`] has TLS and SASL.
//! * [`history::History`] checks the operations that clients observed for violated guarantees.
//! * [`Connection`] sends any single request to any broker.
//!
//! ```no_run
//! use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
//! use synod_client::{ClientConfig, Cluster};
//!
//! # async fn example() -> Result<(), synod_client::Error> {
//! let cluster = Cluster::connect(ClientConfig::new(["localhost:9092"])).await?;
//! let producer = Producer::new(cluster, ProducerConfig::default())?;
//! producer.send(ProducerRecord::new("orders").value("apples")).await?.await?;
//! # Ok(())
//! # }
//! ```
//!
//! The whole API is cancellation-safe: dropping a future leaves the client in a consistent state.
//! Broker responses are untrusted, and their sizes are checked before memory is allocated.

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
pub mod hangup;
pub mod history;
pub mod producer;
pub mod security;

pub use cluster::Cluster;
pub use config::ClientConfig;
pub use connection::Versions;
pub use connection::{Connection, Pending};
pub use error::{Error, Remedy};
pub use synod_security::encoding::text_of_file;
pub use synod_wire as wire;
pub use synod_wire::batch::Compression;

/// The README's examples compile.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;

/// The quickstart's examples compile.
#[cfg(doctest)]
#[doc = include_str!("../../docs/quickstart.md")]
struct Quickstart;

/// The examples for queue workers compile.
#[cfg(doctest)]
#[doc = include_str!("../../docs/queue-workers.md")]
struct QueueWorkers;
