//! The interface to a mirror's source cluster: requests and responses.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::metadata::mirror::Mirror;
use synod_cluster::metadata::{AdminError, TopicId};
use synod_cluster::reply::Reply;
use synod_log::batch::Batch;
use synod_replica::partition::MemoryShare;
use synod_wire::mirror::MirrorOperation;

/// Reads from the sources of all mirrors. It never blocks.
pub trait Source: fmt::Debug + Send + Sync {
    /// A read may replace an earlier one of the same partition, whose reply is then dropped.
    fn read(&self, place: Place, read: Read);
}

/// Carries out what operators ask of mirrors, and supervises them while its broker is the
/// controller.
pub trait Operator: fmt::Debug + Send + Sync {
    /// Returns the JSON of the result.
    fn operate(
        &self,
        name: String,
        operation: MirrorOperation,
        reply: Reply<Result<Bytes, AdminError>>,
    );

    /// The metadata has changed.
    fn handle_image(&self);
}

/// A partition of a source.
#[derive(Clone, Debug)]
pub struct Place {
    pub mirror: Arc<Mirror>,
    pub topic: Arc<str>,
    /// Its id at the source. A topic with another id is not the same.
    pub topic_id: TopicId,
    pub partition: u32,
}

#[derive(Debug)]
pub enum Read {
    /// Finds the partition's leader, and asks it where a leader epoch ends.
    Locate { epoch: Option<i32>, reply: Reply<Result<Located, Fault>> },
    /// Fetches from the leader of this epoch. The response comes within about a second.
    Fetch { leader_epoch: i32, offset: u64, reply: Reply<Result<Fetched, Fault>> },
}

impl Read {
    pub fn fail(self, fault: Fault) {
        match self {
            Read::Locate { reply, .. } => reply.send(Err(fault)),
            Read::Fetch { reply, .. } => reply.send(Err(fault)),
        }
    }
}

/// A source partition as the leader of one epoch has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Located {
    pub leader_epoch: i32,
    pub start: u64,
    pub high_watermark: u64,
    /// The greatest epoch in its log that is not above the one asked for, and its end.
    pub epoch_end: Option<(i32, u64)>,
}

#[derive(Debug)]
pub struct Fetched {
    pub start: u64,
    pub high_watermark: u64,
    /// As [`parse`](crate::parse) returns them.
    pub batches: Vec<Batch>,
    /// Counts their memory until it is dropped.
    pub share: MemoryShare,
}

/// Why a partition is not being copied. All faults are retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    pub reason: String,
    /// Whether an operator must act.
    pub is_lasting: bool,
}

impl Fault {
    pub fn passing(reason: impl fmt::Display) -> Fault {
        Fault { reason: reason.to_string(), is_lasting: false }
    }

    pub fn lasting(reason: impl fmt::Display) -> Fault {
        Fault { reason: reason.to_string(), is_lasting: true }
    }
}
