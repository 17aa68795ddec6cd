//! Answers what other brokers ask on behalf of transactions and keys, and takes their answers.

use std::sync::Arc;

use bytes::Bytes;
use synod_node::messages::ControlMessage;
use synod_node::metadata::BrokerId;
use synod_paxos::NodeId;
use tokio::sync::mpsc;

use crate::api::answer_peer;
use crate::broker::Broker;
use crate::context::Context;
use crate::kv_leader::{self, Served};
use crate::peers::Received;

/// Works until the broker stops.
pub(super) async fn serve(broker: Arc<Broker>, mut incoming: mpsc::Receiver<Received>) {
    let served = Served::default();
    while let Some((from, message, share)) = incoming.recv().await {
        match message {
            ControlMessage::Answer { id, ref body } => {
                broker.encoded_calls().handle_answer(from, id, body.clone());
                broker.calls().handle_message(from, message, Arc::new(share));
            }
            ControlMessage::Request { id, body } if kv_leader::is_call(&body) => {
                let (broker, served) = (broker.clone(), served.clone());
                tokio::spawn(async move {
                    broker.encoded_calls().answer(
                        from,
                        id,
                        served.answer(&broker, from, id, &body).await,
                    );
                    drop(share);
                });
            }
            ControlMessage::Request { ref body, .. } if body.first() == Some(&0xff) => {
                broker.calls().handle_message(from, message, Arc::new(share));
            }
            ControlMessage::Request { id, body } => {
                let broker = broker.clone();
                tokio::spawn(async move {
                    answer(&broker, from, id, body).await;
                    drop(share);
                });
            }
            _ => tracing::debug!(
                from = %BrokerId(from.0),
                "dropped an unexpected message on the channel for peer requests"
            ),
        }
    }
}

/// Fails the calls to a peer as soon as a connection to it breaks. Works until the broker stops.
pub(super) async fn watch_links(broker: Arc<Broker>) {
    let mut presences = broker.presences().clone();
    while presences.changed().await.is_ok() {
        let peers = presences.borrow_and_update().clone();
        for (peer, _) in peers.iter().filter(|(_, it)| it.doubted_until().is_some()) {
            broker.calls().handle_broken_link(*peer);
        }
    }
}

async fn answer(broker: &Arc<Broker>, from: NodeId, id: u64, body: Bytes) {
    let address = broker.kafka_address();
    let context = Context::new(broker.clone(), None, address, address);
    match answer_peer(&context, body).await {
        Ok(answer) => broker.encoded_calls().answer(from, id, answer),
        // It asks again, or finds another way.
        Err(error) => tracing::warn!(
            from = %BrokerId(from.0), %error,
            "cannot handle a peer's request; dropping it"
        ),
    }
}
