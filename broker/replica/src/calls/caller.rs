//! A service's calls, whose results come back to it as events.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::task::Wake;

use bytes::Bytes;
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_wire::ErrorCode;

use super::{Append, Call, CallError, Calls, Job, ServiceId, Task, lock};

/// Connects a service to its broker's calls, and wakes it on its shard.
#[derive(Clone, Debug)]
pub struct Port {
    pub(super) calls: Calls,
    shard: usize,
    /// `None` for a replicated service.
    service: Option<ServiceId>,
}

impl Port {
    /// The port of a shard's replicated services.
    pub fn new(calls: Calls, shard: usize) -> Port {
        Port { calls, shard, service: None }
    }

    /// The port of an attached service on the same shard.
    pub fn of(&self, service: ServiceId) -> Port {
        Port { service: Some(service), ..self.clone() }
    }

    fn notify(&self) {
        match self.service {
            Some(service) => self.calls.wake(self.shard, service),
            None => self.calls.submit(self.shard, Job::Wake),
        }
    }
}

impl Wake for Port {
    fn wake(self: Arc<Self>) {
        self.notify();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.notify();
    }
}

/// Makes calls for one service. Each ends in exactly one event, which wakes the service. Events
/// that come after the caller is dropped are discarded, so a successor never sees them.
pub struct Caller<E>(Arc<Mailbox<E>>);

struct Mailbox<E> {
    port: Port,
    events: Mutex<VecDeque<E>>,
}

impl<E: Send + 'static> Caller<E> {
    pub fn new(port: Port) -> Caller<E> {
        Caller(Arc::new(Mailbox { port, events: Mutex::default() }))
    }

    pub fn calls(&self) -> &Calls {
        &self.0.port.calls
    }

    /// The oldest event.
    pub fn poll(&self) -> Option<E> {
        lock(&self.0.events).pop_front()
    }

    /// A reply whose value becomes an event.
    pub fn reply<T>(&self, event: impl FnOnce(T) -> E + Send + 'static) -> Reply<T> {
        let mailbox = Arc::downgrade(&self.0);
        Reply::new(move |value| {
            let Some(mailbox) = mailbox.upgrade() else { return };
            let event = event(value);
            lock(&mailbox.events).push_back(event);
            mailbox.port.notify();
        })
    }

    /// Calls the leader of a partition.
    pub fn call<C: Call>(
        &self,
        key: PartitionKey,
        call: C,
        event: impl FnOnce(Result<C::Response, CallError>) -> E + Send + 'static,
    ) {
        self.calls().call(key, call, self.reply(event));
    }

    /// Appends one encoded batch as a producer with `acks=all` does. The result is its base offset,
    /// or the code that the producer would get. Keep one batch of a producer in flight for each
    /// partition.
    pub fn append(
        &self,
        key: PartitionKey,
        batch: Bytes,
        event: impl FnOnce(Result<u64, ErrorCode>) -> E + Send + 'static,
    ) {
        self.calls().append(key, Append(batch), self.reply(event));
    }

    /// Asks a quorum whether this broker's replica still leads in a round.
    pub fn confirm(
        &self,
        key: PartitionKey,
        round: u32,
        event: impl FnOnce(bool) -> E + Send + 'static,
    ) {
        let job = Job::Confirm(key, round, self.reply(event).or_if_dropped(false));
        self.calls().submit(self.calls().shard_of(key), job);
    }

    /// Runs slow work, such as a read from disk, on another thread.
    pub fn spawn(&self, work: impl FnOnce() -> E + Send + 'static) {
        let reply = self.reply(|event| event);
        let task = Task(Box::new(move || reply.send(work())));
        self.calls().submit(self.0.port.shard, Job::Run(task));
    }
}

impl<E> fmt::Debug for Caller<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Caller")
    }
}
