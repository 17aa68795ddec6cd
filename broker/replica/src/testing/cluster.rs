//! A test cluster of replicas on simulated disks, with a network that the test controls.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Now;
use synod_log::batch::Batch;
use synod_log::data_dir::{ClusterClaim, DataDir};
use synod_log::identity::ClusterId;
use synod_log::journal::{JournalError, JournalStore};
use synod_log::{JournalRecord, LogConfig, MemoryStorage, Storage};
use synod_paxos::{Ballot, NodeId, Replica, ReplicaSet};

use crate::partition::lone::{KEY, plain, topic_config};
use crate::partition::*;

type Answer = mpsc::Receiver<Vec<AppendOutcome>>;

/// A broker with one partition.
#[derive(Debug)]
pub struct Node {
    pub id: NodeId,
    pub storage: MemoryStorage,
    dir: Option<DataDir>,
    journal: Option<JournalStore>,
    /// `None` while the broker is down, or has no space to open it.
    pub partition: Option<Partition>,
    past: Option<Past>,
    pub effects: Effects,
    /// Stands in for request memory: each pending produce request holds a reference.
    pub budget: Arc<()>,
}

impl Node {
    fn new(id: u32) -> Node {
        let storage = MemoryStorage::new(u64::from(id));
        let (dir, journal, partition) = (None, None, None);
        let (effects, budget) = (Effects::default(), Arc::new(()));
        let mut node =
            Node { id: NodeId(id), storage, dir, journal, partition, past: None, effects, budget };
        node.start();
        node
    }

    /// Starts the broker and opens its partition.
    pub fn start(&mut self) {
        let device: Arc<dyn Storage> = Arc::new(self.storage.clone());
        let claim = ClusterClaim::AnyOrNew(ClusterId([7; 16]));
        let dir = DataDir::open(device.clone(), Path::new("/data"), claim, self.id.0);
        let dir = dir.expect("data directory");
        let journal = JournalStore::open(device, &dir.journal_path(), dir.identity());
        let (journal, _) = journal.expect("journal");
        let journaled = journal.partitions().get(&KEY).copied().unwrap_or_default();
        let past = Past { journaled, corrupt: Vec::new(), copies: Copies::Several };
        (self.dir, self.journal, self.past) = (Some(dir), Some(journal), Some(past));
        self.open();
    }

    /// Opens the partition, unless the disk is full.
    pub fn open(&mut self) {
        let (Some(dir), Some(past)) = (&self.dir, &self.past) else { return };
        let journal = self.journal.as_mut().expect("started");
        let opened =
            recover(dir, KEY, LogConfig::default(), past, |record| journal.write(&[record]));
        let (log, durable) = match opened {
            Err(error) if error.is_resource_exhausted() => return,
            opened => opened.expect("opens"),
        };
        let config = Arc::new(topic_config());
        let view = Arc::new(PartitionView::new(
            KEY,
            0,
            log.view(),
            Arc::new(config.into()),
            Arc::default(),
        ));
        let replica = Replica::new(replica_config(self.id), durable);
        self.partition = Some(Partition::new(KEY, log.into(), replica, view, Marks::Lazy));
        self.past = None;
    }

    /// Simulates a power loss, which drops all work in flight.
    pub fn crash(&mut self) {
        self.storage.crash();
        (self.partition, self.dir, self.journal, self.past) = (None, None, None, None);
        self.effects = Effects::default();
    }

    pub fn is_up(&self) -> bool {
        self.dir.is_some()
    }

    pub fn with(&mut self, act: impl FnOnce(&mut Partition, &mut Effects)) {
        let Some(partition) = &mut self.partition else { return };
        let _turn = synod_log::waiting::forbid();
        act(partition, &mut self.effects);
        while !std::mem::take(&mut self.effects.unfinished).is_empty() {
            partition.resume(&mut self.effects).expect("log");
        }
    }

    pub fn change(&mut self) {
        while let Some((_, job)) = self.effects.changes.pop() {
            let done = job.run();
            self.with(|it, effects| it.handle_changed(done, effects).expect("changed"));
        }
    }

    pub fn sync(&mut self) {
        self.change();
        for (_, job) in std::mem::take(&mut self.effects.reads) {
            job.run();
            self.with(|partition, effects| partition.handle_read_done(effects).expect("read"));
        }
        for (_, job) in std::mem::take(&mut self.effects.syncs) {
            let done = job.run();
            self.with(|partition, effects| partition.handle_synced(done, effects).expect("synced"));
        }
        for (_, job) in std::mem::take(&mut self.effects.background) {
            let done = job.run();
            self.with(|partition, effects| {
                partition.handle_background(done, effects).expect("maintenance");
            });
        }
    }

    /// There is no WAL here, so nothing has to be invalidated.
    fn complete_invalidations(&mut self) {
        for _ in std::mem::take(&mut self.effects.invalidations) {
            self.with(|partition, effects| partition.handle_invalidated(effects).expect("cut"));
        }
    }

