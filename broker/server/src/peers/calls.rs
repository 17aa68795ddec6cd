//! What brokers ask each other on behalf of transactions, in Kafka's protocol, and of keys, on
//! connections of their own between the brokers.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use synod_node::messages::ControlMessage;
use synod_node::metadata::BrokerId;
use synod_paxos::NodeId;
use synod_wire::{Request, decode_response, encode_request};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::limits::CALL_TIMEOUT;
use crate::peers::{ControlLinks, Presence, PresenceReader};

/// This broker's requests to others.
#[derive(Debug)]
pub(crate) struct Calls {
    /// `None`: there are no others.
    peers: Option<(ControlLinks, PresenceReader)>,
    pending: Mutex<Pending>,
}

#[derive(Debug)]
struct Pending {
    next_id: u64,
    answers: BTreeMap<u64, (NodeId, oneshot::Sender<Bytes>)>,
}

impl Calls {
    /// Ids go up from `first_id`, which no earlier start of this broker has used.
    pub(crate) fn new(peers: Option<(ControlLinks, PresenceReader)>, first_id: u64) -> Calls {
        let pending = Pending { next_id: first_id, answers: BTreeMap::new() };
        Calls { peers, pending: Mutex::new(pending) }
    }

    pub(crate) fn links(&self) -> Option<ControlLinks> {
        self.peers.as_ref().map(|(links, _)| links.clone())
    }

    /// Asks another broker once. `None`: the connection is broken, no answer came in time, or none
    /// that makes sense; the request may have been carried out.
    pub(crate) async fn call<R: Request>(
        &self,
        to: NodeId,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let frame = encode_request(0, None, version, request).ok()?;
        let body = Bytes::from(frame.segments().concat()).split_off(size_of::<i32>());
        let answer = self.exchange(to, body, CALL_TIMEOUT).await?;
        match decode_response::<R>(answer, version) {
            Ok((_, response)) => Some(response),
            Err(error) => {
                tracing::warn!(
                    peer = BrokerId(to.0).number(), %error,
                    "cannot decode a peer's response; ignoring it"
                );
                None
            }
        }
    }

    /// As [`Calls::call`], with bytes.
    pub(crate) async fn exchange(
        &self,
        to: NodeId,
        body: Bytes,
        time_limit: Duration,
    ) -> Option<Bytes> {
        let (links, presences) = self.peers.as_ref()?;
        let (sender, answer) = oneshot::channel();
        let waiting = Waiting { calls: self, id: self.expect(to, sender) };
        let mut presences = presences.clone();
        links.send(to, ControlMessage::Request { id: waiting.id, body });
        let broke = async {
            let is_broken = |peer: &Presence| peer.doubted_until().is_some();
            let _ = presences.wait_for(|peers| peers.get(&to).is_some_and(is_broken)).await;
        };
        tokio::select! {
            answer = timeout(time_limit, answer) => answer.ok()?.ok(),
            () = broke => None,
        }
    }

    fn expect(&self, to: NodeId, sender: oneshot::Sender<Bytes>) -> u64 {
        let mut pending = self.pending();
        let id = pending.next_id;
        pending.next_id = id.wrapping_add(1);
        pending.answers.insert(id, (to, sender));
        id
    }

    /// Takes the answer of another broker; nobody may wait for it any more.
    pub(crate) fn handle_answer(&self, from: NodeId, id: u64, body: Bytes) {
        let mut pending = self.pending();
        if pending.answers.get(&id).is_some_and(|(to, _)| *to == from)
            && let Some((_, sender)) = pending.answers.remove(&id)
        {
            // Whoever asked may be gone.
            let _ = sender.send(body);
        }
    }

    /// Answers a request of another broker.
    pub(crate) fn answer(&self, to: NodeId, id: u64, body: Bytes) {
        if let Some((links, _)) = &self.peers {
            links.send(to, ControlMessage::Answer { id, body });
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whoever waits for an answer; one that comes later is dropped.
struct Waiting<'a> {
    calls: &'a Calls,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.calls.pending().answers.remove(&self.id);
    }
}
