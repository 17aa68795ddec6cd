//! Failure detection: which brokers are reachable, judged by heartbeats. The controller bases
//! failover on it.

pub mod connectivity;
pub mod lagging;
pub mod link_history;
pub mod status;
