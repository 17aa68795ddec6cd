//! The future for the response to a request in flight.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use synod_wire::Request;
use synod_wire::field::Field;
use tokio::sync::oneshot;

use super::Shared;
use super::driver::Answer;
use super::silence::Silence;
use crate::Error;
use crate::security::LastDenial;

/// A future for the response to a request. Dropping it discards the response; the request may still
/// take effect.
///
/// ```no_run
/// use std::time::Duration;
/// use synod_client::Pending;
/// use synod_client::wire::messages::list_groups::ListGroupsRequest;
/// # async fn example(connection: synod_client::Connection)
/// # -> Result<(), synod_client::Error> {
/// let request = ListGroupsRequest::default();
/// let within = Duration::from_secs(1);
/// let pending: Pending<ListGroupsRequest> = connection.start(&request, within).await?;
/// println!("{} groups", pending.await?.groups.len());
/// # Ok(())
/// # }
/// ```
#[must_use = "the response is only received if this is awaited"]
pub struct Pending<R> {
    answer: oneshot::Receiver<Answer>,
    version: i16,
    address: Arc<str>,
    silence: Arc<Silence>,
    last_denial: LastDenial,
    request: PhantomData<fn() -> R>,
}

impl<R> Pending<R> {
    pub(super) fn new(answer: oneshot::Receiver<Answer>, version: i16, shared: &Shared) -> Self {
        Self {
            answer,
            version,
            address: shared.address.clone(),
            silence: shared.silence.clone(),
            last_denial: shared.last_denial.clone(),
            request: PhantomData,
        }
    }
}

impl<R: Request> Future for Pending<R> {
    type Output = Result<R::Response, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let answer = match Pin::new(&mut this.answer).poll(context) {
            Poll::Pending => return Poll::Pending,
            Poll::Ready(answer) => answer,
        };
        let (bytes, came) = answer.unwrap_or_else(|_| Err(abandoned(&this.address)))?;
        if let Some(text) = synod_wire::denial::find(&bytes, R::KEY, this.version) {
            this.last_denial.note(text);
        }
        let response = decode::<R>(bytes, this.version, &this.address)?;
        this.silence.handle_throttle(came, response.throttle());
        Poll::Ready(Ok(response))
    }
}

impl<R> fmt::Debug for Pending<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").field("address", &self.address).finish_non_exhaustive()
    }
}

/// Decodes a response, including its header.
pub(super) fn decode<R: Request>(
    bytes: Bytes,
    version: i16,
    address: &str,
) -> Result<R::Response, Error> {
    match synod_wire::decode_response::<R>(bytes, version) {
        Ok((_, response)) => Ok(response),
        Err(error) => {
            Err(Error::Protocol { address: address.into(), reason: error.to_string().into() })
        }
    }
}

/// The error for a driver task that was dropped without replying, as at runtime shutdown.
fn abandoned(address: &str) -> Error {
    Error::Disconnected { address: address.into(), reason: "the connection was shut down".into() }
}
