//! Calls that are encoded as Kafka requests and responses, such as those for transactions.

use bytes::Bytes;
use synod_cluster::metadata::BrokerId;
use synod_cluster::reply::Reply;
use synod_wire::{
    Frame, Request, decode_request, decode_response, encode_request, encode_response,
};

use super::{CallError, Calls, Incoming, Route, Target};

impl Calls {
    /// Sends a request to another broker.
    pub fn call_kafka<R: Request>(
        &self,
        target: Target,
        version: i16,
        request: &R,
        reply: Reply<Result<R::Response, CallError>>,
    ) where
        R::Response: Send + 'static,
    {
        let Ok(frame) = encode_request(0, None, version, request) else {
            return reply.send(Err(CallError::NotSent));
        };
        let decode = move |body| match decode_response::<R>(body?, version) {
            Ok((_, response)) => Ok(response),
            Err(error) => {
                tracing::warn!(
                    peer = target.broker.number(), %error,
                    "cannot decode a peer's response; ignoring it"
                );
                Err(CallError::Unknown)
            }
        };
        self.exchange(target, body_of(&frame), reply.map::<Result<Bytes, CallError>>(decode));
    }
}

impl Route {
    /// Serves one of Kafka's APIs. Brokers have authenticated each other, so no ACL is checked.
    pub fn kafka<R: Request + 'static>(serve: fn(&Calls, R, Reply<R::Response>)) -> Route {
        Route::new(
            R::KEY.0,
            move |calls, Incoming { from, body, .. }, reply| match decode_request::<R>(body) {
                Ok((header, request)) => {
                    let (id, version) = (header.correlation_id, header.api_version);
                    let encode = move |response: R::Response| {
                        let frame = encode_response(id, version, &response);
                        frame.map(|frame| body_of(&frame)).unwrap_or_default()
                    };
                    serve(calls, request, reply.map(encode));
                }
                Err(error) => tracing::warn!(
                    from = %BrokerId(from.0), %error,
                    "cannot decode a peer's request; rejecting it"
                ),
            },
        )
    }
}

/// A frame without its size.
fn body_of(frame: &Frame) -> Bytes {
    Bytes::from(frame.segments().concat()).split_off(size_of::<i32>())
}
