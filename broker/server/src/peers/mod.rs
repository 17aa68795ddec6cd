//! The protocol between brokers: framed, checksummed and versioned, on a separate port.
//!
//! Each broker dials every other: one connection for control (heartbeats, the metadata group,
//! requests to the controller, lag of groups) and one for each of its shards. Connections are
//! one-directional; responses use the peer's own connection. Messages may be lost, never corrupted,
//! and within one connection never repeated or reordered; Paxos needs no more.
//!
//! | file | owns |
//! |---|---|
//! | `frame`, `pack` | frame format; packing messages into frames |
//! | `hello`, `dial`, `registry` | handshake; connecting; known state of each peer |
//! | `queue`, `link`, `links` | send queue; one outgoing connection; all links of a channel |
//! | `contacts`, `presence` | last heartbeats; detection of exited peers |
//! | `formation`, `admission` | founding a cluster; joining one |
//! | `callers` | noticing that a running cluster counts this broker as a member |
//! | `calls` | requests to other brokers for transactions and the KV store |
//! | `ping`, `probes` | keepalives, which the reading side of a connection sends; round trips |
//! | `listener`, `reader` | accepting connections; reading their messages |

mod admission;
mod backoff;
mod callers;
mod channel;
mod contacts;
mod dial;
mod dialer;
mod formation;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzz;
mod hello;
mod link;
mod links;
mod listener;
mod log_limiter;
mod pack;
mod ping;
mod presence;
mod probes;
mod queue;
mod reader;
mod registry;
mod socket;
pub(crate) mod transport;
#[cfg(feature = "simulator")]
mod tunnel;

use std::sync::Arc;

pub(crate) use callers::Caller;
pub(crate) use contacts::Contacts;
pub use dialer::{Dialer, dialer_of};
pub(crate) use formation::FormationError;
#[cfg(feature = "simulator")]
pub use formation::Round;
use futures_util::future::join_all;
pub use hello::Introduction;
#[cfg(feature = "simulator")]
pub use hello::Mismatch;
pub(crate) use links::{ControlLinks, Links};
pub(crate) use listener::{Inbound, JoinRule, Received};
pub(crate) use presence::PresenceReader;
pub(crate) use reader::Introduced;
use synod_cluster::config::{Cluster, HostPort, Seed};
use synod_cluster::metadata::{BrokerId, Membership};
use synod_log::identity::{ClusterId, DirectoryId, IncarnationHistory, InitialMembership};
use synod_log::journal::Journal;
use synod_replica::messages::Incarnation;
use tokio::net::TcpListener;
use tokio::spawn;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
#[cfg(feature = "simulator")]
pub use tunnel::Tunnel;

use self::channel::Channel;
use self::formation::Formation;
use self::listener::Door;
use self::registry::PeerRegistry;
use crate::handles::image::ImageReader;
use crate::metrics::Metrics;
use crate::security::PeerSecurity;

/// This broker's part in the peers' protocol. Clones speak of the same.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    registry: Arc<PeerRegistry>,
    door: Arc<Door>,
    stop: CancellationToken,
}

/// Who this broker is.
#[derive(Clone, Debug)]
pub(crate) struct Own {
    pub(crate) node: u32,
    pub(crate) directory: DirectoryId,
    pub(crate) incarnation: Incarnation,
    pub(crate) incarnation_history: IncarnationHistory,
    /// The founders, if there were several and this broker is given their list.
    pub(crate) cluster: Option<Cluster>,
    /// The cluster that it belongs to, if that has formed.
    pub(crate) initial_membership: Option<InitialMembership>,
    pub(crate) security: PeerSecurity,
    /// Where others are to reach it.
    pub(crate) address: HostPort,
}

impl Peers {
    pub(crate) fn new(own: Own, metrics: Arc<Metrics>) -> Peers {
        let voters = own.cluster.as_ref().map_or(&[][..], Cluster::voters);
        let list = own.cluster.as_ref().map_or_else(String::new, Cluster::to_string);
        let Own { node, directory, incarnation, incarnation_history, initial_membership, .. } = own;
        let introduction = Introduction::new(
            node,
            directory,
            incarnation,
            incarnation_history,
            list,
            initial_membership.as_ref(),
        );
        let registry = Arc::new(PeerRegistry::new(
            introduction,
            (voters.to_vec(), own.address),
            own.security,
            metrics,
        ));
        let stop = CancellationToken::new();
        let door = Arc::new(Door::new(registry.clone(), stop.clone()));
        Peers { registry, door, stop }
    }

    /// Answers other brokers on `listener`, on this runtime. Messages are taken after
    /// [`Peers::serve`].
    pub(crate) fn listen(&self, listener: TcpListener) {
        spawn(self.door.clone().accept(listener));
    }

    /// Finds the cluster that this broker is to be a part of, or forms it with the others; `report`
    /// is told now and then what is missing. The caller makes the initial membership durable and
    /// then calls [`Peers::join`]. May be cancelled.
    ///
    /// # Errors
    /// Something is wrong that only the operator can fix.
    pub(crate) async fn form(
        &self,
        report: &(dyn Fn(String) + Sync),
    ) -> Result<InitialMembership, FormationError> {
        Formation::new(self.registry.clone()).run(report).await
    }

