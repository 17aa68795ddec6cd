//! Partition tests on the simulated disk. Each test controls the syncs, journal and network.

pub(crate) mod cluster;
mod compaction;
mod disk_waits;
mod leader_change;
pub(crate) mod lone;
mod producers;
mod repair;
mod replication;
pub(crate) mod schedules;

use std::path::Path;
use std::sync::Arc;

use crate::reply::Reply;
use std::sync::mpsc;
use synod_log::batch::Batch;
use synod_log::{JournalRecord, Log, LogConfig, MemoryStorage, Storage};
use synod_paxos::{Ballot, Durable, NodeId, ReplicaSet, RoundStart};
use synod_wire::batch::ProducerStamp;

pub(crate) use super::lone::{KEY, plain};
use super::lone::{batch, topic_config};
use super::*;
use crate::config::Config;
use crate::controller::request::ResignReason;
use crate::kafka_config::{SharedConfig, TopicConfig};

fn sequenced(base_sequence: i32, records: &[&str]) -> Batch {
    batch(records, ProducerStamp { producer_id: 9, producer_epoch: 0, base_sequence })
}

type Deleted = mpsc::Receiver<Result<u64, DeletionError>>;

/// Asks a leader to delete the records before an offset.
fn delete(partition: &mut Partition, before: Option<u64>, effects: &mut Effects) -> Deleted {
    let (reply, deleted) = Reply::channel();
    partition.delete(before, Some(reply), effects).expect("log");
    deleted
}

fn base_of(answer: &mut mpsc::Receiver<Vec<AppendOutcome>>) -> Option<u64> {
    let outcomes = answer.try_recv().ok()?;
    Some(outcomes[0].expect("appended").base_offset)
}

fn shared(config: TopicConfig) -> Arc<SharedConfig> {
    Arc::new(SharedConfig::from_pointee(config))
}
