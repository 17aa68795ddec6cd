//! The APIs that describe and operate the cluster.

pub(super) mod activity;
pub(super) mod alter_partition_reassignments;
pub(super) mod alter_replica_log_dirs;
pub(super) mod backups;
pub(super) mod describe_cluster;
pub(super) mod describe_log_dirs;
pub(super) mod describe_quorum;
pub(super) mod elect_leaders;
pub(super) mod list_connections;
pub(super) mod list_partition_reassignments;
pub(crate) mod mirror_source;
pub(super) mod mirrors;
pub(super) mod operate_cluster;
pub(super) mod round_trips;
pub(super) mod tiered_sizes;
