//! The Synod message-queue broker as a library: sockets, threads, Kafka's API and HTTP around what
//! [`synod_node`] decides.

// Some items are public only for the simulator, which reaches them through `simulation`.
#![cfg_attr(feature = "simulator", allow(missing_docs))]
#![cfg_attr(not(feature = "simulator"), allow(unreachable_pub))]

mod api;
mod audit;
mod broker;
mod calls;
mod clients;
mod clock;
mod context;
mod enrolment;
mod fetch_sessions;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod handles;
mod health;
pub mod http;
mod kv;
mod kv_leader;
mod limits;
mod memory;
pub mod metrics;
mod net;
mod peers;
mod random;
mod run;
mod security;
#[cfg(feature = "simulator")]
pub mod simulation;
mod throttles;

pub use audit::AUDIT;
pub use peers::{Dialer, dialer_of};
pub use run::{Recovery, Repair, RepairPlan, ServeError, run};
