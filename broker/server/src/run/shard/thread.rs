//! The thread of one shard, which runs its event loop and its connections.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use synod_cluster::metadata::AdminError;
use synod_replica::partition::PartitionError;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tokio_util::task::TaskTracker;

use super::event_loop::{Duty, EventLoop, EventLoopParts};
use super::time_slices::TimeSlices;
use crate::broker::Broker;
use crate::clients::{self, Accepted};
use crate::limits::{LONG_TURN, SHARD_BLOCKING_THREADS, SHARD_TIME_SLICE};
use crate::output::{self, Stream};
use crate::peers::Introduced;
use crate::run::storage::Storage;
use crate::run::{removed, runtime};

/// Capacity of a shard's queue of new client connections.
const ACCEPTED_QUEUE: usize = 128;

/// Most new connections started before yielding. A flood waits in the kernel's backlog, where it
/// costs least.
const ACCEPTED_TURN: usize = 16;

/// Capacity of a shard's queue of new peer connections.
const INTRODUCED_QUEUE: usize = 128;

/// A running shard.
#[derive(Debug)]
pub(in crate::run) struct ShardThread {
    connections: mpsc::Sender<Accepted>,
    peers: mpsc::Sender<Introduced>,
    tracker: TaskTracker,
    thread: JoinHandle<()>,
}

impl ShardThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// The system cannot create a thread.
    pub(in crate::run) fn start(parts: EventLoopParts) -> io::Result<ShardThread> {
        let index = parts.index;
        let broker = parts.broker.clone();
        let storage = parts.storage.clone();
        let name = match parts.duty {
            Duty::Partitions { .. } => format!("shard-{index}"),
            Duty::Metadata(_) => "metadata".to_owned(),
        };
        let (connections, accepted) = mpsc::channel(ACCEPTED_QUEUE);
        let (peers, introduced) = mpsc::channel(INTRODUCED_QUEUE);
        let tracker = TaskTracker::new();
        let serving = tracker.clone();
        // Send the runtime after the thread has started. If the closure owned it, a failed spawn
        // would drop it in this async context, which panics.
        let (give, given) = std::sync::mpsc::sync_channel::<Runtime>(1);
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            let Ok(runtime) = given.recv() else { return };
            let local = LocalSet::new();
            let id = broker.id();
            let timer = TaskTimer { broker: broker.clone() };
            local.spawn_local(read_peers(introduced, timer.clone()));
            local.spawn_local(serve_connections(accepted, timer.clone(), serving));
            let shard = async move { EventLoop::new(parts).run().await };
            let shard = local.spawn_local(timer.run(shard));
            match runtime.block_on(local.run_until(shard)) {
                Ok(Ok(())) => {}
                Ok(Err(PartitionError::Refused(it))) if it == AdminError::released(id) => {
                    removed::end(id, broker.config())
                }
                // The cluster rejected this broker. Its storage is intact, so do not mark it.
                Ok(Err(error @ PartitionError::Refused(_))) => end(&error.to_string()),
                Ok(Err(error)) => die(&storage, &error.to_string()),
                Err(panic) => die(&storage, &format!("shard {index} panicked: {panic}")),
            }
        })?;
        let runtime = runtime::new(&format!("blocking-{index}"), SHARD_BLOCKING_THREADS)?;
        give.send(runtime).map_err(io::Error::other)?;
        Ok(ShardThread { connections, peers, tracker, thread })
    }

    /// The sender for this shard's new client connections.
    pub(in crate::run) fn connections(&self) -> mpsc::Sender<Accepted> {
        self.connections.clone()
    }

    /// The sender for this shard's new peer connections.
    pub(in crate::run) fn peers(&self) -> mpsc::Sender<Introduced> {
        self.peers.clone()
    }

    /// Waits until no connection is left.
    pub(in crate::run) async fn drained(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }

    /// Waits for the thread to exit.
    pub(in crate::run) fn join(self) {
        drop(self.connections);
        if self.thread.join().is_err() {
            tracing::error!("a shard thread panicked");
        }
    }
}

async fn serve_connections(
    mut accepted: mpsc::Receiver<Accepted>,
    timer: TaskTimer,
    tracker: TaskTracker,
) {
    let slices = TimeSlices::new(SHARD_TIME_SLICE);
    tokio::task::spawn_local(slices.clone().renew());
    let mut arrived = Vec::new();
    while accepted.recv_many(&mut arrived, ACCEPTED_TURN).await > 0 {
        // Connections must not start faster than the slices can serve them.
        slices.wait_for_time().await;
        for accepted in arrived.drain(..) {
            let mut connection = Box::pin(clients::serve(accepted, timer.broker.clone()));
            let serve = poll_fn(move |cx| {
                let _check = cfg!(debug_assertions).then(synod_log::waiting::forbid);
                connection.as_mut().poll(cx)
            });
            tracker.spawn_local(slices.clone().run(timer.clone().run(serve)));
        }
        tokio::task::yield_now().await;
    }
}

/// Reads peer connections on the thread of the shard that receives most of their messages.
async fn read_peers(mut introduced: mpsc::Receiver<Introduced>, timer: TaskTimer) {
    while let Some(introduced) = introduced.recv().await {
        let reader = introduced.read_for(timer.broker.shards().to_vec());
        tokio::task::spawn_local(timer.clone().run(reader));
    }
}

/// Measures the tasks of one shard's thread.
#[derive(Clone)]
struct TaskTimer {
    broker: Arc<Broker>,
}

impl TaskTimer {
    /// Runs a task and records its long polls, which delay all other tasks of the thread.
    async fn run<T>(self, task: impl Future<Output = T>) -> T {
        let mut task = pin!(task);
        poll_fn(|cx| {
            let began = Instant::now();
            let polled = task.as_mut().poll(cx);
            let took = began.elapsed();
            if took >= LONG_TURN {
                self.broker.metrics().long_turns.record(took);
            }
            polled
        })
        .await
    }
}

/// Records the failure in the data directory and exits immediately. After a failed write or sync,
/// or a bug in a shard, it is unknown which data is durable. The next startup logs the recorded
/// reason, but recovers safely without it.
fn die(storage: &Storage, reason: &str) -> ! {
    if let Err(error) = storage.data_dir.mark_suspect(reason) {
        tracing::error!(
            %error,
            "cannot record the failure in the data directory; exiting; check the disk before you \
             restart the broker"
        );
    }
    end(reason)
}

fn end(reason: &str) -> ! {
    Stream::Stderr.print(format!("synod: fatal error, exiting: {reason}\n"));
    output::flush();
    std::process::exit(1)
}
