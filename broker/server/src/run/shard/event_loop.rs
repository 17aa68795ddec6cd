//! A shard's event loop. Each iteration (a *turn*) passes the pending input to the shard, then
//! sends the resulting messages and starts the resulting IO.

use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{Stream, StreamExt, unfold};
use synod_cluster::failure_detection::status::BrokerStatus;
use synod_cluster::kafka_config::{SharedConfigs, TopicConfig};
use synod_cluster::limits::{JOURNAL_SUBMISSION, PARTITIONS_PER_TURN};
use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::Now;
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_log::sync::JobPanicked;
use synod_paxos::NodeId;
use synod_replica::metadata_quorum::Control;
use synod_replica::partition::{PartitionError, replica_config};
use synod_replica::shard::{Configs, Done, Place, Shard, ShardParts, Work};
use tokio::sync::{mpsc, watch};
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, sleep_until};

use super::control::{ControlParts, ControlQueues};
use super::events::{Event, Events};
use super::kinds::{attached, kinds};
use super::syncs::Syncs;
use crate::broker::Broker;
use crate::clock::{self, STARTED, time_at, unix_time_ms};
use crate::handles::image::ImageReader;
use crate::handles::shard::ToShard;
use crate::health::watchdog::ShardProgress;
use crate::limits::{REPLICA_TICK, SHARD_TIME_SLICE, SHARD_TURN, SHARD_TURN_MESSAGES};
use crate::peers::{Contacts, Links, Peers};
use crate::run::storage::Storage;

/// The arguments of [`EventLoop::new`].
#[derive(Debug)]
pub(in crate::run) struct EventLoopParts {
    pub(in crate::run) index: usize,
    pub(in crate::run) broker: Arc<Broker>,
    pub(in crate::run) storage: Storage,
    pub(in crate::run) inbox: mpsc::Receiver<ToShard>,
    pub(in crate::run) peers: Peers,
    pub(in crate::run) duty: Duty,
}

/// What a shard runs.
#[derive(Debug)]
pub(in crate::run) enum Duty {
    Partitions {
        /// This shard's partitions whose directories were found at startup.
        leftovers: Vec<PartitionKey>,
        image: ImageReader,
        /// Publishes the metadata offset up to which this shard has opened, changed and closed
        /// partitions.
        carried_out: watch::Sender<u64>,
    },
    /// The metadata group, with the heartbeats and the controller. Its thread serves no client and
    /// writes to no other log, so that load cannot make this broker look lost.
    Metadata(Box<ControlParts>),
}

/// What only the shards of partitions have.
#[derive(Debug)]
struct PartitionChannels {
    image: ImageReader,
    carried_out: watch::Sender<u64>,
    /// Links to the corresponding shard of the other brokers.
    links: Links,
}

/// A single-threaded event loop around one shard.
#[derive(Debug)]
pub(super) struct EventLoop {
    pub(super) broker: Arc<Broker>,
    index: usize,
    pub(super) shard: Shard,
    pub(super) storage: Storage,
    pub(super) inbox: mpsc::Receiver<ToShard>,
    channels: Option<PartitionChannels>,
    contacts: Arc<Contacts>,
    control: Option<ControlQueues>,
    pub(super) events: Arc<Events>,
    pub(super) syncs: Syncs,
    pub(super) progress: Arc<ShardProgress>,
    started: Instant,
    last_tick: Instant,
}

impl EventLoop {
    pub(super) fn new(parts: EventLoopParts) -> EventLoop {
        let EventLoopParts { index, broker, storage, .. } = parts;
        let (leftovers, channels, control, queues) = match parts.duty {
            Duty::Partitions { leftovers, image, carried_out } => {
                let links = parts.peers.shard_links(index);
                (leftovers, Some(PartitionChannels { image, carried_out, links }), None, None)
            }
            Duty::Metadata(control) => {
                let ControlParts { group, config, queues } = *control;
                (Vec::new(), None, Some(Control::new(group, config)), Some(queues))
            }
        };
        let place = Place {
            broker: broker.id(),
            incarnation: broker.incarnation(),
            shard: index,
            shard_count: broker.shard_count(),
        };
        let topics = broker.clone();
        let configs = Configs {
            broker: broker.config().clone(),
            topic: SharedConfigs::new(move |image, topic| {
                Arc::new(TopicConfig::new(topic, &topics.config_view(image)))
            }),
            replica: replica_config(NodeId(broker.id().0)),
            wal_for_single_appends: false,
            partitions_per_turn: PARTITIONS_PER_TURN,
        };
        let shard = Shard::new(ShardParts {
            place,
            configs,
            data_dir: storage.data_dir.clone(),
            recovered: storage.recovered.clone(),
            wal: storage.new_wal(index, broker.config()),
            compaction_turn: storage.compaction_turn.clone(),
            copy_budgets: storage.copy_budgets.clone(),
            producer_budget: broker.state_budgets().producers.clone(),
            leftovers,
            kinds: kinds(&broker),
            attached: attached(&broker),
            calls: broker.calls().clone(),
            control,
            directory: broker.directory().clone(),
            metrics: broker.metrics().topics().clone(),
        });
        EventLoop {
            index,
            progress: broker.watchdog().shard(index).clone(),
            broker,
            shard,
            storage,
            inbox: parts.inbox,
            channels,
            contacts: parts.peers.contacts(),
            control: queues,
            events: Arc::default(),
            syncs: Syncs::default(),
            started: *STARTED,
            last_tick: Instant::now(),
        }
    }

