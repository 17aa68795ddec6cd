//! How the rest of a broker reaches the archive's future, from any thread.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use serde_json::Value;
use synod_cluster::metadata::archive::Extent;
use synod_cluster::reply::Reply;
use synod_replica::calls::Route;
use synod_wire::backup::BackupCommand;
use tokio::sync::mpsc::UnboundedSender;

use crate::fault::{Fault, Result};

/// The kind of the calls between brokers.
pub(crate) const KIND: i16 = -39;

#[derive(Debug)]
pub(crate) enum Event {
    Command(BackupCommand, Reply<Result<Value>>),
    RestoreCluster(String, Reply<Result>),
    /// An encoded request of a broker.
    Peer(Bytes, Reply<Result<Bytes>>),
    /// The cache has made space for this object.
    Download(Extent),
}

/// One broker's use of the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Bytes since the startup.
    pub uploaded_size: u64,
    /// Bytes since the startup.
    pub downloaded_size: u64,
    /// Requests that have failed, or returned a corrupt object.
    pub error_count: u64,
    /// Bytes of the tiered partitions led here that are not uploaded.
    pub lag_size: u64,
    /// The longest time for which such records have waited.
    pub lag_ms: u64,
    /// Bytes of the objects that are cached for consumers.
    pub cache_size: u64,
}

/// Every broker has one, even without an object store.
#[derive(Debug, Default)]
pub struct Hub {
    pub(crate) events: OnceLock<UnboundedSender<Event>>,
    stats: Mutex<Stats>,
}

impl Hub {
    /// The figures for metrics.
    pub fn stats(&self) -> MutexGuard<'_, Stats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Carries out an operator's command.
    pub fn command(&self, command: BackupCommand, reply: Reply<Result<Value>>) {
        self.send(reply, |reply| Event::Command(command, reply));
    }

    /// Begins to restore a backup into this cluster, unless another broker has done that.
    pub fn restore_cluster(&self, backup: String, reply: Reply<Result>) {
        self.send(reply, |reply| Event::RestoreCluster(backup, reply));
    }

    /// Serves the requests of other brokers.
    pub fn route(self: &Arc<Hub>) -> Route {
        let hub = self.clone();
        Route::new(KIND, move |_, incoming, reply| hub.serve(&incoming.body, reply))
    }

    pub(crate) fn serve(&self, request: &Bytes, reply: Reply<Bytes>) {
        let encode =
            |response: Result<Bytes>| postcard::to_vec(&response).unwrap_or_default().into();
        self.send(reply.map(encode), |reply| {
            Event::Peer(request.slice(size_of_val(&KIND)..), reply)
        });
    }

    fn send<T>(&self, reply: Reply<Result<T>>, event: impl FnOnce(Reply<Result<T>>) -> Event) {
        match self.events.get() {
            Some(events) => drop(events.send(event(reply))),
            None => reply.send(Err(Fault::Rejected(
                "object_store.url is not set; set it on all brokers, for example to \
                 file:///var/backups/synod"
                    .into(),
            ))),
        }
    }
}