    /// From now on this broker introduces itself as a member of a formed cluster, which is durable.
    pub(crate) fn join(&self, initial_membership: &InitialMembership) {
        self.registry.join(initial_membership);
    }

    /// From now on this broker knows by which starts other brokers asked to be registered, and
    /// refuses older copies of their data directories. Whatever it knows itself it has to be told
    /// before it gets links and serves.
    pub(crate) fn learn(&self, known: impl IntoIterator<Item = (u32, Incarnation)>) {
        self.registry.learn(known);
    }

    /// From now on this broker tells how far its journal has come, so that its peers notice when it
    /// goes back. To be called before it gets links and serves.
    pub(crate) fn keep(&self, journal: Journal) {
        self.registry.keep(journal);
    }

    /// Goes on to [learn](Peers::learn) from each new image of the metadata, on this runtime.
    pub(crate) fn follow(&self, mut images: ImageReader) {
        let (registry, stop) = (self.registry.clone(), self.stop.clone());
        spawn(async move {
            while let Some(Some(image)) = stop.run_until_cancelled(images.changed()).await {
                registry.learn(image.brokers().map(|it| (it.id.0, it.registered().into())));
            }
        });
    }

    /// From now on connections are led to `inbound`.
    pub(crate) fn serve(&self, inbound: Inbound) {
        let first = self.door.inbound.set(inbound);
        assert!(first.is_ok(), "a broker begins to serve once");
    }

    /// The links of one of this broker's shards, on this runtime.
    pub(crate) fn shard_links(&self, shard: usize) -> Links {
        let channel = Channel::Shard(u16::try_from(shard).unwrap_or(u16::MAX));
        Links(self.links(channel))
    }

    /// The control links, on this runtime.
    pub(crate) fn control_links(&self) -> ControlLinks {
        self.links(Channel::Control)
    }

    /// The links for [`calls`], on this runtime, and what tells that they are broken.
    pub(crate) fn call_links(&self) -> ControlLinks {
        self.links(Channel::Calls)
    }

    fn links(&self, channel: Channel) -> ControlLinks {
        ControlLinks::start(self.registry.clone(), channel, self.stop.child_token())
    }

    /// Asks a broker of a running cluster to have this one's directory admitted.
    ///
    /// # Errors
    /// Why it is not, for now.
    pub(crate) async fn apply(
        &self,
        seed: &Seed,
        only_replaces: bool,
    ) -> Result<(ClusterId, Membership), String> {
        admission::apply(&self.registry, seed, only_replaces).await
    }

    /// Whether any of these brokers responds as a member of a formed cluster.
    pub(crate) async fn finds_cluster(&self, seeds: &[Seed]) -> bool {
        let registry = &self.registry;
        let probes = seeds.iter().map(|it| {
            dial::probe(&it.address, registry.own(), it.node_id.unwrap_or(0), &registry.security)
        });
        join_all(probes).await.iter().flatten().any(|reply| reply.from.cluster.is_some())
    }

    /// Returns once a broker dials this one as a member of a cluster that it does not belong to.
    /// If `seeds` is not empty, only those brokers count.
    pub(crate) async fn caller(&self, seeds: &[Seed]) -> Caller {
        let mut callers = self.registry.caller.subscribe();
        loop {
            // The sender lives as long as `self`, and a rejected caller dials again.
            let _ = callers.changed().await;
            if let Some(caller) = callers.borrow().clone().filter(|it| it.is_expected(seeds)) {
                return caller;
            }
        }
    }

    /// This broker with its directory.
    pub(crate) fn id(&self) -> BrokerId {
        BrokerId(self.registry.node())
    }

    /// Where others are to reach it.
    pub(crate) fn address(&self) -> &HostPort {
        &self.registry.address
    }

    /// The cluster's brokers.
    pub(crate) fn membership(&self) -> Arc<Membership> {
        self.registry.contacts.membership()
    }

    /// From now on there are links to these brokers.
    pub(crate) fn set_membership(&self, membership: &Arc<Membership>) {
        self.registry.set_membership(membership.clone());
        self.door.turn_out(&membership.released);
    }

    /// Returns once a peer has said that the cluster has released this broker's directory.
    pub(crate) async fn released(&self) {
        // The sender lives as long as `self`.
        let _ = self.registry.released().wait_for(|released| *released).await;
    }

    /// When each peer was heard last.
    pub(crate) fn contacts(&self) -> Arc<Contacts> {
        self.registry.contacts.clone()
    }

    /// Whose process lives, as connections tell.
    pub(crate) fn presences(&self) -> PresenceReader {
        self.registry.presences.reader()
    }

    /// Becomes the reason as soon as something keeps this broker from taking part that only its
    /// operator can fix.
    pub(crate) fn fatal_error(&self) -> watch::Receiver<Option<String>> {
        self.registry.fatal_error()
    }

    /// A start of this broker that was made from a newer copy of its data directory, if a peer
    /// knows one.
    pub(crate) fn newer_copy(&self) -> Option<u64> {
        *self.registry.newer_copy().borrow()
    }

    /// Returns once there is a [newer copy](Peers::newer_copy).
    pub(crate) async fn outdated(&self) {
        if self.registry.newer_copy().wait_for(Option::is_some).await.is_err() {
            std::future::pending().await
        }
    }

    /// Ends all connections, and the listener.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
    }
}

#[cfg(test)]
mod tests;
