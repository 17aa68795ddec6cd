//! An outgoing connection to a peer, which reconnects whenever it breaks.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_cluster::config::Voter;
use synod_cluster::limits::MAX_ROUND_TRIP_MS;
use synod_cluster::metadata::BrokerId;
use synod_paxos::NodeId;
use synod_replica::messages::ControlMessage;
use tokio::spawn;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::backoff::Backoff;
use super::channel::Channel;
use super::dial::{Dialed, dial};
use super::hello::Session;
use super::pack::{Packed, Sequence, pack};
use super::ping::{self, Signal};
use super::presence::Presence;
use super::probes::Probes;
use super::queue::Queue;
use super::registry::PeerRegistry;
use crate::limits::{DIAL_PAUSE_LIMIT, PEER_PACK_SIZE, PEER_PING_TIMEOUT, PEER_STALL_TIMEOUT};
use crate::metrics::LinkMetrics;
use crate::net::{Segments, Stream, WriteHalf};

/// The sending end of a link. Its task runs on the runtime that made it.
#[derive(Debug)]
pub(super) struct Link {
    _running: DropGuard,
    queue: Arc<Queue>,
    metrics: Arc<LinkMetrics>,
}

/// The task behind a link.
struct LinkTask {
    registry: Arc<PeerRegistry>,
    peer: u32,
    channel: Channel,
    queue: Arc<Queue>,
    metrics: Arc<LinkMetrics>,
}

impl Link {
    /// Starts dialing, until `stop` or until it is dropped.
    pub(super) fn start(
        registry: &Arc<PeerRegistry>,
        peer: u32,
        channel: Channel,
        stop: &CancellationToken,
    ) -> Link {
        let queue = Arc::new(Queue::default());
        let metrics = registry.metrics.link(BrokerId(peer).number(), &channel.to_string());
        let task = LinkTask {
            registry: registry.clone(),
            peer,
            channel,
            queue: queue.clone(),
            metrics: metrics.clone(),
        };
        let stop = stop.child_token();
        let running = stop.clone().drop_guard();
        spawn(async move { stop.run_until_cancelled(task.run()).await });
        Link { _running: running, queue, metrics }
    }

    /// Queues a message, or drops it and returns false.
    pub(super) fn send(&self, message: ControlMessage) -> bool {
        let is_queued = self.queue.push(message);
        if is_queued {
            self.metrics.queued_size.set(self.queue.size() as i64);
        } else {
            self.metrics.dropped.add(1);
        }
        is_queued
    }
}

impl LinkTask {
    async fn run(self) {
        let seed = u64::from(self.peer) << 16 ^ u64::from(std::process::id());
        let mut backoff = Backoff::new(seed ^ hash_of(self.channel));
        let mut last = None;
        while let Some(address) = self.registry.address_of(self.peer) {
            let hello = self.registry.hello(self.peer, self.channel);
            match dial(&address, &hello, &self.registry.security).await {
                Ok(dialed) => {
                    self.registry.reached(&dialed.from);
                    last = Some(dialed.from.incarnation);
                    let lasted = self.serve(dialed).await;
                    // A peer that takes connections and drops them at once is not hammered.
                    if lasted >= DIAL_PAUSE_LIMIT {
                        backoff.reset();
                        continue;
                    }
                }
                Err(error) => {
                    self.registry.failed(&Voter { node_id: self.peer, address }, &error);
                    if self.channel == Channel::Control {
                        let peer = NodeId(self.peer);
                        self.registry.presences.missed(peer, last, &error);
                    }
                }
            }
            // A peer that has just started says so by dialing this broker.
            let mut presences = self.registry.presences.reader();
            let is_there = |all: &BTreeMap<NodeId, Presence>| {
                all.get(&NodeId(self.peer)).is_some_and(Presence::has_dialed)
            };
            let was_there = is_there(&presences.borrow());
            let came =
                async { presences.wait_for(|all| !was_there && is_there(all)).await.is_ok() };
            let _ = tokio::time::timeout(backoff.next(), came).await;
        }
    }

