//! A simulated machine: a persistent disk, and a broker process that can crash and restart.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use synod_cluster::controller::{ControllerContext, RegisterBroker};
use synod_cluster::metadata::record::{Endpoint, Listener};
use synod_cluster::metadata::{BrokerId, IncarnationId, LEVEL, Membership, MetadataImage};
use synod_log::data_dir::{ClusterClaim, DataDir};
use synod_log::identity::DirectoryId;
use synod_log::key::PartitionKey;
use synod_log::memory::Fault;
use synod_log::random::Random;
use synod_log::wal::{self, MIN_FILE_SIZE, Wal};
use synod_log::{ClusterId, Identity, MemoryStorage, Storage};
use synod_paxos::NodeId;
use synod_replica::calls::{Calls, CallsParts};
use synod_replica::messages::Incarnation;
use synod_replica::metadata_quorum::{
    Control, GroupParts, KeepMembership, METADATA_KEY, Publish, known_starts, open_metadata,
};
use synod_replica::partition::{Copies, EndReason, Partition, Past};
use synod_replica::shard::{CompactionTurn, Place, Shard, ShardParts};
use synod_server::simulation::{
    ImagePublisher, Introduction, id_of, membership_of, sole_membership,
};

use super::archive::ArchiveTask;
use crate::agenda::Micros;
use crate::checks::markers::Outgoing;
use crate::cluster::bandwidth::Bandwidth;
use crate::cluster::calls::Outbox;
use crate::cluster::entry::Entry;
use crate::cluster::journal::Journal;
use crate::cluster::process::{Begun, Input, Process, Source, node};
use crate::cluster::setting::Setting;
use crate::faults::copies::OlderCopy;
use crate::faults::corruption::Whole;
use crate::invariants::s03_promises::ballot;
use crate::invariants::s04_decided_end::Held;

/// Where a broker's data is on its disk.
pub(crate) const DATA: &str = "/data";

/// The cluster that all disks belong to.
const CLUSTER: ClusterId = ClusterId(*b"simulatedcluster");

/// What scripts call every start of every broker.
pub(crate) const SCRIPTED: IncarnationId = IncarnationId([1; 16]);

/// Storage operations of dying processes that may still reach the device.
const LAST_OPERATIONS: u64 = 8;

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) broker: usize,
    /// Under which id its last process ran, and which version that knew.
    pub(crate) id: NodeId,
    pub(crate) level: u16,
    /// What disks held that the cluster has given up.
    former: BTreeMap<NodeId, BTreeMap<PartitionKey, Held>>,
    pub(crate) storage: Arc<MemoryStorage>,
    /// The disk with the data, while an empty one is in its place.
    pub(crate) put_aside: Option<Arc<MemoryStorage>>,
    /// What the disk held some time ago, until it is set back to that.
    pub(crate) copy: Option<OlderCopy>,
    pub(crate) process: Option<Process>,
    /// A process that waits for its cluster.
    pub(crate) entry: Option<Entry>,
    /// Whose data the disk holds, as the last start found.
    pub(crate) identity: Option<Identity>,
    /// What arrived while the process was paused or busy.
    pub(crate) inbox: VecDeque<Input>,
    pub(crate) paused_until: Micros,
    pub(crate) busy_until: Micros,
    /// Until then its disk completes nothing.
    pub(crate) hung_until: Micros,
    /// A wake-up is on the agenda.
    pub(crate) will_wake: bool,
    /// How many times as long as usual everything takes, and until when.
    pub(crate) slow: (u64, Micros),
    pub(crate) slow_disk: (u64, Micros),
    pub(crate) disk_bandwidth: Bandwidth,
    pub(crate) clock_ms: i64,
    /// The power goes off at some operation.
    pub(crate) power_off: bool,
    /// The disk has been full at some time.
    pub(crate) was_full: bool,
    /// A WAL file that was corrupted, as long as the process does not start with it.
    pub(crate) intact_wal: Option<Whole>,
    /// What the disk held for sure when the last process ended.
    held: BTreeMap<PartitionKey, Held>,
}

/// Why a process did not start.
pub(crate) type StartError = Box<dyn std::error::Error + Send + Sync>;

