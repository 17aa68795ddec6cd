//! The ways by which connections reach the threads of the shards.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::connection::Guest;
use super::listener::Accepted;
use super::placement::ThreadUsage;

/// A connection on its way to the thread that is to serve it.
#[derive(Debug)]
pub(crate) enum Incoming {
    Accepted(Accepted),
    Guest(Box<Guest>),
}

/// All threads, by shard.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionThreads {
    pub(crate) queues: Arc<[mpsc::Sender<Incoming>]>,
    pub(crate) usage: Arc<[ThreadUsage]>,
}
