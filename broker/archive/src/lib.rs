//! Backups, restores and tiered storage. `docs/internals/object-store.md` explains the design.
//!
//! Each broker runs one future, [`run`]. It needs no runtime: timers, disk reads and requests to
//! other brokers go through [`Calls`](synod_replica::calls::Calls), and objects through a
//! [`Store`]. So the simulator runs the same code as the server.
//!
//! | module | content |
//! |---|---|
//! | `commands`, `status`, `inspect` | what operators request, with and without a cluster |
//! | `jobs`, `scrub`, `cleanup`, `renewal` | the work of the controller's broker |
//! | `peers` | its requests to the other brokers |
//! | `leader` | the uploads and downloads of a partition's leader |
//! | `cache` | reads by consumers |
//! | `catalog`, `sharing` | this cluster's backups, and the other clusters in the store |
//! | `fence` | other copies of this cluster in the store |
//! | `verify`, `rebuild` | finding corrupt objects, and replacing lost manifests |
//! | `entries`, `manifest`, `objects` | backups, lists of objects and single objects in the store |
//! | `format` | names and encodings |

mod cache;
mod catalog;
mod cleanup;
mod commands;
mod context;
mod entries;
mod fault;
mod fence;
pub mod format;
mod hub;
mod inspect;
mod jobs;
mod leader;
mod limits;
mod manifest;
mod objects;
mod peers;
mod positions;
mod rebuild;
mod renewal;
mod scrub;
mod service;
mod sharing;
mod status;
mod store;
#[cfg(test)]
mod testing;
mod throttle;
mod verify;

pub use context::Parts;
pub use fault::Fault;
pub use hub::{Hub, Stats};
pub use inspect::inspect;
pub use limits::Limits;
pub use objects::Host;
pub use service::run;
pub use status::status;
pub use store::{Store, StoreResult};
