//! A replica without peers, for tests.

use std::path::Path;
use std::sync::{Arc, mpsc};

use synod_cluster::config::Config;
use synod_cluster::kafka_config::{ConfigView, StaticConfigs, TopicConfig};
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicImage};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Now;
use synod_log::batch::Batch;
use synod_log::{JournalRecord, Log, LogConfig, MemoryStorage, Storage};
use synod_paxos::{Durable, ReplicaConfig, ReplicaSet};
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use super::*;

pub const KEY: PartitionKey = PartitionKey { topic: *b"0123456789abcdef", partition: 3 };

pub(crate) fn topic_config() -> TopicConfig {
    let topic = TopicImage::metadata_log();
    let statics = StaticConfigs::new(&Config::default()).expect("defaults");
    let image = MetadataImage::default();
    let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
    // A partition applies only its topic's own retention by itself.
    let config = TopicConfig::new(&topic, &view);
    TopicConfig { has_default_retention: false, retains_from_append: false, ..config }
}

pub(super) fn batch(records: &[&str], stamp: ProducerStamp) -> Batch {
    let mut builder = BatchBuilder::new();
    for record in records {
        let value = Some(record.as_bytes());
        builder.append(&NewRecord { timestamp: 1, value, ..NewRecord::default() }).expect("fits");
    }
    Batch::parse(builder.build(Compression::None, stamp).expect("builds")).expect("whole").0
}

/// A batch without a producer id or sequence numbers.
pub fn plain(records: &[&str]) -> Batch {
    batch(records, ProducerStamp::NONE)
}

pub const NODE: NodeId = NodeId(1);

/// A replica without peers over the simulated disk; its journal is a list.
#[derive(Debug)]
pub struct Harness {
    pub storage: Arc<MemoryStorage>,
    pub partition: Partition,
    pub effects: Effects,
    /// The records that are durable in the journal.
    pub journaled: Vec<JournalRecord>,
}

impl Harness {
    /// A new replica that leads round 1, its promise durable.
    pub(super) fn new() -> Harness {
        let storage = Arc::new(MemoryStorage::new(1));
        storage.create_dir(Path::new("/p")).expect("a healthy disk");
        let device: Arc<dyn Storage> = storage.clone();
        let config = LogConfig { carry_max_size: 1_000, ..LogConfig::default() };
        let log = Log::create(device, Path::new("/p"), config).expect("a healthy disk");
        Harness::with_log(storage, log, Durable::default(), 1)
    }

    pub fn with_log(
        storage: Arc<MemoryStorage>,
        log: Log,
        durable: Durable,
        round: u32,
    ) -> Harness {
        let config = Arc::new(topic_config());
        let view = Arc::new(PartitionView::new(
            KEY,
            0,
            log.view(),
            Arc::new(config.into()),
            Arc::default(),
        ));
        let replica = Replica::new(ReplicaConfig::new(NODE), durable);
        let partition = Partition::new(KEY, log.into(), replica, view, Marks::BeforeAnswers);
        let mut harness =
            Harness { storage, partition, effects: Effects::default(), journaled: Vec::new() };
        harness.assign_leader(round);
        harness
    }

    pub fn assign_leader(&mut self, round: u32) {
        let ballot = Ballot { round, node: NODE };
        let set = ReplicaSet::new(&[NODE]);
        self.partition.assign_leader(ballot, set, &mut self.effects).expect("assigned");
    }

    /// Leads a new round.
    pub fn lead(&mut self, round: u32) {
        self.assign_leader(round);
        self.quiesce();
        assert_eq!(self.partition.view().leading_round(), Some(round));
    }

    /// Creates a leader that is ready to serve.
    pub fn ready() -> Harness {
        let mut harness = Harness::new();
        harness.quiesce();
        assert!(harness.partition.is_ready());
        harness
    }

    pub fn append(&mut self, batch: Batch, acks: Acks) -> mpsc::Receiver<Vec<AppendOutcome>> {
        let item = AppendItem::new(KEY, batch);
        self.append_item(item, acks)
    }

    pub fn append_item(
        &mut self,
        item: AppendItem,
        acks: Acks,
    ) -> mpsc::Receiver<Vec<AppendOutcome>> {
        let (reply, answer) = Reply::channel();
        let reply = AppendReply::Outcomes(reply);
        let slot = PendingAppend::slots(1, reply, Arc::new(())).next().expect("one");
        let mut run = vec![Produced { item, acks, slot }];
        while !run.is_empty() {
            let now = Now { wall_ms: 5, ..Now::default() };
            run = self.partition.append(run, now, &mut self.effects).expect("log");
            self.change();
        }
        answer
    }

    fn change(&mut self) {
        while let Some((_, job)) = self.effects.changes.pop() {
            self.partition.handle_changed(job.run(), &mut self.effects).expect("changed");
        }
    }

    /// Runs the syncs that are due; their marks go to the journal's queue.
    pub fn sync(&mut self) {
        self.change();
        for (_, job) in std::mem::take(&mut self.effects.syncs) {
            self.partition.handle_synced(job.run(), &mut self.effects).expect("synced");
        }
    }

    /// Makes everything in the journal's queue durable.
    pub fn journal(&mut self) {
        for record in std::mem::take(&mut self.effects.journal) {
            self.journaled.push(record);
            self.partition.handle_journaled(&record, &mut self.effects).expect("journaled");
        }
    }

    pub fn quiesce(&mut self) {
        while !self.effects.syncs.is_empty()
            || !self.effects.changes.is_empty()
            || !self.effects.journal.is_empty()
        {
            self.sync();
            self.journal();
        }
        self.effects.background.clear();
    }
}
