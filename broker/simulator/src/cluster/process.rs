//! One broker's process: the real shard over the simulated disk, driven by simulated events.
//!
//! It does what a shard's event loop does, in simulated time. Its in-memory state is lost when the
//! process ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};

use synod_cluster::clock::Clock;
use synod_cluster::controller::{Answer, Ask, ControllerRequest};
use synod_cluster::failure_detection::{lagging::LagReports, status::BrokerStatus};
use synod_cluster::limits::REOPEN_FREE_SIZE;
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Request};
use synod_groups::transactions::Ended;
use synod_log::data_dir::DataDir;
use synod_log::key::PartitionKey;
use synod_log::waiting;
use synod_paxos::{Durable, NodeId};
use synod_replica::calls::Calls;
use synod_replica::messages::{ControlMessage, Incarnation, PartitionMessage};
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_replica::partition::{
    AppendRequest, DeletionError, OpenError, Partition, PartitionError,
};
use synod_replica::shard::{Done, Shard, ShardRequest, Sync, Work};
use synod_server::simulation::{ImagePublisher, Introduction};

use super::archive::ArchiveTask;
use crate::agenda::Micros;
use crate::checks::markers::Outgoing;
use crate::checks::snapshot::Snapshots;
use crate::cluster::calls::Outbox;
use crate::cluster::journal::Journal;
use crate::cluster::network::Measured;
use crate::cluster::produce_requests::ProduceRequests;
use crate::cluster::surroundings::{LastReports, Surroundings};
use crate::cluster::sync_meter::SyncMeter;
use crate::workloads::request::{Answered, Produce};

/// Ticks between two scrubs of a process that scrubs rarely.
const SCRUB_TICKS: u64 = 4;

/// The size that a disk reports. It is either empty or full.
const DISK_SIZE: u64 = 1 << 40;

/// The shortest `storage.stall_timeout`, so that short runs see a failover.
const STALL_TIMEOUT_MS: u64 = 1_000;

/// What happens to a process.
#[derive(Debug)]
pub(crate) enum Input {
    /// Another broker's packet arrived.
    Packet(Route, Packet),
    Tick(Surroundings),
    /// A job's time is over.
    Job(u64),
    Journal,
    /// Marks have waited long enough for company.
    LazyMarks,
    /// The object store has responded.
    Wake,
    /// The last turn has left something to write.
    More,
    /// A script says who leads a partition in which round.
    AssignLeader(PartitionKey, NodeId, u32),
    Produce(Produce),
    /// Append a batch of a transaction, or a marker.
    Append(AppendRequest),
    Delete(PartitionKey, Option<u64>),
    /// Somebody asks the controller, by way of this broker.
    Ask(ControllerRequest),
    /// Somebody asks the service whose log is a partition.
    Serve(PartitionKey, Box<dyn Request>),
    /// A client's connection uses this broker's calls.
    Call(Reply<Calls>),
    /// A client asks the KV store by way of this broker.
    Forward(Box<synod_kv::Ask>, Reply<synod_kv::Answer>),
    /// Another broker's process has ended, as it seems.
    Departed(NodeId, Incarnation),
}

/// From which data directory to which.
pub(crate) type Route = (NodeId, NodeId);

/// What brokers send each other.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    /// A sign of life, where a script assigns leaders.
    Heartbeat,
    Messages(Vec<PartitionMessage>),
    Control(Vec<ControlMessage>),
    /// A request or a response of a call.
    Call(ControlMessage),
}

#[derive(Debug)]
enum Job {
    Sync(Sync),
    Work(Work),
}

/// What a turn asks of the world.
#[derive(Debug, Default)]
pub(crate) struct Flushed {
    pub(crate) packets: BTreeMap<NodeId, Vec<PartitionMessage>>,
    pub(crate) control: BTreeMap<NodeId, Vec<ControlMessage>>,
    pub(crate) calls: Vec<(NodeId, ControlMessage)>,
    /// Each with the bytes that it writes.
    pub(crate) syncs: Vec<(u64, u64)>,
    /// Each with whether it reads the records for one message, and is not paced.
    pub(crate) background: Vec<(u64, bool)>,
    pub(crate) cached_reads: Vec<u64>,
    pub(crate) journal_began: bool,
    pub(crate) lazy_due: Option<Micros>,
    /// Another turn is to follow.
    pub(crate) more: bool,
    /// What is asked of the script that assigns leaders.
    pub(crate) requests: Vec<Ask>,
    pub(crate) answers: Vec<Answered>,
    /// Transactions whose markers began to be sent.
    pub(crate) ended: Vec<Arc<Ended>>,
    /// Partition, round, and where the log starts since records were deleted.
    pub(crate) deleted: Vec<(PartitionKey, u32, u64)>,
}

