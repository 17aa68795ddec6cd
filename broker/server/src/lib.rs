//! The Synod broker as a library: adds sockets, threads, the Kafka API and HTTP to the IO-free
//! logic of [`synod_node`].

// Some items are public only for the simulator, which reaches them through `simulation`.
#![cfg_attr(feature = "simulator", allow(missing_docs))]
#![cfg_attr(not(feature = "simulator"), allow(unreachable_pub))]

mod api;
mod broker;
mod clients;
mod clock;
mod context;
mod fetch_sessions;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
pub mod gateway;
mod handles;
mod health;
pub mod http;
mod kv;
mod kv_leader;
mod limits;
mod memory;
mod metadata_cache;
pub mod metrics;
mod net;
mod node_identity;
mod open_connections;
pub mod output;
mod peers;
mod random;
mod redirects;
mod run;
mod security;
mod share_sessions;
#[cfg(feature = "simulator")]
pub mod simulation;
mod timeline;

pub use api::groups::topic_regex::compile as compile_name_regex;
pub use peers::{Dialer, dialer_of};
pub use random::{random_id, random_topic_id};
pub use run::{MirrorHost, Program, Recovery, Repair, RepairPlan, ServeError, run};
pub use security::audit::AUDIT;
pub use security::token_user;
