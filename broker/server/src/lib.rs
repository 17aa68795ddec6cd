//! The Synod message-queue broker as a library: sockets, threads, Kafka's API and HTTP around what
//! [`synod_node`] decides.

// Some items are public only for the simulator, which reaches them through `simulation`.
#![cfg_attr(feature = "simulator", allow(missing_docs))]
#![cfg_attr(not(feature = "simulator"), allow(unreachable_pub))]

mod answer;
mod api;
mod audit;
mod broker;
mod calls;
mod clients;
mod clock;
mod context;
mod controller_handle;
mod enrolment;
mod fetch_sessions;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod hang_up;
mod health;
pub mod http;
mod image_reader;
mod kv;
mod kv_leader;
mod limits;
mod memory;
pub mod metrics;
mod net;
mod news;
mod peers;
mod producer_ids;
mod random;
mod run;
mod security;
mod shard_handle;
#[cfg(feature = "simulator")]
pub mod simulation;
mod throttles;

pub use audit::AUDIT;
pub use peers::{Dialer, dialer_of};
pub use run::{Recovery, Repair, RepairPlan, ServeError, run};
