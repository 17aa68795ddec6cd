//! One channel's links to all peers, updated when the membership changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use synod_cluster::metadata::Membership;
use synod_paxos::NodeId;
use synod_replica::messages::{ControlMessage, PartitionMessage};
use tokio::spawn;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::channel::Channel;
use super::link::Link;
use super::registry::PeerRegistry;

/// A shard's links: one to each peer. Clones speak of the same links, which end with the last.
#[derive(Clone, Debug)]
pub(crate) struct Links(pub(super) ControlLinks);

/// The control links: one to each peer. Clones speak of the same links, which end with the last.
#[derive(Clone, Debug)]
pub(crate) struct ControlLinks {
    links: Arc<ArcSwap<BTreeMap<NodeId, Arc<Link>>>>,
    _running: Arc<DropGuard>,
}

impl Links {
    /// Queues messages for a peer, in order, as [`ControlLinks::send`] does.
    pub(crate) fn send(&self, to: NodeId, messages: Vec<PartitionMessage>) {
        if let Some(link) = self.0.links.load().get(&to) {
            for message in messages {
                link.send(ControlMessage::Partition(message));
            }
        }
    }
}

impl ControlLinks {
    /// Dials on this runtime, until `stop`.
    pub(super) fn start(
        registry: Arc<PeerRegistry>,
        channel: Channel,
        stop: CancellationToken,
    ) -> ControlLinks {
        let all =
            ControlLinks { links: Arc::default(), _running: Arc::new(stop.clone().drop_guard()) };
        let (links, mut memberships, ended) =
            (all.links.clone(), registry.membership.subscribe(), stop.clone());
        let follow = move |membership: Arc<Membership>| {
            let start = |peer| Arc::new(Link::start(&registry, peer, channel, &stop));
            let link =
                |peer| links.load().get(&NodeId(peer)).cloned().unwrap_or_else(|| start(peer));
            let peers = membership.ids().filter(|id| id.0 != registry.node());
            links.store(Arc::new(peers.map(|id| (NodeId(id.0), link(id.0))).collect()));
        };
        let first = memberships.borrow_and_update().clone();
        follow(first);
        spawn(ended.run_until_cancelled_owned(async move {
            while memberships.changed().await.is_ok() {
                let membership = memberships.borrow_and_update().clone();
                follow(membership);
            }
        }));
        all
    }

    /// Queues a message for a peer; heartbeats pass all else. Never waits: what finds no connection
    /// or no space is dropped, as the network may drop anything.
    pub(crate) fn send(&self, to: NodeId, message: ControlMessage) {
        self.try_send(to, message);
    }

    /// As [`ControlLinks::send`]; false if the message is dropped at once.
    pub(crate) fn try_send(&self, to: NodeId, message: ControlMessage) -> bool {
        self.links.load().get(&to).is_some_and(|link| link.send(message))
    }

    /// Queues a message for every peer, as [`ControlLinks::send`] does for one.
    pub(crate) fn send_all(&self, message: &ControlMessage) {
        self.links.load().values().for_each(|link| _ = link.send(message.clone()));
    }
}
