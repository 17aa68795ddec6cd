//! Async client for Kafka-compatible brokers, and Synod's command line.
//!
//! * [`Cluster`] finds the brokers and keeps connections to them; everything else is built on it.
//! * [`producer::Producer`] writes records: idempotent, batched, with back-pressure.
//! * [`consumer::Consumer`] reads partitions, alone or in a consumer group.
//! * [`consumer::ShareConsumer`] takes records from a queue, as a member of a share group.
//! * [`admin::Admin`] manages topics, ACLs, users and quotas.
//! * [`security`] has TLS and SASL.
//! * [`history::History`] checks the operations that clients observed for violated guarantees.
//! * [`Connection`] sends any single request to any broker.
//! * `cli` is the command line. Disable the default feature `cli` to omit it and its dependencies.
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

#[cfg(feature = "cli")]
#[doc(inline)]
pub use synod_cli as cli;
#[doc(inline)]
pub use synod_client_core::*;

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
