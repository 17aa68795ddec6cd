//! Connections by broker and purpose.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use synod_wire::ErrorCode;

use super::Cluster;
use crate::{Connection, Error};

/// The shared channel, for one-off read and admin requests.
pub(super) const SHARED: u64 = 0;

/// A cached connection and its address.
pub(super) type Slot = Arc<tokio::sync::Mutex<Option<(String, Connection)>>>;

/// A set of connections, one per broker, dedicated to one component of the client.
///
/// Responses arrive in request order. Separate channels keep a slow request, such as a fetch that
/// waits for records, from blocking urgent ones.
///
/// Clones share the connections, which close when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct Channel {
    own: Arc<Own>,
}

#[derive(Debug)]
struct Own {
    cluster: Cluster,
    number: u64,
}

impl Channel {
    /// A connection to the broker with this id, opened if there is none.
    pub(crate) async fn broker(&self, id: i32) -> Result<Connection, Error> {
        self.own.cluster.broker_on(self.own.number, id).await
    }

    /// See [`Connection::throttle`].
    pub(crate) fn throttle(&self, id: i32) -> Duration {
        self.own.cluster.throttle(self.own.number, id)
    }

    /// Discards an unresponsive connection, so that the next request to the broker opens a new one.
    pub(crate) fn discard(&self, id: i32, silent: &Connection) {
        self.own.cluster.discard(self.own.number, id, silent);
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        if self.number != SHARED {
            self.cluster.state().slots.retain(|(_, channel), _| *channel != self.number);
        }
    }
}

impl Cluster {
    /// Creates a dedicated channel for one component of the client.
    pub(crate) fn channel(&self) -> Channel {
        let number = self.inner.next_channel.fetch_add(1, Ordering::Relaxed);
        Channel { own: Arc::new(Own { cluster: self.clone(), number }) }
    }

    /// The connections of [`Cluster::broker`], for requests that do not wait.
    pub(crate) fn shared_channel(&self) -> Channel {
        Channel { own: Arc::new(Own { cluster: self.clone(), number: SHARED }) }
    }

    /// Returns the connection to the broker with this id, and opens it if necessary. All callers
    /// share this connection.
    ///
    /// ```no_run
    /// use synod_client::wire::messages::list_groups::ListGroupsRequest;
    /// # async fn example(cluster: synod_client::Cluster) -> Result<(), synod_client::Error> {
    /// let answer = cluster.broker(1).await?.send(&ListGroupsRequest::default()).await?;
    /// println!("broker 1 coordinates {} groups", answer.groups.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Connection::open`]; [`Error::Broker`] when the cluster has no such broker.
    pub async fn broker(&self, id: i32) -> Result<Connection, Error> {
        let is_known = self.state().metadata.broker(id).is_some();
        if !is_known {
            // The broker may have rejoined since the last metadata refresh.
            self.refresh_metadata().await?;
        }
        self.broker_on(SHARED, id).await
    }

    async fn broker_on(&self, channel: u64, id: i32) -> Result<Connection, Error> {
        let (slot, address) = {
            let mut state = self.state();
            let Some(broker) = state.metadata.broker(id) else {
                let code = ErrorCode::BROKER_NOT_AVAILABLE;
                return Err(Error::broker(code, format!("broker {id}"), None));
            };
            let address = broker.address();
            (state.slots.entry((id, channel)).or_default().clone(), address)
        };
        let mut slot = slot.lock().await;
        match &*slot {
            Some((to, connection)) if *to == address && !connection.is_closed() => {
                Ok(connection.clone())
            }
            _ => {
                *slot = None;
                let connection = Connection::open(&address, &self.inner.config).await?;
                *slot = Some((address, connection.clone()));
                Ok(connection)
            }
        }
    }

    pub(super) fn throttle(&self, channel: u64, id: i32) -> Duration {
        let of_slot = |slot: &Slot| Some(slot.try_lock().ok()?.as_ref()?.1.throttle());
        self.state().slots.get(&(id, channel)).and_then(of_slot).unwrap_or_default()
    }

    fn discard(&self, channel: u64, id: i32, silent: &Connection) {
        let mut state = self.state();
        let is_it = state.slots.get(&(id, channel)).is_some_and(|slot| {
            let open = slot.try_lock();
            open.is_ok_and(|open| open.as_ref().is_some_and(|(_, known)| known.is_same(silent)))
        });
        if is_it {
            state.slots.remove(&(id, channel));
        }
    }

    /// The open shared connections, including the bootstrap connection.
    pub(super) fn open_connections(&self) -> Vec<(Option<i32>, Connection)> {
        let state = self.state();
        let shared = state.slots.iter().filter(|((_, channel), _)| *channel == SHARED);
        let open = shared.filter_map(|((id, _), slot)| {
            // A locked slot is still connecting, so it has no connection yet.
            let open = slot.try_lock().ok()?;
            Some((Some(*id), open.as_ref()?.1.clone()))
        });
        let seed = state.seed.iter().map(|seed| (None, seed.clone()));
        open.chain(seed).filter(|(_, connection)| !connection.is_closed()).collect()
    }
}
