//! Partition tests on the simulated disk. Each test controls the syncs, journal and network.

mod compaction;
mod disk_waits;
mod divergence;
mod leader_change;
pub(crate) mod lone;
mod producers;
mod repair;
mod replication;
pub(crate) mod schedules;

use std::path::Path;
use std::sync::{Arc, mpsc};

use synod_cluster::config::Config;
use synod_cluster::controller::request::ResignReason;
use synod_cluster::kafka_config::{SharedConfig, TopicConfig};
use synod_log::batch::Batch;
use synod_log::{JournalRecord, Log, LogConfig, Storage};
use synod_paxos::{Ballot, Durable, NodeId, ReplicaSet, RoundStart};
use synod_wire::batch::ProducerStamp;

pub(crate) use super::lone::{KEY, plain};
use super::lone::{batch, topic_config};
use super::*;
use crate::testing::cluster::delete;

fn sequenced(base_sequence: i32, records: &[&str]) -> Batch {
    batch(records, ProducerStamp { producer_id: 9, producer_epoch: 0, base_sequence })
}

fn base_of(answer: &mut mpsc::Receiver<Vec<AppendOutcome>>) -> Option<u64> {
    let outcomes = answer.try_recv().ok()?;
    Some(outcomes[0].expect("appended").base_offset)
}

fn shared(config: TopicConfig) -> Arc<SharedConfig> {
    Arc::new(SharedConfig::from_pointee(config))
}
