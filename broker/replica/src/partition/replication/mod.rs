//! Exchanging the log with the other replicas: the consensus core's inputs and outputs, leadership,
//! the ISR, and repair.

pub(super) mod cold_reads;
pub(super) mod feeds;
pub(super) mod follower_windows;
pub(super) mod in_sync;
pub(super) mod inputs;
pub(super) mod leader_assignment;
pub(super) mod outputs;
pub(super) mod payload;
pub(super) mod producer_snapshots;
pub(super) mod repair;
pub(super) mod speed;
