//! Calls whose requests and responses are Rust types, encoded with postcard.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_cluster::metadata::BrokerId;
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::pending::{Outcome, Response};
use super::{CallError, Calls, Incoming, Route, Target};

const DEFAULT_TIMEOUT_MS: u64 = 5000;

/// A request to the leader of a partition. Its encoding is part of the protocol between brokers,
/// so a change needs a new kind.
pub trait Call: Serialize + DeserializeOwned + Send + 'static {
    /// Names the call between brokers. Below -1.
    const KIND: i16;
    const TIMEOUT_MS: u64 = DEFAULT_TIMEOUT_MS;

    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Runs on the callee's broker, on any thread, and must be quick. If `reply` is dropped, the
    /// call fails with [`CallError::Unknown`].
    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>);
}

impl Calls {
    /// Calls the leader of a partition. `reply` gets exactly one result, perhaps at once.
    pub fn call<C: Call>(
        &self,
        key: PartitionKey,
        call: C,
        reply: Reply<Result<C::Response, CallError>>,
    ) {
        let Some(target) = Target::leader(&self.image(), key, C::TIMEOUT_MS) else {
            return reply.send(Err(CallError::NotSent));
        };
        let (id, broker) = (self.expect(target, reply.map(response_of)), target.broker);
        if broker == self.broker() {
            let calls = self.clone();
            let finish = Reply::new(move |outcome| calls.finish(broker, id, outcome));
            let finish = finish.or_if_dropped(Err(CallError::Unknown));
            return call.serve(key, self, finish.map(|it| Ok(Response::Local(Box::new(it)))));
        }
        match encode(C::KIND, key, call) {
            Some(body) => self.send(broker, id, body),
            None => self.finish(broker, id, Err(CallError::NotSent)),
        }
    }

    /// Sends a call to the leader of a partition, and ignores the result. It names only the call's
    /// kind, so the package that serves it may depend on the sender's.
    pub fn notify(&self, kind: i16, key: PartitionKey, call: impl Serialize) {
        let target = Target::leader(&self.image(), key, DEFAULT_TIMEOUT_MS);
        let Some((target, body)) = target.zip(encode(kind, key, call)) else { return };
        if target.broker != self.broker() {
            self.exchange(target, body, Reply::new(drop));
        } else if let Some(route) = self.0.parts.routes.iter().find(|route| route.kind == kind) {
            let incoming = Incoming { from: NodeId(target.broker.0), id: 0, body };
            (route.serve)(self, incoming, Reply::new(drop));
        }
    }
}

fn encode(kind: i16, key: PartitionKey, call: impl Serialize) -> Option<Bytes> {
    let mut body = kind.to_be_bytes().to_vec();
    postcard::to_extend(&(key.topic, key.partition, call), &mut body)
        .inspect_err(
            |error| tracing::error!(kind, %error, "internal error: cannot encode a request"),
        )
        .map(|()| body.into())
        .ok()
}

/// A response is encoded as `Some`, so that it differs from the empty body of a dropped reply.
fn response_of<T: DeserializeOwned + 'static>(outcome: Outcome) -> Result<T, CallError> {
    let response = match outcome? {
        Response::Local(response) => response.downcast().ok().map(|it| *it),
        Response::Encoded(body) => postcard::from_bytes(&body).ok().flatten(),
    };
    response.ok_or(CallError::Unknown)
}

impl Route {
    /// Serves a typed call.
    pub fn of<C: Call>() -> Route {
        Route::new(
            C::KIND,
            |calls, Incoming { from, body, .. }, reply| match postcard::from_bytes::<(
                [u8; 16],
                u32,
                C,
            )>(
                &body[size_of::<i16>()..]
            ) {
                Ok((topic, partition, call)) => {
                    let encode = |response: C::Response| {
                        postcard::to_vec(&Some(response)).map(Bytes::from).unwrap_or_default()
                    };
                    call.serve(PartitionKey { topic, partition }, calls, reply.map(encode));
                }
                Err(error) => tracing::warn!(
                    from = %BrokerId(from.0), kind = C::KIND, %error,
                    "cannot decode a peer's request; rejecting it"
                ),
            },
        )
    }
}
