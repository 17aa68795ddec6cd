//! Calls: requests to the leader of a partition, on another broker or on this one.
//!
//! All threads of a broker share one [`Calls`]. It finds the leader, encodes what has to leave the
//! broker, and ends every call exactly once: with its response, or with a [`CallError`] when it
//! times out, the link breaks or the image shows another leader. It never retries. The server and
//! the simulator only move bytes:
//!
//! ```text
//! transport.send(to, message)                       out
//! calls.handle_message(from, message, share)        in
//! calls.handle_broken_link(peer)
//! ```
//!
//! A service makes its calls through a [`Caller`], which turns responses into events of its own.

mod append;
mod caller;
mod controller;
mod inbox;
mod kafka;
mod pending;
#[cfg(any(test, feature = "simulator"))]
mod testing;
#[cfg(test)]
pub(crate) mod tests;
mod trim;
mod typed;

use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use append::{Append, AppendAccepted};
use bytes::Bytes;
pub use caller::{Caller, Port};
pub use controller::internal_topic;
use inbox::Queue;
pub use inbox::{Inbox, Job, PauseId, Positions, ServiceId, Task};
pub use pending::Target;
use pending::{Pending, Response};
use synod_cluster::config::Config;
use synod_cluster::metadata::{BrokerId, IncarnationId, MetadataImage, TopicId};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Request;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;
pub use trim::Trim;
pub use typed::Call;

use crate::device::DeviceBudget;
use crate::directory::Directory;
use crate::messages::ControlMessage;
use crate::partition::{AppendRequest, DeleteReply, MemoryShare, Partition, PartitionView};
use crate::write_policy::shard_of;

/// Longest time for which another broker's request counts against the memory budget.
const SHARE_HELD_MS: u64 = 5000;

/// What calls need from the server or the simulator.
pub trait Transport: Send + Sync {
    /// Queues a message for another broker; false if it is dropped at once.
    fn send(&self, to: NodeId, message: ControlMessage) -> bool;

    /// The newest decided metadata.
    fn image(&self) -> Arc<MetadataImage>;

    /// Milliseconds since 1970, for the timestamps of records.
    fn wall_ms(&self) -> i64;
}

/// Why a call has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request was not carried out, and never will be.
    #[error("the partition has no leader that this broker can reach")]
    NotSent,
    /// The request may have been carried out, or may yet be.
    #[error("no response from the partition's leader; the outcome is unknown")]
    Unknown,
}

/// A request from another broker.
#[derive(Debug)]
pub struct Incoming {
    pub from: NodeId,
    pub id: u64,
    /// Begins with the kind of its [`Route`].
    pub body: Bytes,
}

type Serve = dyn Fn(&Calls, Incoming, Reply<Bytes>) + Send + Sync;

/// Serves the requests whose first two bytes are its kind: a Kafka API key, or a negative number.
pub struct Route {
    kind: i16,
    serve: Box<Serve>,
}

impl Route {
    /// If `serve` drops the reply, the caller gets an empty response.
    pub fn new(
        kind: i16,
        serve: impl Fn(&Calls, Incoming, Reply<Bytes>) + Send + Sync + 'static,
    ) -> Route {
        Route { kind, serve: Box::new(serve) }
    }
}

/// What [`Calls`] is made of.
pub struct CallsParts {
    pub broker: BrokerId,
    /// Seeds the ids of calls, so that a response to an earlier incarnation matches none.
    pub incarnation: IncarnationId,
    pub shard_count: usize,
    pub config: Arc<Config>,
    pub directory: Arc<Directory>,
    pub routes: Vec<Route>,
    pub transport: Box<dyn Transport>,
}

/// A broker's calls, in both directions. Clones share them.
#[derive(Clone)]
pub struct Calls(Arc<Shared>);

struct Shared {
    parts: CallsParts,
    queues: Box<[Mutex<Queue>]>,
    pending: Mutex<Pending>,
    tick_count: AtomicU64,
    device_budget: DeviceBudget,
    controller: Mutex<controller::Requests>,
}

impl Calls {
    /// # Panics
    /// Two routes have the same kind.
    pub fn new(parts: CallsParts) -> Calls {
        for (at, route) in parts.routes.iter().enumerate() {
            assert!(parts.routes[..at].iter().all(|it| it.kind != route.kind), "kinds are unique");
        }
        // The last one is for a shard that runs only the metadata group.
        let queues = (0..=parts.shard_count).map(|_| Mutex::default()).collect();
        let pending = Mutex::new(Pending::new(u128::from_be_bytes(parts.incarnation.0) as u64));
        Calls(Arc::new(Shared {
            parts,
            queues,
            pending,
            tick_count: AtomicU64::new(0),
            device_budget: DeviceBudget::default(),
            controller: Mutex::default(),
        }))
    }

