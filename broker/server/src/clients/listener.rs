//! Accepting connections and handing them to shards.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{bind, listen};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::broker::Broker;
use crate::connection_slots::{ConnectionSlot, ConnectionSlots};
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
    let Some(address) = port.local_addr().ok().filter(|_| synod_system::stop_listening(&port))
    else {
        reset_until(&port, end).await;
        return port;
    };
    end.await;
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

/// The next best thing on a system whose listeners cannot refuse connections.
async fn reset_until(port: &TcpListener, end: impl Future) {
    let reset_all = async {
        while let Ok((client, _)) = port.accept().await {
            let _ = client.set_zero_linger();
        }
        std::future::pending().await
    };
    tokio::select! {
        _ = end => {}
        () = reset_all => {}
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
}
