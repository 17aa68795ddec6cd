//! A client connection: reads requests and writes the responses in request order.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Waker;

use bytes::Bytes;
use futures_util::future::{FutureExt, LocalBoxFuture};
use futures_util::stream::{FuturesOrdered, StreamExt};
use synod_wire::{ApiKey, LENGTH_SIZE};
use tokio::time::{Instant, sleep_until, timeout};

use super::error::ConnectionError;
use super::login::{Login, Session, note_login};
use super::order::RequestOrder;
use crate::api::transactions::add_offsets_to_txn::are_offsets_missing;
use crate::api::{self, Answer, ApiError};
use crate::context::Context;
use crate::limits::{LOGIN_FRAME_SIZE, PIPELINE_DEPTH, WRITE_BATCH_SIZE};
use crate::memory::admission::Ticket;
use crate::net::{
    Dismissed, FrameError, FrameReader, InboundFrame, Segments, SharedSocket, Stream, WriteHalf,
};
use crate::security::{Failure, Listener};

/// Pending responses, in the order in which they must be sent.
type Pipeline = FuturesOrdered<LocalBoxFuture<'static, Result<Answer, ApiError>>>;

pub(super) struct Connection<'a> {
    context: &'a Context,
    listener: &'a Listener,
    reader: FrameReader,
    writer: WriteHalf,
    pipeline: Pipeline,
    order: RequestOrder,
    /// The next request, while it waits for earlier ones. Nothing is read meanwhile.
    held: Option<InboundFrame>,
    /// The next request, while it waits for admission. Nothing is read meanwhile either.
    delayed: Option<Box<Delayed>>,
    session: Option<Session>,
}

/// A produce request, and its place among those that wait for admission.
struct Delayed {
    frame: InboundFrame,
    ticket: Ticket,
}

/// Takes the delayed request once it is admitted. Cancel safe.
async fn admitted(delayed: &mut Option<Box<Delayed>>) -> Option<InboundFrame> {
    let ticket = &mut delayed.as_mut()?.ticket;
    poll_fn(|task| ticket.poll_admit(task.waker())).await;
    let Delayed { mut frame, ticket } = *delayed.take()?;
    frame.share.admitted = Some(Box::new(ticket));
    Some(frame)
}

