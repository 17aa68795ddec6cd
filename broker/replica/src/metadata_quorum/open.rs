//! Opens the metadata group's replica, at startup and after a fault has stopped it.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::limits::{HEARTBEAT_TICKS, METADATA_CHECK_QUORUM_TICKS, RESEND_TICKS};
use synod_cluster::metadata::Membership;
use synod_log::data_dir::DataDir;
use synod_log::journal::{JournalError, JournalRecord, PartitionDurable};
use synod_log::key::PartitionKey;
use synod_log::{Log, LogConfig, LogError, bit_flip};
use synod_paxos::{Ballot, Durable, NodeId, Replica, ReplicaConfig};

use super::METADATA_KEY;
use crate::partition::open::check_promise;
use crate::partition::{Marks, OpenError, Partition, PartitionView, Past, log_config, recover};

/// Most rounds that the first campaign of an incarnation skips.
const MOST_SKIPPED_ROUNDS: u64 = 4096;

/// How the metadata group's replica behaves.
#[derive(Clone, Debug)]
pub struct MetadataConfig {
    pub topic: Arc<TopicConfig>,
    pub log: LogConfig,
    pub replica: ReplicaConfig,
}

impl MetadataConfig {
    /// `topic` has the settings of
    /// [`metadata_log`](synod_cluster::metadata::TopicImage::metadata_log).
    pub fn new(node: NodeId, topic: TopicConfig, broker: &Config) -> MetadataConfig {
        let topic = TopicConfig { delete: false, ..topic };
        // Its heartbeats measure contact.
        let replica = ReplicaConfig {
            check_quorum_ticks: METADATA_CHECK_QUORUM_TICKS,
            resend_ticks: RESEND_TICKS,
            heartbeat_ticks: HEARTBEAT_TICKS,
            ..ReplicaConfig::new(node)
        };
        MetadataConfig { log: log_config(&topic, broker), topic: Arc::new(topic), replica }
    }
}

/// The metadata log, and what its replica's new incarnation begins with.
#[derive(Debug)]
pub struct OpenedMetadata {
    pub log: Log,
    pub durable: Durable,
    pub view: Arc<PartitionView>,
}

/// Corrects a single flipped bit in the metadata log, without which no partition can be served. To
/// be done before the shared WAL is replayed, which cannot append to a log with a corrupt tail.
///
/// # Errors
/// The correction could not be written.
pub fn correct_metadata(
    data_dir: &DataDir,
    journaled: &BTreeMap<PartitionKey, PartitionDurable>,
) -> Result<(), LogError> {
    let mark = journaled.get(&METADATA_KEY).map_or(0, |it| it.mark);
    bit_flip::correct(data_dir.storage(), &data_dir.partition_path(METADATA_KEY), mark).map(drop)
}

/// Opens the metadata log. Blocks, as `journal` does until a record is durable.
///
/// # Errors
/// See [`OpenError`].
pub fn open_metadata(
    data_dir: &DataDir,
    config: &MetadataConfig,
    past: &Past,
    journal: &mut dyn FnMut(JournalRecord) -> Result<(), JournalError>,
) -> Result<OpenedMetadata, OpenError> {
    let (log, durable) = recover(data_dir, METADATA_KEY, config.log.clone(), past, journal)?;
    check_promise(&durable)?;
    let topic = Arc::new(config.topic.clone().into());
    let view = PartitionView::new(METADATA_KEY, 0, log.view(), topic, Arc::default());
    Ok(OpenedMetadata { log, durable, view: Arc::new(view) })
}

/// Begins the replica's incarnation.
pub(super) fn begin(opened: OpenedMetadata, config: &ReplicaConfig) -> Partition {
    let OpenedMetadata { log, durable, view } = opened;
    let replica = Replica::new(config.clone(), durable);
    Partition::new(METADATA_KEY, log.into(), replica, view, Marks::BeforeAnswers)
}

/// The rounds that a restarted voter's first campaign skips. Replicas compare logs by their rounds,
/// so they would not notice a second history in a round that a rolled-back voter has led before.
pub(super) fn skipped_rounds(membership: &Membership, promised: Ballot, seed: u64) -> u32 {
    let may_repeat = promised != Ballot::ZERO && membership.voters.len() > 1;
    if may_repeat { (seed % MOST_SKIPPED_ROUNDS) as u32 } else { 0 }
}