    pub fn write_journal(&mut self) {
        self.complete_invalidations();
        let Some(journal) = &mut self.journal else { return };
        let lazy = std::mem::take(&mut self.effects.lazy_marks);
        let lazy =
            lazy.into_iter().map(|(key, durable_end)| JournalRecord::Mark { key, durable_end });
        match journal.write(&lazy.collect::<Vec<_>>()) {
            Ok(()) | Err(JournalError::DiskFull) => {}
            Err(error) => panic!("{error}"),
        }
        let records = std::mem::take(&mut self.effects.journal);
        match journal.write(&records) {
            Ok(()) => {}
            Err(JournalError::DiskFull) => {
                self.effects.journal = records;
                return;
            }
            Err(error) => panic!("{error}"),
        }
        for record in records {
            self.with(|partition, effects| {
                partition.handle_journaled(&record, effects).expect("journaled");
            });
        }
    }

    /// Reopens the replica if its incarnation has ended, as a shard does.
    pub fn reopen(&mut self) {
        let ended = self.partition.as_ref().and_then(Partition::poll_ended);
        if let Some(Ended { journaled, corrupt, .. }) = ended {
            drop(self.partition.take().map(Partition::close));
            self.past = Some(Past { journaled, corrupt, copies: Copies::Several });
        }
        if self.partition.is_none() {
            self.open();
        }
    }

    pub fn append(&mut self, batch: Batch, acks: Acks) -> Answer {
        self.append_run(vec![batch], acks).remove(0)
    }

    /// Appends batches in one turn.
    pub fn append_run(&mut self, batches: Vec<Batch>, acks: Acks) -> Vec<Answer> {
        let mut produce = |batch| {
            let share = self.budget.clone();
            let (reply, answer) = Reply::channel();
            let reply = AppendReply::Outcomes(reply);
            let slot = PendingAppend::slots(1, reply, Arc::new(share)).next().expect("one");
            let item = AppendItem::new(KEY, batch);
            (Produced { item, acks, slot }, answer)
        };
        let (run, answers): (Vec<_>, _) = batches.into_iter().map(&mut produce).unzip();
        let mut rest = run;
        while !rest.is_empty() {
            let run = std::mem::take(&mut rest);
            let now = Now { wall_ms: 5, ..Now::default() };
            self.with(|partition, effects| {
                rest = partition.append(run, now, effects).expect("log")
            });
            self.change();
        }
        answers
    }

    /// All bytes of the log below `end`.
    pub fn bytes(&self, end: u64) -> Vec<u8> {
        let view = self.partition.as_ref().expect("up").view().log().clone();
        let slice = view.read(view.start(), usize::MAX, true, end).expect("readable");
        assert_eq!(slice.next_offset, end);
        slice.batches.concat()
    }
}

/// Brokers 1, 2 and 3, each with a replica of the same partition.
#[derive(Debug)]
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub round: u32,
    /// Brokers that are isolated from the network.
    pub cut: Vec<NodeId>,
    pub in_flight: Vec<(NodeId, Outgoing)>,
}

impl Default for Cluster {
    fn default() -> Self {
        Self::new()
    }
}

impl Cluster {
    pub(crate) fn new() -> Cluster {
        let nodes = (1..=3).map(Node::new).collect();
        Cluster { nodes, round: 0, cut: Vec::new(), in_flight: Vec::new() }
    }

    /// Creates a cluster in which broker 1 is the ready leader.
    pub fn led() -> Cluster {
        let mut cluster = Cluster::new();
        cluster.assign_leader(1);
        cluster.quiesce();
        assert!(cluster.node(1).partition.as_ref().expect("up").is_ready());
        cluster
    }

    pub fn node(&mut self, id: u32) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    pub fn partition(&mut self, id: u32) -> &mut Partition {
        self.node(id).partition.as_mut().expect("up")
    }

    pub fn assign_leader(&mut self, id: u32) {
        self.round += 1;
        let ballot = Ballot { round: self.round, node: NodeId(id) };
        let set = ReplicaSet::new(&[1, 2, 3].map(NodeId));
        for node in &mut self.nodes {
            let (me, set) = (node.id, set.clone());
            node.with(|partition, effects| match me == NodeId(id) {
                true => partition.assign_leader(ballot, set, effects).expect("log"),
                false => partition.handle_other_leader_assigned(),
            });
        }
    }

    pub fn delete(&mut self, id: u32, before: Option<u64>) -> Deleted {
        let node = self.node(id);
        delete(node.partition.as_mut().expect("up"), before, &mut node.effects)
    }

    /// Collects what the brokers send.
    pub fn collect(&mut self) {
        for node in &mut self.nodes {
            let sent = node.effects.messages.drain(..);
            self.in_flight.extend(sent.map(|outgoing| (node.id, outgoing)));
        }
    }

