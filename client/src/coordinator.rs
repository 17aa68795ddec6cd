//! Discovery of, and requests to, the coordinator of a group or a transactional id.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_wire::messages::find_coordinator::FindCoordinatorRequest;
use synod_wire::{ErrorCode, Request, Str};
use tokio::time::{Instant, sleep, timeout};

use crate::backoff::Backoff;
use crate::cluster::Channel;
use crate::{Cluster, Connection, Error};

/// FindCoordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// Initial and maximum retry delay while the previous transaction's markers are being written,
/// which takes milliseconds.
const MARKERS_PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(20));

/// A handle to a coordinator. Cheap to clone; clones share the cached broker id.
#[derive(Debug, Clone)]
pub(crate) struct Coordinator {
    cluster: Cluster,
    channel: Channel,
    /// The group, or the transactional id.
    group: Arc<str>,
    kind: i8,
    /// The coordinator's cached broker id.
    known: Arc<Mutex<Option<i32>>>,
}

impl Coordinator {
    pub(crate) fn new(cluster: Cluster, group: Arc<str>) -> Self {
        Self { channel: cluster.channel(), cluster, group, kind: GROUP, known: Arc::default() }
    }

    /// Creates a handle to the coordinator of a transactional id.
    pub(crate) fn of_transactions(cluster: Cluster, id: Arc<str>) -> Self {
        Self { kind: TRANSACTION, ..Self::new(cluster, id) }
    }

    pub(crate) fn group(&self) -> &Arc<str> {
        &self.group
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// A connection to the coordinator, with its broker's id.
    pub(crate) async fn connect(&self) -> Result<(i32, Connection), Error> {
        let known = *self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let id = match known {
            Some(id) => id,
            None => self.find().await?,
        };
        match self.channel.broker(id).await {
            Ok(connection) => Ok((id, connection)),
            Err(error) => {
                self.forget();
                Err(error)
            }
        }
    }

    /// Looks up the coordinator's broker id and caches it. Boxed so that it is compiled only once.
    pub(crate) fn find(&self) -> BoxFuture<'_, Result<i32, Error>> {
        Box::pin(async move {
            let key = Str::from(&*self.group);
            let request = FindCoordinatorRequest {
                key: key.clone(),
                key_type: self.kind,
                coordinator_keys: vec![key],
                ..FindCoordinatorRequest::default()
            };
            let response = self.cluster.ask_any(&request).await?;
            let (code, message, id) = match response.coordinators.first() {
                Some(found) => (found.error_code, found.error_message.clone(), found.node_id),
                None => (response.error_code, response.error_message, response.node_id),
            };
            let what = if self.kind == GROUP { "group" } else { "transactional id" };
            Error::check(code, || format!("{what} {}", self.group), message.as_deref())?;
            if self.cluster.metadata().broker(id).is_none() {
                self.cluster.refresh_metadata().await?;
            }
            *self.known.lock().unwrap_or_else(PoisonError::into_inner) = Some(id);
            Ok(id)
        })
    }

    /// Clears the cached broker id, so that the next request looks up the coordinator again.
    pub(crate) fn forget(&self) {
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Discards an unresponsive connection and the cached broker id.
    pub(crate) fn discard(&self, id: i32, silent: &Connection) {
        self.forget();
        self.channel.discard(id, silent);
    }

    /// Clears the cached broker id if the error indicates that the coordinator may have changed.
    pub(crate) fn learn(&self, error: &Error) {
        let is_here = matches!(error.code(), Some(code) if code != ErrorCode::NOT_COORDINATOR
            && code != ErrorCode::COORDINATOR_NOT_AVAILABLE);
        if !is_here {
            self.forget();
        }
    }

    /// Sends a request that expects an immediate response, and checks the response. If the
    /// coordinator has changed or hangs, looks it up again and retries until the operation timeout.
    ///
    /// # Errors
    /// The first non-retriable error, including one from `check`, or the error of the last attempt.
    pub(crate) async fn ask<R: Request>(
        &self,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
    ) -> Result<R::Response, Error> {
        let config = self.cluster.config();
        let deadline = Instant::now() + config.operation_timeout;
        let mut backoff = self.cluster.backoff();
        let mut markers = Backoff::new(MARKERS_PAUSES.0, MARKERS_PAUSES.1);
        let mut time_limit = config.suspect_after.saturating_mul(4);
        loop {
            time_limit = time_limit.min(config.request_timeout);
            let error = match self.attempt(request, &check, time_limit).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            time_limit = time_limit.saturating_mul(2);
            self.learn(&error);
            let pause = match error.code() {
                Some(ErrorCode::CONCURRENT_TRANSACTIONS) => markers.next(),
                _ => backoff.next(),
            };
            if !error.is_retriable() || Instant::now() + pause >= deadline {
                return Err(error);
            }
            tracing::debug!(group = %self.group, %error, "coordinator request failed; retrying");
            sleep(pause).await;
        }
    }

    /// One attempt at [`Coordinator::ask`].
    pub(crate) async fn attempt<R: Request>(
        &self,
        request: &R,
        check: impl Fn(&R::Response) -> Result<(), Error>,
        time_limit: Duration,
    ) -> Result<R::Response, Error> {
        let (id, connection) = self.connect().await?;
        match timeout(time_limit + connection.throttle(), connection.send(request)).await {
            Ok(answer) => {
                let response = answer?;
                check(&response)?;
                Ok(response)
            }
            Err(_) => {
                self.discard(id, &connection);
                Err(Error::Timeout { address: connection.address().into(), after: time_limit })
            }
        }
    }
}
