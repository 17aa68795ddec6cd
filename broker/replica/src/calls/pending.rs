//! The calls in flight, and the events that end them without a response.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use synod_cluster::limits::REPLICA_TICK;
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId};
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::{CallError, Calls, lock};

const TICK_MS: u64 = REPLICA_TICK.as_millis() as u64;

/// Where a call goes, and how long it waits.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub broker: BrokerId,
    /// The partition that the broker is expected to lead.
    pub partition: Option<PartitionKey>,
    pub timeout_ms: u64,
    /// How long the broker may still respond when the image shows another leader, or none.
    pub grace_ms: u64,
}

impl Target {
    /// The live leader of a partition.
    pub fn leader(image: &MetadataImage, key: PartitionKey, timeout_ms: u64) -> Option<Target> {
        let broker = image.partition(TopicId::of(key), key.partition)?.leader;
        let target = Target { broker, partition: Some(key), timeout_ms, grace_ms: 0 };
        image.is_live(broker).then_some(target)
    }

    fn is_current(&self, image: &MetadataImage, own: BrokerId) -> bool {
        let leads = |key: PartitionKey| {
            let partition = image.partition(TopicId::of(key), key.partition);
            partition.is_some_and(|it| it.leader == self.broker)
        };
        (self.broker == own || image.is_live(self.broker)) && self.partition.is_none_or(leads)
    }
}

pub(super) enum Response {
    Encoded(Bytes),
    /// From this broker, so never encoded.
    Local(Box<dyn Any + Send>),
}

pub(super) type Outcome = Result<Response, CallError>;

pub(super) struct Pending {
    next_id: u64,
    calls: BTreeMap<u64, InFlight>,
}

struct InFlight {
    target: Target,
    ticks_left: u64,
    reply: Reply<Outcome>,
}

impl Pending {
    pub(super) fn new(first_id: u64) -> Pending {
        Pending { next_id: first_id, calls: BTreeMap::new() }
    }
}

/// Ticks after which at least this time has passed.
fn ticks(ms: u64) -> u64 {
    ms.div_ceil(TICK_MS) + u64::from(ms > 0)
}

impl Calls {
    /// Registers a call, and returns its id.
    pub(super) fn expect(&self, target: Target, reply: Reply<Outcome>) -> u64 {
        let mut pending = lock(&self.0.pending);
        let id = pending.next_id;
        pending.next_id = id.wrapping_add(1);
        pending.calls.insert(id, InFlight { target, ticks_left: ticks(target.timeout_ms), reply });
        id
    }

    /// Runs `then` after some time, or when the broker stops. Returns the id that ends it earlier.
    pub fn after(&self, timeout_ms: u64, then: impl FnOnce() + Send + 'static) -> u64 {
        let target = Target { broker: self.broker(), partition: None, timeout_ms, grace_ms: 0 };
        self.expect(target, Reply::new(move |_| then()))
    }

    /// A coarse monotonic clock.
    pub fn ticked_ms(&self) -> u64 {
        self.0.tick_count.load(Ordering::Relaxed) * TICK_MS
    }

    /// Ends a call to a broker, unless it has ended.
    pub(super) fn finish(&self, broker: BrokerId, id: u64, outcome: Outcome) {
        let mut pending = lock(&self.0.pending);
        let is_expected = pending.calls.get(&id).is_some_and(|it| it.target.broker == broker);
        let call = is_expected.then(|| pending.calls.remove(&id)).flatten();
        drop(pending);
        if let Some(call) = call {
            call.reply.send(outcome);
        }
    }

    /// Fails the calls to a peer whose connection broke.
    pub fn handle_broken_link(&self, peer: NodeId) {
        self.fail(|call| call.target.broker.0 == peer.0);
    }

    /// Fails the calls whose target no longer leads.
    pub(crate) fn handle_image(&self) {
        let image = self.image();
        self.fail(|call| {
            if !call.target.is_current(&image, self.broker()) {
                call.ticks_left = call.ticks_left.min(ticks(call.target.grace_ms));
            }
            call.ticks_left == 0
        });
    }

    /// Fails the calls that have timed out. One shard calls this.
    pub(crate) fn handle_tick(&self) {
        self.0.tick_count.fetch_add(1, Ordering::Relaxed);
        // A call may have been made with an image that was outdated a moment later.
        self.handle_image();
        self.fail(|call| {
            call.ticks_left = call.ticks_left.saturating_sub(1);
            call.ticks_left == 0
        });
    }

    pub(super) fn fail_all(&self) {
        self.fail(|_| true);
    }

    fn fail(&self, mut has_failed: impl FnMut(&mut InFlight) -> bool) {
        let mut pending = lock(&self.0.pending);
        let calls = pending.calls.iter_mut();
        let ids: Vec<u64> =
            calls.filter_map(|(id, call)| has_failed(call).then_some(*id)).collect();
        let failed: Vec<_> = ids.iter().filter_map(|id| pending.calls.remove(id)).collect();
        // A reply may make the next call.
        drop(pending);
        failed.into_iter().for_each(|call| call.reply.send(Err(CallError::Unknown)));
    }
}
