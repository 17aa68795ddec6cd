//! Forwards requests from any broker to the store's leader, and returns the responses.
//!
//! A large response is fetched in pieces, so that it does not block other calls on the connection.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{WAITING_REQUESTS, step_size};
use synod_etcd::Error;
use synod_etcd::protobuf::{Budget, Message};
use synod_paxos::NodeId;
use synod_replica::calls::{CallError, Calls, Incoming, Route, Target};

use super::limiter::{Limiter, Permit};
use super::limits::ANSWER_SIZE;
use super::{Answer, Ask, KV_TOPIC, KvRequest, Outcome};

/// How long a request may take, as in etcd.
pub const REQUEST_TIMEOUT_MS: u64 = 7000;

/// How long a leader may still respond when another has been assigned.
const GRACE_MS: u64 = 200;

/// A response of this size is encoded and decoded on a thread that no shard waits for.
pub const LARGE_SIZE: usize = 512 << 10;

const KIND: i16 = -1;

const PIECE_SIZE: usize = 1 << 20;

/// Bytes of responses that may wait to be fetched.
const KEPT_SIZE: usize = 4 * ANSWER_SIZE;

synod_etcd::one_of! {
    Call {
        1 ask: Ask(Ask),
        2 more: More(Rest),
    }
}

synod_etcd::messages! {
    /// The rest of the response to the call with this id.
    Rest { 1 id: u64 }
    Piece { 1 bytes: Bytes, 2 rest: Option<Rest> }
}

/// The caller, and the id of its call.
type CallId = (NodeId, u64);

/// A broker's requests to the store, and those that other brokers forward to it.
#[derive(Clone, Debug)]
pub struct Forwarder(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// Requests that are with the service at once. The service reserves capacity for its own.
    turns: Limiter,
    /// Each long read takes a core, and keeps a snapshot alive.
    long_reads: Limiter,
    /// Responses that other brokers have not fetched in full.
    kept: Mutex<BTreeMap<CallId, Bytes>>,
}

impl Default for Forwarder {
    fn default() -> Forwarder {
        let (turns, long_reads) = (Limiter::new(WAITING_REQUESTS - 16), Limiter::new(2));
        Forwarder(Arc::new(Shared { turns, long_reads, kept: Mutex::default() }))
    }
}

impl Forwarder {
    /// Asks the leader once. [`Ask::may_repeat`] says whether it is safe to retry after an error.
    pub fn ask(&self, calls: &Calls, ask: Ask, reply: Reply<Answer>) {
        let image = calls.image();
        let key = image.topic_id(KV_TOPIC).map(|topic| topic.partition(0));
        match key.and_then(|key| Target::leader(&image, key, REQUEST_TIMEOUT_MS)) {
            Some(target) if target.broker == calls.broker() => self.ask_here(calls, ask, reply),
            Some(target) => {
                let target = Target { grace_ms: GRACE_MS, ..target };
                Fetch { calls: calls.clone(), target, bytes: Vec::new(), reply }
                    .send(&Call::Ask(ask));
            }
            None => reply.send(Error::NO_LEADER.into()),
        }
    }

    /// Serves the requests that other brokers forward.
    pub fn route(&self) -> Route {
        let forwarder = self.clone();
        Route::new(KIND, move |calls, Incoming { from, id, body }, reply| {
            let call = Call::decode(&body[size_of::<i16>()..], Budget::ANSWER);
            if let Ok(Call::More(Rest { id })) = call {
                let rest = forwarder.kept().remove(&(from, id));
                return reply.send(forwarder.next_piece((from, id), rest.unwrap_or_default()));
            }
            let reply = forwarder.encoding(calls, (from, id), reply);
            match call {
                Ok(Call::Ask(ask)) => forwarder.ask_here(calls, ask, reply),
                _ => reply.send(Error::UNKNOWN_METHOD.into()),
            }
        })
    }

