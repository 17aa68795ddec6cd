//! Test harness: metadata replicas on a scripted network. The test triggers every event.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};

use synod_cluster::config::Config;
use synod_cluster::controller::request::{CreateTopics, NewTopic};
use synod_cluster::controller::{
    Answer, Ask, ControllerContext, ControllerRequest, RegisterBroker,
};
use synod_cluster::kafka_config::{ConfigView, StaticConfigs, TopicConfig};
use synod_cluster::limits::{HEARTBEAT_TICKS, METADATA_CHECK_QUORUM_TICKS, REPLICA_TICK};
use synod_cluster::metadata::record::{Endpoint, Listener};
use synod_cluster::metadata::{
    BrokerId, IncarnationId, LEVEL, Membership, MetadataImage, PartitionImage, TopicId, TopicImage,
};
use synod_cluster::state_log::NotDone;
use synod_log::data_dir::DataDir;
use synod_log::identity::DirectoryId;
use synod_log::journal::{JournalRecord, PersistedPromise};
use synod_log::{Log, LogConfig, MemoryStorage, Storage};
use synod_paxos::{Ballot, Durable, NodeId, ReplicaConfig, RoundStart};

use super::super::{Group, GroupParts, METADATA_KEY, OpenedMetadata, Publish};
use crate::messages::ControlMessage;
use crate::partition::{Effects, EndReason, PartitionView};

/// What a broker's disk holds.
struct Disk {
    membership: Arc<Mutex<Option<Arc<Membership>>>>,
    storage: Arc<MemoryStorage>,
    journal: Vec<JournalRecord>,
    starts: u64,
}

pub(super) struct Node {
    pub(super) group: Group,
    effects: Effects,
    image: Arc<Mutex<MetadataImage>>,
}

/// An answer that may come.
pub(super) type Answered = mpsc::Receiver<Result<Answer, NotDone>>;

pub(super) struct World {
    /// The version that controllers know.
    pub(super) level: u16,
    size: u32,
    disks: BTreeMap<u32, Disk>,
    pub(super) nodes: BTreeMap<u32, Node>,
    /// Directed: nothing of the first reaches the second.
    pub(super) cut: BTreeSet<(u32, u32)>,
    pub(super) in_flight: VecDeque<(u32, u32, ControlMessage)>,
    /// About half of all requests and answers are lost.
    pub(super) lossy: bool,
    /// This broker's heartbeats are lost, and nothing else.
    pub(super) muted: Option<u32>,
    random: u32,
    next_topic: u8,
    /// Ticks after which a lost broker is replaced.
    pub(super) replacement_ticks: u32,
    /// Ticks after which the version is raised; 0: never.
    pub(super) upgrade_ticks: u32,
}

fn topic_config() -> TopicConfig {
    let statics = StaticConfigs::new(&Config::default()).unwrap();
    let (image, broker) = (MetadataImage::default(), BrokerId(1));
    let view = ConfigView { image: &image, statics: &statics, broker };
    TopicConfig::new(&TopicImage::metadata_log(), &view)
}

impl Disk {
    fn new(node: u32) -> Disk {
        let storage = Arc::new(MemoryStorage::new(node.into()));
        storage.create_dir(Path::new("/metadata")).unwrap();
        storage.sync_dir(Path::new("/")).unwrap();
        Disk { storage, journal: Vec::new(), starts: 0, membership: Arc::default() }
    }

    /// Opens the log, of which these offsets were found unreadable before.
    fn open(&self, corrupt: &[Range<u64>]) -> OpenedMetadata {
        let (log, durable) = self.recover(corrupt);
        let config = Arc::new(topic_config());
        let view = PartitionView::new(
            METADATA_KEY,
            0,
            log.view(),
            Arc::new(config.into()),
            Arc::default(),
        );
        OpenedMetadata { log, durable, view: Arc::new(view) }
    }

