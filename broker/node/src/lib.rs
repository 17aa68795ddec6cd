//! The broker's core logic: cluster metadata, partition replicas and consumer group state. It reads
//! no clock, opens no socket, starts no thread and never waits. It accesses files through the log's
//! storage trait.
//!
//! [`shard`] is the entry point and describes the main loop. The server and the simulator both
//! drive it.
//!
//! | module | owns |
//! |---|---|
//! | [`shard`] | a subset of a broker's partitions, with their input events and outputs |
//! | [`routes`] | the calls that a broker serves |
//! | [`metadata_quorum`] | the metadata group's replica, and the controller while this broker leads it |
//! | [`controller`] | the controller's decisions: placement, failover, reassignment |
//! | [`groups`] | consumer groups and committed offsets |
//! | [`schedule`] | scheduled delivery: pending records, and appending them when they are due |
//! | [`transactions`] | the coordinator of transactions |
//! | [`queues`] | share partitions: locks, acknowledgements, retries, dead letters |
//! | [`kv`] | keys, leases, watches and locks |
//! | [`compaction`] | log compaction: keeps only the latest record of each key |
//! | [`host`] | connects a replicated state to the replica of its log |
//! | [`attached`] | services that run beside the replica of a user partition |
//! | [`calls`] | requests to the leader of a partition, on any broker |
//! | [`partition`] | a replica: connects the consensus core to the durable log |
//! | [`failure_detection`] | which brokers are reachable, judged by heartbeats |
//! | [`kafka_config`] | topic and broker settings under Kafka's names |
//! | [`metadata`] | the records of the metadata log, and the image that results from them |
//! | [`security`] | users, ACLs and quotas |
//! | [`state_log`] | turns requests into records, and responds when they are decided |
//! | [`messages`] | messages between brokers |
//! | [`clock`] | the time, checked against the peers' clocks and guarded against jumps |
//! | [`memory`] | memory budgets for state that clients create |
//! | [`config`] | broker settings and their defaults |

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod attached;
pub mod calls;
pub mod clock;
pub mod compaction;
pub mod config;
pub mod controller;
pub mod directory;
pub mod failure_detection;
pub mod groups;
pub mod host;
pub mod kafka_config;
pub mod kv;
pub mod limits;
pub mod memory;
pub mod messages;
pub mod metadata;
pub mod metadata_quorum;
pub mod partition;
pub mod planted;
pub mod queues;
pub mod reply;
pub mod routes;
pub mod schedule;
pub mod security;
pub mod shard;
pub mod state_log;
pub mod text;
pub mod topic_metrics;
pub mod transactions;
mod write_policy;
