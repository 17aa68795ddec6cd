//! Requests to the store as calls between brokers.
//!
//! A large answer is fetched piece by piece, so that other calls pass it on the same connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_etcd::Error;
use synod_etcd::protobuf::{Budget, Message};
use synod_node::kv::limits::ANSWER_SIZE;
use synod_node::kv::{Answer, Ask};
use synod_node::metadata::BrokerId;
use synod_paxos::NodeId;
use tokio::time::{sleep, timeout};

use super::{REQUEST_TIMEOUT, ask_here, by_size};
use crate::broker::Broker;

/// Stands where other calls have the key of one of Kafka's APIs.
const MARK: [u8; 2] = (-1i16).to_be_bytes();

const PIECE_SIZE: usize = 1 << 20;

/// Bytes of answers that may wait to be fetched.
const KEPT_SIZE: usize = 4 * ANSWER_SIZE;

synod_etcd::one_of! {
    Call {
        1 ask: Ask(Ask),
        2 more: More(Rest),
    }
}

synod_etcd::messages! {
    /// What is left of the answer to the call with this id.
    Rest { 1 id: u64 }
    Piece { 1 bytes: Bytes, 2 rest: Option<Rest> }
}

/// Whether another broker's call is for the store.
pub(crate) fn is_call(body: &[u8]) -> bool {
    body.starts_with(&MARK)
}

pub(super) async fn ask(broker: &Broker, leader: BrokerId, ask: &Ask) -> Result<Answer, Error> {
    let to = NodeId(leader.0);
    let is_broken =
        broker.presences().borrow().get(&to).and_then(|it| it.doubted_until()).is_some();
    if is_broken {
        return Err(Error::NO_LEADER);
    }
    let (mut next, mut answer) = (Some(Call::Ask(ask.clone())), Vec::new());
    while let Some(call) = next {
        let mut body = MARK.to_vec();
        call.encode_fields(&mut body);
        let body = broker.encoded_calls().exchange(to, body.into(), REQUEST_TIMEOUT).await;
        let piece = Piece::decode(&body.ok_or(Error::LEADER_CHANGED)?, Budget::ANSWER)?;
        if piece.bytes.is_empty() || answer.len() > 2 * ANSWER_SIZE {
            return Err(Error::ANSWER_DROPPED);
        }
        answer.extend_from_slice(&piece.bytes);
        next = piece.rest.map(Call::More);
    }
    by_size(answer.len(), move || Answer::decode(&answer, Budget::ANSWER)).await?
}

/// Answers other brokers, and keeps what they have not fetched yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Served(Arc<Mutex<BTreeMap<(NodeId, u64), Bytes>>>);

impl Served {
    pub(crate) async fn answer(
        &self,
        broker: &Broker,
        from: NodeId,
        id: u64,
        body: &[u8],
    ) -> Bytes {
        let answer = match Call::decode(&body[MARK.len()..], Budget::ANSWER) {
            Ok(Call::More(Rest { id })) => {
                let rest = self.kept().remove(&(from, id));
                return self.next_piece(from, id, rest.unwrap_or_default());
            }
            Ok(Call::Ask(ask)) => {
                let answer = timeout(REQUEST_TIMEOUT, ask_here(broker, ask)).await;
                answer.unwrap_or(Error::TIMED_OUT.into())
            }
            Ok(Call::Unknown) | Err(_) => Error::UNKNOWN_METHOD.into(),
        };
        let mut bytes = by_size(answer.size(), move || answer.encode()).await.unwrap_or_default();
        if bytes.len() > PIECE_SIZE {
            if self.kept().values().map(Bytes::len).sum::<usize>() > KEPT_SIZE {
                bytes.clear();
            }
            tokio::spawn(self.clone().forget_later(from, id));
        }
        self.next_piece(from, id, bytes.into())
    }

    /// An empty piece says that the answer is gone.
    fn next_piece(&self, to: NodeId, id: u64, mut bytes: Bytes) -> Bytes {
        let rest = (bytes.len() > PIECE_SIZE).then(|| {
            self.kept().insert((to, id), bytes.split_off(PIECE_SIZE));
            Rest { id }
        });
        Piece { bytes, rest }.encode().into()
    }

    async fn forget_later(self, to: NodeId, id: u64) {
        sleep(REQUEST_TIMEOUT).await;
        self.kept().remove(&(to, id));
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<(NodeId, u64), Bytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
