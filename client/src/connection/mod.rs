//! A connection to one broker, with request pipelining, version negotiation and bounded buffers.

mod driver;
mod login;
mod pending;
mod silence;
mod socket;
mod versions;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_wire::{Frame, Request, Str};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::security::LastDenial;
use crate::{ClientConfig, Error};
use driver::{Driver, Expected, Outgoing};
use login::Login;
use silence::Silence;
use socket::Socket;

pub use pending::Pending;
pub use versions::Versions;

/// Capacity of the request queue. Senders wait while it is full.
const QUEUE_LENGTH: usize = 32;

/// A connection to one broker. Cheap to clone; the socket closes when the last clone is dropped and
/// all responses have arrived.
///
/// Requests may be sent while others are in flight; the broker responds in order. Dropping a
/// request's future discards its response and does not affect other requests.
///
/// ```no_run
/// use synod_client::wire::messages::list_groups::ListGroupsRequest;
/// use synod_client::{ClientConfig, Connection};
/// # async fn example() -> Result<(), synod_client::Error> {
/// let config = ClientConfig::new(["localhost:9092"]);
/// let connection = Connection::open("localhost:9092", &config).await?;
/// let groups = connection.send(&ListGroupsRequest::default()).await?.groups;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Connection {
    shared: Arc<Shared>,
}

struct Shared {
    address: Arc<str>,
    client_id: Str,
    request_timeout: Duration,
    versions: Versions,
    next_correlation_id: AtomicI32,
    requests: mpsc::Sender<Outgoing>,
    silence: Arc<Silence>,
    last_denial: LastDenial,
}

impl Connection {
    /// Connects to `address` (`host:port`), negotiates API versions and authenticates.
    ///
    /// ```no_run
    /// use synod_client::{ClientConfig, Connection};
    /// # async fn example() -> Result<(), synod_client::Error> {
    /// let config = ClientConfig::new(["localhost:9092"]);
    /// let connection = Connection::open("localhost:9092", &config).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Connect`] if the address is not reachable within the connect timeout;
    /// [`Error::Protocol`], [`Error::Timeout`] or [`Error::Disconnected`] if the peer is not a
    /// Kafka broker; [`Error::Tls`] or [`Error::Authentication`] if TLS or SASL fails.
    pub async fn open(address: &str, config: &ClientConfig) -> Result<Self, Error> {
        Self::establish(address, config).await
    }

