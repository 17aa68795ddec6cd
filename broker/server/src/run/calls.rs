//! Passes peer messages and link changes to this broker's calls. Both tasks run until shutdown.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::broker::Broker;
use crate::peers::Received;

pub(super) async fn serve(broker: Arc<Broker>, mut incoming: mpsc::Receiver<Received>) {
    while let Some((from, message, share)) = incoming.recv().await {
        broker.calls().handle_message(from, message, Arc::new(share));
    }
}

/// Fails the calls to a peer as soon as a connection to it breaks.
pub(super) async fn watch_links(broker: Arc<Broker>) {
    let mut presences = broker.presences().clone();
    while presences.changed().await.is_ok() {
        let peers = presences.borrow_and_update().clone();
        for (peer, _) in peers.iter().filter(|(_, it)| it.doubted_until().is_some()) {
            broker.calls().handle_broken_link(*peer);
        }
    }
}