    /// Runs until it is asked to stop.
    ///
    /// # Errors
    /// A write or sync failed permanently. It is no longer known which data is durable, so the
    /// process must exit without sending further responses.
    pub(super) async fn run(mut self) -> Result<(), PartitionError> {
        let reader = self.channels.as_ref().map(|channels| channels.image.clone());
        let mut images = pin!(images(reader));
        let mut ticks = pin!(ticks());
        let (mut events, mut messages) = (Vec::new(), Vec::new());
        let mut only_follows = false;
        let (mut turn_began, mut busy) = (Instant::now(), Duration::ZERO);
        loop {
            self.shard.end_turn(time_at(Instant::now()))?;
            self.carry_out();
            if self.sync_here(std::mem::take(&mut only_follows)).await? {
                continue;
            }
            // Under constant input the `select!` below never waits. Yield explicitly, or this
            // thread's connections and links would starve.
            busy += turn_began.elapsed();
            if busy >= SHARD_TIME_SLICE {
                busy = Duration::ZERO;
                yield_now().await;
            }
            let (mut image, mut ticked, mut timer) = (None, false, false);
            let has_capacity = self.shard.control().is_some_and(|control| control.has_capacity());
            tokio::select! {
                () = poll_fn(|cx| self.events.poll_ready(cx.waker())) => {}
                _ = self.inbox.recv_many(&mut messages, 1) => {}
                () = poll_fn(|cx| self.broker.calls().poll_inbox(self.index, cx.waker())) => {}
                Some(changed) = images.next() => image = Some(changed),
                () = ControlQueues::ready(&mut self.control, has_capacity) => {}
                _ = ticks.next() => ticked = true,
                () = until(self.started, self.shard.next_timer_ms()) => timer = true,
                () = yield_now(), if self.shard.has_more() => {}
            }
            // Add other pending input to this turn, so that it shares the writes and syncs.
            self.events.take(&mut events);
            self.fill_turn(&mut messages);
            turn_began = Instant::now();
            only_follows = match (&events[..], &messages[..]) {
                ([], [ToShard::Messages { messages, .. }]) => messages.len() == 1,
                _ => false,
            };
            for event in events.drain(..) {
                self.handle_event(event)?;
            }
            let now = time_at(turn_began);
            for message in messages.drain(..) {
                match message {
                    ToShard::Request(request) => {
                        self.syncs.times.note_request();
                        self.shard.handle_request(request, now)?;
                    }
                    ToShard::Messages { from, messages, share } => {
                        self.shard.handle_messages(from, messages)?;
                        drop(share);
                    }
                    ToShard::Stop { reply } => {
                        for records in self.shard.last_decided_records().chunks(JOURNAL_SUBMISSION)
                        {
                            self.storage.journal.submit(records.to_vec(), None);
                        }
                        let (marks, is_clean) = self.shard.stop();
                        self.storage.journal.submit_lazy(marks);
                        // The requester may have stopped waiting.
                        let _ = reply.send(is_clean);
                        return Ok(());
                    }
                }
            }
            if let Some(control) = &mut self.control {
                control.hand_over(&mut self.shard)?;
            }
            if let Some(image) = image {
                self.shard.handle_image(&image)?;
            }
            if ticked {
                self.handle_tick(now)?;
            } else if timer {
                self.shard.handle_timer(now);
            }
        }
    }

    fn handle_tick(&mut self, now: Now) -> Result<(), PartitionError> {
        self.progress.note_tick();
        let round_trip_ms = self.contacts.longest_round_trip_ms();
        self.shard.handle_round_trip(round_trip_ms);
        if let Some(control) = self.shard.control() {
            let status = *self.broker.watchdog().status();
            clock::set_peers(control.peer_clocks());
            let lagging = self.broker.isr_reports().lagging(&self.broker.image());
            control.handle_status(BrokerStatus { wall_ms: unix_time_ms(), ..status }, lagging);
            self.broker.admission().set_round_trip(round_trip_ms);
        }
        let last_tick = std::mem::replace(&mut self.last_tick, Instant::now());
        self.contacts.for_transfers_since(last_tick, |node| self.shard.handle_transfer(node));
        let (contacts, started) = (&self.contacts, self.started);
        let heard = |node: NodeId, since_ms| {
            contacts.heard_since(node, started + Duration::from_millis(since_ms))
        };
        self.shard.handle_tick(now, &heard)
    }

