//! Limits on unauthenticated connections.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

/// Limits the number of unauthenticated connections, and so their memory. At the limit, it closes
/// the oldest connection of the address that has the most. Rejecting new connections instead would
/// let idle ones lock out all clients.
#[derive(Debug)]
pub(crate) struct UnauthenticatedConnections {
    limit: usize,
    timeout: Duration,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    /// A connection ends when its sender is dropped.
    by_address: HashMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
    count: usize,
    last_number: u64,
}

/// Why an unauthenticated connection is closed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Dismissed {
    #[error("the handshake or authentication timed out")]
    Late,
    #[error("too many unauthenticated connections")]
    Crowded,
}

impl UnauthenticatedConnections {
    pub(crate) fn new(limit: usize, timeout: Duration) -> UnauthenticatedConnections {
        UnauthenticatedConnections { limit, timeout, waiting: Mutex::default() }
    }

    /// Runs the handshakes of a connection from `address`.
    pub(crate) async fn meet<T>(
        &self,
        address: IpAddr,
        handshakes: impl Future<Output = T>,
    ) -> Result<T, Dismissed> {
        let (stay, dismissed) = oneshot::channel();
        let number = self.waiting().enter(address, stay, self.limit);
        let _place = Place(self, address, number);
        tokio::select! {
            met = tokio::time::timeout(self.timeout, handshakes) => met.or(Err(Dismissed::Late)),
            _ = dismissed => Err(Dismissed::Crowded),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiting {
    fn enter(&mut self, address: IpAddr, stay: oneshot::Sender<()>, limit: usize) -> u64 {
        if self.count >= limit {
            let oldest = self.by_address.iter().filter_map(|(address, all)| {
                Some((std::cmp::Reverse(all.len()), *all.keys().next()?, *address))
            });
            if let Some((_, number, address)) = oldest.min() {
                self.leave(address, number);
            }
        }
        (self.count, self.last_number) = (self.count + 1, self.last_number + 1);
        self.by_address.entry(address).or_default().insert(self.last_number, stay);
        self.last_number
    }

    fn leave(&mut self, address: IpAddr, number: u64) {
        let Some(all) = self.by_address.get_mut(&address) else { return };
        self.count -= usize::from(all.remove(&number).is_some());
        if all.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

struct Place<'a>(&'a UnauthenticatedConnections, IpAddr, u64);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.waiting().leave(self.1, self.2);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::Dismissed::{Crowded, Late};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_address_with_most_connections_is_evicted_first() {
        let unauthenticated = UnauthenticatedConnections::new(3, Duration::from_secs(1));
        let silent =
            |host| unauthenticated.meet([127, 0, 0, host].into(), std::future::pending::<()>());
        let ends = join_all([1, 2, 2, 2, 3].map(silent)).await;
        assert_eq!(ends, [Late, Crowded, Crowded, Late, Late].map(Err));
        assert!(unauthenticated.waiting().by_address.is_empty());
    }
}
