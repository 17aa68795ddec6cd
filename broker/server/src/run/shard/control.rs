//! The queues and links of the metadata group, on the shard that runs it.

use std::future::pending;

use synod_paxos::NodeId;
use tokio::sync::mpsc;

use crate::peers::{ControlLinks, PresenceReader, Received};
use synod_node::controller::ControllerRequest;
use synod_node::messages::ControlMessage;
use synod_node::metadata_quorum::{GroupParts, MetadataConfig};
use synod_node::partition::PartitionError;
use synod_node::shard::Shard;

/// Requests and messages that are taken from their queues at a time.
const TURN: usize = 256;

/// The metadata group, to begin on one shard.
#[derive(Debug)]
pub(in crate::run) struct ControlParts {
    pub(in crate::run) group: GroupParts,
    pub(in crate::run) config: MetadataConfig,
    pub(in crate::run) queues: ControlQueues,
}

/// What reaches the metadata group here, and the way out.
#[derive(Debug)]
pub(in crate::run) struct ControlQueues {
    requests: Inbox<ControllerRequest>,
    /// What other brokers say on their control connections.
    incoming: Inbox<Received>,
    links: ControlLinks,
    presences: PresenceReader,
    /// The connections told something since the last turn.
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

    /// Waits until there is a message, or a request where there is space for one; for ever on
    /// shards without the metadata group.
    pub(super) async fn ready(queues: &mut Option<ControlQueues>, has_capacity: bool) {
        let Some(queues) = queues else { return pending().await };
        let ControlQueues { requests, incoming, presences, presence_changed, .. } = queues;
        tokio::select! {
            () = requests.fill(), if has_capacity => {}
            () = incoming.fill() => {}
            // It fails once the broker's links have ended for good.
            Ok(()) = presences.changed() => *presence_changed = true,
        }
    }

    /// Hands over what has arrived.
    ///
    /// # Errors
    /// The metadata log failed.
    pub(super) fn hand_over(&mut self, shard: &mut Shard) -> Result<(), PartitionError> {
        for (from, message, _share) in self.incoming.taken.drain(..) {
            shard.handle_control_message(from, message)?;
        }
        let Some(control) = shard.control() else { return Ok(()) };
        if std::mem::take(&mut self.presence_changed) {
            // After all that they said.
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

/// A queue and what was taken out of it.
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

    /// Waits until something was taken; for ever once nobody can put anything in.
    async fn fill(&mut self) {
        if self.open && self.queue.recv_many(&mut self.taken, TURN).await > 0 {
            return;
        }
        self.open = false;
        pending().await
    }
}
