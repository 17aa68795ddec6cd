//! The queues and links of the metadata group, on the shard that runs it.

use std::future::pending;

use synod_paxos::NodeId;
use tokio::sync::mpsc;

use crate::peers::{ControlLinks, PresenceReader, Received};
use synod_cluster::controller::ControllerRequest;
use synod_replica::messages::ControlMessage;
use synod_replica::metadata_quorum::{GroupParts, MetadataConfig};
use synod_replica::partition::PartitionError;
use synod_replica::shard::Shard;

/// Most requests or messages taken from a queue at a time.
const TURN: usize = 256;

/// The parts needed to start the metadata group on a shard.
#[derive(Debug)]
pub(in crate::run) struct ControlParts {
    pub(in crate::run) group: GroupParts,
    pub(in crate::run) config: MetadataConfig,
    pub(in crate::run) queues: ControlQueues,
}

/// The metadata group's input queues and outgoing links.
#[derive(Debug)]
pub(in crate::run) struct ControlQueues {
    requests: Inbox<ControllerRequest>,
    /// Messages from the control connections of other brokers.
    incoming: Inbox<Received>,
    links: ControlLinks,
    presences: PresenceReader,
    /// Whether a peer's connection state has changed since the last turn.
    presence_changed: bool,
}

impl ControlQueues {
    pub(in crate::run) fn new(
        requests: mpsc::Receiver<ControllerRequest>,
        incoming: mpsc::Receiver<Received>,
        links: ControlLinks,
        presences: PresenceReader,
    ) -> ControlQueues {
        let (requests, incoming) = (Inbox::new(requests), Inbox::new(incoming));
        ControlQueues { requests, incoming, links, presences, presence_changed: false }
    }

    /// Waits for a message, a change of a peer's presence or, if `has_capacity`, a request. Never
    /// returns on a shard without the metadata group.
    pub(super) async fn ready(queues: &mut Option<ControlQueues>, has_capacity: bool) {
        let Some(queues) = queues else { return pending().await };
        let ControlQueues { requests, incoming, presences, presence_changed, .. } = queues;
        tokio::select! {
            () = requests.fill(), if has_capacity => {}
            () = incoming.fill() => {}
            // This fails only after the broker's links have shut down.
            Ok(()) = presences.changed() => *presence_changed = true,
        }
    }

    /// Passes the received messages, peer departures and requests to the shard.
    ///
    /// # Errors
    /// The metadata log failed.
    pub(super) fn hand_over(&mut self, shard: &mut Shard) -> Result<(), PartitionError> {
        for (from, message, _share) in self.incoming.taken.drain(..) {
            shard.handle_control_message(from, message)?;
        }
        let Some(control) = shard.control() else { return Ok(()) };
        if std::mem::take(&mut self.presence_changed) {
            // Handle a peer's departure only after its last messages.
            for (node, presence) in self.presences.borrow().iter() {
                if let Some(incarnation) = presence.departed() {
                    control.handle_departed(*node, incarnation);
                }
            }
        }
        self.requests.taken.drain(..).for_each(|request| control.handle_request(request));
        Ok(())
    }

    pub(super) fn send(&self, to: NodeId, message: ControlMessage) {
        self.links.send(to, message);
    }
}

/// A channel, and the items received from it but not yet handled.
#[derive(Debug)]
struct Inbox<T> {
    queue: mpsc::Receiver<T>,
    taken: Vec<T>,
    open: bool,
}

impl<T> Inbox<T> {
    fn new(queue: mpsc::Receiver<T>) -> Inbox<T> {
        Inbox { queue, taken: Vec::new(), open: true }
    }

    /// Waits until it has received at least one item. Never returns once the channel is closed.
    async fn fill(&mut self) {
        if self.open && self.queue.recv_many(&mut self.taken, TURN).await > 0 {
            return;
        }
        self.open = false;
        pending().await
    }
}
