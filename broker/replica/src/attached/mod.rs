//! Attached services: each runs beside the replica of a user partition, on its shard.
//!
//! A service reads the partition's decided records, takes requests, has a timer, makes
//! [calls](crate::calls) and can hold back retention. It has no log of its own. It gets a step only
//! when something has happened to it, so an idle service costs no time, and a partition without
//! one costs nothing.

mod attachments;

use std::any::{Any, TypeId};
use std::fmt;
use std::sync::Arc;

pub use attachments::{Attachments, Surroundings};
use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::{Now, Request, Unserved};

use crate::calls::Port;
use crate::partition::PartitionView;

/// What a service sees of its partition and its broker.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    pub view: &'a Arc<PartitionView>,
    pub image: &'a Arc<MetadataImage>,
    /// The round in which this replica leads, if it does.
    pub round: Option<u32>,
    pub now: Now,
}

/// When a service needs its next step if nothing happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    Idle,
    /// By [`Now::mono_ms`]. A time in the past means the next turn.
    At(u64),
    /// Ends a service that was started by a request. For others it is the same as `Idle`.
    Stop,
}

/// A service of one user partition.
pub trait Attached: fmt::Debug + 'static {
    /// Requests are routed by their type, so each kind of service needs its own.
    type Request: Request;

    /// Takes a request, only while the replica leads. A step follows in the same turn.
    fn handle(&mut self, request: Self::Request, context: &Context<'_>);

    /// Runs at most once a turn: after the start, a request, an event of the service's
    /// [`Caller`](crate::calls::Caller), growth of the high watermark, a change of the round, a new
    /// image or the timer. The result replaces the timer.
    fn step(&mut self, context: &Context<'_>) -> Next;

    /// The metadata has changed since the start, or since the last call. A step follows.
    fn handle_image(&mut self, context: &Context<'_>) {
        let _ = context;
    }

    /// The first offset that retention must keep; read after each step. DeleteRecords and
    /// compaction ignore it.
    fn retention_floor(&self) -> u64 {
        u64::MAX
    }

    /// Ends the service, which responds to the requests that still wait.
    fn stop(self, reason: Unserved)
    where
        Self: Sized,
    {
        let _ = reason;
    }
}

/// The request type of a service that takes none.
#[derive(Debug)]
pub enum NoRequest {}

impl Request for NoRequest {
    fn refuse(self: Box<Self>, _: Unserved) {}
}

type Start = dyn Fn(Port, &Context<'_>) -> Box<dyn Running> + Send;

/// A kind of attached service, and when it runs.
pub struct AttachedKind {
    request: TypeId,
    /// `None`: it starts with a request.
    is_wanted: Option<fn(&TopicConfig) -> bool>,
    start: Box<Start>,
}

impl AttachedKind {
    /// Starts with the first request to the leader, and ends with that round or by [`Next::Stop`].
    pub fn on_request<S: Attached>(
        start: impl Fn(Port, &Context<'_>) -> S + Send + 'static,
    ) -> AttachedKind {
        let start: Box<Start> = Box::new(move |port, context| Box::new(start(port, context)));
        AttachedKind { request: TypeId::of::<S::Request>(), is_wanted: None, start }
    }

    /// Runs on every open replica of the topics that want it, through all changes of the leader.
    /// Retention keeps everything until its first step. `is_wanted` is not asked again when a
    /// default changes, so it must look at settings that only a topic itself can have.
    pub fn on_topics<S: Attached>(
        is_wanted: fn(&TopicConfig) -> bool,
        start: impl Fn(Port, &Context<'_>) -> S + Send + 'static,
    ) -> AttachedKind {
        AttachedKind { is_wanted: Some(is_wanted), ..AttachedKind::on_request(start) }
    }
}

/// An attached service of any kind.
trait Running: fmt::Debug {
    fn handle(&mut self, request: Box<dyn Any>, context: &Context<'_>);
    fn step(&mut self, context: &Context<'_>) -> Next;
    fn handle_image(&mut self, context: &Context<'_>);
    fn retention_floor(&self) -> u64;
    fn stop(self: Box<Self>, reason: Unserved);
}

impl<S: Attached> Running for S {
    fn handle(&mut self, request: Box<dyn Any>, context: &Context<'_>) {
        if let Ok(request) = request.downcast() {
            Attached::handle(self, *request, context);
        }
    }

    fn step(&mut self, context: &Context<'_>) -> Next {
        Attached::step(self, context)
    }

    fn handle_image(&mut self, context: &Context<'_>) {
        Attached::handle_image(self, context);
    }

    fn retention_floor(&self) -> u64 {
        Attached::retention_floor(self)
    }

    fn stop(self: Box<Self>, reason: Unserved) {
        Attached::stop(*self, reason);
    }
}

impl fmt::Debug for AttachedKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AttachedKind")
    }
}
