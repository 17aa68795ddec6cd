//! I/O and other work that a partition requests from its shard.

use std::collections::BTreeSet;

use synod_cluster::controller::request::ResignReason;
use synod_log::jobs::{BackgroundJob, SyncJob};
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::replication::speed::DiskSpeed;
use super::{ChangeJob, FollowerWindows, ReadJob};
use crate::messages::PartitionMessage;

/// Work that partitions request from their shard, collected over one turn of the shard's loop.
#[derive(Debug, Default)]
pub struct Effects {
    /// Limits the batches in `messages`. It lasts from turn to turn.
    pub(crate) windows: FollowerWindows,
    /// It lasts too.
    pub(crate) disk_speed: DiskSpeed,
    /// To be made durable in the journal, in this order.
    pub journal: Vec<JournalRecord>,
    /// Durability marks that no response waits for.
    pub lazy_marks: Vec<(PartitionKey, u64)>,
    /// Syncs to start.
    pub syncs: Vec<(PartitionKey, SyncJob)>,
    /// Log operations that block on the disk.
    pub changes: Vec<(PartitionKey, ChangeJob)>,
    /// Partitions that wait for their turn to [roll](super::Partition::roll_if_due).
    pub rolls: BTreeSet<PartitionKey>,
    /// Records to load into the page cache.
    pub reads: Vec<(PartitionKey, ReadJob)>,
    /// Partitions whose earlier WAL entries must not be replayed.
    pub invalidations: Vec<PartitionKey>,
    /// Maintenance jobs to run on a background thread.
    pub background: Vec<(PartitionKey, BackgroundJob)>,
    /// Messages to send. The writes that they depend on are durable.
    pub messages: Vec<Outgoing>,
    /// Leader assignments that this broker cannot fulfil.
    pub resignations: Vec<Resignation>,
    /// Partitions that have more to write in the next turn.
    pub unfinished: BTreeSet<PartitionKey>,
}

/// A message on its way to another broker. It may be lost.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub to: NodeId,
    pub message: PartitionMessage,
}

/// Reports that this broker cannot lead a partition that it was assigned to lead. Repeated on every
/// tick while that is the case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resignation {
    pub key: PartitionKey,
    /// The round of the leader assignment.
    pub round: u32,
    pub reason: ResignReason,
}