    fn recover(&self, corrupt: &[Range<u64>]) -> (Log, Durable) {
        let device: Arc<dyn Storage> = self.storage.clone();
        let (path, config) = (Path::new("/metadata"), LogConfig::default());
        if self.journal.is_empty() {
            return (Log::create(device, path, config).unwrap(), Durable::default());
        }
        let (mut promise, mut mark) = (PersistedPromise::default(), 0);
        for record in &self.journal {
            match record {
                JournalRecord::Promise { promise: newer, .. } => promise = *newer,
                JournalRecord::Mark { durable_end, .. } => mark = *durable_end,
                other => panic!("{other:?}"),
            }
        }
        let (mut log, _) = Log::open(device, path, config, mark).unwrap();
        while let Some(job) = log.poll_sync() {
            log.handle_synced(job.run()).unwrap();
        }
        let ballot = |it: synod_log::journal::Ballot| Ballot::new(it.round, NodeId(it.node));
        let round = |entry: &synod_log::EpochStart| RoundStart {
            round: u32::try_from(entry.leader_epoch).unwrap(),
            base: entry.start,
        };
        let corrupted = log.corrupt().iter().chain(corrupt).map(|range| range.start).min();
        let durable = Durable {
            promised: ballot(promise.promised),
            accepted_ballot: ballot(promise.accepted),
            log_end: corrupted.unwrap_or(log.durable_end()),
            faulty_end: corrupted.map(|_| log.durable_end().max(mark)),
            rounds: log.epochs().entries().iter().map(round).collect(),
            ..Durable::default()
        };
        (log, durable)
    }
}

impl World {
    /// Brokers 1, 2, … that have not been started.
    pub(super) fn of(size: u32) -> World {
        World {
            level: synod_cluster::metadata::LEVEL,
            size,
            disks: (1..=size).map(|node| (node, Disk::new(node))).collect(),
            nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            in_flight: VecDeque::new(),
            lossy: false,
            muted: None,
            random: 1,
            next_topic: 0,
            replacement_ticks: 12_000,
            upgrade_ticks: 0,
        }
    }

    /// Brokers that are all started, registered and agree on a controller.
    pub(super) fn running(size: u32) -> World {
        let mut world = World::of(size);
        (1..=size).for_each(|node| world.start(node));
        world.pass(80);
        world.check_agreement();
        world
    }

    pub(super) fn start(&mut self, node: u32) {
        let disk = self.disks.get_mut(&node).unwrap();
        let device: Arc<dyn Storage> = disk.storage.clone();
        let directory = DirectoryId([node as u8; 16]);
        let claimed = DataDir::claim(device, Path::new("/data"), node, directory).unwrap();
        let (start, starts) = (claimed.start(), claimed.starts().clone());
        disk.starts = start;
        let opened = disk.open(&[]);
        let replica = ReplicaConfig {
            heartbeat_ticks: HEARTBEAT_TICKS,
            check_quorum_ticks: METADATA_CHECK_QUORUM_TICKS,
            ..ReplicaConfig::new(NodeId(node))
        };
        let image = Arc::new(Mutex::new(MetadataImage::default()));
        let published = image.clone();
        let config = Config {
            node_id: node,
            broker_replacement_delay: REPLICA_TICK * self.replacement_ticks,
            upgrade_delay: REPLICA_TICK * self.upgrade_ticks,
            ..Config::default()
        };
        let founders = || {
            Arc::new(Membership::of((1..=self.size).map(|id| (id, String::new(), String::new()))))
        };
        let kept = self.disks[&node].membership.clone();
        let membership = kept.lock().unwrap().clone().unwrap_or_else(founders);
        let mut incarnation = [0; 16];
        incarnation[..2].copy_from_slice(&[node as u8, start as u8]);
        let group = Group::new(GroupParts {
            opened,
            replica,
            keep_membership: crate::metadata_quorum::KeepMembership(Box::new(move |membership| {
                *kept.lock().unwrap() = Some(membership.clone());
                Ok(())
            })),
            publish: Publish(Box::new(move |image| *published.lock().unwrap() = image)),
            context: Arc::new(ControllerContext {
                membership,
                level: self.level,
                ..ControllerContext::new(&config).unwrap()
            }),
            registration: RegisterBroker {
                broker: BrokerId(node),
                incarnation: IncarnationId(incarnation),
                endpoints: vec![Endpoint {
                    listener: Listener::Kafka,
                    name: None,
                    host: None,
                    port: 9092,
                }],
                rack: None,
                start,
                incarnation_history: starts.incarnation_history(),
                level: LEVEL,
                address: None,
                policy: Default::default(),
            },
            starts,
            new_cluster_id: "a cluster".into(),
            seed: u64::from(node) * 100 + start,
        });
        self.nodes.insert(node, Node { group, effects: Effects::default(), image });
        self.turn(node);
    }

