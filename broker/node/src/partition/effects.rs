//! What a partition asks of its shard.

use std::collections::BTreeSet;

use synod_log::jobs::{BackgroundJob, SyncJob};
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::{ChangeJob, ReadJob};
use crate::controller::request::ResignReason;
use crate::messages::PartitionMessage;

/// What partitions ask of their shard; gathered over one turn of the shard's loop.
#[derive(Debug, Default)]
pub struct Effects {
    /// To be made durable in the journal, in this order.
    pub journal: Vec<JournalRecord>,
    /// Marks that nobody waits for.
    pub lazy_marks: Vec<(PartitionKey, u64)>,
    /// Syncs to start.
    pub syncs: Vec<(PartitionKey, SyncJob)>,
    /// Changes of logs that wait for the disk.
    pub changes: Vec<(PartitionKey, ChangeJob)>,
    /// Partitions that wait for their turn to [roll](super::Partition::roll_if_due).
    pub rolls: BTreeSet<PartitionKey>,
    /// Records to load into the page cache.
    pub reads: Vec<(PartitionKey, ReadJob)>,
    /// Partitions whose earlier WAL entries must not be replayed.
    pub invalidations: Vec<PartitionKey>,
    /// Maintenance to do where it does not block.
    pub background: Vec<(PartitionKey, BackgroundJob)>,
    /// To be sent; everything that they wait for is durable.
    pub messages: Vec<Outgoing>,
    /// Leader assignments that cannot be followed (any more).
    pub resignations: Vec<Resignation>,
    /// Partitions that have more to write, with the next turn.
    pub unfinished: BTreeSet<PartitionKey>,
}

/// A message on its way to another broker. It may be lost.
#[derive(Clone, Debug)]
pub struct Outgoing {
    pub to: NodeId,
    pub message: PartitionMessage,
}

/// This broker was assigned to lead a partition and cannot. Told again with each tick for as long
/// as it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resignation {
    pub key: PartitionKey,
    /// The round of the leader assignment.
    pub round: u32,
    pub reason: ResignReason,
}