    /// Boxed to keep the handshakes' state and code out of every future that may connect.
    fn establish<'a>(
        address: &'a str,
        config: &'a ClientConfig,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let mut socket = Socket::open(address, config).await?;
            let versions = versions::negotiate(&mut socket).await?;
            let login = Login::first(&mut socket, &versions).await?;
            let (requests, queue) = mpsc::channel(QUEUE_LENGTH);
            let shared = Shared {
                address: socket.address.clone(),
                client_id: Str::from(&*config.client_id),
                request_timeout: config.request_timeout,
                versions,
                next_correlation_id: AtomicI32::new(0),
                requests,
                silence: socket.silence.clone(),
                last_denial: config.last_denial.clone(),
            };
            tokio::spawn(Driver::new(socket, login, queue).run());
            Ok(Self { shared: Arc::new(shared) })
        })
    }

    /// The address this connection was opened to.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// Whether the connection has ended; requests would fail.
    pub fn is_closed(&self) -> bool {
        self.shared.requests.is_closed()
    }

    /// How long the connection has been waiting for a response: since the oldest pending request
    /// was sent or the last response arrived, whichever is later. `None` if no request is pending.
    /// [Throttle](Connection::throttle) time does not count.
    pub fn silence(&self) -> Option<Duration> {
        self.shared.silence.silence()
    }

    /// The remaining throttle time that the broker imposed because this client exceeded a quota.
    /// Requests are delayed for this time, and their timeouts start afterwards.
    pub fn throttle(&self) -> Duration {
        self.shared.silence.throttle()
    }

    /// Whether both handles refer to the same connection.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// The highest version of a request that both the client and the broker support.
    ///
    /// ```no_run
    /// use synod_client::wire::messages::fetch::FetchRequest;
    /// # async fn example(connection: synod_client::Connection)
    /// # -> Result<(), synod_client::Error> {
    /// println!("Fetch in version {}", connection.version::<FetchRequest>()?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unsupported`] when there is none.
    pub fn version<R: Request>(&self) -> Result<i16, Error> {
        self.shared.versions.choose::<R>(&self.shared.address)
    }

    /// The API versions that the broker supports.
    pub fn versions(&self) -> &Versions {
        &self.shared.versions
    }

    /// Sends a request and waits for its response, up to the configured request timeout.
    ///
    /// ```no_run
    /// use synod_client::wire::messages::list_groups::ListGroupsRequest;
    /// # async fn example(connection: synod_client::Connection)
    /// # -> Result<(), synod_client::Error> {
    /// let answer = connection.send(&ListGroupsRequest::default()).await?;
    /// println!("{} groups", answer.groups.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unsupported`], [`Error::Timeout`], [`Error::Disconnected`], [`Error::Protocol`].
    /// The caller must check the error codes inside the response.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, Error> {
        self.start(request, self.shared.request_timeout).await?.await
    }

    /// Like [`Connection::send`], in the highest version up to `last` that the broker knows, even
    /// if this client would choose a lower one.
    pub async fn send_up_to<R: Request>(
        &self,
        last: i16,
        request: &R,
    ) -> Result<R::Response, Error> {
        let version = self.shared.versions.choose_up_to::<R>(last, &self.shared.address)?;
        self.shared.start(request, version, self.shared.request_timeout).await?.await
    }

    /// Queues a request and returns a future for its response, which times out `within` from now.
    /// Requests reach the broker in the order in which the calls to this method returned.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use synod_client::wire::messages::list_groups::ListGroupsRequest;
    /// # async fn example(connection: synod_client::Connection)
    /// # -> Result<(), synod_client::Error> {
    /// let within = Duration::from_secs(1);
    /// let first = connection.start(&ListGroupsRequest::default(), within).await?;
    /// let second = connection.start(&ListGroupsRequest::default(), within).await?;
    /// println!("{} and {}", first.await?.groups.len(), second.await?.groups.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Connection::send`].
    pub async fn start<R: Request>(
        &self,
        request: &R,
        within: Duration,
    ) -> Result<Pending<R>, Error> {
        let version = self.version::<R>()?;
        self.shared.start(request, version, within).await
    }

    /// Like [`Connection::start`], for a request without a response (a produce with `acks=0`).
    ///
    /// # Errors
    /// [`Error::Unsupported`], [`Error::Disconnected`].
    pub async fn send_unanswered<R: Request>(&self, request: &R) -> Result<(), Error> {
        self.start_unanswered(request).await.map(drop)
    }

    /// Like [`Connection::send_unanswered`], but returns a future that completes once the request
    /// is written to the socket or the connection fails.
    pub(crate) async fn start_unanswered<R: Request>(
        &self,
        request: &R,
    ) -> Result<oneshot::Receiver<()>, Error> {
        let (_, frame) = self.shared.encode(request, self.version::<R>()?)?;
        let (gone, is_gone) = oneshot::channel();
        self.shared.enqueue(Outgoing { frame, expected: None, gone: Some(gone) }).await?;
        Ok(is_gone)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("address", &self.shared.address)
            .field("closed", &self.is_closed())
            .finish_non_exhaustive()
    }
}

impl Shared {
    async fn start<R: Request>(
        &self,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<Pending<R>, Error> {
        let (correlation_id, frame) = self.encode(request, version)?;
        let (reply, answer) = oneshot::channel();
        let expected =
            Expected { correlation_id, deadline: Instant::now() + within, within, reply };
        self.enqueue(Outgoing { frame, expected: Some(expected), gone: None }).await?;
        Ok(Pending::new(answer, version, self))
    }

    async fn enqueue(&self, outgoing: Outgoing) -> Result<(), Error> {
        self.requests.send(outgoing).await.map_err(|_| self.disconnected())
    }

    fn encode<R: Request>(&self, request: &R, version: i16) -> Result<(i32, Frame), Error> {
        let correlation_id = self.next_correlation_id.fetch_add(1, Ordering::Relaxed);
        Ok((correlation_id, encode(correlation_id, &self.client_id, version, request)?))
    }

    fn disconnected(&self) -> Error {
        Error::Disconnected {
            address: (*self.address).into(),
            reason: "it was closed before the request was sent".into(),
        }
    }
}

fn encode<R: Request>(id: i32, client_id: &Str, version: i16, request: &R) -> Result<Frame, Error> {
    synod_wire::encode_request(id, Some(client_id), version, request)
        .map_err(|error| Error::config(format!("{}: {error}", R::KEY.name())))
}