    /// Opens a replica again that had to stop, as its shard does; tells why it had to.
    pub(super) fn reopen(&mut self, node: u32) -> Option<EndReason> {
        let it = self.nodes.get_mut(&node).unwrap();
        let ended = it.group.partition().poll_ended()?;
        let opened = self.disks[&node].open(&ended.corrupt);
        it.group.reopen(opened);
        self.turn(node);
        Some(ended.reason)
    }

    /// What a broker's log lies on.
    pub(super) fn storage(&self, node: u32) -> &MemoryStorage {
        &self.disks[&node].storage
    }

    /// kill -9 and a power cut at once: what is not synced is gone.
    pub(super) fn kill(&mut self, node: u32) {
        drop(self.nodes.remove(&node).unwrap());
        self.disks[&node].storage.crash();
        self.in_flight.retain(|(_, to, _)| *to != node);
    }

    pub(super) fn cut(&mut self, a: u32, b: u32) {
        self.cut.extend([(a, b), (b, a)]);
    }

    pub(super) fn isolate(&mut self, node: u32) {
        (1..=self.size).filter(|other| *other != node).for_each(|other| self.cut(node, other));
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Lets ticks pass; after each, everything that it set off comes to rest.
    pub(super) fn pass(&mut self, ticks: u32) {
        for _ in 0..ticks {
            let nodes: Vec<u32> = self.nodes.keys().copied().collect();
            for node in nodes {
                let it = self.nodes.get_mut(&node).unwrap();
                it.group.handle_tick(&mut it.effects).unwrap();
                self.turn(node);
            }
            self.quiesce();
        }
    }

    /// Delivers everything in flight, and what that sets off.
    pub(super) fn quiesce(&mut self) {
        let mut steps = 0;
        while let Some((from, to, message)) = self.in_flight.pop_front() {
            steps += 1;
            assert!(steps < 100_000, "messages without end");
            if self.cut.contains(&(from, to)) || self.is_lost(from, &message) {
                continue;
            }
            if let Some(node) = self.nodes.get_mut(&to) {
                node.group.handle_message(NodeId(from), message, &mut node.effects).unwrap();
                self.turn(to);
            }
        }
    }

    fn is_lost(&mut self, from: u32, message: &ControlMessage) -> bool {
        self.random = self.random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        match message {
            ControlMessage::Heartbeat(_) => self.muted == Some(from),
            ControlMessage::Request { .. } | ControlMessage::Answer { .. } => {
                self.lossy && self.random >> 31 == 1
            }
            _ => false,
        }
    }

    /// One broker's turns until its disk has done all that was asked of it.
    fn turn(&mut self, id: u32) {
        let node = self.nodes.get_mut(&id).unwrap();
        loop {
            node.group.step(Default::default(), &mut node.effects).unwrap();
            while !std::mem::take(&mut node.effects.unfinished).is_empty() {
                node.group.partition().resume(&mut node.effects).unwrap();
            }
            let effects = std::mem::take(&mut node.effects);
            assert!(effects.messages.is_empty() && effects.resignations.is_empty());
            let idle = effects.syncs.is_empty()
                && effects.changes.is_empty()
                && effects.reads.is_empty()
                && effects.journal.is_empty()
                && effects.invalidations.is_empty();
            for _ in effects.invalidations {
                node.group.partition().handle_invalidated(&mut node.effects).unwrap();
            }
            for (_, job) in effects.background {
                node.group.partition().handle_background(job.run(), &mut node.effects).unwrap();
            }
            for (_, job) in effects.changes {
                node.group.partition().handle_changed(job.run(), &mut node.effects).unwrap();
            }
            for (_, job) in effects.reads {
                job.run();
                node.group.partition().handle_read_done(&mut node.effects).unwrap();
            }
            for (_, job) in effects.syncs {
                node.group.partition().handle_synced(job.run(), &mut node.effects).unwrap();
            }
            for record in effects.journal {
                self.disks.get_mut(&id).unwrap().journal.push(record);
                node.group.partition().handle_journaled(&record, &mut node.effects).unwrap();
            }
            let load = node.group.poll_load();
            let is_idle = idle && load.is_none();
            load.into_iter().for_each(|load| node.group.handle_loaded(load.run()));
            if is_idle {
                break;
            }
        }
        let sent = node.group.take_messages();
        self.in_flight.extend(sent.into_iter().map(|(to, message)| (id, to.0, message)));
    }

    // ---- requests ----------------------------------------------------------------------------

    pub(super) fn ask(&mut self, node: u32, ask: Ask) -> Answered {
        let (request, answer) = ControllerRequest::new(ask);
        self.nodes.get_mut(&node).unwrap().group.handle_request(request);
        self.turn(node);
        answer
    }

    pub(super) fn new_topic(&mut self, name: &str, partitions: i32, replicas: i16) -> Ask {
        self.next_topic += 1;
        let id = TopicId::from_bytes([self.next_topic; 16]);
        let topic = NewTopic {
            partition_count: Some(partitions),
            replication_factor: Some(replicas),
            ..NewTopic::with_defaults(id, name)
        };
        Ask::CreateTopics(CreateTopics { topics: vec![topic], validate_only: false })
    }

    /// A topic that is there for sure.
    pub(super) fn create(&mut self, name: &str, partitions: i32, replicas: i16) {
        let node = self.controller().unwrap();
        let ask = self.new_topic(name, partitions, replicas);
        let answer = self.ask(node, ask);
        self.quiesce();
        match answer.try_recv().unwrap().unwrap() {
            Answer::TopicsCreated(outcomes) => assert!(outcomes[0].is_ok(), "{outcomes:?}"),
            other => panic!("{other:?}"),
        }
        self.pass(4);
    }

    // ---- what there is to see ----------------------------------------------------------------

    pub(super) fn image(&self, node: u32) -> Arc<MetadataImage> {
        Arc::new(self.nodes[&node].image.lock().unwrap().clone())
    }

    /// The broker that leads and may write.
    pub(super) fn controller(&self) -> Option<u32> {
        let mut leading = self.nodes.iter().filter(|(_, node)| node.group.is_leading());
        leading.next().map(|(id, _)| *id)
    }

    pub(super) fn partition(&self, viewer: u32, index: usize) -> PartitionImage {
        self.image(viewer).topic("t").unwrap().partitions[index].clone()
    }

    /// The group's round, as the newest image has it.
    pub(super) fn round(&self) -> u32 {
        let rounds = self.nodes.keys().filter_map(|node| self.image(*node).controller_round());
        rounds.max().unwrap_or_default()
    }

    /// All running brokers hold the same image, in which they are all registered in this
    /// incarnation.
    pub(super) fn check_agreement(&self) {
        let controller = self.controller().expect("a controller");
        let image = self.image(controller);
        assert_eq!(image.controller_id(), Some(BrokerId(controller)));
        for (id, node) in &self.nodes {
            assert_eq!(*node.image.lock().unwrap(), *image, "broker {id}");
            let start = self.disks[id].starts;
            let known = image.broker(BrokerId(*id)).expect("registered");
            assert_eq!((known.start, known.lost), (start, false), "broker {id}");
        }
    }
}
