//! The task that owns a connection's socket.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use synod_wire::Frame;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::login::Login;
use super::socket::Socket;
use crate::Error;

/// Requests in flight on one connection; more wait in the queue.
const MAX_IN_FLIGHT: usize = 64;

/// Delay of the timer while there is no deadline.
const FAR: Duration = Duration::from_secs(24 * 3600);

/// A response's bytes and its arrival time.
pub(super) type Answer = Result<(Bytes, Instant), Error>;

/// A request queued for writing.
pub(super) struct Outgoing {
    pub(super) frame: Frame,
    /// `None` for a request that has no response.
    pub(super) expected: Option<Expected>,
    /// Dropped once the request is written to the socket, or the connection fails.
    pub(super) gone: Option<oneshot::Sender<()>>,
}

/// A pending response.
pub(super) struct Expected {
    pub(super) correlation_id: i32,
    pub(super) deadline: Instant,
    /// The timeout from which the deadline was computed, for the error message.
    pub(super) within: Duration,
    pub(super) reply: oneshot::Sender<Answer>,
}

/// Writes requests, matches responses to them in order, and enforces deadlines. Stops when all
/// handles are dropped and all responses have arrived, or at the first error, with which it fails
/// every pending request.
pub(super) struct Driver {
    socket: Socket,
    login: Option<Login>,
    queue: mpsc::Receiver<Outgoing>,
    /// The next request, while it waits for a throttle to end or for re-authentication.
    held: Option<Outgoing>,
    in_flight: VecDeque<Expected>,
    /// Write notifications of the requests that are being written.
    gone: Vec<oneshot::Sender<()>>,
    /// Whether the broker has responded to any request after the initial ApiVersions.
    is_served: bool,
}

impl Driver {
    pub(super) fn new(
        socket: Socket,
        login: Option<Login>,
        queue: mpsc::Receiver<Outgoing>,
    ) -> Self {
        let is_served = login.is_some();
        let (in_flight, gone) = Default::default();
        Self { socket, login, queue, held: None, in_flight, gone, is_served }
    }

    pub(super) async fn run(mut self) {
        let Err(mut error) = self.drive().await else { return self.socket.writer.close() };
        if let Error::Disconnected { reason, .. } = &mut error
            && !self.is_served
        {
            *reason = format!(
                "{reason} before its first response; if the port requires SASL, specify a user or \
                 a token"
            )
            .into();
        }
        tracing::debug!(broker = %self.socket.address, %error, "connection to the broker closed");
        self.queue.close();
        drop((self.socket, self.gone));
        // The send fails only if the caller has cancelled the request.
        let fail = |expected: Expected| drop(expected.reply.send(Err(error.clone())));
        self.in_flight.into_iter().chain(self.held.and_then(|it| it.expected)).for_each(fail);
        // Unlike `try_recv`, this waits for a sender that has reserved a slot but not filled it.
        while let Some(unsent) = self.queue.recv().await {
            unsent.expected.into_iter().for_each(fail);
        }
    }

    async fn drive(&mut self) -> Result<(), Error> {
        let mut handles_left = true;
        let sleep = sleep_until(Instant::now() + FAR);
        tokio::pin!(sleep);
        loop {
            let release_at = self.release().await?;
            let is_written = self.socket.writer.is_done();
            if is_written {
                self.gone.clear();
            }
            if !handles_left && self.in_flight.is_empty() && is_written {
                return Ok(());
            }
            if let Some(at) = self.awaited().map(|it| self.deadline(it)).chain(release_at).min()
                && at < sleep.deadline()
            {
                sleep.as_mut().reset(at);
            }
            let has_capacity = self.held.is_none() && self.in_flight.len() < MAX_IN_FLIGHT;
            tokio::select! {
                frame = self.socket.reader.next() => self.handle_frame(frame)?,
                written = self.socket.writer.write(), if !is_written => {
                    written.map_err(|error| self.socket.broken(&error))?;
                }
                outgoing = self.queue.recv(), if handles_left && has_capacity => match outgoing {
                    Some(outgoing) => self.handle_outgoing(outgoing),
                    None => handles_left = false,
                },
                () = &mut sleep => {
                    self.check_deadlines()?;
                    // No deadline has expired. The next iteration sets the timer again.
                    sleep.as_mut().reset(Instant::now() + FAR);
                }
            }
        }
    }