/// A deletion of records that was not answered yet.
#[derive(Debug)]
struct Deletion {
    key: PartitionKey,
    /// The round in which it was asked for, and is answered if at all.
    round: u32,
    answer: mpsc::Receiver<Result<u64, DeletionError>>,
}

/// What a replica's new incarnation begins with.
#[derive(Debug)]
pub(crate) struct Begun {
    pub(crate) key: PartitionKey,
    pub(crate) durable: Durable,
}

/// Where the metadata comes from that a process follows.
#[derive(Debug)]
pub(crate) enum Source {
    /// The brokers' own controller. This is what the broker says of itself to others.
    Cluster(Introduction),
    /// A script.
    Script(ImagePublisher),
}

/// A running process.
#[derive(Debug)]
pub(crate) struct Process {
    /// Counts the processes of a run: events of an earlier one are not for this one.
    pub(crate) pid: u64,
    pub(crate) data_dir: Arc<DataDir>,
    pub(crate) journal: Journal,
    pub(crate) shard: Shard,
    pub(crate) calls: Calls,
    pub(crate) archive: Option<ArchiveTask>,
    /// From the first turn on.
    pub(crate) clock: Option<Clock>,
    /// The machine's wall clock in this turn.
    pub(crate) system_ms: i64,
    source: Source,
    pub(crate) outbox: Outbox,
    /// Up to where the shard has followed the image.
    followed_end: u64,
    /// Up to where the invariants have looked at the image.
    pub(crate) observed_end: u64,
    pub(crate) snapshots: Snapshots,
    /// Incarnations that began since anybody looked.
    pub(crate) begun: Vec<Begun>,
    /// Partitions that were not opened, and why.
    pub(crate) unopened: Vec<(PartitionKey, String)>,
    jobs: BTreeMap<u64, Job>,
    next_job: u64,
    /// In a lean run: an [`Input::More`] is on the agenda.
    pub(crate) is_turn_due: bool,
    /// Since when a job has waited for a hung disk.
    pub(crate) blocked_since_ms: Option<u64>,
    tick_count: u64,
    last_reports: LastReports,
    pub(crate) scrubs_rarely: bool,
    /// When other brokers were heard from, in milliseconds.
    contacts: BTreeMap<NodeId, u64>,
    pub(crate) meter: SyncMeter,
    produces: ProduceRequests,
    deletions: Vec<Deletion>,
    ended: Outgoing,
}

impl Process {
    pub(crate) fn new(
        pid: u64,
        data_dir: Arc<DataDir>,
        journal: Journal,
        shard: Shard,
        source: Source,
        outbox: Outbox,
        ended: Outgoing,
    ) -> Process {
        Process {
            pid,
            data_dir,
            journal,
            calls: shard.calls().clone(),
            shard,
            source,
            outbox,
            clock: None,
            archive: None,
            system_ms: 0,
            followed_end: 0,
            observed_end: 0,
            snapshots: Snapshots::default(),
            begun: Vec::new(),
            unopened: Vec::new(),
            jobs: BTreeMap::new(),
            next_job: 0,
            is_turn_due: false,
            blocked_since_ms: None,
            tick_count: 0,
            last_reports: LastReports::default(),
            scrubs_rarely: false,
            contacts: BTreeMap::new(),
            meter: SyncMeter::new(0),
            produces: ProduceRequests::new(),
            deletions: Vec::new(),
            ended,
        }
    }

    /// What this broker says of itself, where the brokers' own controller assigns leaders.
    pub(crate) fn introduction(&self) -> Option<&Introduction> {
        match &self.source {
            Source::Cluster(introduction) => Some(introduction),
            Source::Script(_) => None,
        }
    }

