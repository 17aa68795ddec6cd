//! Requests that any broker can serve, with failover between brokers.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use synod_wire::Request;
use tokio::time::{Instant, sleep};

use super::{Broker, Cluster};
use crate::backoff::random_below;
use crate::{Connection, Error};

/// An unresponsive broker is tried last for this multiple of `suspect_after`.
const SHUNNED_FACTOR: u32 = 10;

/// A candidate destination for a request.
#[derive(Debug)]
enum Way {
    /// An open connection, with the broker's id if it is known.
    Open(Option<i32>, Connection),
    Broker(i32),
    /// A bootstrap address, which may differ from every advertised address.
    Address(String),
}

impl Way {
    /// The destination's broker id, if it is known in advance.
    fn broker(&self) -> Option<i32> {
        match self {
            Self::Open(id, _) => *id,
            Self::Broker(id) => Some(*id),
            Self::Address(_) => None,
        }
    }
}

impl Cluster {
    /// A connection to any broker: a known one at random, else a bootstrap address.
    ///
    /// ```no_run
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// let connection = cluster.any_broker().await?;
    /// println!("{} answers", connection.address());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::NoBroker`] with the error of each address.
    pub async fn any_broker(&self) -> Result<Connection, Error> {
        self.race(None, |connection| async { Ok(connection) }).await
    }

    /// Sends read requests to the controller first, for the length of the request timeout: other
    /// brokers learn of a change after it is acknowledged. The preference expires because a former
    /// controller that is cut off from the cluster still reports itself as the controller.
    pub fn prefer_controller(&self) {
        self.state().controller_preferred_at = Some(Instant::now());
    }

    /// Sends a read request to any broker. If that broker is unresponsive, also sends it to another
    /// and uses the first response, so a hung broker causes only a short delay.
    pub async fn ask_any<R: Request>(&self, request: &R) -> Result<R::Response, Error> {
        let since = self.state().controller_preferred_at;
        let is_preferred = since.is_some_and(|it| it.elapsed() < self.inner.config.request_timeout);
        self.ask_first(self.metadata().controller().filter(|_| is_preferred), request).await
    }

    /// Like [`Cluster::ask_any`], but starts with the broker `first`, or with a random one.
    pub(super) async fn ask_first<R: Request>(
        &self,
        first: Option<i32>,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.race(first, |connection| async move { connection.send(request).await }).await
    }

    /// Tries each destination in turn. Starts the next attempt when one fails, or after
    /// `suspect_after` without a response.
    async fn race<T, F>(
        &self,
        first: Option<i32>,
        attempt: impl Fn(Connection) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut ways = self.ways(first).into_iter().peekable();
        let mut attempts = FuturesUnordered::new();
        let mut failures: Vec<Error> = Vec::new();
        loop {
            let tried = ways.next().map(|way| {
                let id = way.broker();
                attempts.push(self.walk(way, &attempt));
                id
            });
            if attempts.is_empty() {
                return Err(conclusion(failures));
            }
            tokio::select! {
                Some(result) = attempts.next() => match result {
                    Ok(answer) => return Ok(answer),
                    Err(error) => failures.push(error),
                },
                () = sleep(self.inner.config.suspect_after), if ways.peek().is_some() => {
                    tried.flatten().inspect(|id| self.shun(*id));
                }
            }
        }
    }

    /// Temporarily moves an unresponsive broker to the end of the candidate list.
    fn shun(&self, id: i32) {
        let until = Instant::now() + self.inner.config.suspect_after * SHUNNED_FACTOR;
        self.state().shunned.insert(id, until);
    }

    /// Connects to a destination, if necessary, and runs `attempt` on the connection.
    async fn walk<T, F>(&self, way: Way, attempt: &impl Fn(Connection) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let (id, address) = match way {
            Way::Broker(id) => (Some(id), String::new()),
            Way::Address(address) => (None, address),
            Way::Open(id, connection) => match attempt(connection.clone()).await {
                // The connection was stale. The broker may be healthy, so reconnect.
                Err(Error::Disconnected { .. }) => (id, connection.address().to_owned()),
                other => return other,
            },
        };
        let connection = match id {
            Some(id) => self.broker(id).await?,
            None => {
                let connection = Connection::open(&address, &self.inner.config).await?;
                self.state().seed = Some(connection.clone());
                connection
            }
        };
        attempt(connection).await
    }

    /// Orders the destinations: `first`, the known brokers, the bootstrap addresses, and finally
    /// recently unresponsive brokers. Known brokers and bootstrap addresses are rotated at random,
    /// so that the client does not always depend on one broker's view of the cluster.
    fn ways(&self, first: Option<i32>) -> Vec<Way> {
        let suspect_after = self.inner.config.suspect_after;
        let (silent, open): (Vec<_>, Vec<_>) =
            self.open_connections().into_iter().partition(|(_, connection)| {
                connection.silence().is_some_and(|silence| silence >= suspect_after)
            });
        let connected = |address: &str| {
            open.iter().chain(&silent).any(|(_, connection)| connection.address() == address)
        };
        let metadata = self.metadata();
        let known: Vec<_> = metadata.brokers().map(Broker::address).collect();
        let unconnected = metadata.brokers().filter(|broker| !connected(&broker.address()));
        let (shunned, brokers): (Vec<_>, Vec<_>) =
            unconnected.map(|broker| broker.id).partition(|id| self.is_shunned(*id));
        let configured = self.inner.config.brokers.iter().map(|address| address.to_string());
        let configured = configured.filter(|address| !connected(address));
        let configured = configured.filter(|address| !known.contains(address));

        let open = open.iter().map(|(id, open)| Way::Open(*id, open.clone()));
        let mut ways = rotated(open.chain(brokers.into_iter().map(Way::Broker)).collect());
        if let Some(first) = first.and_then(|id| metadata.broker(id)) {
            ways.sort_by_key(|way| match way {
                Way::Open(None, seed) => seed.address() != first.address(),
                _ => way.broker() != Some(first.id),
            });
        }
        ways.extend(rotated(configured.map(Way::Address).collect()));
        ways.extend(silent.into_iter().map(|(id, silent)| Way::Open(id, silent)));
        ways.extend(shunned.into_iter().map(Way::Broker));
        ways
    }

    fn is_shunned(&self, id: i32) -> bool {
        self.state().shunned.get(&id).is_some_and(|until| *until > Instant::now())
    }
}

/// Combines the errors of all attempts into one.
fn conclusion(mut failures: Vec<Error>) -> Error {
    // All brokers have the same users, so an unreachable one would also reject the credentials.
    if let Some(refused) = failures.iter().find(|it| matches!(it, Error::Authentication { .. })) {
        return refused.clone();
    }
    let is_passing = failures.iter().any(Error::is_retriable);
    let reasons: Vec<_> = failures.iter().map(Error::to_string).collect();
    match failures.pop() {
        // No error is retriable, so report the last one as final.
        Some(error) if !is_passing => error,
        _ => Error::NoBroker { reasons: reasons.join("; ").into() },
    }
}

fn rotated<T>(mut ways: Vec<T>) -> Vec<T> {
    if !ways.is_empty() {
        let middle = random_below(ways.len());
        ways.rotate_left(middle);
    }
    ways
}