impl<'a> Connection<'a> {
    /// Runs the TLS handshake and the authentication that the listener's protocol requires.
    pub(super) async fn open(
        socket: SharedSocket,
        context: &'a Context,
        listener: &'a Listener,
    ) -> Result<Connection<'a>, ConnectionError> {
        const TLS: &str = "TLS";
        let stream =
            Stream::accept(socket, listener.tls()).await.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => ConnectionError::Login(TLS, Failure::new("", error)),
                _ => error.into(),
            })?;
        let (protocol, user) = (listener.config.protocol, listener.user_of(stream.certificate()));
        let mut connection = Connection::new(stream, context, listener);
        connection.reader.set_frame_limit(LOGIN_FRAME_SIZE);
        if protocol.has_sasl() {
            connection.session = connection.login().begin().await?;
        } else {
            context.note_user(&user.map_err(|failure| ConnectionError::Login(TLS, failure))?);
            if protocol.has_tls() {
                note_login(context, TLS);
            }
        }
        connection.reader.set_frame_limit(context.config().limits.frame_size.bytes());
        Ok(connection)
    }

    fn new(stream: Stream, context: &'a Context, listener: &'a Listener) -> Connection<'a> {
        let (read, writer) = stream.into_split();
        let (limits, budget) = (&context.config().limits, context.broker().budget().clone());
        Connection {
            context,
            listener,
            reader: FrameReader::new(read, limits.frame_size.bytes(), limits.idle_timeout, budget),
            writer,
            pipeline: Pipeline::new(),
            order: RequestOrder::default(),
            held: None,
            delayed: None,
            session: None,
        }
    }

    fn login(&mut self) -> Login<'_> {
        let Connection { context, listener, reader, writer, session, .. } = self;
        Login { context, listener, reader, writer, session: *session }
    }

    /// Re-authenticates the client, after sending the responses to its earlier requests.
    async fn renew(&mut self, handshake: Bytes) -> Result<(), ConnectionError> {
        while let Some(answer) = self.pipeline.next().await {
            self.answer(answer?).await?;
        }
        let limits = &self.context.config().limits;
        self.reader.set_frame_limit(LOGIN_FRAME_SIZE);
        let renewed = timeout(limits.authentication_timeout, self.login().handshake(handshake));
        self.session = renewed.await.or(Err(Dismissed::Late))??;
        self.reader.set_frame_limit(limits.frame_size.bytes());
        Ok(())
    }

    /// Serves requests until the connection ends.
    pub(super) async fn run(&mut self) -> Result<(), ConnectionError> {
        let mut stopping = self.context.broker().stopping();
        let mut stopped = pin!(stopping.wait_for(|stopping| *stopping).map(drop));
        // Set once reading has stopped. Earlier requests still get their responses.
        let mut end = None;
        while end.is_none() || !self.pipeline.is_empty() {
            // Finish reading a request that holds memory budget, even if the client is throttled.
            let muted = self.context.muted_until().filter(|_| !self.reader.holds_budget());
            let unmuted = async { sleep_until(muted.unwrap_or_else(Instant::now)).await };
            let offsets_deadline = self.context.awaited_offsets().as_ref().map(|it| it.deadline);
            let offsets_due =
                async { sleep_until(offsets_deadline.unwrap_or_else(Instant::now)).await };
            if end.is_some() {
                self.delayed = None;
            }
            let has_next = self.held.is_some() || self.delayed.is_some();
            let has_capacity = self.pipeline.len() < PIPELINE_DEPTH && muted.is_none() && !has_next;
            tokio::select! {
                biased;
                Some(answer) = self.pipeline.next(), if !self.pipeline.is_empty() => {
                    self.answer(answer?).await?;
                }
                () = self.context.hang_up().asked(), if end.is_none() => {
                    end = Some(Err(ApiError::UnanswerableRefusal.into()));
                }
                () = unmuted, if muted.is_some() => self.reader.renew_deadline(),
                () = offsets_due, if end.is_none() && offsets_deadline.is_some() => {
                    end = match Box::pin(are_offsets_missing(self.context)).await {
                        Ok(false) => None,
                        Ok(true) => Some(Err(ConnectionError::OffsetsMissing)),
                        // The client may be stuck, and needs a connection to another coordinator.
                        Err(_) => Some(Ok(())),
                    };
                }
                () = self.order.idle(), if end.is_none() && self.held.is_some() => {
                    if let Some(frame) = self.held.take() {
                        end = self.start(frame).await.err().map(Err);
                    }
                    self.reader.renew_deadline();
                }
                Some(frame) = admitted(&mut self.delayed) => {
                    end = self.start(frame).await.err().map(Err);
                    self.reader.renew_deadline();
                }
                frame = self.reader.next(), if end.is_none() && has_capacity => match frame {
                    Ok(Some(frame)) => end = self.start(frame).await.err().map(Err),
                    // The client closed the connection, so drop the pending responses.
                    Ok(None) => return Ok(()),
                    Err(error @ (FrameError::TooLarge { .. } | FrameError::OtherProtocol(_))) => {
                        end = Some(Err(error.into()));
                    }
                    Err(error) => return Err(error.into()),
                },
                () = &mut stopped, if end.is_none() => end = Some(Ok(())),
            }
        }
        end.unwrap_or(Ok(()))
    }

    /// Starts to handle a request and adds its response to the end of the pipeline.
    async fn start(&mut self, mut frame: InboundFrame) -> Result<(), ConnectionError> {
        let api = ApiKey(frame.body.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key)));
        let Some(running) = self.order.start(api) else {
            self.held = Some(frame);
            return Ok(());
        };
        if api == ApiKey::PRODUCE && frame.share.admitted.is_none() {
            let mut ticket = self.context.admission_ticket(frame.body.len() as u64);
            if ticket.poll_admit(Waker::noop()).is_pending() {
                self.context.broker().metrics().delayed_produces.add(1);
                self.delayed = Some(Box::new(Delayed { frame, ticket }));
                return Ok(());
            }
            frame.share.admitted = Some(Box::new(ticket));
        }
        let metrics = &self.context.broker().metrics().connections;
        metrics.received_size.add((LENGTH_SIZE + frame.body.len()) as u64);
        if let Some(session) = self.session
            && session.is_renewed_by(&frame.body, self.context)?
        {
            drop(frame.share);
            return Box::pin(self.renew(frame.body)).await;
        }
        // Boxed, or its 2.5 KB would be part of each idle connection.
        let answer = Box::pin(api::start(self.context, frame)).await?;
        self.pipeline.push_back(answer.inspect(|_| drop(running)).boxed_local());
        Ok(())
    }

    /// Writes a response, together with any following responses that are ready.
    async fn answer(&mut self, first: Answer) -> Result<(), ConnectionError> {
        let mut segments: Vec<Bytes> = Vec::new();
        let mut size = 0;
        let mut next = Some(Ok(first));
        let mut failed = None;
        while let Some(answer) = next.take() {
            match answer {
                Ok(Answer::Frame(frame)) => {
                    size += frame.size();
                    segments.extend(frame.into_segments());
                }
                Ok(Answer::Nothing) => {}
                Err(error) => failed = Some(error),
            }
            if size < WRITE_BATCH_SIZE && failed.is_none() && !self.pipeline.is_empty() {
                next = self.pipeline.next().now_or_never().flatten();
            }
        }
        self.context.broker().metrics().connections.sent_size.add(size as u64);
        self.context.entry().note_sent(size);
        let mut write = pin!(Segments::new(&segments).write(&mut self.writer));
        poll_fn(|task| {
            let written = write.as_mut().poll(task);
            // A client that does not read its responses must not hold up other connections.
            if written.is_pending()
                && let Some(delayed) = &mut self.delayed
            {
                delayed.ticket.withdraw();
            }
            written
        })
        .await?;
        failed.map_or(Ok(()), |error| Err(error.into()))
    }
}