    pub fn broker(&self) -> BrokerId {
        self.0.parts.broker
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.0.parts.transport.image()
    }

    pub fn device_budget(&self) -> &DeviceBudget {
        &self.0.device_budget
    }

    pub fn wall_ms(&self) -> i64 {
        self.0.parts.transport.wall_ms()
    }

    /// The partition's replica on this broker.
    pub fn view(&self, key: PartitionKey) -> Option<Arc<PartitionView>> {
        self.0.parts.directory.partition(TopicId::of(key), key.partition)
    }

    /// Hands a request to the replicated or attached service of a partition on this broker.
    pub fn serve(&self, key: PartitionKey, request: impl Request) {
        self.submit(self.shard_of(key), Job::Serve(key, Box::new(request)));
    }

    /// Runs `look` on the partition's shard, with its replica if there is one.
    pub fn inspect(
        &self,
        key: PartitionKey,
        look: impl FnOnce(Option<&Partition>) + Send + 'static,
    ) {
        self.submit(self.shard_of(key), Job::Inspect(key, Box::new(look)));
    }

    /// Appends batches to partitions of one shard of this broker.
    pub fn append_here(&self, shard: usize, request: AppendRequest) {
        self.submit(shard, Job::Append(request));
    }

    /// Deletes the records before an offset, if this broker leads the partition.
    pub fn delete_here(&self, key: PartitionKey, before: u64) {
        self.submit(self.shard_of(key), Job::Delete(key, before, None));
    }

    /// Drops the records before an offset from the replicas' disks, but not from the object store.
    pub fn delete_local(&self, key: PartitionKey, before: u64, reply: DeleteReply) {
        self.submit(self.shard_of(key), Job::DeleteLocal(key, before, reply));
    }

    pub fn shard_count(&self) -> usize {
        self.0.parts.shard_count
    }

    pub fn incarnation(&self) -> IncarnationId {
        self.0.parts.incarnation
    }

    /// The replicas on this broker.
    pub fn directory(&self) -> &Directory {
        &self.0.parts.directory
    }

    /// Runs slow work on a thread that no shard waits for.
    pub fn spawn(&self, work: impl FnOnce() + Send + 'static) {
        self.submit(0, Job::Run(Task(Box::new(work))));
    }

    /// Sends an encoded request to another broker.
    pub fn exchange(&self, target: Target, body: Bytes, reply: Reply<Result<Bytes, CallError>>) {
        let id = self.expect(
            target,
            reply.map(|response| match response? {
                Response::Encoded(body) => Ok(body),
                Response::Local(_) => Err(CallError::Unknown),
            }),
        );
        self.send(target.broker, id, body);
    }

    fn send(&self, to: BrokerId, id: u64, body: Bytes) {
        if !self.0.parts.transport.send(NodeId(to.0), ControlMessage::Request { id, body }) {
            self.finish(to, id, Err(CallError::NotSent));
        }
    }

    /// Takes another broker's request or response. `share` is held until a request is served.
    pub fn handle_message(&self, from: NodeId, message: ControlMessage, share: MemoryShare) {
        match message {
            ControlMessage::Answer { id, body } => {
                self.finish(BrokerId(from.0), id, Ok(Response::Encoded(body)));
            }
            ControlMessage::Request { id, body } => {
                let reply = self.responding(from, id, share).or_if_dropped(Bytes::new());
                let kind = body.first_chunk().map(|it| i16::from_be_bytes(*it));
                match self.0.parts.routes.iter().find(|route| Some(route.kind) == kind) {
                    Some(route) => (route.serve)(self, Incoming { from, id, body }, reply),
                    None => tracing::warn!(
                        from = %BrokerId(from.0), kind,
                        "rejected a peer's request of an unknown kind"
                    ),
                }
            }
            _ => tracing::debug!(
                from = %BrokerId(from.0),
                "dropped an unexpected message on the channel for peer requests"
            ),
        }
    }

    /// The reply to another broker's request. Replication shares the memory budget, so the request
    /// gives its share back after a while even if it is stuck.
    fn responding(&self, to: NodeId, id: u64, share: MemoryShare) -> Reply<Bytes> {
        let (calls, hold) = (self.clone(), self.after(SHARE_HELD_MS, move || drop(share)));
        Reply::new(move |body| {
            calls.0.parts.transport.send(to, ControlMessage::Answer { id, body });
            calls.finish(calls.broker(), hold, Err(CallError::Unknown));
        })
    }

    fn shard_of(&self, key: PartitionKey) -> usize {
        shard_of(key, self.0.parts.shard_count.max(1))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Calls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Calls")
    }
}

impl fmt::Debug for CallsParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CallsParts").field(&self.broker).finish()
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Route").field(&self.kind).finish()
    }
}