    fn handle_outgoing(&mut self, outgoing: Outgoing) {
        if outgoing.expected.is_some() && self.in_flight.is_empty() {
            self.socket.silence.set_waiting(true);
        }
        self.held = Some(outgoing);
    }

    /// Passes the held request to the writer if it may be sent. If the connection is throttled,
    /// returns the end of the throttle.
    async fn release(&mut self) -> Result<Option<Instant>, Error> {
        if self.held.is_none() {
            return Ok(None);
        }
        if !self.socket.silence.throttle().is_zero() {
            return Ok(self.socket.silence.muted_until());
        }
        if let Some(login) = self.login.as_mut().filter(|login| login.is_due()) {
            if !self.in_flight.is_empty() {
                return Ok(None);
            }
            Box::pin(login.renew(&mut self.socket)).await?;
        }
        if let Some(Outgoing { frame, expected, gone }) = self.held.take() {
            self.socket.writer.push(frame);
            self.in_flight.extend(expected);
            self.gone.extend(gone);
        }
        Ok(None)
    }

    fn handle_frame(&mut self, frame: Option<io::Result<BytesMut>>) -> Result<(), Error> {
        let frame =
            self.socket.answer(frame, self.in_flight.front().map(|it| it.correlation_id))?;
        self.is_served = true;
        if let Some(expected) = self.in_flight.pop_front() {
            self.socket.silence.set_waiting(self.awaited().next().is_some());
            let _ = expected.reply.send(Ok((frame, Instant::now())));
        }
        Ok(())
    }

    fn awaited(&self) -> impl Iterator<Item = &Expected> {
        self.in_flight.iter().chain(self.held.iter().flat_map(|held| &held.expected))
    }

    /// The effective deadline: the full timeout starts again when a throttle ends.
    fn deadline(&self, expected: &Expected) -> Instant {
        let muted_until = self.socket.silence.muted_until();
        muted_until.map_or(expected.deadline, |at| expected.deadline.max(at + expected.within))
    }

    /// Fails the connection if any response is overdue, because it blocks all later responses.
    fn check_deadlines(&self) -> Result<(), Error> {
        let now = Instant::now();
        match self.awaited().find(|expected| self.deadline(expected) <= now) {
            None => Ok(()),
            Some(late) => {
                Err(Error::Timeout { address: (*self.socket.address).into(), after: late.within })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use synod_wire::Str;
    use synod_wire::messages::api_versions::ApiVersionsRequest;
    use tokio::net::TcpListener;

    use super::*;
    use crate::ClientConfig;

    /// A send reserves a slot and then fills it. On another thread, the connection can fail between
    /// the two steps.
    #[tokio::test]
    async fn request_that_is_being_queued_when_the_connection_fails_gets_the_error() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let socket = Socket::open(&address, &ClientConfig::new([address.clone()])).await.unwrap();
        let (requests, queue) = mpsc::channel(1);
        let slot = requests.reserve().await.unwrap();
        let driver = tokio::spawn(Driver::new(socket, None, queue).run());
        drop(listener.accept().await.unwrap());
        requests.closed().await;

        let request = ApiVersionsRequest::default();
        let frame = super::super::encode(0, &Str::default(), 0, &request).unwrap();
        let (reply, mut answer) = oneshot::channel();
        let deadline = Instant::now() + FAR;
        let expected = Some(Expected { correlation_id: 0, deadline, within: FAR, reply });
        slot.send(Outgoing { frame, expected, gone: None });
        driver.await.unwrap();
        assert!(matches!(answer.try_recv(), Ok(Err(Error::Disconnected { .. }))));
    }
}
