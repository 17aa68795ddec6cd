//! The Synod broker as a library: adds sockets, threads, the Kafka API and HTTP to the IO-free
//! logic of the core packages, such as [`synod_replica`].

// Some items are public only for the simulator, which reaches them through `simulation`.
#![cfg_attr(feature = "simulator", allow(missing_docs))]
#![cfg_attr(not(feature = "simulator"), allow(unreachable_pub))]

mod api;
mod broker;
mod clients;
mod clock;
mod connection_slots;
mod context;
mod fetch_sessions;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod handles;
mod health;
pub mod http;
mod http_port;
pub mod injected;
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
mod recent_workers;
mod redirects;
mod routes;
mod run;
mod security;
mod share_sessions;
#[cfg(feature = "simulator")]
pub mod simulation;
mod timeline;

pub use api::groups::topic_regex::compile as compile_name_regex;
pub use api::operations::operation_names;
pub use api::queues::gateway;
pub use clock::add_delay_switch;
pub use peers::{Dialer, dialer_of};
pub use random::{random_id, random_topic_id};
pub use run::{MirrorHost, Program, Recovery, Repair, RepairPlan, ServeError, inspect_store, run};
pub use security::audit::AUDIT;
pub use security::{has_groups, sign_caller, token_user};
