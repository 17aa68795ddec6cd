//! One client's connection: requests in, answers out in the order of the requests.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::{FutureExt, LocalBoxFuture};
use futures_util::stream::{FuturesOrdered, StreamExt};
use synod_node::security::{Entity, QuotaKey};
use synod_wire::security::Protocol;
use synod_wire::{ApiKey, LENGTH_SIZE};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::error::ConnectionError;
use super::listener::Accepted;
use super::login::{Login, Session, note_login};
use super::order::RequestOrder;
use super::placement::{Placement, Thresholds};
use super::threads::{ConnectionThreads, Incoming};
use crate::api::{self, Answer, ApiError};
use crate::broker::Broker;
use crate::context::Context;
use crate::limits::{LOGIN_FRAME_SIZE, PIPELINE_DEPTH, WRITE_BATCH_SIZE};
use crate::net::{
    Detached, Dismissed, FrameError, FrameReader, InboundFrame, Segments, Stream, WriteHalf,
};
use crate::security::{Failure, Listener};

/// Answers that are not ready yet, in the order in which they must leave.
type Pipeline = FuturesOrdered<LocalBoxFuture<'static, Result<Answer, ApiError>>>;

/// How a connection's time on one thread ended: by a move, or else for good.
type Served = Result<Option<Box<Moving>>, ConnectionError>;

/// A connection between two threads. None of its requests is in flight.
#[derive(Debug)]
struct Moving {
    to: usize,
    stream: Detached,
    /// What was read beyond the last request.
    unparsed: BytesMut,
    session: Option<Session>,
    placement: Placement,
}

/// A connection for a thread that is not its home.
#[derive(Debug)]
pub(crate) struct Guest {
    moving: Box<Moving>,
    context: Context,
    listener: Arc<Listener>,
    reply: oneshot::Sender<Served>,
}

/// Longest that a new connection waits for its address's quota; then it is closed.
const CONNECTION_WAIT: Duration = Duration::from_secs(1);

/// Serves one connection until the client closes it, breaks the protocol, or the broker stops.
pub(crate) async fn serve(incoming: Incoming, broker: Arc<Broker>) {
    match incoming {
        Incoming::Accepted(accepted) => serve_at_home(accepted, broker).await,
        Incoming::Guest(guest) => {
            let Guest { moving, context, listener, reply } = *guest;
            let served = async { Connection::attach(moving, &context, &listener)?.run().await };
            // Its home may be gone if the broker stops.
            let _ = reply.send(served.await);
        }
    }
}

/// This task lives as long as the connection, also while that runs on another thread.
async fn serve_at_home(accepted: Accepted, broker: Arc<Broker>) {
    let Accepted { socket, peer, listener, slot: _slot, threads, home } = accepted;
    let _counted = broker.metrics().connection_opened();
    let Ok(local) = socket.local_addr() else { return };
    let context = Context::new(broker.clone(), Some(listener.clone()), local, peer);
    let _listed = broker.open_connections().register(context.entry().clone());
    let served = async {
        wait_for_quota(&context).await?;
        let placement = Placement::new(Thresholds::IN_FORCE, threads.usage.clone(), home);
        let socket = TcpStream::from_std(socket)?;
        let open = Box::pin(Connection::open(socket, &context, &listener, placement));
        let mut connection = match listener.config.protocol {
            Protocol::Plaintext => open.await?,
            _ => broker.unauthenticated().meet(peer.ip(), open).await??,
        };
        while let Some(moving) = connection.run().await? {
            let Some(back) = visit(&threads, moving, &context, &listener).await? else { break };
            connection = Connection::attach(back, &context, &listener)?;
        }
        Ok::<(), ConnectionError>(())
    };
    match served.await {
        Ok(()) => tracing::debug!(%peer, "client connection closed"),
        Err(error) => error.report(&context),
    }
    api::share::close_sessions(&context).await;
}

/// Has another thread serve the connection, until it ends or returns.
async fn visit(
    threads: &ConnectionThreads,
    moving: Box<Moving>,
    context: &Context,
    listener: &Arc<Listener>,
) -> Served {
    let (queue, (reply, served)) = (&threads.queues[moving.to], oneshot::channel());
    let guest = Guest { moving, context: context.clone(), listener: listener.clone(), reply };
    // If that thread has ended, the broker is stopping.
    let _ = queue.send(Incoming::Guest(Box::new(guest))).await;
    served.await.unwrap_or(Ok(None))
}

async fn wait_for_quota(context: &Context) -> Result<(), ConnectionError> {
    let broker = context.broker();
    let of_address = context.image().security().quotas.of_address(context.peer().ip());
    let of_all = broker.connection_rate().map(|quota| (quota, Entity::default()));
    let take = |count| {
        let take = |quota| broker.throttles().take(QuotaKey::ConnectionCreationRate, quota, count);
        of_address.iter().chain(&of_all).map(take).max().unwrap_or_default()
    };
    let wait = take(1.0);
    let is_refused = wait > CONNECTION_WAIT;
    if is_refused {
        take(-1.0);
    }
    if !wait.is_zero() {
        broker.metrics().security.throttled.add(1);
        tokio::time::sleep(wait.min(CONNECTION_WAIT)).await;
    }
    if is_refused { Err(ConnectionError::OverQuota) } else { Ok(()) }
}

struct Connection<'a> {
    context: &'a Context,
    listener: &'a Listener,
    reader: FrameReader,
    writer: WriteHalf,
    pipeline: Pipeline,
    order: RequestOrder,
    /// The next request, while it waits for earlier ones. Nothing is read meanwhile.
    held: Option<InboundFrame>,
    session: Option<Session>,
    placement: Placement,
    /// How many of the latest requests were produce requests.
    produce_count: usize,
    /// The shard to move to, once all responses are sent. Nothing is read meanwhile.
    destination: Option<usize>,
}

