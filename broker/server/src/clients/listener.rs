//! Accepting connections and handing them to shards.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{Shutdown, bind, listen, shutdown};
use synod_log::descriptors::may_keep_connection;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::broker::Broker;
use crate::context::Context;
use crate::net::{SharedSocket, plain};
use crate::open_connections::Registration;
use crate::security::Listener;

/// An accepted socket, sent to the shard that will serve it.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) socket: SharedSocket,
    pub(crate) context: Context,
    pub(crate) registration: Registration,
    pub(crate) listener: Arc<Listener>,
    pub(crate) slot: ConnectionSlot,
}

/// Enforces the connection limits, in total and per IP address.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionSlots {
    taken: Arc<Mutex<Taken>>,
}

#[derive(Debug, Default)]
struct Taken {
    total_limit: usize,
    address_limit: usize,
    /// Per-address overrides of `address_limit`.
    own_limits: HashMap<IpAddr, usize>,
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

/// One connection's slot in [`ConnectionSlots`], released on drop.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    address: IpAddr,
    taken: Arc<Mutex<Taken>>,
}

impl ConnectionSlots {
    pub(crate) fn new(total_limit: usize, address_limit: usize) -> ConnectionSlots {
        let taken = Taken { total_limit, address_limit, ..Taken::default() };
        ConnectionSlots { taken: Arc::new(Mutex::new(taken)) }
    }

    /// Sets the limits for new connections. Existing connections stay open.
    pub(crate) fn set_limits(&self, (total_limit, address_limit): (usize, usize)) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        (taken.total_limit, taken.address_limit) = (total_limit, address_limit);
    }

    /// Sets the per-address overrides for new connections.
    pub(crate) fn set_address_limits(&self, limits: HashMap<IpAddr, usize>) {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner).own_limits = limits;
    }

    /// Takes a slot for a connection from `address`, unless a limit is reached. `socket` is used to
    /// check that enough file descriptors remain.
    pub(crate) fn take(&self, address: IpAddr, socket: impl AsFd) -> Option<ConnectionSlot> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let from_address = taken.by_address.get(&address).copied().unwrap_or(0);
        if taken.total >= taken.total_limit
            || from_address >= *taken.own_limits.get(&address).unwrap_or(&taken.address_limit)
            || !may_keep_connection(socket, taken.total)
        {
            return None;
        }
        taken.total += 1;
        taken.by_address.insert(address, from_address + 1);
        Some(ConnectionSlot { address, taken: self.taken.clone() })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        taken.total -= 1;
        if let Some(count) = taken.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                taken.by_address.remove(&self.address);
            }
        }
    }
}

/// Accepts until the broker stops, spreading connections evenly over the shards.
pub(crate) async fn accept_loop(
    mut port: TcpListener,
    listener: Arc<Listener>,
    slots: ConnectionSlots,
    shards: Vec<mpsc::Sender<Accepted>>,
    broker: Arc<Broker>,
) {
    let (metrics, mut stopping) = (broker.metrics(), broker.stopping());
    let mut fenced = broker.watchdog().fenced().subscribe();
    for turn in 0usize.. {
        if *fenced.borrow() {
            let paused = refuse_until(port, fenced.wait_for(|fenced| !fenced));
            port = tokio::select! {
                port = paused => port,
                _ = stopping.wait_for(|stopping| *stopping) => return,
            };
        }
        let accepted = tokio::select! {
            _ = fenced.wait_for(|fenced| *fenced) => continue,
            accepted = port.accept() => accepted,
            _ = stopping.wait_for(|stopping| *stopping) => return,
        };
        match accepted {
            Ok((socket, peer)) => {
                let peer = plain(peer);
                let Some(slot) = slots.take(peer.ip(), &socket) else {
                    metrics.connections.refused.add(1);
                    tracing::warn!(
                        %peer,
                        "too many connections; closed a new one (see limits.connections and \
                         limits.connections_per_address)"
                    );
                    continue;
                };
                let (Ok(local), Ok(socket)) = (socket.local_addr(), prepare(socket)) else {
                    continue;
                };
                let (queue, listener) = (&shards[turn % shards.len()], listener.clone());
                let context = Context::new(broker.clone(), Some(listener.clone()), local, peer);
                let registration =
                    broker.open_connections().register(context.entry().clone(), socket.clone());
                let new = Accepted { socket, context, registration, listener, slot };
                tokio::select! {
                    sent = queue.send(new) => if sent.is_err() { return },
                    _ = fenced.wait_for(|fenced| *fenced) => {}
                }
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot accept a client connection; retrying (check the open file limit)"
                );
                // Probably out of file descriptors, so an immediate retry would be a busy loop.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Refuses connections until `end`. franz-go leaves a broker only if it cannot connect; after a
/// reset it sends its request to the same broker again, for 30 s.
async fn refuse_until(port: TcpListener, end: impl Future) -> TcpListener {
    let address = port.local_addr();
    let address = address.ok().filter(|_| shutdown(&port, Shutdown::Read).is_ok());
    end.await;
    let Some(address) = address else { return port };
    loop {
        match listen_again(&port, address) {
            Ok(port) => return port,
            Err(error) => tracing::error!(
                %address, %error,
                "cannot listen for clients again; retrying (check that the port is free)"
            ),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn listen_again(port: &TcpListener, address: SocketAddr) -> io::Result<TcpListener> {
    // A configured port is still bound, but one that the system chose is not.
    match bind(port, &address) {
        Ok(()) | Err(Errno::INVAL) => listen(port, i32::MAX)?,
        Err(error) => return Err(error.into()),
    }
    // The runtime regards the old descriptor as closed forever.
    TcpListener::from_std(port.as_fd().try_clone_to_owned()?.into())
}

/// Detaches a socket from this runtime, so that another one can take it over.
fn prepare(socket: tokio::net::TcpStream) -> io::Result<SharedSocket> {
    socket.set_nodelay(true)?;
    let socket = SharedSocket::from(socket);
    socket.detach().map(|()| socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn paused_port_refuses_connections_and_then_accepts_on_the_same_address() {
        let mut port = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = port.local_addr().unwrap();
        let connect = || tokio::net::TcpStream::connect(address);
        // In the second round the port is bound by its number.
        for _ in 0..2 {
            let refused = async {
                assert_eq!(connect().await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            };
            port = refuse_until(port, refused).await;
            tokio::try_join!(port.accept(), connect()).unwrap();
        }
    }

    #[test]
    fn total_and_per_address_connection_limits_are_enforced() {
        let slots = ConnectionSlots::new(3, 2);
        let (a, b) = (IpAddr::from([127, 0, 0, 1]), IpAddr::from([127, 0, 0, 2]));
        let take = |address| slots.take(address, std::io::stdin());
        let first = take(a).expect("free");
        let _second = take(a).expect("free");
        assert!(take(a).is_none(), "two of one address");
        let _third = take(b).expect("free");
        assert!(take(b).is_none(), "three in all");
        drop(first);
        assert!(take(b).is_some());
        slots.set_limits((2, 2));
        assert!(take(b).is_none(), "two in all from now on");
        slots.set_limits((9, 1));
        slots.set_address_limits([(a, 2)].into());
        assert!(take(a).is_some() && take(b).is_none(), "each has one, and only a may have two");
    }
}