    /// Takes input from the inbox, up to the limits of one turn.
    fn fill_turn(&mut self, taken: &mut Vec<ToShard>) {
        let count = |it: &ToShard| match it {
            ToShard::Messages { messages, .. } => messages.len(),
            ToShard::Request(_) | ToShard::Stop { .. } => 0,
        };
        let mut message_count: usize = taken.iter().map(count).sum();
        while taken.len() < SHARD_TURN
            && message_count < SHARD_TURN_MESSAGES
            && let Ok(next) = self.inbox.try_recv()
        {
            message_count += count(&next);
            taken.push(next);
        }
    }

    pub(super) fn handle_event(&mut self, event: Event) -> Result<(), PartitionError> {
        match event {
            Event::Synced { report, kind } => {
                self.note_sync(kind, report.took);
                self.broker.metrics().syncs.record(report.took);
                self.shard.handle_done(report.result?)
            }
            Event::GroupCommit(commit) => {
                self.join_commit(&commit);
                Ok(())
            }
            Event::Done(done) => self.shard.handle_done(done?),
            Event::Journaled(records, result) => self.shard.handle_journaled(records, result),
        }
    }

    /// Sends the turn's messages, and starts its journal writes, syncs and background work.
    fn carry_out(&mut self) {
        let outputs = self.shard.outputs();
        if let Some(channels) = &self.channels {
            outputs.messages.drain(..).for_each(|(to, messages)| channels.links.send(to, messages));
        }
        if let Some(control) = &self.control {
            outputs.control_messages.drain(..).for_each(|(to, it)| control.send(to, it));
        }
        outputs.requests.drain(..).for_each(|request| self.broker.controller().offer(request));
        for records in outputs.take_journal() {
            let (events, submitted) = (self.events.clone(), records.clone());
            let watched = self.progress.clone().begin_sync();
            let done = move |result| {
                drop(watched);
                events.push(Event::Journaled(submitted, result));
            };
            self.storage.journal.submit(records, Some(Box::new(done)));
        }
        if !outputs.lazy_marks.is_empty() {
            self.storage.journal.submit_lazy(outputs.lazy_marks.drain(..));
        }
        if let Some(faults) = outputs.faults.take() {
            self.broker.note_faults(self.index, faults);
        }
        let work = std::mem::take(&mut outputs.work);
        // Clients wait for the syncs, so those get the idle cores first.
        self.start_syncs();
        work.into_iter().for_each(|work| self.start_work(work));
        if let Some(channels) = &self.channels
            && let Some(end) = self.shard.carried_out()
        {
            channels.carried_out.send_if_modified(|told| {
                let is_news = *told < end;
                *told = end;
                is_news
            });
        }
    }

    fn start_work(&self, work: Work) {
        let (storage, events) = (self.storage.clone(), self.events.clone());
        match work {
            // This work uses the same disk as the syncs, so it runs in their thread pool.
            Work::Maintenance(..) | Work::Prepare(_) | Work::Purge(_) => {
                self.storage.pool.submit_background(
                    move || run(work, &storage),
                    move |report| events.push(Event::Done(report.result)),
                )
            }
            Work::Load(..)
            | Work::FindBlank(_)
            | Work::Open(_)
            | Work::OpenMetadata(_)
            | Work::Compact(..)
            | Work::Read(..)
            | Work::Run(_)
            | Work::Delete(_) => {
                tokio::task::spawn_blocking(move || {
                    let done = catch_unwind(AssertUnwindSafe(|| run(work, &storage)));
                    events.push(Event::Done(done.map_err(|_| JobPanicked)));
                });
            }
        }
    }
}

fn run(work: Work, storage: &Storage) -> Done {
    let mut journal = |record: JournalRecord| storage.journal.submit_and_wait(vec![record]);
    work.run(&storage.data_dir, &mut journal)
}

/// The published images. Unlike a future in each turn, a stream stays registered between turns.
fn images(reader: Option<ImageReader>) -> impl Stream<Item = Arc<MetadataImage>> {
    unfold(reader, async |mut it| Some((it.as_mut()?.changed().await?, it))).fuse()
}

fn ticks() -> impl Stream {
    let mut interval = tokio::time::interval(REPLICA_TICK);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    unfold(interval, async |mut it| Some((it.tick().await, it)))
}

/// Sleeps until `at_ms` milliseconds after `started`, or forever if it is `None`.
async fn until(started: Instant, at_ms: Option<u64>) {
    match at_ms {
        Some(at_ms) => sleep_until((started + Duration::from_millis(at_ms)).into()).await,
        None => pending().await,
    }
}