impl<'a> Connection<'a> {
    /// Finds out who the client is, as its listener's protocol says.
    async fn open(
        socket: TcpStream,
        context: &'a Context,
        listener: &'a Listener,
        placement: Placement,
    ) -> Result<Connection<'a>, ConnectionError> {
        const TLS: &str = "TLS";
        let stream =
            Stream::accept(socket, listener.tls()).await.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => ConnectionError::Login(TLS, Failure::new("", error)),
                _ => error.into(),
            })?;
        let (protocol, user) = (listener.config.protocol, listener.user_of(stream.certificate()));
        let mut connection = Connection::new(stream, context, listener, placement);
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

    fn new(
        stream: Stream,
        context: &'a Context,
        listener: &'a Listener,
        placement: Placement,
    ) -> Connection<'a> {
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
            session: None,
            placement,
            produce_count: 0,
            destination: None,
        }
    }

    fn detach(self, to: usize) -> io::Result<Box<Moving>> {
        let Connection { context, reader, writer, session, placement, .. } = self;
        context.broker().metrics().connections.moved.add(1);
        let (read, unparsed) = reader.into_parts();
        let stream = Stream::reunite(read, writer).detach()?;
        Ok(Box::new(Moving { to, stream, unparsed, session, placement }))
    }

    fn attach(
        moving: Box<Moving>,
        context: &'a Context,
        listener: &'a Listener,
    ) -> io::Result<Connection<'a>> {
        let Moving { stream, unparsed, session, placement, .. } = *moving;
        let mut connection = Connection::new(stream.attach()?, context, listener, placement);
        connection.reader.resume(unparsed);
        Ok(Connection { session, ..connection })
    }

    fn login(&mut self) -> Login<'_> {
        let Connection { context, listener, reader, writer, session, .. } = self;
        Login { context, listener, reader, writer, session: *session }
    }

    /// Has the client log in again, once its earlier requests are answered.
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

    async fn run(mut self) -> Served {
        let mut stopping = self.context.broker().stopping();
        let mut stopped = pin!(stopping.wait_for(|stopping| *stopping).map(drop));
        // Why nothing more is read. The requests before it are answered first.
        let mut end = None;
        while end.is_none() || !self.pipeline.is_empty() {
            if let Some(to) = self.destination.filter(|_| self.pipeline.is_empty()) {
                return Ok(Some(self.detach(to)?));
            }
            // What holds memory that others may need is read to its end.
            let muted = self.context.muted_until().filter(|_| !self.reader.holds_budget());
            let unmuted = async { sleep_until(muted.unwrap_or_else(Instant::now)).await };
            let has_capacity = self.pipeline.len() < PIPELINE_DEPTH
                && muted.is_none()
                && self.held.is_none()
                && self.destination.is_none();
            tokio::select! {
                biased;
                Some(answer) = self.pipeline.next(), if !self.pipeline.is_empty() => {
                    self.answer(answer?).await?;
                }
                () = self.context.hang_up().asked(), if end.is_none() => {
                    end = Some(Err(ApiError::UnanswerableRefusal.into()));
                }
                () = unmuted, if muted.is_some() => self.reader.renew_deadline(),
                () = self.order.idle(), if end.is_none() && self.held.is_some() => {
                    if let Some(frame) = self.held.take() {
                        end = self.start(frame).await.err().map(Err);
                    }
                    self.reader.renew_deadline();
                }
                frame = self.reader.next(), if end.is_none() && has_capacity => match frame {
                    Ok(Some(frame)) => end = self.start(frame).await.err().map(Err),
                    // Without its client nobody waits for the answers that are still due.
                    Ok(None) => return Ok(None),
                    Err(error @ (FrameError::TooLarge { .. } | FrameError::OtherProtocol(_))) => {
                        end = Some(Err(error.into()));
                    }
                    Err(error) => return Err(error.into()),
                },
                () = &mut stopped, if end.is_none() => end = Some(Ok(())),
            }
        }
        end.unwrap_or(Ok(())).map(|()| None)
    }

    /// Starts to handle a request; its answer takes its place behind the others.
    async fn start(&mut self, frame: InboundFrame) -> Result<(), ConnectionError> {
        let api = ApiKey(frame.body.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key)));
        let Some(running) = self.order.start(api) else {
            self.held = Some(frame);
            return Ok(());
        };
        let metrics = &self.context.broker().metrics().connections;
        metrics.received_size.add((LENGTH_SIZE + frame.body.len()) as u64);
        if let Some(session) = self.session
            && session.is_renewed_by(&frame.body, self.context)?
        {
            drop(frame.share);
            return Box::pin(self.renew(frame.body)).await;
        }
        let size = frame.body.len();
        let answer = api::start(self.context, frame).await?;
        self.pipeline.push_back(answer.inspect(|_| drop(running)).boxed_local());
        self.produce_count = if api == ApiKey::PRODUCE { self.produce_count + 1 } else { 0 };
        // A move must not wait for a long poll, which may itself wait for a later request.
        if self.produce_count >= self.pipeline.len() {
            let shard = *self.context.produced_shard();
            self.destination = self.placement.handle_produce(shard, size, Instant::now().into());
        }
        Ok(())
    }

    /// Writes an answer, together with those behind it that are ready too.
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
        Segments::new(&segments).write(&mut self.writer, None).await?;
        failed.map_or(Ok(()), |error| Err(error.into()))
    }
}
