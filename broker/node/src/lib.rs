//! The broker's core logic: cluster metadata, partition replicas and consumer group state. It reads
//! no clock, opens no socket, starts no thread and never waits. It accesses files through the log's
//! storage trait.
//!
//! [`shard`] is the entry point and describes the main loop. The server and the simulator both
//! drive it.
//!
//! This package re-exports five others. `replica` builds on `cluster`; `groups` and `kv` build on
//! both, and `queues` on `groups`.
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
//! | [`deduplication`] | appends that drop repeated jobs |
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
//! | [`device`] | the write mode, and how much work the disk gets |
//! | [`memory`] | memory budgets for state that clients create |
//! | [`config`] | broker settings and their defaults |

pub mod routes;

pub use synod_cluster::{
    clock, config, controller, failure_detection, kafka_config, limits, metadata, planted, reply,
    security, state_log, text,
};
pub use synod_groups::{groups, transactions};
pub use synod_kv as kv;
pub use synod_queues::{deduplication, queues, schedule};
pub use synod_replica::{
    attached, calls, compaction, device, directory, host, memory, messages, metadata_quorum,
    partition, shard, topic_metrics,
};
