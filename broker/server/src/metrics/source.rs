//! Metrics that are read from the broker's state at scrape time instead of being counted.

use std::sync::Arc;

use synod_replica::partition::ScheduleStatus;
use synod_wire::mirror::MirrorStatus;

use super::budgets::BudgetSnapshot;
use super::device::DiskSpace;
use super::groups::GroupsSnapshot;

/// The running broker as a scrape sees it.
///
/// Called on the HTTP thread for each scrape: it must read shared views only and never wait for a
/// shard.
pub trait Source: Send + Sync + std::fmt::Debug {
    /// The state at this moment. Partitions may be a little apart in time from each other.
    fn snapshot(&self) -> Snapshot;
}

/// One look at the broker.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Live brokers in the cluster, this one included.
    pub brokers: Vec<BrokerSnapshot>,
    /// This broker hears from no majority of the cluster's.
    pub majority_lost: bool,
    /// A sync or a shard has been blocked for longer than `storage.stall_timeout`.
    pub disk_stalled: bool,
    /// This broker is out of disk space or file descriptors.
    pub disk_full: bool,
    /// The cluster has tiered topics, and this broker has no object store.
    pub lacks_object_store: bool,
    /// How many replicas here do not do their part, by cause.
    pub impaired_replicas: Vec<(&'static str, usize)>,
    /// Bytes of requests in memory.
    pub memory_used: u64,
    /// Bytes of requests that may be in memory at once.
    pub memory_limit: u64,
    /// Memory for state that clients create.
    pub budgets: Vec<BudgetSnapshot>,
    /// Most bytes that the series of topics, partitions and groups may take.
    pub size_limit: Option<usize>,
    /// Where the records are.
    pub disk: Option<DiskSpace>,
    /// Consumer groups that this broker coordinates.
    pub groups: GroupsSnapshot,
    /// The mirrors, with this broker's part of their status.
    pub mirrors: Vec<MirrorStatus>,
    /// `None` without an object store.
    pub archive: Option<(synod_archive::Stats, synod_wire::backup::ArchiveStatus)>,
    /// Partitions that this broker knows of, in order of topic and partition.
    pub partitions: Vec<PartitionSnapshot>,
}

/// One live broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerSnapshot {
    /// Its id.
    pub id: i32,
    /// The address clients are told, `host:port`.
    pub address: String,
}

/// One partition.
#[derive(Clone, Debug)]
pub struct PartitionSnapshot {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's number.
    pub partition: u32,
    /// Broker id of the leader; `None` while there is none.
    pub leader: Option<i32>,
    /// Whether this broker is the one that tells of the partition as a whole.
    pub is_told_here: bool,
    /// Whether the leader is the first of the replica set.
    pub is_preferred_leader: bool,
    /// Brokers in the replica set.
    pub replica_count: u32,
    /// Replicas that are in sync, as reported to clients.
    pub in_sync_count: u32,
    /// The round of the present leader, which is Kafka's leader epoch.
    pub leader_epoch: u32,
    /// What this broker holds of it; `None` when it is not a replica.
    pub log: Option<LogSnapshot>,
    /// Set if the topic has `schedule.target` and this broker leads.
    pub schedule: Option<ScheduleStatus>,
}

/// A replica's log on this broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogSnapshot {
    /// Log start offset.
    pub start_offset: u64,
    /// Log end offset.
    pub end_offset: u64,
    /// High watermark.
    pub high_watermark: u64,
    /// Last stable offset.
    pub last_stable_offset: u64,
    /// Producers with a transaction open in it.
    pub open_transactions: u64,
    /// Bytes of its segments' batches.
    pub size: u64,
    /// The same with the batches that only the object store has.
    pub total_size: u64,
    /// Ranges of offsets that cannot be read.
    pub corrupt_count: u64,
}
