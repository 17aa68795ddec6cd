//! The interface of a replicated service that a shard hosts.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::{Now, Request, Service, Unserved};
use synod_wire::Uuid;

use crate::calls::Port;

/// A service whose logs are the partitions of a topic. Each is led, and served, by some broker.
pub trait TopicService: Service + fmt::Debug + Send + 'static {
    /// What can be asked of it.
    type Request: Request;

    /// Gives a new service the means to make calls.
    fn connect(&mut self, port: Port) {
        let _ = port;
    }

    /// Shows the metadata: before [`Service::begin`], and then at each change.
    fn handle_image(&mut self, image: &Arc<MetadataImage>, now: Now) {
        let _ = (image, now);
    }

    /// Runs after each input while the replica leads, before proposals are polled. The place to
    /// poll a [`Caller`](crate::calls::Caller).
    fn step(&mut self, now: Now) {
        let _ = now;
    }

    /// Takes a request; its answer goes to the request's reply, now or later.
    fn handle(&mut self, request: Self::Request, now: Now);

    /// Lets time pass: at each tick, and at [`TopicService::next_timer_ms`].
    fn handle_tick(&mut self, now: Now) {
        let _ = now;
    }

    /// When the next timer may be due, by the owner's monotonic time.
    fn next_timer_ms(&self) -> Option<u64> {
        None
    }

    /// Does what is in no hurry, each second or so.
    fn handle_maintenance(&mut self, now: Now) {
        let _ = now;
    }

    /// Topics were deleted; their ids are never used again.
    fn handle_deleted_topics(&mut self, topics: &BTreeSet<Uuid>) {
        let _ = topics;
    }

    /// Ends it: whoever waits is told why.
    fn stop(self, reason: Unserved);
}