    /// Sends what is queued until the connection breaks; says how long it lasted.
    async fn serve(&self, dialed: Dialed) -> Duration {
        let began = Instant::now();
        let (peer, channel) = (BrokerId(self.peer).number(), self.channel);
        tracing::debug!(peer, %channel, "connected to a peer");
        self.metrics.connections.add(1);
        self.registry.presences.reached(NodeId(self.peer));
        let _connected = Connected::new(self);
        let error = self.send_all(dialed.socket, dialed.session).await;
        self.registry.presences.lost(NodeId(self.peer));
        tracing::info!(peer, %channel, %error, "lost the connection to a peer; reconnecting");
        began.elapsed()
    }

    async fn send_all(&self, socket: Stream, session: Session) -> io::Error {
        let (read, write) = socket.into_split();
        let peer = NodeId(self.peer);
        let contacts = &self.registry.contacts;
        let feedback = Mutex::default();
        let on_signal = |signal| match signal {
            Signal::Beat => {}
            Signal::Echo => {
                let round_trip = lock(&feedback).probes.handle_echo(Instant::now());
                // The probes of the other channels wait behind batches.
                if let Some(round_trip) = round_trip.filter(|_| self.channel == Channel::Control) {
                    contacts.note_round_trip(peer, round_trip);
                }
            }
            Signal::Transfer => {
                lock(&feedback).has_transferred = true;
                contacts.note_transfer(peer);
            }
        };
        // A lost keepalive may need several retransmissions, of at least a round trip each.
        let silence = || {
            let round_trip = contacts.round_trip(peer).unwrap_or_default();
            PEER_PING_TIMEOUT + 4 * round_trip.min(Duration::from_millis(MAX_ROUND_TRIP_MS))
        };
        tokio::select! {
            error = ping::lost(read, silence, on_signal) => error,
            error = self.write_all(write, session, &feedback) => error,
        }
    }

    async fn write_all(
        &self,
        mut write: WriteHalf,
        Session(session): Session,
        feedback: &Mutex<Feedback>,
    ) -> io::Error {
        let mut sequence = Sequence::new(session);
        let (mut messages, mut packed) = (Vec::new(), Vec::new());
        loop {
            let is_probe = lock(feedback).probes.poll_send(Instant::now());
            if !is_probe {
                self.queue.filled().await;
                self.queue.take(&mut messages, PEER_PACK_SIZE);
                self.registry.stamp(&mut messages);
            }
            pack(&mut sequence, std::mem::take(&mut messages), &mut packed);
            for frame in packed.drain(..) {
                if let Err(error) = write_frame(&frame, &mut write, feedback).await {
                    return error;
                }
                self.metrics.frames.add(u64::from(!is_probe));
            }
            self.metrics.queued_size.set(self.queue.size() as i64);
        }
    }
}

/// What the reader's signals have told about a connection.
#[derive(Debug, Default)]
struct Feedback {
    probes: Probes,
    /// The reader has received a part of a frame since the writer last looked.
    has_transferred: bool,
}

fn lock(feedback: &Mutex<Feedback>) -> MutexGuard<'_, Feedback> {
    feedback.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Takes as long as the link needs, while the reader reports that bytes arrive.
async fn write_frame(
    frame: &Packed,
    write: &mut WriteHalf,
    feedback: &Mutex<Feedback>,
) -> io::Result<()> {
    let mut written = pin!(Segments::new(&frame.segments).write(write));
    loop {
        match tokio::time::timeout(PEER_STALL_TIMEOUT, &mut written).await {
            Err(_) if std::mem::take(&mut lock(feedback).has_transferred) => {}
            result => return result?,
        }
    }
}

/// The queue takes messages while this lives.
struct Connected<'a>(&'a LinkTask);

impl Connected<'_> {
    fn new(task: &LinkTask) -> Connected<'_> {
        task.queue.connected();
        task.metrics.connected.set(1);
        Connected(task)
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        let Connected(LinkTask { queue, metrics, .. }) = self;
        metrics.dropped.add(queue.disconnected() as u64);
        metrics.connected.set(0);
        metrics.queued_size.set(0);
    }
}

fn hash_of(channel: Channel) -> u64 {
    match channel {
        Channel::Probe | Channel::Join { .. } => 0,
        Channel::Control => 1 << 40,
        Channel::Calls => 1 << 39,
        Channel::Shard(index) => (u64::from(index) + 2) << 40,
    }
}