impl Machine {
    pub(crate) fn new(broker: usize, seed: u64) -> Machine {
        Machine {
            broker,
            storage: Arc::new(MemoryStorage::new(seed)),
            put_aside: None,
            id: node(broker),
            level: LEVEL,
            former: BTreeMap::new(),
            copy: None,
            process: None,
            entry: None,
            identity: None,
            inbox: VecDeque::new(),
            paused_until: 0,
            busy_until: 0,
            hung_until: 0,
            will_wake: false,
            slow: (1, 0),
            slow_disk: (1, 0),
            disk_bandwidth: Bandwidth::default(),
            clock_ms: crate::checks::history::FIRST_TIMESTAMP,
            power_off: false,
            was_full: false,
            intact_wal: None,
            held: BTreeMap::new(),
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn wall_ms(&self, now: Micros) -> i64 {
        self.clock_ms.saturating_add(now as i64 / 1_000)
    }

    /// How many times as long as usual the device takes.
    pub(crate) fn disk_factor(&self, now: Micros) -> u64 {
        if now < self.slow_disk.1 { self.slow_disk.0 } else { 1 }
    }

    pub(crate) fn slowness(&self, now: Micros) -> u64 {
        if now < self.slow.1 { self.slow.0 } else { 1 }
    }

    /// Starts the process with the real recovery, where a script assigns leaders. `image` tells of
    /// those partitions that this broker hosts.
    ///
    /// # Errors
    /// The data directory or the journal cannot be used (now).
    pub(crate) fn start(
        &mut self,
        pid: u64,
        image: MetadataImage,
        setting: &Setting,
    ) -> Result<(), StartError> {
        let device: Arc<dyn Storage> = self.storage.clone();
        let claim = ClusterClaim::AnyOrNew(CLUSTER);
        let data_dir = DataDir::open(device.clone(), Path::new(DATA), claim, node(self.broker).0)?;
        let (data_dir, journal) = self.open(data_dir, setting)?;
        let (publisher, image) = ImagePublisher::new(image);
        let (ended, outbox) = (Outgoing::default(), Outbox::new(image));
        let shard =
            self.shard(pid, &data_dir, &journal, SCRIPTED, None, (setting, &ended, &outbox));
        let source = Source::Script(publisher);
        self.process = Some(Process::new(pid, data_dir, journal, shard, source, outbox, ended));
        Ok(())
    }

    /// Opens the journal of a data directory, and replays the WAL.
    fn open(
        &mut self,
        mut data_dir: DataDir,
        setting: &Setting,
    ) -> Result<(Arc<DataDir>, Journal), StartError> {
        if data_dir.suspect().is_some() {
            data_dir.evict()?;
            data_dir.clear_suspect()?;
        }
        self.identity = Some(data_dir.identity());
        let path = data_dir.journal_path();
        let device = data_dir.storage().clone();
        let mut journal = Journal::open(device, &path, data_dir.identity())?;
        let mut known = journal.partitions();
        synod_replica::metadata_quorum::correct_metadata(&data_dir, &known)?;
        let config = |key| setting.log_config(key);
        let write = |records: Vec<_>| journal.write_all_now(&records);
        wal::replay(&data_dir, &mut known, config, 1, write)?;
        let disk = &self.storage;
        self.intact_wal.take_if(|whole| whole.is_of(disk));
        Ok((Arc::new(data_dir), journal))
    }

    /// The broker's only shard. Its WAL files are so small that they are used again and again.
    fn shard(
        &self,
        pid: u64,
        data_dir: &Arc<DataDir>,
        journal: &Journal,
        incarnation: IncarnationId,
        control: Option<Control>,
        (setting, ended, outbox): (&Setting, &Outgoing, &Outbox),
    ) -> Shard {
        let mut random = Random::of(self.storage.operation_count(), pid);
        let (device, size) = (data_dir.storage().clone(), MIN_FILE_SIZE << random.below(4));
        let broker = BrokerId(self.id.0);
        let mut leftovers = data_dir.partitions().unwrap_or_default();
        leftovers.retain(|key| *key != METADATA_KEY);
        let directory = Arc::default();
        let calls = Calls::new(CallsParts {
            broker,
            incarnation,
            shard_count: 1,
            config: setting.config.clone(),
            directory: Arc::clone(&directory),
            routes: synod_server::simulation::routes(&outbox.kv)
                .into_iter()
                .chain([outbox.archive.route()])
                .chain(outbox.registry.routes())
                .collect(),
            transport: Box::new(outbox.clone()),
        });
        Shard::new(ShardParts {
            place: Place { broker, incarnation, shard: 0, shard_count: 1 },
            configs: setting.configs(self.id, &mut random),
            data_dir: data_dir.clone(),
            recovered: Arc::new(journal.partitions()),
            wal: Wal::new(device, &data_dir.wal_path(), 0, random.next(), size)
                .with_memory_limit(random.pick(&[0, 16 << 10, 1 << 20])),
            compaction_turn: CompactionTurn::default(),
            copy_budgets: Default::default(),
            producer_budget: synod_replica::memory::Budgets::default().producers,
            leftovers,
            kinds: setting.kinds(ended, &outbox.registry),
            attached: setting.attached(crate::cluster::process::machine_of(broker.0)),
            calls,
            control,
            directory,
            metrics: Arc::default(),
        })
    }

    /// The first part of a start with the real controller: takes the disk. `fresh` is what a new
    /// directory and this start are called.
    ///
    /// # Errors
    /// The data directory cannot be used (now).
    pub(crate) fn claim(&mut self, pid: u64, fresh: [[u8; 16]; 2]) -> Result<(), StartError> {
        let device: Arc<dyn Storage> = self.storage.clone();
        let id = node(self.broker).0;
        let claimed = DataDir::claim(device, Path::new(DATA), id, DirectoryId(fresh[0]))?;
        let incarnation = Incarnation { start: claimed.start(), random: fresh[1] };
        let (directory, initial_membership) = (claimed.directory(), claimed.initial_membership());
        let (incarnation_history, list) =
            (claimed.starts().incarnation_history(), "all brokers of the run".to_owned());
        let introduction = Introduction::new(
            id,
            directory,
            incarnation,
            incarnation_history,
            list,
            initial_membership,
        );
        self.entry = Some(Entry { pid, claimed, introduction, admission: None });
        Ok(())
    }

    /// The second part: opens what the disk holds and takes part in the cluster.
    ///
    /// # Errors
    /// The data directory, the journal or the metadata log cannot be used (now).
    pub(crate) fn enter(&mut self, setting: &Setting) -> Result<(), StartError> {
        let Some(Entry { pid, claimed, mut introduction, .. }) = self.entry.take() else {
            return Err("nothing was claimed".into());
        };
        let me = NodeId(id_of(&claimed).0);
        let sole = sole_membership(CLUSTER, id_of(&claimed), claimed.directory());
        let initial_membership = claimed.initial_membership().unwrap_or(&sole);
        (self.id, introduction.node) = (me, me.0);
        introduction.join(initial_membership);
        let founders = initial_membership
            .members
            .iter()
            .map(|it| (it.node_id, it.directory.to_string(), it.node_id.to_string()));
        let membership =
            Arc::new(membership_of(&claimed)?.unwrap_or_else(|| Membership::of(founders)));
        let (data_dir, mut journal) =
            self.open(claimed.open(ClusterClaim::AnyOrNew(CLUSTER))?, setting)?;
        let (config, kept_in) = (setting.metadata_config(me), data_dir.clone());
        let copies =
            if membership.voters == [BrokerId(me.0)] { Copies::One } else { Copies::Several };
        let journaled = journal.partition(METADATA_KEY);
        let past = Past { journaled, corrupt: Vec::new(), copies };
        let write = &mut |record| journal.write_now(record);
        let opened = open_metadata(&data_dir, &config, &past, write)?;
        for (node, start) in known_starts(&opened.log)? {
            introduction.learn(node, start);
        }
        let (publisher, image) = ImagePublisher::new(MetadataImage::default());
        let incarnation = IncarnationId(introduction.incarnation.random);
        let begun = Begun { key: METADATA_KEY, durable: opened.durable.clone() };
        let group = GroupParts {
            opened,
            replica: config.replica.clone(),
            keep_membership: KeepMembership(Box::new(move |membership| {
                kept_in.keep_membership(&membership.encode())
            })),
            publish: Publish(Box::new(move |image| publisher.publish(image))),
            context: Arc::new(ControllerContext {
                membership,
                level: self.level,
                ..setting.context(BrokerId(me.0))
            }),
            registration: RegisterBroker {
                broker: BrokerId(me.0),
                incarnation,
                endpoints: vec![Endpoint {
                    listener: Listener::Kafka,
                    name: None,
                    host: None,
                    port: 9092,
                }],
                rack: None,
                start: introduction.incarnation.start,
                incarnation_history: introduction.incarnation_history.clone(),
                level: self.level,
                address: None,
                policy: synod_cluster::metadata::policy::declarations(&setting.config),
            },
            starts: data_dir.starts().clone(),
            new_cluster_id: setting.cluster_id.into(),
            seed: u64::from_le_bytes(
                *introduction.incarnation.random.first_chunk().expect("16 bytes"),
            ),
        };
        let control = Some(Control::new(group, config));
        let (ended, outbox) = (Outgoing::default(), Outbox::new(image));
        let parts = (setting, &ended, &outbox);
        let shard = self.shard(pid, &data_dir, &journal, incarnation, control, parts);
        let source = Source::Cluster(introduction);
        let archive = ArchiveTask::new(outbox.archive.clone(), shard.calls(), setting);
        let mut process = Process::new(pid, data_dir, journal, shard, source, outbox, ended);
        process.begun.push(begun);
        process.archive = archive;
        self.process = Some(process);
        Ok(())
    }

    /// The disk that it had is gone for ever, and an empty one is in its place.
    pub(crate) fn give_up_disk(&mut self) {
        self.former.entry(self.id).or_insert(std::mem::take(&mut self.held));
        (self.put_aside, self.copy, self.intact_wal, self.identity) = (None, None, None, None);
    }

    /// What a broker here says of itself.
    pub(crate) fn introduction(&self) -> Option<&Introduction> {
        let running = self.process.as_ref().and_then(Process::introduction);
        running.or(self.entry.as_ref().map(|entry| &entry.introduction))
    }

    /// What has arrived for one turn. A tick begins one of its own: it may take a replica out of
    /// service whose end has to be seen before.
    pub(crate) fn next_inputs(&mut self) -> Option<Vec<Input>> {
        let is_tick = |input: &Input| matches!(input, Input::Tick(_));
        let end = self.inbox.iter().skip(1).position(is_tick).map_or(self.inbox.len(), |at| at + 1);
        (end > 0).then(|| self.inbox.drain(..end).collect())
    }

    /// What the disk holds of a partition for sure, whether or not the process runs.
    pub(crate) fn held(&self, id: NodeId, key: PartitionKey) -> Held {
        if let Some(former) = self.former.get(&id) {
            return former.get(&key).copied().unwrap_or_default();
        }
        let process = self.process.as_ref().filter(|_| self.put_aside.is_none());
        let live = process.and_then(|process| held(process, key));
        live.or_else(|| self.held.get(&key).copied()).unwrap_or_default()
    }

    /// Notes what the disk holds, for when replicas are closed.
    pub(crate) fn note_held(&mut self) {
        if let Some(process) = self.process.as_ref().filter(|_| self.put_aside.is_none()) {
            let keys = process.shard.replicas().map(Partition::key);
            self.held.extend(keys.filter_map(|key| Some((key, held(process, key)?))));
        }
    }

    /// The replicas that have stopped for want of space.
    pub(crate) fn stopped(&self) -> Vec<PartitionKey> {
        let Some(process) = &self.process else { return Vec::new() };
        let over = process.shard.replicas().filter_map(|it| Some((it.key(), it.poll_ended()?)));
        let short = over.filter(|(_, ended)| ended.reason == EndReason::ResourceExhausted);
        short.map(|(key, _)| key).collect()
    }

    /// The process is over; its disk lost power, or not. Returns the process that was.
    pub(crate) fn end(&mut self, power_lost: bool, chance: u64) -> Option<Process> {
        self.entry = None;
        self.note_held();
        let mut process = self.process.take()?;
        if !chance.is_multiple_of(4) && !self.power_off {
            let operation = self.storage.operation_count() + chance / 8 % LAST_OPERATIONS;
            self.storage.schedule(operation, Fault::PowerOff);
            process.abandon_jobs(chance / 64);
        }
        self.lose(power_lost);
        self.inbox.clear();
        Some(process)
    }

    /// What memory held is gone; what the device did not get, too, if it lost power.
    pub(crate) fn lose(&mut self, power_lost: bool) {
        // What was to strike later must not strike the next process.
        self.storage.clear_faults();
        if power_lost || self.power_off {
            self.storage.crash()
        } else {
            self.storage.kill()
        }
        self.power_off = false;
    }
}

fn held(process: &Process, key: PartitionKey) -> Option<Held> {
    let partition = process.replica(key)?;
    let journaled = process.journal.partition(key);
    let promise = journaled.promise.unwrap_or_default();
    // What a disk held and has lost to corruption still counts: up to the mark its replica says
    // that it is faulty, also after a crash in the middle of the repair, and denies nothing.
    let durable_end = partition.log().durable_end().max(journaled.mark);
    let durable_end = durable_end.max(partition.replica().faulty_end().unwrap_or(0));
    Some(Held { accepted: ballot(promise.accepted), durable_end })
}