    fn ask_here(&self, calls: &Calls, ask: Ask, reply: Reply<Answer>) {
        let Some(topic) = calls.image().topic_id(KV_TOPIC) else {
            return reply.send(Error::NO_LEADER.into());
        };
        let reply = reply.or_if_dropped(Error::LEADER_CHANGED.into());
        let (now_ms, calls, long_reads) =
            (calls.ticked_ms(), calls.clone(), self.0.long_reads.clone());
        let start = move |turn: Permit| {
            let same = calls.clone();
            let respond = move |outcome| {
                drop(turn);
                match outcome {
                    Outcome::Ready(answer) => reply.send(answer),
                    Outcome::Long(read) => {
                        let now_ms = same.ticked_ms();
                        let start = move |turn| same.spawn(move || reply.send((read(), turn).0));
                        long_reads.acquire(now_ms, REQUEST_TIMEOUT_MS, Reply::new(start));
                    }
                }
            };
            calls.serve(topic.partition(0), KvRequest { ask, reply: Reply::new(respond) });
        };
        self.0.turns.acquire(now_ms, REQUEST_TIMEOUT_MS, Reply::new(start));
    }

    /// A reply that sends the first piece of a response, and keeps the rest for a while.
    fn encoding(&self, calls: &Calls, id: CallId, reply: Reply<Bytes>) -> Reply<Answer> {
        let (forwarder, calls) = (self.clone(), calls.clone());
        Reply::new(move |answer: Answer| {
            by_size(&calls.clone(), answer.size(), move || {
                let mut bytes = answer.encode();
                if bytes.len() > piece_size() {
                    if forwarder.kept().values().map(Bytes::len).sum::<usize>() > KEPT_SIZE {
                        bytes.clear();
                    }
                    let same = forwarder.clone();
                    calls.after(REQUEST_TIMEOUT_MS, move || drop(same.kept().remove(&id)));
                }
                reply.send(forwarder.next_piece(id, bytes.into()));
            });
        })
    }

    /// An empty piece says that the response is gone.
    fn next_piece(&self, id: CallId, mut bytes: Bytes) -> Bytes {
        let rest = (bytes.len() > piece_size()).then(|| {
            self.kept().insert(id, bytes.split_off(piece_size()));
            Rest { id: id.1 }
        });
        Piece { bytes, rest }.encode().into()
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<CallId, Bytes>> {
        self.0.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A response on its way from another broker.
struct Fetch {
    calls: Calls,
    target: Target,
    /// The pieces so far.
    bytes: Vec<u8>,
    reply: Reply<Answer>,
}

impl Fetch {
    fn send(self, call: &Call) {
        let mut body = KIND.to_be_bytes().to_vec();
        call.encode_fields(&mut body);
        let (calls, target) = (self.calls.clone(), self.target);
        calls.exchange(target, body.into(), Reply::new(move |body| self.handle_piece(body)));
    }

    fn handle_piece(mut self, body: Result<Bytes, CallError>) {
        match self.add_piece(body) {
            Ok(Some(rest)) => self.send(&Call::More(rest)),
            Ok(None) => {
                let Fetch { calls, bytes, reply, .. } = self;
                by_size(&calls, bytes.len(), move || {
                    reply.send(Answer::decode(&bytes, Budget::ANSWER).unwrap_or_else(Answer::from));
                });
            }
            Err(error) => self.reply.send(error.into()),
        }
    }

    fn add_piece(&mut self, body: Result<Bytes, CallError>) -> Result<Option<Rest>, Error> {
        let body = body.map_err(|error| {
            let is_not_done = error == CallError::NotSent && self.bytes.is_empty();
            match is_not_done || is_planted(PlantedBug::ForwardedWriteRepeated) {
                true => Error::NO_LEADER,
                false => Error::LEADER_CHANGED,
            }
        })?;
        let piece = Piece::decode(&body, Budget::ANSWER)?;
        if piece.bytes.is_empty() || self.bytes.len() > 2 * ANSWER_SIZE {
            return Err(Error::ANSWER_DROPPED);
        }
        self.bytes.extend_from_slice(&piece.bytes);
        Ok(piece.rest)
    }
}

/// Smaller in simulated runs with small logs, so that they have responses of several pieces.
fn piece_size() -> usize {
    step_size(PIECE_SIZE).max(512)
}

/// Does work on so many bytes, on another thread if they are many.
fn by_size(calls: &Calls, size: usize, work: impl FnOnce() + Send + 'static) {
    if size < LARGE_SIZE { work() } else { calls.spawn(work) }
}