    /// The newest decided metadata that this broker knows.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.outbox.image.image()
    }

    /// A replica that runs here, the metadata group's included.
    pub(crate) fn replica(&self, key: PartitionKey) -> Option<&Partition> {
        self.shard.replicas().find(|partition| partition.key() == key)
    }

    /// The pending job that replays a state log.
    #[cfg(test)]
    pub(crate) fn replay_job(&self) -> Option<u64> {
        self.jobs.iter().find(|(_, job)| matches!(job, Job::Work(Work::Load(..)))).map(|it| *it.0)
    }

    /// Handles one input.
    ///
    /// # Errors
    /// The process has to end.
    pub(crate) fn handle(&mut self, input: Input, now: Now) -> Result<(), PartitionError> {
        let _turn = waiting::forbid();
        self.outbox.set_wall_ms(now.wall_ms);
        self.produces.set_time(now.mono_ms);
        match input {
            Input::Packet((from, _), packet) => self.handle_packet(from, packet, now),
            Input::Tick(Surroundings { links, reports, is_catching_up }) => {
                // Far more often than a broker does, so that a run sees what it finds.
                self.tick_count += 1;
                let count = match self.scrubs_rarely {
                    true => self.tick_count.is_multiple_of(SCRUB_TICKS).into(),
                    false => self.shard.replicas().count() / 2 + 1,
                };
                (0..count).for_each(|_| self.shard.scrub());
                let lagging = self.last_reports.update(reports, now.mono_ms);
                self.report_status(lagging, is_catching_up, now);
                self.report_links(&links);
                let contacts = &self.contacts;
                let heard = |peer, since| contacts.get(&peer).is_some_and(|at| *at >= since);
                self.shard.handle_tick(now, &heard)
            }
            Input::Job(job) => self.finish_job(job),
            Input::Journal => {
                let finished = {
                    let _other_thread = waiting::allow();
                    self.journal.finish()?
                };
                for (records, result) in finished {
                    self.shard.handle_journaled(records, result)?;
                }
                Ok(())
            }
            Input::LazyMarks | Input::Wake => Ok(()),
            Input::More => {
                self.is_turn_due = false;
                Ok(())
            }
            Input::Forward(ask, reply) => {
                self.outbox.kv.ask(&self.calls, *ask, reply);
                Ok(())
            }
            Input::Call(task) => {
                task.send(self.calls.clone());
                Ok(())
            }
            Input::AssignLeader(key, leader, round) => {
                if let Source::Script(publisher) = &self.source {
                    let mut image = MetadataImage::clone(&self.outbox.image.image());
                    let topic = TopicId::of(key);
                    image.dictate(topic, key.partition, BrokerId(leader.0), round);
                    publisher.publish(image);
                }
                Ok(())
            }
            Input::Produce(produce) => self.produce(produce, now),
            Input::Append(request) => self.shard.handle_request(ShardRequest::Append(request), now),
            Input::Delete(key, before) => {
                let round = self.replica(key).map_or(0, |partition| partition.ballot().round);
                let (reply, answer) = Reply::channel();
                self.deletions.push(Deletion { key, round, answer });
                self.shard.handle_request(ShardRequest::Delete { key, before, reply }, now)
            }
            Input::Serve(key, request) => {
                self.shard.handle_request(ShardRequest::Serve { key, request }, now)
            }
            Input::Departed(broker, incarnation) => {
                self.calls.handle_broken_link(broker);
                if let Some(control) = self.shard.control() {
                    control.handle_departed(broker, incarnation);
                }
                Ok(())
            }
            Input::Ask(request) => {
                if let Some(control) = self.shard.control() {
                    control.handle_request(request);
                }
                Ok(())
            }
        }
    }

    fn report_status(&mut self, lagging: LagReports, is_catching_up: bool, now: Now) {
        let Some(control) = self.shard.control() else { return };
        let free_size = self.data_dir.free_size().unwrap_or_default().min(DISK_SIZE);
        let status = BrokerStatus {
            wall_ms: self.system_ms,
            free_size,
            total_size: DISK_SIZE,
            is_full: free_size < REOPEN_FREE_SIZE,
            is_stalled: self.blocked_since_ms.is_some_and(|it| now.mono_ms > it + STALL_TIMEOUT_MS)
                || self.meter.stall_time().as_millis() > STALL_TIMEOUT_MS.into(),
            is_catching_up,
        };
        control.handle_status(status, lagging);
    }

    fn report_links(&mut self, measured: &Measured) {
        self.produces.set_round_trip(measured.round_trip_ms);
        self.shard.handle_round_trip(measured.round_trip_ms);
        for peer in self.contacts.keys() {
            if measured.transferring.contains(&machine_of(peer.0)) {
                self.shard.handle_transfer(*peer);
            }
        }
    }

    fn handle_packet(
        &mut self,
        from: NodeId,
        packet: Packet,
        now: Now,
    ) -> Result<(), PartitionError> {
        match packet {
            Packet::Heartbeat => {
                self.contacts.insert(from, now.mono_ms);
                Ok(())
            }
            Packet::Control(messages) => messages.into_iter().try_for_each(|message| {
                if matches!(message, ControlMessage::Heartbeat(_)) {
                    self.contacts.insert(from, now.mono_ms);
                }
                self.shard.handle_control_message(from, message)
            }),
            Packet::Call(message) => {
                self.calls.handle_message(from, message, Arc::new(()));
                Ok(())
            }
            Packet::Messages(messages) => self.shard.handle_messages(from, messages),
        }
    }

    fn produce(&mut self, produce: Produce, now: Now) -> Result<(), PartitionError> {
        self.produces.receive(produce);
        self.admit(now).map(drop)
    }

    /// Passes the produce requests that are admitted to the shard. Returns whether there was any.
    fn admit(&mut self, now: Now) -> Result<bool, PartitionError> {
        let mut has_admitted = false;
        while let Some(request) = self.produces.poll_admitted(|key| {
            let view = self.calls.directory().partition(TopicId::of(key), key.partition);
            view.map(|view| view.replica_sets()).unwrap_or_default()
        }) {
            self.shard.handle_request(ShardRequest::Append(request), now)?;
            has_admitted = true;
        }
        Ok(has_admitted)
    }

    /// Ends a turn, and those that follow at once: newly decided metadata is followed, and the
    /// controller is asked, if it is here.
    ///
    /// # Errors
    /// The process has to end.
    pub(crate) fn conclude(&mut self, now: Now) -> Result<(), PartitionError> {
        let _turn = waiting::forbid();
        loop {
            self.shard.end_turn(now)?;
            let image = self.image();
            let is_news = image.end() > self.followed_end;
            if is_news {
                self.followed_end = image.end();
                if let Source::Cluster(introduction) = &mut self.source {
                    for broker in image.brokers() {
                        introduction.learn(broker.id.0, broker.registered().into());
                    }
                }
                self.shard.handle_image(&image)?;
            }
            let has_admitted = self.admit(now)?;
            if !self.ask_controller() && !is_news && !has_admitted {
                self.archive.iter_mut().for_each(|it| it.poll(now));
                return Ok(());
            }
        }
    }

    /// Hands this broker's requests to the controller, or to the way to it.
    fn ask_controller(&mut self) -> bool {
        if matches!(self.source, Source::Script(_)) {
            return false;
        }
        let requests = std::mem::take(&mut self.shard.outputs().requests);
        let any = !requests.is_empty();
        if let Some(control) = self.shard.control() {
            requests.into_iter().for_each(|request| control.handle_request(request));
        }
        any
    }

    // ---- the device --------------------------------------------------------------------------

    fn finish_job(&mut self, job: u64) -> Result<(), PartitionError> {
        self.meter.end(job, &mut self.shard);
        let Some(job) = self.jobs.remove(&job) else { return Ok(()) };
        let done = self.run(job);
        let mut note = |key, result: Result<&Durable, &OpenError>| match result {
            Ok(durable) => self.begun.push(Begun { key, durable: durable.clone() }),
            Err(error) => self.unopened.push((key, error.to_string())),
        };
        match &done {
            Done::Opened(opened) => {
                for it in opened {
                    note(it.key, it.result.as_ref().map(|(_, durable)| durable));
                }
            }
            Done::MetadataOpened(opened) => {
                note(METADATA_KEY, opened.as_ref().as_ref().map(|opened| &opened.durable));
            }
            _ => {}
        }
        self.shard.handle_done(done)
    }

    fn run(&mut self, mut job: Job) -> Done {
        // The added bytes would take no time.
        if let Job::Sync(Sync::Group(jobs)) = &mut job
            && !self.meter.is_limited
        {
            self.shard.extend_group(jobs);
        }
        let _other_thread = waiting::allow();
        match job {
            Job::Sync(sync) => sync.run(),
            Job::Work(work) => {
                let journal = &mut self.journal;
                work.run(&self.data_dir, &mut |record| journal.write_now(record))
            }
        }
    }

    /// Gives the job a number.
    fn begin_job(&mut self, job: Job) -> u64 {
        let number = self.next_job;
        self.jobs.insert(number, job);
        self.next_job += 1;
        number
    }

    /// Begins what the turn asked for.
    pub(crate) fn flush(&mut self, now: Micros) -> Flushed {
        let mut flushed = Flushed::default();
        let mut outputs = std::mem::take(self.shard.outputs());
        for records in outputs.take_journal() {
            self.journal.submit(records);
        }
        self.journal.submit_lazy(outputs.lazy_marks, now);
        flushed.journal_began = self.journal.begin(now);
        flushed.lazy_due = self.journal.poll_lazy_due();
        flushed.more = self.shard.has_more();
        for sync in outputs.syncs {
            let size = self.meter.begin(self.next_job, &sync);
            flushed.syncs.push((self.begin_job(Job::Sync(sync)), size));
        }
        for work in outputs.work {
            let is_read = matches!(&work, Work::Read(_, job) if !job.is_catch_up);
            if matches!(&work, Work::Read(_, job) if job.is_cached()) {
                flushed.cached_reads.push(self.begin_job(Job::Work(work)));
            } else {
                flushed.background.push((self.begin_job(Job::Work(work)), is_read));
            }
        }
        for (to, messages) in outputs.messages {
            flushed.packets.insert(to, messages);
        }
        for (to, message) in outputs.control_messages {
            flushed.control.entry(to).or_default().push(message);
        }
        for ControllerRequest { ask, reply } in outputs.requests {
            flushed.requests.push(ask);
            reply.send(Ok(Answer::Done(Ok(()))));
        }
        flushed.calls = self.outbox.take();
        flushed.answers = self.produces.take_answers();
        flushed.ended = self.ended.take();
        flushed.deleted = self.take_deleted();
        flushed
    }

    fn take_deleted(&mut self) -> Vec<(PartitionKey, u32, u64)> {
        let mut deleted = Vec::new();
        self.deletions.retain_mut(|Deletion { key, round, answer }| match answer.try_recv() {
            Ok(outcome) => {
                deleted.extend(outcome.ok().map(|start| (*key, *round, start)));
                false
            }
            Err(TryRecvError::Empty) => true,
            Err(TryRecvError::Disconnected) => false,
        });
        deleted
    }

    /// What was asked of it and not answered, when it ends.
    pub(crate) fn into_unanswered(self) -> Vec<Produce> {
        self.produces.unanswered().cloned().collect()
    }

    /// The process is about to end. Some of what is in flight at the device goes on until
    /// `operation` fails: run in some order, and nobody hears of it.
    pub(crate) fn abandon_jobs(&mut self, first: u64) {
        if first.is_multiple_of(2) && self.journal.is_busy() {
            // What it did shows after the restart only.
            drop(self.journal.finish());
        }
        let skipped = (first / 2 % 3) as usize;
        for (_, job) in std::mem::take(&mut self.jobs).into_iter().skip(skipped) {
            drop(self.run(job));
        }
        if first % 2 == 1 && self.journal.is_busy() {
            drop(self.journal.finish());
        }
    }

    /// How much waits in it.
    pub(crate) fn waiting_count(&self) -> usize {
        self.jobs.len() + self.produces.unanswered().count()
    }
}

/// The node of a broker, by its place in the cluster.
pub(crate) fn node(broker: usize) -> NodeId {
    NodeId(broker as u32 + 1)
}

/// The place in the cluster of whoever has this id, with whichever disk.
pub(crate) fn machine_of(id: u32) -> usize {
    BrokerId(id).number() as usize - 1
}