    pub fn deliver(&mut self, from: NodeId, outgoing: Outgoing) {
        let Outgoing { to, message } = outgoing;
        if self.cut.contains(&from) || self.cut.contains(&to) {
            return;
        }
        self.node(to.0).with(|partition, effects| {
            let result = partition.handle_message(from, message, effects);
            result.expect("log");
        });
    }

    pub fn deliver_all(&mut self) {
        self.collect();
        for (from, outgoing) in std::mem::take(&mut self.in_flight) {
            self.deliver(from, outgoing);
        }
    }

    pub fn tick(&mut self) {
        let cut = self.cut.clone();
        for node in &mut self.nodes {
            let alone = cut.contains(&node.id);
            let heard = |peer: NodeId| !alone && !cut.contains(&peer);
            node.with(|partition, effects| {
                partition.tick(&heard, effects).expect("log");
                partition.request_repair(|| [1, 2, 3].map(NodeId).into(), effects);
            });
        }
    }

    /// Runs all pending work and delivers all messages, without ticking.
    pub fn quiesce(&mut self) {
        for _ in 0..1000 {
            self.deliver_all();
            let idle = |node: &Node| {
                node.effects.syncs.is_empty()
                    && node.effects.changes.is_empty()
                    && node.effects.reads.is_empty()
                    && node.effects.journal.is_empty()
                    && node.effects.invalidations.is_empty()
                    && node.effects.messages.is_empty()
            };
            if self.nodes.iter().all(idle) {
                return;
            }
            for node in &mut self.nodes {
                node.sync();
                node.write_journal();
            }
        }
        panic!("the cluster does not quiesce");
    }

    /// Runs the cluster for a number of ticks.
    pub fn run(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.tick();
            self.quiesce();
            self.nodes.iter_mut().filter(|node| node.is_up()).for_each(Node::reopen);
        }
    }

    /// Asserts that every two brokers have the same bytes up to the lower of their decided ends.
    pub fn assert_equal(&self) {
        let ups = || self.nodes.iter().filter(|node| node.partition.is_some());
        let decided = |node: &Node| node.partition.as_ref().map_or(0, Partition::decided_end);
        for node in ups() {
            for other in ups() {
                let end = decided(node).min(decided(other));
                assert_eq!(node.bytes(end), other.bytes(end), "{} and {}", node.id, other.id);
            }
        }
    }
}

/// A test producer: its pending responses, and its outcomes by record value.
#[derive(Debug, Default)]
pub struct Producer {
    due: Vec<(String, Answer)>,
    pub acked: BTreeMap<String, u64>,
    pub refused: BTreeMap<String, AppendError>,
}

impl Producer {
    pub fn send(&mut self, node: &mut Node, value: String) {
        let answer = node.append(plain(&[&value]), Acks::All);
        self.due.push((value, answer));
    }

    pub fn hear(&mut self) {
        self.due.retain_mut(|(value, answer)| match answer.try_recv() {
            Ok(outcomes) => {
                match outcomes[0] {
                    Ok(appended) => {
                        self.acked.insert(value.clone(), appended.base_offset);
                    }
                    Err(error) => {
                        self.refused.insert(value.clone(), error);
                    }
                }
                false
            }
            Err(mpsc::TryRecvError::Empty) => true,
            Err(mpsc::TryRecvError::Disconnected) => false,
        });
    }

    /// Asserts that acknowledged records are at their offsets, and definitely rejected ones absent.
    pub fn check(&self, node: &Node) {
        let decided_end = node.partition.as_ref().expect("up").decided_end();
        let bytes = Bytes::from(node.bytes(decided_end));
        let mut held = BTreeMap::new();
        for batch in synod_wire::batch::Batches::new(bytes) {
            let batch = batch.expect("whole");
            let base = u64::try_from(batch.header().base_offset).expect("offset");
            for record in batch.records(1 << 20).expect("records") {
                let value = record.expect("record").value.expect("value");
                let value = String::from_utf8(value.to_vec()).expect("text");
                assert_eq!(held.insert(value, base), None, "twice in the log");
            }
        }
        for (value, base) in &self.acked {
            assert_eq!(held.get(value), Some(base), "acknowledged: {value}");
        }
        for (value, error) in &self.refused {
            let unknown =
                matches!(error, AppendError::Unknown | AppendError::NotEnoughReplicasAfterAppend);
            assert!(unknown || !held.contains_key(value), "rejected but stored: {value} {error}");
        }
    }
}

type Deleted = mpsc::Receiver<Result<u64, DeletionError>>;

/// Asks a leader to delete the records before an offset.
pub fn delete(partition: &mut Partition, before: Option<u64>, effects: &mut Effects) -> Deleted {
    let (reply, deleted) = Reply::channel();
    partition.delete(before, Some(reply), effects).expect("log");
    deleted
}
