//! The server's queue code. Any broker serves these operations, by calling the leaders, whose own
//! logic is in [`synod_queues`]. Share sessions belong to Kafka's fetch path, in `api::records`.
//!
//! | module | job |
//! |---|---|
//! | `definitions`, `deletion` | create, change, delete and restore a queue |
//! | `commands`, `reports`, `scheduled` | the command line's other requests |
//! | `gateway` | send, receive and settle jobs for the HTTP and SQS APIs |
//! | `maintenance` | migration, expiry and retention in the background |
//! | `permissions`, `target` | who may do what, and to which topics |
//! | `progress`, `expiry`, `ordering` | start offsets, old jobs, and the order of a key's jobs |
//! | `leader` | calls to leaders and coordinators, repeated through a failover |

pub(crate) mod commands;
pub(crate) mod definitions;
pub(crate) mod deletion;
mod expiry;
pub mod gateway;
pub(crate) mod leader;
mod maintenance;
pub(crate) mod ordering;
mod permissions;
mod progress;
mod purge;
mod reports;
mod scheduled;
pub(crate) mod target;
