//! Backups, restores and tiered storage. `docs/internals/object-store.md` explains the design.
//!
//! Each broker runs one future, [`run`]. It needs no runtime: timers, disk reads and requests to
//! other brokers go through [`Calls`](synod_node::calls::Calls), and objects through a [`Store`].
//! So the simulator runs the same code as the server.
//!
//! | module | content |
//! |---|---|
//! | `commands`, `verify` | what operators request |
//! | `jobs`, `cleanup` | the work of the controller's broker |
//! | `peers` | its requests to the other brokers |
//! | `leader` | the uploads and downloads of a partition's leader |
//! | `cache` | reads by consumers |
//! | `catalog`, `manifest`, `objects` | backups, lists of objects and single objects in the store |
//! | `format` | names and encodings |

mod cache;
mod catalog;
mod cleanup;
mod commands;
mod context;
mod fault;
pub mod format;
mod hub;
mod jobs;
mod leader;
mod manifest;
mod objects;
mod peers;
mod service;
mod store;
mod verify;

pub use commands::status;
pub use context::{Limits, Parts};
pub use fault::Fault;
pub use hub::{Hub, Stats};
pub use service::run;
pub use store::{Store, StoreResult};
